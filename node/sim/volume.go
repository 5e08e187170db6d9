package sim

import (
	"errors"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs/vfstest"
)

// emptyVolume simulates a lost volume by starting a host with the same name on an empty disk. The new host must get a
// new member ID, and the old member counts as lost.
func (h *host) emptyVolume() {
	w := h.w
	if h.diskFault.kind != "" || len(w.hosts) >= maxHosts || !w.canDestroy(h) {
		return
	}
	h.kill()
	h.diskFault = diskFault{kind: "empty volume", damaged: true}
	w.count("empty volume under an old name")
	h.markDataLost()
	w.addNamed(h.name)
}

// swapVolumes starts two members on each other's volumes. Both starts must fail and leave the volumes unchanged.
func (w *World) swapVolumes() {
	a, b := pick(w, w.hosts), pick(w, w.hosts)
	if a == b || a.name == b.name || a.diskFault.kind != "" || b.diskFault.kind != "" {
		return
	}

	a.kill()
	b.kill()
	for _, try := range []struct{ process, volume *host }{{a, b}, {b, a}} {
		before := try.volume.disk.Clone()
		_, err := datadir.Open(vfstest.NewFaulty(try.volume.disk), "data", try.process.name, 0, w.rng.Uint64)
		if !errors.Is(err, datadir.ErrForeign) {
			w.fail("member %d opens the volume of member %d without the error for a foreign one: %v",
				try.process.id, try.volume.id, err)
			return
		}
		if err := compareFiles(before, try.volume.disk, "data/member/identity"); err != nil {
			w.fail("member %d has changed the volume of member %d: %w", try.process.id, try.volume.id, err)
		}
		w.count("swapped volume rejected")
	}
}
