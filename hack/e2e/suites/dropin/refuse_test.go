//go:build linux

package dropin

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/node/nodetest"
)

const (
	refusalMessage = "cannot convert etcd's data"
	// unappliedReason is part of the refusal for a request that is in etcd's logs, but in none of its databases.
	unappliedReason = "only in its log"
)

// requireRefusal starts Raftsman on the stopped cluster. Some member must log a refusal with this reason, no member may
// serve, and etcd's files must be unchanged. The cluster is stopped again afterwards.
func (c *cluster) requireRefusal(reason string) {
	c.t.Helper()
	before := c.etcdChecksums()

	c.startExpectingExits(raftsman)
	c.await(fmt.Sprintf("a member refuses with %q", reason), members.Holds(func() bool {
		return c.findLine(refusalMessage, reason) != ""
	}))
	c.t.Log(c.findLine(refusalMessage, reason))

	requireNoWrites(c.members...)
	c.stop(syscall.SIGTERM)

	if diff := cmp.Diff(before, c.etcdChecksums()); diff != "" {
		c.t.Fatalf("the refused conversion has changed etcd's files (-before +after):\n%s", diff)
	}
}

// findLine is member.findLine for any member.
func (c *cluster) findLine(texts ...string) string {
	for _, m := range c.members {
		if line := m.findLine(texts...); line != "" {
			return line
		}
	}
	return ""
}

// etcdChecksums returns a checksum for each file in the directories member/snap and member/wal of all members.
func (c *cluster) etcdChecksums() map[string]uint32 {
	c.t.Helper()
	sums := map[string]uint32{}

	for _, m := range c.members {
		for _, pattern := range []string{"member/snap/*", "member/wal/*"} {
			names, err := fs.Glob(os.DirFS(m.dir), pattern)
			nodetest.NoError(c.t, err)

			for _, name := range names {
				sums[m.path(name)], err = checksum(m.path(name))
				nodetest.NoError(c.t, err)
			}
		}
	}
	return sums
}

func checksum(path string) (uint32, error) {
	file, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer file.Close()

	sum := crc32.NewIEEE()
	_, err = io.Copy(sum, file)
	return sum.Sum32(), err
}

// requireEtcdWorks starts an etcd on the stopped cluster, which must have all data and accept writes.
func (c *cluster) requireEtcdWorks(program string) {
	c.t.Helper()
	c.start(program)
	c.write()
	c.requireLedger()
}

// requireCheck runs `raftsman check-conversion` on a snapshot or a data directory. An empty reason means that nothing
// may block the conversion.
func (c *cluster) requireCheck(path, reason string) {
	c.t.Helper()
	if reason == "" {
		c.run(raftsman, "check-conversion", path)
		return
	}

	out, err := c.try(raftsman, "check-conversion", path)
	exit, exited := errors.AsType[*exec.ExitError](err)
	if !exited || exit.ExitCode() != 1 || !strings.Contains(out, reason) {
		c.t.Errorf("the check of %s ends with %v, want exit status 1 and %q:\n%s", path, err, reason, out)
	}
}

// TestRefuseUnappliedRequests kills etcd before it has committed acknowledged writes to its databases.
func TestRefuseUnappliedRequests(t *testing.T) {
	begin(t)

	for name, size := range map[string]int{"one member": 1, "three members": 3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, etcd, size, "--backend-batch-interval=1h")
			c.write()

			// etcd commits some requests at once, such as deletions, but not a put.
			w := writer{client: c.members[0].client, ledger: c.ledger}
			nodetest.NoError(t, w.tell(t.Context(), writer.overwrite))
			c.stop(syscall.SIGKILL)

			c.requireRefusal(unappliedReason)
			c.applyLogs(etcd)
			c.start(raftsman)
			c.requireConverted()
		})
	}
}

// applyLogs is the documented remedy for requests that are only in etcd's logs. The cluster is stopped before and after
// it, and no load may be running.
func (c *cluster) applyLogs(program string) {
	c.t.Helper()
	c.start(program)
	c.members[0].put("remedy")
	c.stop(syscall.SIGTERM)
}

// TestRefuseEtcdPutBackTooLate puts etcd back when only one member has moved etcd's files. The other two are a quorum,
// so etcd acknowledges writes that the copy in Raftsman's store lacks.
func TestRefuseEtcdPutBackTooLate(t *testing.T) {
	begin(t)
	c := startCluster(t, etcd, 3)
	c.write()
	c.stop(syscall.SIGTERM)

	// A file in the place of the directory for etcd's files holds these members back.
	all := c.members
	ahead, behind := all[0], all[1:]
	for _, m := range behind {
		nodetest.NoError(t, os.WriteFile(m.path("member/etcd-snap"), nil, 0o600))
	}

	c.start(raftsman)
	ahead.awaitOutput("etcd can no longer start on this member")
	requireNoWrites(all...)
	c.stop(syscall.SIGTERM)

	c.members = behind
	for _, m := range behind {
		m.remove("member/etcd-snap")
	}
	c.requireEtcdWorks(etcd)
	c.stop(syscall.SIGTERM)

	c.members = all
	c.requireRefusal("move etcd's files back")

	ahead.remove("member/snap")
	nodetest.NoError(t, os.Rename(ahead.path("member/etcd-snap"), ahead.path("member/snap")))
	c.convert()
}

func TestRefuseLearner(t *testing.T) {
	begin(t)
	c := newCluster(t, 3)
	voters, learner := c.members[:2], c.members[2]
	for _, m := range voters {
		m.listed = voters
		m.start(etcd)
	}

	voters[0].awaitServing()
	id := voters[0].addLearner(learner)
	voters[1].awaitServing() // the learner may ask this member for the list of members
	learner.start(etcd, joinFlag)
	learner.awaitOutput("ready to serve client requests")
	c.stop(syscall.SIGTERM)

	c.requireCheck(voters[0].dir, "learner")
	c.requireRefusal("learner")

	c.start(etcd)
	voters[0].promote(id)
	c.write()
	c.convert()
}

// TestRefuseMemberWithoutData: the lost disk may have held a write that only one other member has.
func TestRefuseMemberWithoutData(t *testing.T) {
	begin(t)

	for _, index := range []int{0, 2} {
		t.Run(fmt.Sprintf("m%d", index), func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, etcd, 3)
			c.write()
			empty := c.members[index]
			id := empty.header().MemberId
			c.stop(syscall.SIGTERM)

			empty.remove(".")
			c.requireRefusal("has no data")

			c.members = []*member{c.members[1], c.members[2-index]}
			c.requireEtcdWorks(etcd)
			c.members[0].removeMember(id)
			c.write()
			c.convert()
		})
	}
}

func TestRefuseSeparateLogDirectory(t *testing.T) {
	begin(t)
	c := newCluster(t, 3)
	logDir := func(m *member) string { return filepath.Join(c.dir, m.name+".wal") }
	useLogDirs := func(use bool) {
		for _, m := range c.members {
			m.flags = nil
			if use {
				m.flags = []string{"--wal-dir=" + logDir(m)}
			}
		}
	}

	useLogDirs(true)
	c.start(etcd)
	c.write()
	c.stop(syscall.SIGTERM)

	// With the flag, Raftsman does not start at all.
	c.startExpectingExits(raftsman)
	for _, m := range c.members {
		m.AwaitExit()
		m.awaitOutput("--wal-dir", "member/wal")
	}

	// Merely removing the flag must not convert a database whose log is unknown.
	useLogDirs(false)
	c.requireRefusal("--wal-dir")

	useLogDirs(true)
	c.requireEtcdWorks(etcd)
	c.stop(syscall.SIGTERM)

	useLogDirs(false)
	for _, m := range c.members {
		nodetest.NoError(t, os.Rename(logDir(m), m.path("member/wal")))
	}
	c.convert()
}

// TestRefuseForceNewCluster: the other members may have writes that this member's database lacks. Once etcd itself has
// made the member a cluster of its own, a forgotten flag is harmless.
func TestRefuseForceNewCluster(t *testing.T) {
	begin(t)
	c := startCluster(t, etcd, 3)
	c.write()
	c.members[0].awaitServing() // it has applied all writes
	c.stop(syscall.SIGTERM)

	c.members = c.members[:1]
	c.members[0].flags = []string{forceFlag}
	c.requireRefusal(forceFlag)

	c.requireEtcdWorks(etcd)
	c.convert()
}

func TestRefuseLongKey(t *testing.T) {
	begin(t)
	c := startCluster(t, etcd, 3)
	first := c.members[0]

	const keyLimit = 8 << 10
	longest := strings.Repeat("k", keyLimit)
	first.put(longest)
	c.requireCheck(first.saveSnapshot(), "")

	tooLong := longest + "k"
	first.put(tooLong)
	c.requireCheck(first.saveSnapshot(), "key")
	c.stop(syscall.SIGTERM)

	c.requireCheck(first.dir, "key")
	c.requireRefusal("key")

	// Unless the key also leaves the history, the conversion keeps no history.
	c.start(etcd)
	c.awaitServing()
	nodetest.Expect(t, nil)(first.client.Delete(nodetest.Context(t), tooLong))
	c.compact()
	c.write()
	c.stop(syscall.SIGTERM)

	c.requireCheck(first.dir, "")
	c.convert()
	first.requireKey(longest, true)
}

func TestRefuseCorruptAlarm(t *testing.T) {
	begin(t)
	c := startCluster(t, etcd, 3)
	c.write()
	first := c.members[0]

	alarm := &clientv3.AlarmMember{MemberID: first.header().MemberId, Alarm: pb.AlarmType_CORRUPT}
	raise := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: alarm.MemberID, Alarm: alarm.Alarm}
	nodetest.Expect(t, nil)(pb.NewMaintenanceClient(first.client.ActiveConnection()).Alarm(nodetest.Context(t), raise))
	c.stop(syscall.SIGTERM)

	c.requireRefusal("CORRUPT")

	c.start(etcd)
	c.await("the alarm is disarmed", func(ctx context.Context) error {
		_, err := first.client.AlarmDisarm(ctx, alarm)
		return err
	})
	c.write()
	c.convert()
}

// TestRefuseDifferentSnapshots restores one member from a later snapshot. etcd would start, and its members would
// disagree about the data.
func TestRefuseDifferentSnapshots(t *testing.T) {
	begin(t)
	c := startCluster(t, etcd, 3)
	earlier := c.members[0].saveSnapshot()
	later := c.loseAfterSnapshot()

	c.restoreAll("etcdutl", earlier)
	c.members[1].remove(".")
	c.members[1].restore("etcdutl", later.path, c.members[1].dir)
	c.requireRefusal("same snapshot")

	c.restoreAll("etcdutl", later.path)
	c.start(raftsman)
	c.requireRestored(later)
	c.requireLedger()
}

// TestRefuseMemberThatMissedARestore: etcd has served the restored data without the third member, whose old database
// has the highest index.
func TestRefuseMemberThatMissedARestore(t *testing.T) {
	begin(t)
	c := startCluster(t, etcd, 3)
	snapshot := c.members[0].saveSnapshot()
	c.write()
	c.awaitServing()
	c.stop(syscall.SIGTERM)

	restored := c.members[:2]
	for _, m := range restored {
		m.remove(".")
		m.restore("etcdutl", snapshot, m.dir)
		m.start(etcd)
	}
	restored[0].put("after the restore")
	c.stop(syscall.SIGTERM)

	c.requireRefusal("ahead of the logs of the majority")
}

// TestRefuseMembersOfAReplacedCluster: etcd has recovered the first member with --force-new-cluster. The other two have
// the same cluster ID, and a higher index.
func TestRefuseMembersOfAReplacedCluster(t *testing.T) {
	begin(t)
	c := startCluster(t, etcd, 3)
	survivor, replaced := c.members[0], c.members[1:]
	survivor.stop(syscall.SIGTERM)
	for range 20 {
		replaced[0].put("lost in the recovery")
	}
	c.stop(syscall.SIGTERM)

	survivor.start(etcd, forceFlag)
	survivor.put("after the recovery")
	survivor.stop(syscall.SIGTERM)

	c.start(raftsman)
	survivor.awaitServing()
	survivor.requireKey("after the recovery", true)
	for _, m := range replaced {
		m.awaitOutput(refusalMessage)
	}
	requireNoWrites(replaced...)
}

// TestRefuseFirstMemberWithoutData has kubeadm's command lines. The first member lists only itself, so its own settings
// would let it create an empty cluster.
func TestRefuseFirstMemberWithoutData(t *testing.T) {
	begin(t)
	c := growCluster(t, etcd, 3)
	c.write()
	c.stop(syscall.SIGTERM)

	c.members[0].remove(".")
	c.start(raftsman)
	c.members[0].awaitOutput("another member is converting etcd's data")
	requireNoWrites(c.members...)
}

// TestRefuseSeparateRestores restores each member as a cluster of one, as etcdutl does without its flags.
func TestRefuseSeparateRestores(t *testing.T) {
	begin(t)
	c := startCluster(t, etcd, 3)
	snapshot := c.members[0].saveSnapshot()
	c.stop(syscall.SIGTERM)

	for _, m := range c.members {
		m.remove(".")
		c.run("etcdutl", "snapshot", "restore", snapshot, "--data-dir="+m.dir)
	}
	c.members[0].start(raftsman)
	c.members[0].awaitServing()

	for _, m := range c.members[1:] {
		m.start(raftsman)
		m.ExpectExit()
		m.awaitOutput("on one member only")
	}
}

// TestEarlierV2Keys: the keys of the v2 API are not in etcd's database, but in its log, or in the snapshots of its log.
func TestEarlierV2Keys(t *testing.T) {
	begin(t)

	for _, count := range []string{"--snapshot-count=5", "--snapshot-count=100000"} {
		t.Run(count, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, etcd34, 3, "--enable-v2", count)
			c.putV2Key()
			c.write()
			c.stop(syscall.SIGTERM)

			c.requireCheck(c.members[0].dir, "v2")
			c.requireRefusal("v2")

			c.requireEtcdWorks(etcd34)
			saved := c.loseAfterSnapshot() // a snapshot has no v2 keys
			c.restoreAll("etcdutl", saved.path)
			c.start(raftsman)
			c.requireRestored(saved)
		})
	}
}

func (c *cluster) putV2Key() {
	c.t.Helper()
	url := c.members[0].clientURL() + "/v2/keys/a"
	request, err := http.NewRequestWithContext(nodetest.Context(c.t), http.MethodPut, url, nil)
	nodetest.NoError(c.t, err)
	response, err := http.DefaultClient.Do(request)
	nodetest.NoError(c.t, err)
	defer response.Body.Close()

	if response.StatusCode != http.StatusCreated {
		c.t.Fatalf("put a v2 key: got the status %d, want %d", response.StatusCode, http.StatusCreated)
	}
}
