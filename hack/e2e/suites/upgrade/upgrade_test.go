package upgrade

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/hack/e2e/lib/load"
	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/hack/upgrade"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/nodetest/errtest"
	"raftsman.dev/node/version"
)

// TestUpgrade has a subtest for each release.
func TestUpgrade(t *testing.T) {
	current := os.Getenv("RAFTSMAN_UPGRADE")
	if current == "" {
		t.Skip("NOT RUN: these tests build earlier releases: `make test-upgrade` runs them")
	}

	for _, release := range upgrade.Releases() {
		t.Run(release.Name, func(t *testing.T) {
			if testing.Short() && release != upgrade.Latest() {
				t.Skip("NOT RUN: a short run upgrades only from the latest release")
			}

			dir, err := release.Build(t.Context(), "../../../..", "raftsman")
			if err != nil {
				t.Fatal(err)
			}
			u := newUpgradeTest(t, filepath.Join(dir, "raftsman"), current)

			switch {
			case release == upgrade.Latest():
				u.upgradeRolling(t)
			case release.InPlace:
				u.upgradeStopped(t)
			default:
				u.upgradeByRestore(t)
			}
		})
	}
}

// upgradeTest is a cluster that began on an old release, with an archive and a record of its acknowledged writes.
type upgradeTest struct {
	*cluster
	old, current string // the programs
	oldVersion   string // the cluster version of the old release
	location     location
	// early is written once, before earlyTime. ledger is written afterwards, during each step.
	early, ledger *load.Ledger
	earlyTime     time.Time
}

const (
	// The early values are large enough for the store to keep them in separate rows.
	earlyKeys, earlyValueBytes = 20, 100 << 10
	ledgerKeys, ledgerBytes    = 200, 300
	writers                    = 4
)

// newUpgradeTest starts three members of the old release, and gives them a backup and archived writes after it.
func newUpgradeTest(t *testing.T, old, current string) *upgradeTest {
	t.Helper()
	release := strings.TrimSpace(run(t, old, "version"))
	u := &upgradeTest{
		old:        old,
		current:    current,
		oldVersion: release[:strings.LastIndex(release, ".")],
		location:   newLocation(t, old),
		early:      load.NewLedger("early", earlyKeys, earlyValueBytes),
		ledger:     load.NewLedger("ledger", ledgerKeys, ledgerBytes),
	}
	u.cluster = newCluster(t, old, members.Size, u.location.archiveFlags()...)
	u.start(t)

	clients := []*clientv3.Client{u.client}
	noError(t, u.early.Write(t.Context(), clients, writers, earlyKeys))
	u.backUp(t, old, 0, u.location, "old")
	noError(t, u.early.Write(t.Context(), clients, writers, earlyKeys))

	// A restore selects a whole second, and may include writes from just after it.
	u.earlyTime = time.Now().Truncate(time.Second).Add(time.Second)
	u.awaitArchived(t, u.earlyTime.Add(format.MarkTolerance))
	return u
}

// upgradeRolling replaces the members' program one at a time under load, rolls back, upgrades again, and finalizes the
// upgrade.
func (u *upgradeTest) upgradeRolling(t *testing.T) {
	watched := u.watch(t)
	order := u.followersFirst(t)

	// The first member is killed, so the new release must replay the log of the old release.
	u.whileWriting(t, func() {
		u.Processes[order[0]].Kill()
		u.restartWith(t, order[0], u.current)
	})
	u.requireEqualStates(t, u.oldVersion)

	// Now the newest backup is from the new release, and the archive after it is from the old leader.
	u.whileWriting(t, func() { u.backUp(t, u.current, order[0], u.location, "mixed") })
	u.requireLatestRestores(t, u.current)

	u.whileWriting(t, func() { u.roll(t, order[1:], u.current) })
	u.requireEqualStates(t, u.oldVersion)

	u.whileWriting(t, func() { u.backUp(t, u.current, 0, u.location, "upgraded") })
	u.requireLatestRestores(t, u.old)
	u.whileWriting(t, func() { u.roll(t, u.followersFirst(t), u.old) })
	u.requireListed(t, " ago) ")
	u.requireEqualStates(t, u.oldVersion)
	u.whileWriting(t, func() { u.roll(t, u.followersFirst(t), u.current) })

	u.finalize(t)
	u.requireRefusal(t, u.old, "run Raftsman "+version.Highest.String())
	u.requireEqualStates(t, version.Highest.String())

	watched()
	u.requireAllWrites(t, u.cluster)
	u.requireLatestRestores(t, u.current)
	u.requireEarlyTimeRestores(t)
}

// upgradeStopped starts the current release on the data directories of a stopped cluster, and finalizes the upgrade.
func (u *upgradeTest) upgradeStopped(t *testing.T) {
	// The first member is killed, so the new release must replay the log of the old release.
	u.whileWriting(t, func() {})
	u.Processes[0].Kill()
	for _, p := range u.Processes {
		p.Stop()
		p.Command[0] = u.current
	}

	u.start(t)
	u.requireEqualStates(t, u.oldVersion)
	u.requireAllWrites(t, u.cluster)
	u.requireListed(t, "times are not available")
	u.requireLatestRestores(t, u.current)

	u.finalize(t)
	u.requireAllWrites(t, u.cluster)
	u.requireLatestRestores(t, u.current)
	u.requireEarlyTimeRestores(t)
}

// finalize finalizes the upgrade under load.
func (u *upgradeTest) finalize(t *testing.T) {
	t.Helper()
	u.whileWriting(t, func() { run(t, u.current, "finalize-upgrade", "--endpoints="+u.Members[0].Client) })
	u.requireEqualStates(t, version.Highest.String())
	u.requireListed(t, " ago) ")
}

// upgradeByRestore checks that the data directory of the old release is refused and still works with that release, and
// that its backups and archive can be restored.
func (u *upgradeTest) upgradeByRestore(t *testing.T) {
	u.whileWriting(t, func() { u.requireRefusal(t, u.current, "raftsman snapshot import") })
	u.requireEqualStates(t, u.oldVersion)
	u.requireLatestRestores(t, u.current)
	u.requireEarlyTimeRestores(t)
}

func (u *upgradeTest) roll(t *testing.T, order []int, program string) {
	t.Helper()
	for _, i := range order {
		u.restartWith(t, i, program)
	}
}

// whileWriting runs a step while clients write. They also write before and after it.
func (u *upgradeTest) whileWriting(t *testing.T, step func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	write := func() error { return u.ledger.Write(ctx, []*clientv3.Client{u.client}, writers, ledgerKeys) }
	noError(t, write())

	stepDone := make(chan struct{})
	written := make(chan error, 1)
	go func() {
		for {
			select {
			case <-stepDone:
				written <- write()
				return
			default:
			}
			if err := write(); err != nil {
				written <- err
				return
			}
		}
	}()

	step()
	close(stepDone)
	noError(t, <-written)
}

// watch starts a watcher of the ledger. The returned function checks that it has received every write once.
func (u *upgradeTest) watch(t *testing.T) (check func()) {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- u.ledger.Watch(ctx, u.client) }()

	return func() {
		t.Helper()
		until(t, "the watcher has all writes", func(context.Context) error { return u.ledger.CheckWatched() })
		cancel()
		noError(t, <-ended)
	}
}

// requireRefusal starts a member with a program that must exit because of the member's data, and print advice.
// Afterwards the member must start with its previous program.
func (u *upgradeTest) requireRefusal(t *testing.T, program, advice string) {
	t.Helper()
	p := u.Processes[0]
	previous := p.Command[0]

	p.Stop()
	p.Command[0] = program
	p.Start()
	p.ExpectExit()
	p.AwaitExit()

	log := strings.TrimSpace(u.Members[0].Tail(4 << 10))
	last := log[strings.LastIndex(log, "\n")+1:]
	if !strings.Contains(last, advice) {
		t.Errorf("the member exits with %q, which does not contain %q", last, advice)
	}
	u.restartWith(t, 0, previous)
}

// requireListed checks that the current release's list of the latest changes contains a text.
func (u *upgradeTest) requireListed(t *testing.T, text string) {
	t.Helper()
	listed := run(t, u.current, "revert", "--all-keys", "--endpoints="+u.Members[0].Client)
	if !strings.Contains(listed, text) {
		t.Errorf("raftsman revert prints:\n%s\nwant it to contain %q", listed, text)
	}
}

func (u *upgradeTest) requireAllWrites(t *testing.T, c *cluster) {
	t.Helper()
	noError(t, u.early.Check(t.Context(), c.client))
	noError(t, u.ledger.Check(t.Context(), c.client))
}

// requireLatestRestores checks that a program verifies the location, and restores all acknowledged writes from it.
func (u *upgradeTest) requireLatestRestores(t *testing.T, program string) {
	t.Helper()
	u.awaitArchived(t, time.Now())
	run(t, program, append([]string{"backup", "verify"}, u.location.readFlags()...)...)

	restored := u.location.restore(t, program)
	u.requireAllWrites(t, restored)
	restored.Processes[0].Kill()
}

// requireEarlyTimeRestores restores a point in time from before the upgrade.
func (u *upgradeTest) requireEarlyTimeRestores(t *testing.T) {
	t.Helper()
	restored := u.location.restore(t, u.current, "--time="+u.earlyTime.UTC().Format(time.RFC3339))
	noError(t, u.early.Check(t.Context(), restored.client))

	unwritten := load.NewLedger("ledger", ledgerKeys, ledgerBytes)
	if err := unwritten.Check(t.Context(), restored.client); err != nil {
		t.Errorf("the restored state has later writes: %v", err)
	}
}

var noError = errtest.Must
