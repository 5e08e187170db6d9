//go:build linux

package torture

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"raftsman.dev/api/admin"
	"raftsman.dev/hack/e2e/lib/load"
	"raftsman.dev/hack/e2e/lib/members"
)

// The extent of the full form. It continues after minAges until each threshold has been crossed often enough.
const (
	minAges       = 8
	maxAges       = 16
	wantCrossings = 3
)

// ageingLimit is the time limit of each step. Only a step that is stuck reaches it, also on a busy machine.
const ageingLimit = 3 * time.Minute

// scaledTimes are the only settings that differ from the defaults.
var scaledTimes = []string{
	"--auto-compaction-retention=10s",     // the operator sets an hour
	"--store-check-interval=1s",           // six hours by default
	"--watch-progress-notify-interval=1s", // ten minutes by default
}

// phase is a part of an age: writes of one size, at full speed.
type phase struct {
	valueBytes int
	keys       int
	writers    int
	writes     int
}

// phases make up one age. The first two together exceed the number of entries at which the log is compacted. The last
// one alone exceeds the size at which the log is compacted, and the size at which the archive takes a base backup.
//
// The newest values take 107 MiB. A store of more than 71 MiB has a second level below level 0, so each age after the
// first one rewrites both levels.
var phases = []phase{
	{valueBytes: 10_000, keys: 1000, writers: 32, writes: 7000},
	{valueBytes: 256, keys: 10_000, writers: 128, writes: 15_000},
	{valueBytes: 500_000, keys: 200, writers: 4, writes: 600},
}

// agedCluster is the cluster of the ageing scenario, with its clients.
type agedCluster struct {
	*members.Limited
	t   *testing.T
	rng *rand.Rand
	// ctx ends with the first failure of a load, which is its cause.
	ctx  context.Context
	fail context.CancelCauseFunc

	archive  string
	admin    admin.Client
	clients  []*clientv3.Client
	ledgers  []*load.Ledger // by phase
	leases   *load.Leases
	recorded *load.Run
	// stopAbandoning ends the grants of leases that are never renewed.
	stopAbandoning func()

	observed observations
}

// event is something that happens to the cluster during an age.
type event struct {
	name string
	do   func()
}

// ageing lets three small members grow old; see "Old clusters" in doc.go. The short form lasts for one age.
func ageing(t *testing.T) {
	c := newAgedCluster(t)
	if *asked.all {
		c.growOld()
	} else {
		c.liveOneAge(nil)
	}

	c.restart(c.anySignal(), 0, 1, 2)
	c.checkOfflineCommands()
	c.checkNothingLost()

	c.observed.printCrossings()
	c.must(c.observed.checkCrossings(*asked.all))
}

// growOld runs the ages of the full form, and checks that the use of resources levels off.
func (c *agedCluster) growOld() {
	events := c.drawEvents()
	var ages []ageFigures
	defer func() { printAges(ages) }()

	for len(ages) < maxAges {
		missing := c.observed.checkCrossings(true)
		if len(ages) >= minAges {
			if missing == nil {
				break
			}
			say("torture: another age is needed:\n%v", missing)
		}

		say("torture: age %d", len(ages)+1)
		var e *event
		if len(ages) < len(events) {
			e = &events[len(ages)]
		}

		baseBackups := c.observed.times(archiveBase)
		c.liveOneAge(e)
		c.awaitBaseBackups(baseBackups + 1)

		// Start times are comparable only at the same point of each age. Always restarting the same member lets the
		// processes of the others grow old.
		figures := c.observed.endAge()
		figures.start = c.restart(c.anySignal(), 0)
		c.takeScheduledBackup()
		figures.archiveBytes = members.Allocated(c.archive)
		ages = append(ages, figures)
	}

	if err := checkLevelsOff(ages); err != nil {
		c.t.Error(err)
	}
}

// drawEvents returns one event for each of the first ages, in random order.
func (c *agedCluster) drawEvents() []event {
	events := []event{
		{"stop one member", func() { c.restart(syscall.SIGTERM, c.rng.IntN(size)) }},
		{"kill one member", func() { c.restart(syscall.SIGKILL, c.rng.IntN(size)) }},
		{"stop all members", func() { c.restart(syscall.SIGTERM, 0, 1, 2) }},
		{"kill all members", func() { c.restart(syscall.SIGKILL, 0, 1, 2) }},
		{"run the offline commands", nil},
	}
	for range wantCrossings {
		events = append(events, event{"replace a member", func() { c.replace(c.rng.IntN(size)) }})
	}

	c.rng.Shuffle(len(events), func(i, j int) { events[i], events[j] = events[j], events[i] })
	return events
}

// liveOneAge runs each phase once. The event, unless it is nil, happens after a random write of a random phase.
func (c *agedCluster) liveOneAge(e *event) {
	eventPhase := c.rng.IntN(len(phases))
	for i, p := range phases {
		began := time.Now()
		if e == nil || i != eventPhase {
			c.write(i, p.writes, nil)
		} else {
			before := c.rng.IntN(p.writes)
			c.write(i, before, nil)
			say("torture:   %s, after %d values of %d bytes", e.name, before, p.valueBytes)

			// The results of the offline commands are compared with the ledgers, so those must not change meanwhile.
			if e.do == nil {
				c.checkOfflineCommands()
			}
			c.write(i, p.writes-before, e.do)
		}
		say("torture:   %d values of %d bytes: %v", p.writes, p.valueBytes, since(began))
	}
}

func since(began time.Time) time.Duration { return time.Since(began).Round(10 * time.Millisecond) }

// newAgedCluster starts a cluster without data, and the loads that run during all ages.
func newAgedCluster(t *testing.T) *agedCluster {
	c := &agedCluster{t: t, rng: seeded(t), archive: t.TempDir()}
	c.ctx, c.fail = context.WithCancelCause(t.Context())

	system := members.Raftsman([]string{os.Getenv(envBinary)}, append(scaledTimes, "--archive="+c.archive)...)
	system.TLS = true

	var err error
	c.Limited, err = members.StartLimited(c.ctx, system, os.Getenv(envInner), members.Limits{Memory: smallMemory})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.close)

	c.admin, err = c.AdminClient()
	c.must(err)
	c.startLoads()
	return c
}

func (c *agedCluster) close() {
	if c.t.Failed() {
		c.t.Log(c.Tails())
	}
	if err := c.Close(); err != nil {
		c.t.Error(err)
	}
}

// startLoads starts the watches, the leases, and a light load whose history must be linearizable.
func (c *agedCluster) startLoads() {
	root := c.RootFiles()
	plan := recordedPlan(c.URLs(), "recorded")
	plan.TLS = &load.Credentials{CA: root.CA, Cert: root.Cert, Key: root.Key}
	plan.WritesPerSecond = 30

	var err error
	c.recorded, err = load.Start(plan)
	c.must(err)
	c.clients, err = load.Connect(c.URLs(), size, plan.DialOptions()...)
	c.must(err)
	c.t.Cleanup(func() {
		abandon(c.t, c.recorded)
		_ = load.Disconnect(c.clients) // reports the cancellation
	})

	for i, p := range phases {
		ledger := load.NewLedger(fmt.Sprint("values/", p.valueBytes), p.keys, p.valueBytes)
		c.ledgers = append(c.ledgers, ledger)
		c.inBackground(func(ctx context.Context) error { return ledger.Watch(ctx, c.clients[i%size]) })
	}

	c.step("grant leases", func(ctx context.Context) (err error) {
		c.leases, err = load.GrantLeases(ctx, c.clients[0], "leases")
		return err
	})
	c.inBackground(c.leases.Renew)
	c.stopAbandoning = c.inBackground(c.leases.Abandon)
}

// inBackground runs a load until stop is called or the test ends. Its error fails the current step.
func (c *agedCluster) inBackground(run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(c.ctx)
	var running sync.WaitGroup
	running.Go(func() {
		if err := run(ctx); err != nil {
			c.fail(err)
		}
	})

	stop = func() {
		cancel()
		running.Wait()
	}
	c.t.Cleanup(stop)
	return stop
}

// must ends the test after an error, a failure of a load, or an OOM kill.
func (c *agedCluster) must(err error) {
	c.t.Helper()
	if err := errors.Join(c.CheckNoOOM(), context.Cause(c.ctx), err); err != nil {
		c.t.Fatal(err)
	}
}

// step calls do with a time limit, and ends the test if it fails.
func (c *agedCluster) step(what string, do func(context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.ctx, ageingLimit)
	defer cancel()

	err := do(ctx)
	if err != nil {
		err = fmt.Errorf("%s: %w", what, err)
	}
	c.must(err)
}

// until waits for a condition. It ends the test if a member exits meanwhile.
func (c *agedCluster) until(what string, is func(context.Context) error) {
	c.t.Helper()
	wait := members.Wait{
		Limit:    ageingLimit,
		Attempt:  waitLimit,
		Abort:    c.Ended,
		Progress: os.Stderr,
	}
	c.must(wait.For(what).Until(c.ctx, is))
}

// write makes n writes of a phase, and observes the members. It calls meanwhile, unless that is nil, under this load.
func (c *agedCluster) write(phase, n int, meanwhile func()) {
	ledger := c.ledgers[phase]
	want := ledger.Writes() + int64(n)
	stop := c.inBackground(func(ctx context.Context) error {
		return ledger.Write(ctx, c.clients, phases[phase].writers, n)
	})
	if meanwhile != nil {
		meanwhile()
	}

	c.until("the writes are acknowledged", func(ctx context.Context) error {
		c.observe(ctx)
		if missing := want - ledger.Writes(); missing > 0 {
			return fmt.Errorf("%d are missing", missing)
		}
		return nil
	})
	stop()
}

func (c *agedCluster) anySignal() syscall.Signal {
	return []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL}[c.rng.IntN(2)]
}

func (c *agedCluster) status(ctx context.Context, i int, options admin.StatusOptions) (admin.Status, error) {
	return c.admin.Status(ctx, "https://"+c.Members[i].Admin, options)
}

// stop sends a signal to some members, and waits until they have exited. After SIGTERM they must report success.
func (c *agedCluster) stop(signal syscall.Signal, some ...int) {
	c.must(c.Ended())
	for _, i := range some {
		c.must(c.Process(i).Signal(signal))
	}

	for _, i := range some {
		c.step("stop "+c.Members[i].Name, func(ctx context.Context) error {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-c.Process(i).Ended():
			}

			if signal == syscall.SIGTERM && !c.Process(i).Succeeded() {
				state, _ := c.Process(i).State()
				return errors.New(state)
			}
			return nil
		})
	}
}

// startCost is what a member has needed until it served a linearizable read.
type startCost struct {
	members.Usage
	took time.Duration
}

// start starts some members, and waits until they serve. It returns the cost of the last one.
func (c *agedCluster) start(some ...int) (cost startCost) {
	began := time.Now()
	for _, i := range some {
		c.must(c.StartMember(i))
	}

	for _, i := range some {
		c.step("start "+c.Members[i].Name, func(ctx context.Context) (err error) {
			if err := c.AwaitMember(ctx, i); err != nil {
				return err
			}
			cost.took = since(began)
			cost.Usage, err = c.Usage(i)
			return err
		})
	}
	return cost
}

func (c *agedCluster) restart(signal syscall.Signal, some ...int) startCost {
	say("torture:   restarting the members %v (%v)", some, signal)
	c.stop(signal, some...)
	return c.start(some...)
}

// replace replaces member i by a new member without data, which needs a snapshot if the log has been compacted.
func (c *agedCluster) replace(i int) {
	other, err := load.Dial([]string{c.URLs()[(i+1)%size]}, grpc.WithTransportCredentials(c.Credentials))
	c.must(err)
	defer other.Close()
	cluster := pb.NewClusterClient(other.ActiveConnection())

	var id uint64
	c.until("the member reports its ID", func(ctx context.Context) error {
		s, err := c.clients[0].Status(ctx, c.URLs()[i])
		if err == nil {
			id = s.Header.MemberId
		}
		return err
	})

	c.step("replace "+c.Members[i].Name, func(ctx context.Context) (err error) {
		if err := c.RemoveMember(ctx, cluster, i, id); err != nil {
			return err
		}
		id, _, err = c.AddLearner(ctx, cluster, i)
		return err
	})

	c.until("the new member is a voter", func(ctx context.Context) error {
		_, err := cluster.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: id})
		if errors.Is(rpctypes.Error(err), rpctypes.ErrMemberNotLearner) { // an earlier attempt has taken effect
			return nil
		}
		return err
	})
	c.step("wait for the new member", func(ctx context.Context) error { return c.AwaitMember(ctx, i) })
	c.observed.count(formerMembers, 0)
}

// awaitBaseBackups waits until the leaders have taken this many base backups because the archive had become too long.
func (c *agedCluster) awaitBaseBackups(want int) {
	c.until("the leader has taken a base backup", func(context.Context) error {
		c.observeArchive()
		if got := c.observed.times(archiveBase); got < want {
			return fmt.Errorf("there have been %d, want %d", got, want)
		}
		return nil
	})
}

// takeScheduledBackup does what a Job of a RaftBackupSchedule does, which includes pruning the archive.
func (c *agedCluster) takeScheduledBackup() {
	root := c.RootFiles()
	deltas := c.archiveFiles(deltaPattern)
	newTool(c.t).command("backup", "create", "--to="+c.archive, "--schedule=ages", "--keep=1",
		"--endpoints="+strings.Join(c.URLs(), ","), "--cacert="+root.CA, "--cert="+root.Cert, "--key="+root.Key)

	if len(deltas) > 0 && !slices.Contains(c.archiveFiles(deltaPattern), deltas[0]) {
		c.observed.count(archivePruning, 0)
	}
}

// archiveFiles returns the files of the archive that match a pattern below the cluster's directory, in order.
func (c *agedCluster) archiveFiles(pattern string) []string {
	files, err := filepath.Glob(filepath.Join(c.archive, "*", pattern))
	c.must(err)
	return files
}

// checkNothingLost ends the loads, and checks the writes, the watches, the leases and the states of the members.
func (c *agedCluster) checkNothingLost() {
	c.stopAbandoning()
	stopAndCheck(c.t, c.recorded)
	c.step("check the cluster", func(ctx context.Context) error { return c.checkStore(ctx, c.clients[0]) })

	for _, ledger := range c.ledgers {
		c.until("the watcher has all events", func(context.Context) error { return ledger.CheckWatched() })
	}
	c.until("the abandoned leases have expired", c.leases.CheckExpired)

	requireEqualStates(c.t, size, func(ctx context.Context, i int) (admin.Status, error) {
		return c.status(ctx, i, admin.StatusOptions{Hash: true})
	})
	c.must(c.Ended())
	say("torture:   nothing is lost; %d abandoned leases have expired", c.leases.Abandoned())
}

// checkStore checks that the cluster, or a copy of it, has exactly the acknowledged writes and the renewed leases.
func (c *agedCluster) checkStore(ctx context.Context, client *clientv3.Client) error {
	for _, ledger := range c.ledgers {
		if err := ledger.Check(ctx, client); err != nil {
			return err
		}
	}
	return c.leases.CheckHeld(ctx, client)
}
