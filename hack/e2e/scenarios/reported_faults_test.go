package scenarios

import (
	"archive/zip"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sync/errgroup"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// invalidChanges makes invalid changes under load. Each must be reported with its own reason, affect no running member,
// and leave no trace once it is reverted.
func (s *suite) invalidChanges(t *testing.T) {
	c := s.newCluster(t, "impossible", "patient", "{replicas: 3, progressDeadline: 30s}")
	kept, pods := c.rememberIDs(t, 3), c.uids(t)
	r := c.load(t)

	r.during(planned, "limit below the request, reverted", func() {
		c.patch(t, `{"spec":{"resources":{"requests":{"memory":"2Gi"},"limits":{"memory":"1Gi"}}}}`)
		c.awaitStalled(t, api.ReasonInvalidSpec, "memory")
		c.patch(t, `{"spec":{"resources":null}}`)
		c.awaitReady(t, 3)
	})

	r.during(planned, "unsupported version, reverted", func() {
		c.patch(t, `{"spec":{"image":"localhost/raftsman:99.0.0"}}`)
		c.awaitStalled(t, api.ReasonUnsupportedUpgradePath, "99.0.0 is rejected")
		c.defaultImage(t)
		c.awaitReady(t, 3)
	})

	r.during(planned, "missing Secret for the server certificate, reverted", func() {
		c.patch(t, `{"spec":{"tls":{"serverSecretName":"no-such-secret"}}}`)
		c.awaitStalled(t, api.ReasonInvalidSpec, "no-such-secret")
		c.patch(t, `{"spec":{"tls":null}}`)
		c.awaitReady(t, 3)
	})

	c.samePods(t, pods)
	r.during(planned, "missing image until the progress deadline, reverted", func() {
		c.patch(t, `{"spec":{"image":"localhost/no-such-image:1"}}`)
		c.awaitStalled(t, api.ReasonDeadlineExceeded, "has made no progress for 30s")
		c.defaultImage(t)
		c.awaitReady(t, 3)
	})

	r.requireSteadyWrites(r.stop())
	kept()
}

// foreignVolume gives a member the data of another cluster under load. This must be reported, and the data must not be
// served. With its own data, the member must return.
func (s *suite) foreignVolume(t *testing.T) {
	const same = "mine"
	c, other := s.newCluster(t, "ours", same, "{replicas: 3}"), s.newCluster(t, "theirs", same, "{replicas: 3}")
	kept := c.rememberIDs(t, 3)
	theirs := other.awaitReady(t, 3).Status.ClusterID
	other.put(t, "of/theirs", "v")
	other.patch(t, `{"spec":{"replicas":0}}`)
	other.awaitNoPods(t, "the other cluster is hibernated", other.namespace, api.LabelCluster+"="+other.name)
	r := c.load(t)
	at := c.follower(t)
	stash := c.newStash(t, at)

	r.during(lost, "a follower with another cluster's volume", func() {
		c.alterVolumes(t, func(_ int, dir string) {
			move(t, dir, stash)
			move(t, other.disk(t, at), dir)
		}, at)
		c.awaitReadyMessage(t, api.ReasonMemberUnhealthy, "copied or moved from other members")

		// Without the record of its address, only the cluster ID reveals the volume.
		c.alterVolumes(t, func(_ int, dir string) {
			if err := os.Remove(filepath.Join(dir, "member", "home")); err != nil {
				t.Fatal(err)
			}
		}, at)

		c.awaitStalled(t, api.ReasonClusterIDMismatch, "is a member of cluster "+theirs)
		r.awaitWrites(1000)
		c.alterVolumes(t, func(_ int, dir string) {
			move(t, dir, other.disk(t, at))
			move(t, stash, dir)
		}, at)
		c.awaitReady(t, 3)
	})

	r.requireSteadyWrites(r.stop())
	kept()
	if got := c.read(t, "of/theirs"); got != "" {
		t.Errorf("a key of the other cluster is visible: %q", got)
	}
}

// dataRefused gives the only member a data directory with log format 2. The status must quote the member instead of
// reporting a lost quorum, and the directory must stay unchanged.
func (s *suite) dataRefused(t *testing.T) {
	const file = "node/compatibility/testdata/programs/log-format-2/member.zip"
	recorded, err := zip.OpenReader(filepath.Join(s.repo, file))
	if err != nil {
		t.Fatal(err)
	}
	defer recorded.Close()

	c := s.newCluster(t, "refused", "old", "{replicas: 1}")
	kept := c.rememberIDs(t, 1)
	c.put(t, "state/before", "1")
	stash := c.newStash(t, 0)

	var before []string
	c.alterVolumes(t, func(_ int, dir string) {
		move(t, dir, stash)
		if err := os.CopyFS(dir, recorded); err != nil {
			t.Fatal(err)
		}
		s.run(t, "chmod", "-R", "g+w", dir) // the member does not run as root
		before = entries(t, dir)
	}, 0)

	c.awaitReason(t, api.ConditionAvailable, api.ReasonDataRefused)
	c.awaitCause(t, "old-0 cannot open its data: .*raftsman snapshot import")
	dir := c.disk(t, 0)
	if after := entries(t, dir); !slices.Equal(after, before) {
		t.Errorf("the volume has the files %v, want %v", after, before)
	}

	// Hibernation ends the crash loop, so that no member starts while its files are exchanged.
	c.patch(t, `{"spec":{"replicas":0}}`)
	c.awaitNoPods(t, "the cluster is hibernated", c.namespace, api.LabelCluster+"="+c.name)
	removeEntries(t, dir)
	move(t, stash, dir)
	c.resize(t, 1)
	kept()
	c.checkState(t, "state/before")
}

// allDisksLost wipes all volumes at the same time. This must be reported, and neither this operator nor the next one
// may form a new cluster.
func (s *suite) allDisksLost(t *testing.T) {
	c := s.newCluster(t, "ashes", "lost", "{replicas: 3}")
	id := c.awaitReady(t, 3).Status.ClusterID
	c.wipe(t, 0, 1, 2)
	c.awaitStalled(t, api.ReasonAllMembersLost, "no Pod holds data of cluster "+id)
	if err := s.killOperator(t.Context(), "after all disks are lost"); err != nil {
		t.Fatal(err)
	}

	c.patch(t, `{"spec":{"progressDeadline":"15m"}}`) // a change for the next operator to reconcile
	live := c.awaitStalled(t, api.ReasonAllMembersLost, "no Pod holds data of cluster "+id)
	if live.Status.ClusterID != id {
		t.Errorf("the status has cluster ID %s, want %s", live.Status.ClusterID, id)
	}

	for _, m := range c.members(t, 3, admin.StatusOptions{}) {
		if m.State != admin.StateUnjoined {
			t.Errorf("%s has state %s and cluster ID %s", m.Name, m.State, m.ClusterID)
		}
	}
}

// disk returns the directory on this machine that is the volume of a member.
func (c cluster) disk(t *testing.T, ordinal int) string {
	t.Helper()
	volume := c.kubectl(t, "get", "pvc", "-n", c.namespace, "data-"+c.pod(ordinal).Name, "-o",
		"jsonpath={.spec.volumeName}")
	return c.kubectl(t, "get", "pv", volume, "-o", "jsonpath={.spec.local.path}")
}

// alterVolumes changes the volumes of some members while their processes are suspended, and then kills them. They
// restart with the changed volumes.
func (c cluster) alterVolumes(t *testing.T, change func(ordinal int, dir string), ordinals ...int) {
	t.Helper()
	for _, signal := range []string{"STOP", "KILL"} {
		var all errgroup.Group
		for _, o := range ordinals {
			all.Go(func() error { return c.dev.Signal(t.Context(), c.pod(o), signal) })
		}

		if err := all.Wait(); err != nil {
			t.Fatal(err)
		}
		if signal == "STOP" { // so that they do not write at the same time
			for _, o := range ordinals {
				change(o, c.disk(t, o))
			}
		}
	}
}

// wipe deletes the data of some running members, and of all of them before any restarts.
func (c cluster) wipe(t *testing.T, ordinals ...int) {
	t.Helper()
	c.alterVolumes(t, func(ordinal int, dir string) {
		c.say("  wiping the volume of %s", c.pod(ordinal).Name)
		removeEntries(t, dir)
	}, ordinals...)
}

// removeEntries empties a directory.
func removeEntries(t *testing.T, dir string) {
	t.Helper()
	for _, name := range entries(t, dir) {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
}

// newStash returns an empty directory next to the volume of a member, which is deleted when the test ends.
func (c cluster) newStash(t *testing.T, ordinal int) string {
	t.Helper()
	stash := c.disk(t, ordinal) + ".kept"
	if err := os.Mkdir(stash, 0o700); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := os.RemoveAll(stash); err != nil {
			t.Error(err)
		}
	})
	return stash
}

// move moves the content of a directory to another one on the same file system.
func move(t *testing.T, from, to string) {
	t.Helper()
	for _, name := range entries(t, from) {
		if err := os.Rename(filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			t.Fatal(err)
		}
	}
}

// entries returns the names in a directory, which must not be empty.
func entries(t *testing.T, dir string) []string {
	t.Helper()
	names := children(t, dir)
	if len(names) == 0 {
		t.Fatalf("%s is empty", dir)
	}
	return names
}
