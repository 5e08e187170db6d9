package scenarios

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/history"
)

// recovered destroys two of three disks at a random moment under load, and follows docs/guides/recovery.md. It does so
// three times, or RAFTSMAN_E2E_RECOVERIES times. In turn the disks are emptied, replaced by those that the previous
// round has removed, and deleted.
func (s *suite) recovered(t *testing.T) {
	rounds, _ := strconv.Atoi(cmp.Or(os.Getenv("RAFTSMAN_E2E_RECOVERIES"), "3"))
	seed := rand.Uint64()
	t.Logf("seed=%d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	s.objectStore(t)
	c := s.newDeployment(t, "recovered", name)
	c.install(t)
	removed := filepath.Join(s.dir, "removed-disks")
	survivor := 0
	kept := map[string]bool{}
	held := 0
	lost := 0
	t.Cleanup(func() { _ = os.RemoveAll(removed) })

	for round := range rounds {
		old := c.awaitReady(t, 3).Status.ClusterID
		r := c.load(t)
		if round%3 != 1 {
			survivor = rng.IntN(3)
		}

		r.awaitWrites(rng.IntN(200))
		c.destroyOthers(t, survivor, round%3, removed)
		c.awaitEmptyDisks(t, survivor)
		onDisk := keysInLog(t, c.disk(t, survivor))
		switch round % 3 {
		case 0:
			c.recoverWithPlugin(t, survivor, docRecover)
		case 1:
			c.recoverFrom(t, survivor)
		case 2:
			c.recoverWithPlugin(t, survivor, docAcceptLoss)
		}
		r.awaitWrites(50)
		c.oneCluster(t, 3, c.get(t).Status.Recovery.NewClusterID)
		result := r.end()
		h, l := checkRecovered(t, result.History, result.Final, onDisk)
		held, lost = held+h, lost+l
		c.checkEarlierRounds(t, kept, result.Final)
		c.checkAfterGuide(t)
		c.say("  recovery %d of %d from cluster %s: %d acknowledged writes on the disk of %s are kept, "+
			"%d were only on the others", round+1, rounds, old, h, c.pod(survivor).Name, l)
		if t.Failed() {
			return
		}
	}

	c.say("  %d recoveries: all %d acknowledged writes on the surviving disks are kept; "+
		"%d were only on destroyed disks", rounds, held, lost)
}

func others(survivor int) []int {
	return slices.DeleteFunc([]int{0, 1, 2}, func(n int) bool { return n == survivor })
}

// destroyOthers destroys the disks of all members but one. Way 0 moves their contents to a directory, way 1 puts these
// contents back, which belong to an abandoned cluster by then, and way 2 deletes the claims.
func (c cluster) destroyOthers(t *testing.T, survivor, way int, removed string) {
	t.Helper()
	c.alterVolumes(t, func(ordinal int, dir string) {
		aside := filepath.Join(removed, fmt.Sprint(ordinal, "-", way))
		if err := cmp.Or(os.RemoveAll(aside), os.MkdirAll(aside, 0o755)); err != nil {
			t.Fatal(err)
		}

		move(t, dir, aside)
		if way == 1 {
			for _, name := range children(t, filepath.Join(removed, fmt.Sprint(ordinal, "-0"))) {
				err := os.Rename(filepath.Join(removed, fmt.Sprint(ordinal, "-0"), name), filepath.Join(dir, name))
				if err != nil {
					t.Fatal(err)
				}
			}
		}
	}, others(survivor)...)
	for _, ordinal := range others(survivor) {
		if way == 2 {
			c.kubectl(t, "delete", "-n", c.namespace, "pvc/data-"+c.pod(ordinal).Name, "pod/"+c.pod(ordinal).Name,
				"--wait=false")
		}
	}
}

// awaitEmptyDisks waits until the status shows the lost quorum with the state of the survivor, and the other Pods run
// members without a cluster. Members of an abandoned cluster must have moved their data aside, so they neither vote nor
// form their old quorum.
func (c cluster) awaitEmptyDisks(t *testing.T, survivor int) {
	t.Helper()
	for _, ordinal := range others(survivor) {
		c.until(t, c.pod(ordinal).Name+" starts empty", func(ctx context.Context) error {
			m, err := c.k.Member(ctx, c.pod(ordinal), admin.StatusOptions{})
			if err == nil && m.State != admin.StateUnjoined {
				t.Fatalf("%s is %s in cluster %s", m.Name, m.State, m.ClusterID)
			}
			return err
		})
	}
	c.awaitState(t, "the lost quorum is reported", func(live *api.RaftCluster) error {
		known := slices.ContainsFunc(live.Status.Members, func(m api.MemberStatus) bool {
			return m.Name == c.pod(survivor).Name && m.LastKnownState != nil && m.LastKnownState.LastTerm > 0 &&
				m.LastKnownState.Revision > 0
		})
		if is := condition(live, api.ConditionStalled); is.Reason != api.ReasonQuorumLost || !known {
			return fmt.Errorf("Stalled has the reason %q", is.Reason)
		}
		return nil
	})
}

// recoverWithPlugin first declines the plan of kubectl raft recover, and then runs a section of the guide.
func (c cluster) recoverWithPlugin(t *testing.T, survivor int, guide section) {
	t.Helper()
	raft := c.plugin(t)
	raft.expect(t, raft.command(t.Context(), "recover"), 1, c.pod(survivor).Name+" has the newest usable log")
	if request := c.get(t).Spec.Recovery; request != nil {
		t.Fatalf("a declined recovery has left its request: %+v", request)
	}

	c.say("%s", c.runDocs(t, guide))
	if live := c.get(t); live.Status.VotingMembers != 3 || live.Spec.Recovery != nil {
		t.Fatalf("the command has ended with %d voters and the request %+v",
			live.Status.VotingMembers, live.Spec.Recovery)
	}
	raft.expect(t, raft.command(t.Context(), "recover", "--yes"), 1, "needs no recovery")
}

// recoverFrom follows the steps of docs/guides/recovery.md that need no plugin.
func (c cluster) recoverFrom(t *testing.T, survivor int) {
	t.Helper()
	id, _, _ := strings.Cut(c.runDocs(t, docLook), "\n")
	rest := others(survivor)
	out := c.runDocs(t, docPlan, "CLUSTER-ID", id, "demo-0", c.pod(survivor).Name, "demo-1", c.pod(rest[0]).Name,
		"demo-2", c.pod(rest[1]).Name)
	c.runDocs(t, docConfirm, "PLAN", regexp.MustCompile(`plan-[0-9a-f]+`).FindString(out))
	if live := c.awaitReady(t, 3); live.Status.ClusterID == id || live.Spec.Recovery != nil {
		t.Fatalf("cluster %s has kept its ID, or its spec.recovery", id)
	}
}

// keysInLog returns the load's keys that occur in the files of a member's log. It does not use the code under test to
// read them.
func keysInLog(t *testing.T, dir string) map[string]bool {
	t.Helper()
	keys, pattern := map[string]bool{}, regexp.MustCompile(`run-\d+-\d+/own/\d{3}/\d{8}`)
	for _, name := range entries(t, filepath.Join(dir, "member", "log")) {
		content, err := os.ReadFile(filepath.Join(dir, "member", "log", name))
		if err != nil {
			t.Fatal(err)
		}
		for _, key := range pattern.FindAll(content, -1) {
			keys[string(key)] = true
		}
	}

	return keys
}

// checkRecovered checks that every acknowledged write on the survivor's disk is kept. It returns their number, and that
// of the acknowledged writes that are lost.
func checkRecovered(t *testing.T, h history.History, final map[string]string, onDisk map[string]bool) (held, lost int) {
	t.Helper()
	for _, o := range h {
		switch {
		case o.Kind != history.Put || o.Outcome != history.OK || !strings.Contains(o.Key, "/own/"):
		case onDisk[o.Key]:
			held++
			if final[o.Key] == "" {
				t.Errorf("%s was acknowledged and on the survivor's disk, but is missing", o.Key)
			}
		case final[o.Key] == "":
			lost++
		}
	}

	if held < 50 {
		t.Errorf("only %d acknowledged writes were found on the survivor's disk: this round checks too little", held)
	}
	return held, lost
}

// checkEarlierRounds checks that the keys of earlier rounds still exist, and adds the keys of this one.
func (c cluster) checkEarlierRounds(t *testing.T, kept map[string]bool, final map[string]string) {
	t.Helper()
	keys := c.keys(t, "run-")
	for key := range kept {
		if !keys[key] {
			t.Fatalf("%s of an earlier round is missing", key)
		}
	}

	for key, value := range final {
		if value != "" {
			kept[key] = true
		}
	}
}

// awaitCondition waits until a condition has a reason, and a message that contains a text.
func (c cluster) awaitCondition(t *testing.T, kind, reason, text string) {
	t.Helper()
	began := time.Now()
	live := c.awaitState(t, kind+" has the reason "+reason, func(live *api.RaftCluster) error {
		if is := condition(live, kind); is.Reason != reason || !strings.Contains(is.Message, text) {
			return fmt.Errorf("%s: %s", is.Reason, is.Message)
		}
		return nil
	})
	c.say("  after %v: %s: %s", time.Since(began).Round(time.Second), reason, condition(live, kind).Message)
}
