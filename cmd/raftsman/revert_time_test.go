package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/version"
)

// nextSecond waits until a new second has begun, and returns that second as the command prints it.
func (s revertStore) nextSecond() string {
	next := time.Now().Truncate(time.Second).Add(time.Second)
	nodetest.Eventually(s, "the next second", func() error {
		if left := time.Until(next); left > 0 {
			return fmt.Errorf("%v are left", left)
		}
		return nil
	})
	return next.UTC().Format(time.RFC3339)
}

// listedTime returns the time that the command lists for the change at a revision.
func (s revertStore) listedTime(revision int64) string {
	s.Helper()
	var out strings.Builder
	s.revert(&out, "--prefix p/")

	pattern := regexp.MustCompile(fmt.Sprintf(`(\S+Z) \(\w+ ago\) +revision %d `, revision))
	line := pattern.FindStringSubmatch(out.String())
	if line == nil {
		s.Fatalf("output:\n%s\nwant a time for revision %d", &out, revision)
	}
	return line[1]
}

// requireNoTimes checks that the list still works without times, and that both it and --to-time give the reason.
func (s revertStore) requireNoTimes(reason string) {
	s.Helper()
	revision := s.write(nodetest.OpPut("p/a", "secret"))
	s.requireRevert("--prefix p/", exitOK,
		fmt.Sprint("The latest changes:\n  revision ", revision), "times are not available: "+reason)
	s.requireRevert("--prefix p/ -y --to-time "+s.nextSecond(), exitError,
		"times are not available: "+reason, "use --to-revision")
}

// The times survive the loss of the member that received the delete, and a restart of all members.
func TestRevertByTimeAfterLeaderIsKilled(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	leader := cluster.Leader()
	survivor := cluster.Follower()
	s := revertStore{T: t, conn: cluster.Dial(leader)}

	good := s.fill("p/", 300, "secret")
	want := s.contents()
	began := s.nextSecond()
	bad := s.deleteAll()
	cluster.Crash(leader)

	s.conn = cluster.Dial(survivor)
	cluster.Leader()
	deleted := s.listedTime(bad)
	if now := time.Now().UTC().Format(time.RFC3339); deleted < began || deleted > now {
		t.Errorf("time of the delete = %s, want %s to %s", deleted, began, now)
	}

	// The chosen revision is printed before the prompt.
	chosen := fmt.Sprint("At the start of ", deleted, ", by the members' clocks, demo was at revision ", good, ".\n")
	s.requireRevert("--prefix p/ --to-time "+deleted, exitError,
		chosen, fmt.Sprint("Revision ", bad, " was written at ", deleted), "canceled at the confirmation prompt")

	// A member that replays its log must not give the changes the time of the replay.
	s.nextSecond()
	for name := range cluster.Members() {
		cluster.Crash(name)
	}
	for _, name := range []string{"a", "b", "c"} {
		cluster.Restart(name)
	}
	cluster.Leader()
	s.conn = cluster.Dial(leader)

	resume := fmt.Sprint("--prefix p/ --to-revision ", good, " --keep-after ", bad, "\n")
	s.requireRevert("--prefix p/ -y --to-time "+deleted, exitOK, chosen, resume, "Reverted 300 keys")
	s.requireContents(want)
}

func TestRevertToTimeOutsideTheHistory(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	s := revertStore{T: t, conn: cluster.Dial("a")}

	first := s.fill("p/", 3, "secret")
	between := s.nextSecond()
	bad := s.deleteAll()
	after := s.nextSecond()

	s.requireRevert("--prefix p/ -y --to-time "+s.listedTime(first), exitError,
		"has recorded no change before", fmt.Sprint("--prefix p/ --to-revision ", first-1, "\n"))
	s.requireRevert("--prefix p/ -y --to-time "+after, exitOK, "There is nothing to revert.")
	s.requireRevert("--prefix p/ -y --to-time 2999-01-01T00:00:00Z", exitError, "--to-time is in the future")
	s.requireRevert("--prefix p/ -y --to-revision 2 --to-time "+between, exitError, "either --to-time or --to-revision")
	s.requireRevert(fmt.Sprint("--prefix p/ -y --to-time ", between, " --keep-after ", first), exitError,
		fmt.Sprint("--keep-after must be above revision ", first))

	// The command line also accepts a relative time.
	_, err := execute(t.Context(), "raftsman revert --prefix p/ --to-time 10m --endpoints "+
		cluster.Member("a").ClientAddress())
	if err == nil || !strings.Contains(err.Error(), "has recorded no change before") {
		t.Errorf("revert to ten minutes before the first write: error = %v, want that no change is that old", err)
	}

	// The state at the compacted revision is the oldest that can be restored.
	s.compact(first)
	s.requireRevert("--prefix p/ --dry-run --to-time "+between, exitOK, "create 3 keys")
	s.compact(bad)
	s.requireRevert("--prefix p/ -y --to-time "+between, exitError,
		"the state at "+between+" is compacted, and the earliest time of demo is", "--from COPY_URL")
}

func TestRevertHasNoTimesBeforeFinalization(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nodetest.Release(version.First), "a")
	revertStore{T: t, conn: cluster.Dial("a")}.requireNoTimes("the cluster records them only after its upgrade to 0.3")
}
