package sim

import (
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/version"
)

// This file simulates rolling upgrades. Unless FaultPlan.Finalized is set, every host begins on the previous release,
// and may be upgraded or rolled back at any time, even while the command that finalizes the upgrade is in flight. If
// the two cluster versions behave identically, only the switch itself is tested. `make test-upgrade` therefore also
// runs the simulator in a build whose versions differ.

// nextVersion is the version to which hosts are upgraded.
const nextVersion = version.Highest

// supported returns the cluster versions that the host's release supports.
func (h *host) supported() version.Range {
	if h.upgraded {
		return version.Range{Lowest: version.First, Highest: nextVersion}
	}
	return version.Range{Lowest: version.First, Highest: nextVersion - 1}
}

// changeRelease restarts the host on the other release. Upgrades are more likely than rollbacks, so that some runs
// complete the upgrade.
func (h *host) changeRelease() {
	w := h.w
	switch {
	case !h.upgraded:
		w.count("member upgraded")
	case w.rng.IntN(6) != 0: // an upgraded host is rolled back only one time in six
		return
	case w.finalizing: // the finalization has been proposed, so the old release may fail to start
		w.count("member rolled back too late")
	default:
		w.count("member rolled back to the previous release")
	}
	h.restartAs(!h.upgraded)
}

func (h *host) restartAs(upgraded bool) {
	h.kill()
	h.upgraded = upgraded
	h.w.trace(h.id, "runs release %v", h.supported().Highest)
	h.restart()
}

// stepUpgrade changes a random host's release, or finalizes the upgrade once all members run the next release.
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
		w.count("upgrade finalized")
	}
}

// finalizeAtStart raises the version of a cluster that consists only of its founder.
func (w *World) finalizeAtStart(founder *host) {
	versions := []command.MemberVersions{{Member: uint64(founder.id), Supported: founder.supported()}}
	raise := command.Command{Version: nextVersion, Versions: &command.VersionChange{Members: versions, Raise: true}}
	_, err := founder.propose(raise)
	founder.failOnError("raise the cluster version", err)

	if !w.runUntil(w.now+bootstrapTime, func() bool { return founder.store.Version() == nextVersion }) {
		w.fail("the cluster version was not raised within %d s", bootstrapTime/second)
	}
}

// isTooOld reports whether err is the expected error on a host that still runs the previous release after the upgrade
// was finalized. Before finalization, such an error is never expected.
func (h *host) isTooOld(err error) bool {
	if h.upgraded || !h.w.finalizing || !version.IsUnsupported(err) {
		return false
	}
	h.w.count("previous release refuses the next version")
	h.w.trace(h.id, "too old: %v", err)
	return true
}

// completeUpgrade upgrades the remaining hosts if the upgrade was finalized, as their error messages ask a user to do.
// Otherwise the cluster must recover with its current mix of releases.
func (w *World) completeUpgrade() {
	for _, h := range w.hosts {
		if w.finalizing && !h.upgraded {
			h.restartAs(true)
		}
		h.restart() // the host's last start may have failed because its release was too old
	}
}
