package sim

import (
	"bytes"
	"errors"
	"path"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
)

// This file corrupts the write-ahead log and the identity file of a stopped member. Some damage is impossible to detect
// or to recover from, so each corruption is first tried on a copy of the disk and classified. It is applied only if the
// cluster is expected to survive it.

const (
	logDir = "data/member/log"
	block  = 512 // the size of a disk sector, in bytes
)

// openLog opens the host's existing log on the given file system, with the same options that the member uses.
func (h *host) openLog(fsys vfs.FS, covered raft.LogStart) (*wal.Log, raft.Restored, error) {
	return wal.Open(fsys, logDir, wal.Options{
		Salt:         h.salt,
		SegmentBytes: segmentBytes,
		Covered:      covered,
		KeepBytes:    keepBytes,
	})
}

// corruptLog stops the host's process and corrupts its log or identity file. It skips damage to the last write, or any
// other write that no later write records as durable. Such damage looks like a write that a crash interrupted, so the
// log cannot detect it.
func (h *host) corruptLog() {
	w := h.w
	hasOtherFault := h.diskFault.kind != "" || h.storeCorrupt || h.alteration.pending()
	// A member that has not joined the cluster has no data to lose.
	if !h.joined || hasOtherFault || !w.isMembershipCommitted() {
		return
	}

	h.killOrCrash()
	for range corruptTries {
		if h.tryCorruptLog() {
			return
		}
	}
}

// corruptTries is the number of attempts to find damage that has an effect.
const corruptTries = 8

// tryCorruptLog damages a copy of the disk, and installs the copy if the cluster is expected to survive the damage. The
// most interesting damage is the repairable kind, so harmless and fatal damage is installed in only one of three cases.
//
// done is true once repairable or fatal damage is installed. After harmless or skipped damage, the caller may try
// again.
func (h *host) tryCorruptLog() (done bool) {
	w := h.w
	disk := h.disk.Clone()
	kind, single := h.damage(disk)
	if kind == "" {
		return false
	}

	// The log is only required to detect one damaged record in an otherwise intact log. Earlier damage, even if it was
	// harmless or only lost an entry's content, may have removed the redundancy that the detection needs.
	intact := !h.harmlessDamage && h.checked.log.nextLost(0) == 0
	v, lost := h.classifyDamage(disk, single && intact)
	switch v {
	case unprovable:
		w.count(kind + ": undetectable, skipped")
		return false
	case harmless:
		if w.rng.IntN(3) > 0 {
			return false
		}
		h.harmlessDamage = true
	case fatal:
		if w.rng.IntN(3) > 0 || !w.canDestroy(h) {
			return false
		}
		h.diskFault = diskFault{kind: kind, damaged: true}
	case repairable:
		if !w.canLoseEntries(h, lost) {
			w.count(kind + ": no intact copy elsewhere, skipped")
			return false
		}
		h.checked.log.markLost(lost)
	}

	w.count(kind + ": " + v.String())
	w.trace(h.id, "damaged: %s: %v %v", kind, v, lost)
	h.disk = disk
	return v != harmless
}

// verdict classifies damage by its consequences.
type verdict int

const (
	harmless   verdict = iota
	repairable         // the log opens, and reports entries whose content is lost, so that peers can resend them
	fatal              // the member fails to start
	unprovable         // data is missing, but nothing on the disk shows that
)

func (v verdict) String() string {
	return [...]string{"harmless", "repairable", "fatal", "undetectable"}[v]
}

// classifyDamage opens the damaged log on disk, and returns the consequences of the damage and the positions of the
// lost entries. h.disk is still the undamaged original. single means that this is the log's only damage and affects at
// most one record. The run then fails if the log silently drops anything that a later write recorded as durable.
func (h *host) classifyDamage(disk *vfstest.Mem, single bool) (verdict, []raft.Position) {
	// Any change to the identity file prevents the start.
	if compareFiles(disk, h.disk, "data/member/identity") != nil {
		return fatal, nil // the identity file has its own checksum
	}

	// The store has made everything up to start durable, so the log may do without those entries.
	start, err := h.coveredByStore()
	h.failOnError("open the store while the process is down", err)
	log, found, err := h.openLog(disk.Clone(), start)
	if err != nil {
		if !errors.Is(err, wal.ErrCorrupt) && !errors.Is(err, wal.ErrMissing) {
			h.w.count("damage taken for another format version")
		}
		return fatal, nil
	}

	h.failOnError("close a log", log.Close())
	// The log opens. If it lacks durable data without saying so, that is either a bug or undetectable damage.
	if err := h.w.checker.checkRestored(h, found); err != nil {
		if single && h.w.checker.lacksProvenData(h, found) {
			h.w.fail("member %d opens a damaged log without an error: %w", h.id, err)
		}
		return unprovable, nil
	}

	if h.differsFromIntact(start, found) {
		return unprovable, nil
	}
	if lost := lostEntries(found); len(lost) > 0 {
		return repairable, lost
	}
	return harmless, nil
}

// differsFromIntact reports whether the damaged log differs from the intact log in its length, terms or hard state.
// This catches damage to a write during which the process crashed. The log checker never saw that write, but its
// entries may have been acknowledged and may be committed later.
func (h *host) differsFromIntact(start raft.LogStart, found raft.Restored) bool {
	log, whole, err := h.openLog(h.disk.Clone(), start)
	if err != nil {
		return false // the log does not open without the damage either
	}

	h.failOnError("close a log", log.Close())
	was, is := durableLogOf(whole), durableLogOf(found)
	if found.Hard != whole.Hard || is.end() != was.end() {
		return true
	}

	for i := max(was.start, is.start) + 1; i <= was.end(); i++ {
		before, _ := was.at(i)
		after, _ := is.at(i)
		if before.term != after.term {
			return true
		}
	}

	return false
}

// compareFiles returns an error if a file differs between two disks.
func compareFiles(a, b *vfstest.Mem, name string) error {
	x, errA := vfs.ReadFile(a, name, 1<<10)
	y, errB := vfs.ReadFile(b, name, 1<<10)
	if err := errors.Join(errA, errB); err != nil {
		return err
	}

	if !bytes.Equal(x, y) {
		return errors.New("differs")
	}
	return nil
}

// damage applies a random corruption to disk, and returns its name. kind is empty if there was nothing to corrupt.
// single reports whether at most one record is affected.
func (h *host) damage(disk *vfstest.Mem) (kind string, single bool) {
	w := h.w
	names, err := disk.List(logDir)
	if err != nil || len(names) == 0 {
		return "", false
	}

	// Choose a segment file, with a bias toward the newest one.
	name := path.Join(logDir, pick(w, names))
	if w.rng.IntN(2) == 0 {
		name = path.Join(logDir, names[len(names)-1])
	}

	switch w.rng.IntN(12) {
	case 0:
		kind, err = "segment missing", disk.Remove(name)
	case 1:
		kind, err = "log missing", disk.RemoveAll(logDir)
	case 2:
		kind, single = "bit flip in the identity", true
		err = disk.Corrupt("data/member/identity", func(b []byte) []byte {
			b[w.rng.IntN(len(b))] ^= 1 << w.rng.IntN(8)
			return b
		})
	default:
		err = disk.Corrupt(name, func(b []byte) []byte {
			if used := len(bytes.TrimRight(b, "\x00")); used > block {
				kind, single, b = w.damageSegment(b, used)
			}
			return b
		})
	}

	h.failOnError("damage the disk", err)
	return kind, single
}

// damageSegment corrupts the contents b of a log segment file, in which the bytes up to offset used hold data. It
// returns the name of the damage, whether at most one record is affected, and the new contents.
func (w *World) damageSegment(b []byte, used int) (kind string, single bool, after []byte) {
	at := w.rng.IntN(used)
	blockAt := at / block * block
	switch w.rng.IntN(6) {
	case 0:
		kind = "bit flip in metadata"
		at = w.rng.IntN(32) // the header of the segment or of a write
		if w.rng.IntN(4) > 0 {
			at += blockAt
		}
	case 1:
		kind = "bit flip in the middle"
	case 2:
		kind = "bit flip in the tail"
		at = used - 1 - w.rng.IntN(min(used, 600))
	case 3:
		clear(b[blockAt:min(blockAt+block, len(b))])
		return "block zeroed", false, b
	// Overwrite the block with the contents of another block.
	case 4:
		from := w.rng.IntN(used) / block * block
		copy(b[blockAt:min(blockAt+block, len(b))], bytes.Clone(b[from:min(from+block, len(b))]))
		return "write misdirected", false, b
	default:
		return "segment truncated", false, b[:at]
	}

	b[at] ^= 1 << w.rng.IntN(8)
	return kind, true, b
}

// lacksProvenData reports whether the log content found lacks a term or an entry that is "proven", which means that a
// later write has recorded it as durable. It returns false if the process crashed during a write, because the simulator
// then does not know what reached the disk.
func (c *stateChecker) lacksProvenData(h *host, found raft.Restored) bool {
	s := &h.checked
	if s.log.uncertain {
		return false
	}
	now := durableLogOf(found)
	return found.Hard.Term < s.log.provenTerm || now.end() < s.log.proven
}
