//go:build linux

package dropin

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/node/nodetest"
)

const (
	forceFlag = "--force-new-cluster"

	// lostKey is written after a snapshot, so a restore must discard it.
	lostKey = "after the snapshot"

	// silence is how long a member must reject puts before a test believes that it does not serve. It is long enough
	// for several elections.
	silence = 3 * time.Second
)

// snapshot is a snapshot file, and what it contains.
type snapshot struct {
	path     string
	revision int64
	keys     []event
}

// loseAfterSnapshot fills the cluster and takes a snapshot. It then deletes all keys, writes another key, and stops.
func (c *cluster) loseAfterSnapshot() snapshot {
	c.t.Helper()
	first := c.members[0]
	c.write()
	saved := snapshot{revision: first.header().Revision, keys: first.keys(0)}
	saved.path = first.saveSnapshot()

	_, err := first.client.Delete(nodetest.Context(c.t), loadPrefix, clientv3.WithPrefix())
	nodetest.NoError(c.t, err)
	first.put(lostKey)

	c.stop(syscall.SIGTERM)
	return saved
}

// restoreAll follows the procedure in the documentation of etcd and Kubernetes.
func (c *cluster) restoreAll(tool, path string, flags ...string) {
	c.t.Helper()
	for _, m := range c.members {
		m.remove(".")
		m.restore(tool, path, m.dir, flags...)
	}
}

// requireRestored requires that the cluster serves a snapshot of loseAfterSnapshot, and continues after its revision.
// It does not require the earlier history, which only etcd writes into its snapshots.
func (c *cluster) requireRestored(saved snapshot) {
	c.t.Helper()
	c.awaitServing()
	c.requireVoters()

	for _, m := range c.members {
		c.requireEqual("the keys of "+m.name, m.keys(0), saved.keys)
		m.requireKey(lostKey, false)
		m.requireFacts()
	}

	if got := c.members[0].put("next"); got != saved.revision+1 {
		c.t.Errorf("the first write after the restore has the revision %d, want %d", got, saved.revision+1)
	}
}

// TestRestoreReplacesMemberDirectory follows runbooks that restore elsewhere, and replace only DIR/member.
func TestRestoreReplacesMemberDirectory(t *testing.T) {
	onBoth(t, func(t *testing.T, program string) {
		c := startCluster(t, program, 3)
		saved := c.loseAfterSnapshot()

		for _, m := range c.members {
			restored := filepath.Join(t.TempDir(), "restored")
			m.restore("etcdutl", saved.path, restored)
			m.remove("member")
			nodetest.NoError(t, os.Rename(filepath.Join(restored, "member"), m.path("member")))
			m.start(program)
		}
		c.requireRestored(saved)
	})
}

func TestRestoreOnEveryMember(t *testing.T) {
	onBoth(t, func(t *testing.T, program string) {
		c := startCluster(t, program, 3)
		saved := c.loseAfterSnapshot()
		c.restoreAll("etcdutl", saved.path)
		c.start(program)
		c.requireRestored(saved)
	})
}

// TestRestoreWithRaisedRevision follows Kubernetes' recommendation, on a cluster with kubeadm's command lines.
func TestRestoreWithRaisedRevision(t *testing.T) {
	onBoth(t, func(t *testing.T, program string) {
		c := growCluster(t, program, 3)
		saved := c.loseAfterSnapshot()
		c.restoreAll("etcdutl", saved.path, "--bump-revision=1000000000", "--mark-compacted")
		c.start(program)

		raised := saved
		raised.revision += 1_000_000_000
		c.requireRestored(raised)

		// A client that has seen later revisions before the restore must be told to list again.
		for _, m := range c.members {
			response := <-m.client.Watch(nodetest.Context(t), loadPrefix, clientv3.WithRev(saved.revision+2))
			nodetest.Expect(t, rpctypes.ErrCompacted)(response, response.Err())
		}
	})
}

// TestRejoin replaces a broken member: remove it, delete DIR/member, add it, and start it.
func TestRejoin(t *testing.T) {
	onBoth(t, func(t *testing.T, program string) {
		c := startCluster(t, program, 3)
		c.write()
		first, broken := c.members[0], c.members[2]

		id := broken.header().MemberId
		broken.Kill()
		first.put("a leader is elected")
		first.removeMember(id)
		broken.remove("member")

		c.await("the member is added", func(ctx context.Context) error {
			_, err := first.client.MemberAdd(ctx, []string{broken.peerURL()})
			return err
		})
		c.members[1].awaitServing() // etcd's new member may ask this one for the list of members
		broken.start(program, joinFlag)

		c.requireLedger()
		c.requireVoters()
	})
}

// TestStrayFiles starts a new member in a directory that is also a home directory, or that a script or a file server
// has written to.
func TestStrayFiles(t *testing.T) {
	onBoth(t, func(t *testing.T, program string) {
		c := newCluster(t, 3)
		names := []string{".bash_logout", "new_member_envs", ".snapshot"}
		for i, m := range c.members {
			nodetest.NoError(t, os.Mkdir(m.dir, 0o700))
			nodetest.NoError(t, os.WriteFile(m.path(names[i]), nil, 0o600))
		}

		c.start(program)
		c.write()
		c.swap(program)
		c.requireLedger()

		for i, m := range c.members {
			_, err := os.Stat(m.path(names[i]))
			nodetest.NoError(t, err)
		}
	})
}

// TestRename changes --name, as Debian's unit does when the host name changes.
func TestRename(t *testing.T) {
	onBoth(t, func(t *testing.T, program string) {
		c := startCluster(t, program, 3)
		c.write()

		renamed := c.members[2]
		renamed.stop(syscall.SIGTERM)
		renamed.name = "renamed"
		renamed.start(program)

		c.requireLedger()
		c.requireVoters()
	})
}

// forceNewCluster kills all members, makes the first member a cluster of its own, and checks its data. It returns the
// members that stay down.
func (c *cluster) forceNewCluster(program string) (lost []*member) {
	c.t.Helper()
	survivor := c.members[0]

	// The survivor must know that the writes are committed, and etcd does not sync that knowledge until a later write.
	c.write()
	survivor.put("one more")
	survivor.put("two more")
	keys := survivor.keys(0)
	c.stop(syscall.SIGKILL)

	lost = c.members[1:]
	c.members = c.members[:1]
	survivor.start(program, forceFlag)
	c.requireRecovered(keys)
	return lost
}

// requireRecovered requires that the only member has these keys, and the users and roles of the ledger. It demands less
// than etcd provides: after a recovery, Raftsman ends the history and the leases on purpose, so that no client relies
// on writes that may be lost (docs/reference/etcd-settings.md). The ledger then begins again without keys and leases.
func (c *cluster) requireRecovered(keys []event) {
	c.t.Helper()
	survivor := c.members[0]
	c.awaitServing()
	c.requireVoters()
	c.requireEqual("the keys of "+survivor.name, survivor.keys(0), keys)

	deleted, err := survivor.client.Delete(nodetest.Context(c.t), loadPrefix, clientv3.WithPrefix())
	nodetest.NoError(c.t, err)
	c.ledger.beginAgain(deleted.Header.Revision + 1)
	survivor.requireFacts()
}

func TestForceNewCluster(t *testing.T) {
	onBoth(t, func(t *testing.T, program string) {
		c := startCluster(t, program, 3)
		c.forceNewCluster(program)

		// The flag may be forgotten at the next start.
		c.write()
		c.stop(syscall.SIGTERM)
		c.members[0].start(program, forceFlag)
		c.requireLedger()

		c.swap(program)
		c.requireLedger()
	})
}

// TestSiteReturns brings back the two machines that a recovery has given up. Together they are a quorum of the old
// cluster.
func TestSiteReturns(t *testing.T) {
	onBoth(t, func(t *testing.T, program string) {
		c := startCluster(t, program, 3)
		returning := c.forceNewCluster(program)
		c.write()

		for _, m := range returning {
			m.start(program)
			m.ExpectExit()
		}
		for _, m := range returning {
			c.await(m.name+" exits or reports the new cluster", members.Holds(func() bool {
				return !m.Runs() || m.findLine("was replaced by a recovery") != ""
			}))
		}
		requireNoWrites(returning...)

		c.swap(program)
		c.requireLedger()
		c.requireVoters()
		requireNoWrites(returning...)
	})
}

// requireNoWrites requires that the members have exited, or accept no put for a while.
func requireNoWrites(stopped ...*member) {
	t := stopped[0].cluster.t
	t.Helper()

	var attempts sync.WaitGroup
	for _, m := range stopped {
		if !m.Runs() {
			continue
		}

		attempts.Go(func() {
			err := members.Wait{Limit: silence}.Until(t.Context(), func(ctx context.Context) error {
				_, err := m.client.Put(ctx, "split brain", "")
				return err
			})
			if err == nil {
				t.Errorf("member %s has accepted a put, want an error", m.name)
			}
		})
	}
	attempts.Wait()
}

// TestImportOnEveryMember applies etcd's habit of restoring on every member to Raftsman's own command, which is meant
// for one member. With kubeadm's command lines, the first member lists no other member.
func TestImportOnEveryMember(t *testing.T) {
	begin(t)
	c := growCluster(t, raftsman, 3)
	saved := c.loseAfterSnapshot()

	for _, m := range c.members {
		m.remove(".")
		c.run(raftsman, "snapshot", "import", saved.path, "--data-dir="+m.dir, "--name="+m.name,
			"--initial-advertise-peer-urls="+m.peerURL())
	}

	c.members[0].start(raftsman)
	c.members[0].awaitServing()

	others := c.members[1:]
	for _, m := range others {
		m.start(raftsman)
		m.ExpectExit()
		m.awaitOutput("restore the data on one member only")
	}
	requireNoWrites(others...)
	c.members[0].put("the first member continues")
}

// TestEtcdReturns puts the real etcd back on Raftsman's directories, as a package upgrade does. etcd must not start
// there, because it would serve an empty store without authentication.
func TestEtcdReturns(t *testing.T) {
	begin(t)

	for name, size := range map[string]int{"one member": 1, "three members": 3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, raftsman, size)
			c.write()
			c.enableAuth()
			c.requireEtcdLockedOut(etcd)
			c.requireLedger()
			c.requireAuth()
		})
	}
}

// requireEtcdLockedOut stops Raftsman, requires that an etcd exits on every member, and starts Raftsman again.
func (c *cluster) requireEtcdLockedOut(program string) {
	c.t.Helper()
	c.stop(syscall.SIGTERM)

	c.startExpectingExits(program)
	c.await(program+" exits on all members", members.Holds(func() bool {
		return !slices.ContainsFunc(c.members, (*member).Runs)
	}))

	for _, m := range c.members {
		if m.findLine("member/snap", "not a directory") == "" {
			c.t.Errorf("%s has exited on %s for another reason than member/snap:\n%s", program, m.name, m.output())
		}
	}
	c.start(raftsman)
}

// enableAuth adds the users root and reader, and logs the clients of all members in as root.
func (c *cluster) enableAuth() {
	c.t.Helper()
	ctx := nodetest.Context(c.t)
	ok := nodetest.Expect(c.t, nil)
	client := c.members[0].client

	for _, name := range []string{"root", "reader"} {
		ok(client.UserAdd(ctx, name, "secret of "+name))
		ok(client.RoleAdd(ctx, name))
		ok(client.UserGrantRole(ctx, name, name))
	}
	ok(client.RoleGrantPermission(ctx, "reader", "public", "", clientv3.PermissionType(clientv3.PermRead)))
	ok(client.AuthEnable(ctx))

	for _, m := range c.members {
		m.client = m.connect("root", "secret of root")
	}
}

// requireAuth requires that every member enforces what enableAuth has set up.
func (c *cluster) requireAuth() {
	c.t.Helper()
	ctx := nodetest.Context(c.t)
	expect := func(want error) func(any, error) { return nodetest.Expect(c.t, want) }

	for _, m := range c.members {
		anonymous := m.connect("", "")
		expect(rpctypes.ErrUserEmpty)(anonymous.Get(ctx, "public"))
		expect(rpctypes.ErrAuthFailed)(anonymous.Authenticate(ctx, "root", "wrong"))

		reader := m.connect("reader", "secret of reader")
		expect(nil)(reader.Get(ctx, "public"))
		expect(rpctypes.ErrPermissionDenied)(reader.Get(ctx, "private"))
		expect(rpctypes.ErrPermissionDenied)(reader.Put(ctx, "public", ""))
	}
}
