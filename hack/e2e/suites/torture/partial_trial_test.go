//go:build linux

package torture

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/e2e/lib/members"
)

const (
	trialTimeout = 6 * time.Minute
	warmUp       = time.Second
	// afterFault is the shortest time for which clients continue after a fault. A member that returns can disturb too.
	afterFault = 3 * time.Second
)

// trial is one row on one system.
type trial struct {
	row    row
	system members.System
	number uint8
	logDir string    // receives the logs
	etcd   []figures // the stored runs of the row
	record *column   // receives the figures; may be nil
	first  *trial    // the trial that this one repeats, or nil

	group     *members.Limited
	network   *members.Network
	links     members.Faults
	disks     []*disk
	version   string
	ids       [members.MaxHosts]uint64
	leader    int   // the index of L
	heals     steps // end the fault
	removals  steps // run after the members have exited
	throttled bool  // a member has reached its CPU limit

	service      service
	firstClient  time.Time
	clients      []io.Closer
	witnesses    []*witness
	callers      []*caller
	waiters      []waiter
	releasing    atomic.Bool // the holders have begun to release their locks
	lockLease    int64
	firstChecks  time.Time       // of HAProxy
	sending      context.Context // ends when the witnesses begin no more requests
	requests     sync.WaitGroup
	work         sync.WaitGroup // watches and probes
	acknowledged atomic.Int64   // the revision of a recent successful put
	events       journal

	period
	mildRecord
	figures  figures
	deficits []deficit
	err      error // why the trial could not be measured

	mu struct {
		sync.Mutex
		leases  []heldLease
		streams []*stream // except the watches of the witnesses
		misses  []string  // the bounds that the system has missed
		notes   []string
	}
}

// period is the time that the figures cover.
type period struct {
	began   time.Time // the fault
	healed  time.Time
	stopped time.Time // the witnesses
}

// steps undo something, in reverse order and only once.
type steps []func() error

func (s *steps) add(step func() error) { *s = append(*s, step) }

func (s *steps) run() (err error) {
	for _, step := range slices.Backward(*s) {
		err = errors.Join(err, step())
	}
	*s = nil
	return err
}

// journal records what clients and probes have seen, to be read beside the logs of the members.
type journal struct {
	mu   sync.Mutex
	text []byte
}

func (j *journal) add(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.text = fmt.Appendln(j.text, time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

func (j *journal) save(file string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return os.WriteFile(file, j.text, 0o644)
}

// index returns the index of the member with a role.
func (x *trial) index(r role) int { return (x.leader + int(r)) % x.size() }

func (x *trial) size() int {
	if x.row.mild == nil {
		return size
	}
	return x.row.mild.size
}

// scaled lets a TTL grow with an election timeout above the default.
func (x *trial) scaled(ttl time.Duration) time.Duration {
	if x.row.mild == nil {
		return ttl
	}
	return max(ttl, times(x.row.mild.election.Seconds(), ttl))
}

func (x *trial) requestTimeout() time.Duration {
	if x.row.mild == nil {
		return requestTimeout
	}
	return mildRequestTimeout
}

// witnessInterval is longer in a fixed row, whose many other clients would otherwise overload a small machine.
func (x *trial) witnessInterval() time.Duration {
	if x.row.mild == nil {
		return 2 * requestInterval
	}
	return requestInterval
}

// miss records that the system has missed a bound.
func (x *trial) miss(what string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !slices.Contains(x.mu.misses, what) {
		x.mu.misses = append(x.mu.misses, what)
	}
}

// note adds a remark to the table.
func (x *trial) note(format string, args ...any) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.mu.notes = append(x.mu.notes, fmt.Sprintf(format, args...))
}

func (x *trial) isEtcd() bool { return x.system.Name == "etcd" }

// failed reports whether a finished trial fails the test. The bounds that etcd misses only appear in the table.
func (x *trial) failed() bool {
	return x.err != nil || len(x.deficits) > 0 || (!x.isEtcd() && len(x.mu.misses) > 0)
}

// run starts a cluster, measures the fault, and removes the cluster.
func (x *trial) run(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()

	if err := x.startMembers(ctx); err != nil {
		x.err = errors.Join(err, x.removals.run())
		return
	}

	// The fault ends before the members are killed, because a process does not exit while its disk hangs.
	x.err = errors.Join(x.measure(ctx), x.heals.run())
	cancel()
	for _, c := range x.clients {
		_ = c.Close() // reports the canceled context
	}
	x.requests.Wait()
	x.work.Wait()
	x.clients, x.mu.leases = nil, nil // their memory would burden the later trials

	x.err = errors.Join(x.err, x.keepLogs())
	x.err = errors.Join(x.err, x.group.Kill(), x.removals.run(), x.group.Close())
}

func (x *trial) startMembers(ctx context.Context) (err error) {
	root := os.Getenv(envInner)
	if x.network, err = members.NewNetwork(root, x.number, x.size()); err != nil {
		return err
	}
	x.removals.add(x.network.Close)

	limits := members.Limits{Memory: x.row.memory, Hosts: x.network.Hosts}
	if x.row.mild != nil && !x.isEtcd() { // etcd does not adapt to its memory
		limits.GoMemory = int64(x.row.mild.mebibytes) << 20
	}
	if x.row.fault.needsDisks {
		limits.Prepare = x.addDisk
	}
	x.group, err = members.StartLimited(ctx, x.system, root, limits)
	return err
}

func (x *trial) addDisk(m launch.Member) error {
	d, err := newDisk(m.Dir)
	if err != nil {
		return err
	}

	x.disks = append(x.disks, d)
	x.removals.add(d.server.Unmount)
	return nil
}

// measure runs the clients before, during and after the fault, and judges what they have seen.
func (x *trial) measure(ctx context.Context) error {
	sending, stopSending := context.WithCancel(ctx)
	defer stopSending()
	x.sending = sending

	load, err := x.startClients(ctx)
	if err != nil {
		return err
	}
	before := x.connections()

	run := x.runFault
	if x.row.mild != nil {
		run = x.runMildFault
	}
	if err := run(ctx, load); err != nil {
		return err
	}

	pause(ctx, afterFault)
	x.awaitWitnesses(ctx, "not served after the fault", func(w *witness) bool { return w.servedSince(x.healed) })
	x.awaitCallers(ctx)
	x.stopped = time.Now()
	stopSending()
	x.requests.Wait()
	last := x.acknowledged.Load()
	x.awaitWitnesses(ctx, "a watch does not catch up", func(w *witness) bool { return w.hasWatched(last) })
	x.awaitWatches(ctx)

	after := x.connections()

	x.figures = x.summarize(x.witnesses, time.Now())
	x.figures.Reconnections = after - before
	x.figures.Kinds = x.countKinds(time.Now())
	x.figures.Version = x.version
	if err := x.countLeases(ctx); err != nil {
		return err
	}

	if x.row.mild != nil {
		x.judgeMild(ctx)
		return x.requireLocks(ctx)
	}

	if x.figures.Kinds[oneShot].Locks, err = x.checkLocks(ctx); err != nil {
		return err
	}
	for _, what := range x.figures.misses(x.row) {
		x.miss(what)
	}
	if x.row.isTimed() && x.figures.Kinds[goProxy].outage() > x.row.proxyBound(x.figures) {
		x.miss("too long without service behind HAProxy")
	}
	if !x.isEtcd() {
		x.judgeByEtcd()
	}
	return nil
}

// startClients starts the probes and the clients, and prepares the load of the row.
func (x *trial) startClients(ctx context.Context) (load func(), err error) {
	if x.row.mild == nil {
		if err := x.startProxy(ctx); err != nil {
			return nil, err
		}
	}

	x.firstClient = time.Now()
	urls := x.group.URLs()
	x.service.members = x.group.Members
	for i, m := range x.group.Members {
		x.work.Go(func() { x.service.probe(ctx, i, &x.events) })
		err := x.addWitness(ctx, "client of "+m.Name, urls[i:i+1], grpc.WithContextDialer(x.service.dialer()))
		if err != nil {
			return nil, err
		}
		pause(ctx, x.witnessInterval()/time.Duration(x.size()+1)) // spreads the requests
	}
	if err := x.addWitness(ctx, allEndpoints, urls); err != nil {
		return nil, err
	}

	if x.lockLease, err = grantLongLease(ctx, x.witnesses[x.size()].client); err != nil {
		return nil, err
	}
	if err := x.warmUp(ctx); err != nil {
		return nil, err
	}
	if err := x.group.Await(ctx, x.findLeader); err != nil || x.row.load == nil {
		return nil, err
	}
	return x.row.load(ctx, x)
}

// warmUp lets the witnesses run before the fault. A fixed row starts its other clients meanwhile.
func (x *trial) warmUp(ctx context.Context) error {
	if x.row.mild != nil {
		pause(ctx, warmUp)
		return nil
	}

	if err := x.group.Await(ctx, x.findLeader); err != nil {
		return err
	}
	return x.startKinds(ctx)
}

// findLeader reads the ID of each member, and which one leads.
func (x *trial) findLeader(ctx context.Context) error {
	var leader uint64
	for i := range x.size() {
		status, err := x.witnesses[i].status(ctx)
		if err != nil {
			return err
		}
		x.ids[i] = status.Header.MemberId
		x.version = status.Version
		leader = status.Leader
	}

	if x.leader = slices.Index(x.ids[:x.size()], leader); x.leader < 0 {
		return errors.New("no leader")
	}
	return nil
}

// runFault begins the fault and the load, makes the checks that need the fault, and ends it.
func (x *trial) runFault(ctx context.Context, load func()) error {
	logsBefore := x.logs()
	x.began = time.Now()
	if err := x.beginFault(ctx); err != nil {
		return err
	}
	if load != nil {
		x.requests.Go(load)
	}

	duration := cmp.Or(x.row.duration, faultDuration)
	if x.row.expect.lacksMajority() {
		timeout := requestTimeout + x.row.fault.handshake
		pause(ctx, duration-timeout)
		x.checkLocalReads(ctx, timeout)
	}
	pause(ctx, time.Until(x.began.Add(duration)))
	if x.row.warns && !x.hasWarned(logsBefore) {
		x.miss("no warning names the member")
	}

	return x.endFault()
}

func (x *trial) beginFault(ctx context.Context) error {
	x.events.add("the fault begins: L is m%d, F is m%d", x.index(roleL), x.index(roleF))
	for _, r := range x.row.on {
		if err := x.row.fault.begin(ctx, x, x.index(r)); err != nil {
			return err
		}
	}
	return nil
}

func (x *trial) endFault() error {
	x.healed = time.Now()
	x.events.add("the fault ends")
	return x.heals.run()
}

// checkLocalReads checks that L still serves its status and its data at its own address. Through the Service it may
// not: a member without contact must assume that the others serve, and disconnects its clients once.
func (x *trial) checkLocalReads(ctx context.Context, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	// A member with 1% of a core is busy with the clients that it already has. Neither system then serves a new
	// connection reliably, so the table only reports it.
	miss := x.miss
	if x.row.fault.handshake > 0 {
		miss = func(what string) { x.note("%s", what) }
	}

	var reads sync.WaitGroup
	defer reads.Wait()
	reads.Go(func() {
		if _, err := x.witnesses[x.index(roleL)].status(ctx); err != nil {
			x.note("no status through the Service")
		}
	})

	url := x.group.URLs()[x.index(roleL)]
	c, err := x.connect([]string{url})
	if err != nil {
		miss("no connection")
		return
	}
	reads.Go(func() {
		if _, err := c.Status(ctx, url); err != nil {
			miss("no status")
		}
	})
	if _, err := c.Get(ctx, witnessPrefix, clientv3.WithSerializable()); err != nil {
		miss("no serializable read")
	}
}

// awaitWitnesses waits until a condition holds for all witnesses, and records a miss if that takes too long.
func (x *trial) awaitWitnesses(ctx context.Context, miss string, holds func(*witness) bool) {
	wait := members.Wait{Limit: waitLimit, Interval: 100 * time.Millisecond}
	err := wait.Until(ctx, members.Holds(func() bool {
		return !slices.ContainsFunc(x.witnesses, func(w *witness) bool { return !holds(w) })
	}))
	if err != nil {
		x.miss(miss)
	}
}

// awaitCallers waits until each caller has been served after the fault. The counts show a caller that is not.
func (x *trial) awaitCallers(ctx context.Context) {
	ctx, cancel := context.WithDeadline(ctx, x.healed.Add(waitLimit))
	defer cancel()

	wait := members.Wait{Interval: 100 * time.Millisecond}
	_ = wait.Until(ctx, members.Holds(func() bool {
		return !slices.ContainsFunc(x.callers, func(c *caller) bool { return !c.servedSince(x.healed) })
	}))
}

// awaitWatches waits until the open watches have received all events. The counts show a watch that has not. No request
// may be running.
func (x *trial) awaitWatches(ctx context.Context) {
	last := lastRevision(x.witnesses[x.size()].puts)
	wait := members.Wait{Limit: serviceBound, Interval: 100 * time.Millisecond}
	_ = wait.Until(ctx, members.Holds(func() bool {
		return !slices.ContainsFunc(x.mu.streams, func(s *stream) bool { return s.awaits(last) })
	}))
}

// connections returns how many connections the witnesses have opened.
func (x *trial) connections() (n int) {
	for _, w := range x.witnesses {
		n += int(w.calls.opened.Load())
	}
	return n
}

// countLeases counts a lease as lost if its client has given it up, or if the cluster no longer has it.
func (x *trial) countLeases(ctx context.Context) error {
	exists := map[clientv3.LeaseID]bool{}
	err := members.Wait{Attempt: requestTimeout}.Until(ctx, func(ctx context.Context) error {
		list, err := x.witnesses[x.size()].client.Leases(ctx)
		if err != nil {
			return fmt.Errorf("list the leases: %w", err)
		}
		for _, l := range list.Leases {
			exists[l.ID] = true
		}
		return nil
	})

	x.mu.Lock()
	defer x.mu.Unlock()
	for _, l := range x.mu.leases {
		lost := 0
		if l.givenUp() || !exists[l.id] {
			lost = 1
		}

		x.figures.Kinds[l.kind].Leases++
		x.figures.Kinds[l.kind].LostLeases += lost
		if l.overdue != nil && l.overdue.Load() {
			x.figures.Kinds[l.kind].lostOverdue += lost
		}
		if l.bounded {
			x.figures.Leases++
			x.figures.LostLeases += lost
		}
	}
	return err
}

func (x *trial) logs() (all []string) {
	for _, m := range x.group.Members {
		all = append(all, m.Tail(math.MaxInt))
	}
	return all
}

// hasWarned reports whether a log has a new warning that names an affected member. etcd names members by their IDs.
func (x *trial) hasWarned(before []string) bool {
	for i, log := range x.logs() {
		for _, r := range x.row.on {
			name := x.group.Members[x.index(r)].Name
			if x.isEtcd() {
				name = fmt.Sprintf("%x", x.ids[x.index(r)])
			}
			if hasWarning(strings.TrimPrefix(log, before[i]), name) {
				return true
			}
		}
	}
	return false
}

// hasWarning reports whether a JSON log has a warning or an error that contains a word. A line about a slow request
// does not count: it has the name of its member, but not the fault.
func hasWarning(log, word string) bool {
	pattern := regexp.MustCompile(`\b` + regexp.QuoteMeta(word) + `\b`)
	for line := range strings.Lines(log) {
		var entry struct{ Level, Msg string }
		if json.Unmarshal([]byte(line), &entry) != nil || entry.Msg == "slow request" {
			continue
		}

		warns := slices.Contains([]string{"warn", "warning", "error"}, strings.ToLower(entry.Level))
		if warns && pattern.MatchString(line) {
			return true
		}
	}
	return false
}

func (x *trial) keepLogs() error {
	err := errors.Join(os.MkdirAll(x.logDir, 0o755), x.events.save(filepath.Join(x.logDir, "clients.log")))
	counts, encodingErr := json.Marshal(storedRun{Row: x.row.name, figures: x.figures})
	err = errors.Join(err, encodingErr, os.WriteFile(filepath.Join(x.logDir, "counts.json"), counts, 0o644))

	if log, missing := os.ReadFile(x.proxyLog()); missing == nil {
		err = errors.Join(err, os.WriteFile(filepath.Join(x.logDir, "haproxy.log"), log, 0o644))
	}
	for i, log := range x.logs() {
		file := filepath.Join(x.logDir, x.group.Members[i].Name+".log")
		err = errors.Join(err, os.WriteFile(file, []byte(log), 0o644))
	}
	return err
}
