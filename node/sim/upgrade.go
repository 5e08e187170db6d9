package sim

import (
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/version"
)

// Every host begins with the previous release, and may be upgraded and rolled back at any moment, also while a command
// that finalizes the upgrade is on its way. In a build with a single version the next one has the same rules, so only
// the switch itself is tested. `make test-upgrade` runs the simulator in a build whose versions really differ.

// nextVersion is the version to which hosts are upgraded.
const nextVersion = max(version.Highest, version.First+1)

// supported returns the cluster versions that the host's release supports.
func (h *host) supported() version.Range {
	if h.upgraded {
		return version.Range{Lowest: version.First, Highest: nextVersion}
	}
	return version.Range{Lowest: version.First, Highest: nextVersion - 1}
}

// changeRelease restarts a host with the other release. Upgrades are more frequent, so that some runs get to the end.
func (h *host) changeRelease() {
	w := h.w
	switch {
	case !h.upgraded:
		w.countFault("member upgraded")
	case w.rng.IntN(6) != 0:
		return
	case w.finalizing:
		w.countFault("member rolled back too late")
	default:
		w.countFault("member rolled back to the previous release")
	}
	h.restartAs(!h.upgraded)
}

func (h *host) restartAs(upgraded bool) {
	h.kill()
	h.upgraded = upgraded
	h.w.trace(h.id, "runs release %v", h.supported().Highest)
	h.restart()
}

// stepUpgrade changes the release of a host, or finalizes the upgrade once all members have the next one.
func (w *World) stepUpgrade() {
	change := command.VersionChange{Raise: true}
	complete := w.leader() != nil && w.leader().upgraded
	for _, h := range w.members() {
		complete = complete && h.upgraded
		change.Members = append(change.Members, command.MemberVersions{Member: uint64(h.id), Supported: h.supported()})
	}
	if !complete || w.rng.IntN(2) == 0 {
		onRunningHost((*host).changeRelease)(w)
		return
	}

	if _, err := w.propose(command.Command{Version: nextVersion, Versions: &change}); err == nil {
		w.finalizing = true
		w.countFault("upgrade finalized")
	}
}

// isTooOld reports whether err is the refusal of a host that needs the next release. No host may refuse anything before
// the upgrade is finalized.
func (h *host) isTooOld(err error) bool {
	if h.upgraded || !h.w.finalizing || !version.IsUnsupported(err) {
		return false
	}
	h.w.countFault("previous release refuses the next version")
	h.w.trace(h.id, "too old: %v", err)
	return true
}

// completeUpgrade does what the errors of the hosts ask for. Before the upgrade is finalized, the cluster must recover
// with the releases that it has.
func (w *World) completeUpgrade() {
	for _, h := range w.hosts {
		if w.finalizing && !h.upgraded {
			h.restartAs(true)
		}
		h.restart() // its last start may have been refused
	}
}
