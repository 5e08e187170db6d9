package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"raftsman.dev/hack/e2e/lib/members"
)

const (
	// The writes during an operation put values of backgroundBytes to backgroundKeys separate keys. The values are
	// small because etcd's snapshot includes their history, and would otherwise grow from pair to pair.
	backgroundBytes = kibibyte
	backgroundKeys  = 1000
	// keysPerLoad is the number of large values in a transaction of the load. It is small because etcd keeps a fixed
	// number of log entries in memory and on disk, whatever their size. smallKeysPerLoad is etcd's limit.
	keysPerLoad      = 4
	smallKeysPerLoad = 128
	// keysPerDelete is the number of keys that one request deletes.
	keysPerDelete = 1000
	// releasedShare is the share of the obsolete bytes whose release ends the part compaction.
	releasedShare = 0.8
	// hashLimit is the bar for HashKV. It is the default timeout of etcdctl.
	hashLimit = 5 * time.Second
)

// lifecycleTrial is the cluster of one system in `bench lifecycle`.
type lifecycleTrial struct {
	*lifecycleOptions
	clusterTrial
}

// memoryLimit returns the memory limit of each member in bytes, or 0 for none.
func (t *lifecycleTrial) memoryLimit() int64 {
	if t.isEtcd() {
		return 0
	}
	return t.mebibytes << 20
}

func (t *lifecycleTrial) partLimit() time.Duration {
	return partTimeout + time.Duration(t.totalGigabytes()*float64(time.Minute))
}

func (t *lifecycleTrial) startMembers(ctx context.Context) error {
	var flags []string
	if t.isEtcd() {
		flags = append(flags, fmt.Sprintf("--quota-backend-bytes=%.0f", 8e9+2e9*t.totalGigabytes()))
	}
	return t.start(ctx, members.Limits{Memory: t.memoryLimit()}, flags...)
}

// load writes the keys and their history, and waits until the members are idle.
func (t *lifecycleTrial) load(ctx context.Context) error {
	conn, err := t.dial(t.leader)
	if err != nil {
		return err
	}

	began := time.Now()
	nextReport := time.Tick(10 * time.Second)
	all, loading := errgroup.WithContext(ctx)
	all.SetLimit(64)

	sent := 0
	for chunk := range t.loadOrder() {
		if loading.Err() != nil {
			break
		}

		all.Go(func() error { return commitWithRetries(loading, conn, t.putsOf(chunk)...) })
		sent += len(chunk)

		select {
		case <-nextReport:
			t.progress("    %d of %d values", sent, int(t.keys)+t.valuesIn(t.history))
		default:
		}
	}
	if err := errors.Join(all.Wait(), ctx.Err()); err != nil {
		return fmt.Errorf("load the keys: %w", err)
	}
	t.record(figure{"load", "keys", "/s", 0, bar{}}, float64(sent)/time.Since(began).Seconds())

	took, err := t.timed(ctx, "after the load", func() error { return t.rest(ctx) })
	t.record(figure{"load", "idle after", "s", 0, bar{}}, took)
	t.record(figure{"load", "disk of a member", "MB", 0, bar{}}, members.Allocated(t.cluster.Members[0].Dir)/1e6)
	return err
}

// loadOrder yields the key numbers for each transaction of the load: first all keys in random order, and then random
// keys for the history. The obsolete values thus lie between the live ones, so a compaction cannot drop whole files.
func (t *lifecycleTrial) loadOrder() iter.Seq[[]int] {
	each := keysPerLoad
	if t.smallKeys > 0 {
		each = smallKeysPerLoad
	}

	return func(yield func([]int) bool) {
		random := rand.New(rand.NewPCG(0, 0))
		order := random.Perm(int(t.keys))
		for chunk := range slices.Chunk(order, each) {
			if !yield(chunk) {
				return
			}
		}

		for range t.valuesIn(t.history) / each {
			first := random.IntN(len(order) - each + 1)
			if !yield(order[first:][:each]) {
				return
			}
		}
	}
}

// putsOf returns puts of new values to the keys with the given numbers.
func (t *lifecycleTrial) putsOf(numbers []int) (puts []*pb.RequestOp) {
	for _, i := range numbers {
		if t.pods == nil {
			puts = append(puts, randomPut(t.keys.key(i), t.meanValueBytes()))
			continue
		}

		_, pod := t.pods.Object(new([]byte), i, rand.Int64())
		puts = append(puts, putOp([]byte(t.keys.key(i)), pod, 0))
	}
	return puts
}

// randomPut returns a put of size random bytes.
func randomPut(key string, size int) *pb.RequestOp {
	value := make([]byte, size)
	fillRandom(value, rand.New(rand.NewPCG(rand.Uint64(), 0)))
	return putOp([]byte(key), value, 0)
}

// commitWithRetries sends the operations in one transaction, until it succeeds.
func commitWithRetries(ctx context.Context, conn *grpc.ClientConn, ops ...*pb.RequestOp) error {
	txn := &pb.TxnRequest{Success: ops}
	return members.Wait{Limit: partTimeout}.Until(ctx, func(ctx context.Context) error {
		_, err := pb.NewKVClient(conn).Txn(ctx, txn)
		return err
	})
}

// runParts measures the selected parts once. The figures of the first call include those of the load. It returns an
// error only if the cluster cannot be used any more; other errors are failures of the measurement.
func (t *lifecycleTrial) runParts(ctx context.Context, isLast bool) (measurement, error) {
	defer func() { t.measurement = measurement{} }()

	etcdSaves := t.isEtcd() && t.takes("backup")
	for _, p := range []struct {
		name     string
		selected bool
		run      func(context.Context) error
	}{
		{"writes", t.takes("writes"), t.writesAlone},
		{"hash", t.takes("hash"), t.hash},
		{"snapshot", t.takes("snapshot") || etcdSaves, t.snapshot},
		{"backup", t.takes("backup") && !etcdSaves, t.backup},
		{"restart", t.takes("restart"), t.restartFollower},
		{"list", t.takes("list"), t.coldList},
		{"member", t.takes("member"), t.newMember},
		{"compaction", t.takes("compaction") && isLast, t.compaction},
	} {
		if !p.selected {
			continue
		}

		t.fail(p.name, t.runPart(ctx, p.name, t.partLimit(), p.run))
		if ctx.Err() != nil {
			return t.measurement, ctx.Err()
		}
		if err := t.cluster.Ended(); err != nil {
			return t.measurement, errors.Join(err, t.cluster.Tails())
		}
	}

	// The background work of this cluster must not slow down the other cluster.
	return t.measurement, t.rest(ctx)
}

// prepare waits until the members are idle. If they have no memory limit, it also reads the files of the given members
// into the page cache, where these would be on a machine of their own.
func (t *lifecycleTrial) prepare(ctx context.Context, measured ...int) error {
	if t.memoryLimit() == 0 {
		for _, member := range measured {
			if err := fillPageCache(t.cluster.Members[member].Dir); err != nil {
				return err
			}
		}
	}
	return t.rest(ctx)
}

// underWrites calls do while it updates keys at backgroundRate, and returns the p99 latency of these writes in
// milliseconds. A write is sent whether or not earlier writes have ended, and counts from its scheduled time.
func (t *lifecycleTrial) underWrites(ctx context.Context, do func() error) (p99 float64, err error) {
	conn, err := t.dial(t.leader)
	if err != nil {
		return 0, err
	}
	if _, err := currentRevision(ctx, conn); err != nil { // no write must include the TLS handshake
		return 0, err
	}

	sending, stop := context.WithCancel(ctx)
	defer stop()

	done := make(chan error, 1)
	go func() {
		defer stop()
		done <- do()
	}()

	var mu sync.Mutex // guards latencies
	var latencies []time.Duration
	var writes errgroup.Group
	for due := time.Now(); sending.Err() == nil; pause(sending, time.Until(due)) {
		scheduled := due
		due = due.Add(time.Second / time.Duration(t.backgroundRate))

		writes.Go(func() error {
			key := fmt.Sprint("background/", rand.IntN(backgroundKeys))
			err := commitWithRetries(ctx, conn, randomPut(key, backgroundBytes))

			mu.Lock()
			defer mu.Unlock()

			latencies = append(latencies, time.Since(scheduled))
			return err
		})
	}

	err = errors.Join(<-done, writes.Wait())
	slices.Sort(latencies)
	return milliseconds(percentile(latencies, 0.99)), err
}

// timeUnderWrites is underWrites that also returns the seconds that do takes.
func (t *lifecycleTrial) timeUnderWrites(
	ctx context.Context,
	name string,
	do func() error,
) (seconds, p99 float64, err error) {
	written := t.group.profile(ctx, name, t.measured)
	p99, err = t.underWrites(ctx, func() error {
		began := time.Now()
		defer func() { seconds = time.Since(began).Seconds() }()

		return do()
	})
	return seconds, p99, errors.Join(err, written())
}

func (t *lifecycleTrial) recordWrites(row string, p99 float64) {
	t.record(figure{row, "write p99", "ms", 1, bar{}}, p99)
}

// measureOperation records the time of do with its bar, and the latency of the writes meanwhile.
func (t *lifecycleTrial) measureOperation(ctx context.Context, row string, limit bar, do func() error) error {
	seconds, p99, err := t.timeUnderWrites(ctx, row, do)
	if err != nil {
		return err
	}

	t.record(figure{row, "time", "s", 2, limit}, seconds)
	t.recordWrites(row, p99)
	return nil
}

func (t *lifecycleTrial) writesAlone(ctx context.Context) error {
	if err := t.prepare(ctx); err != nil {
		return err
	}

	p99, err := t.underWrites(ctx, func() error {
		pause(ctx, t.measured)
		return ctx.Err()
	})
	if err == nil {
		t.recordWrites("writes alone", p99)
	}
	return err
}

func (t *lifecycleTrial) hash(ctx context.Context) error {
	conn, err := t.dial(t.followers[0])
	if err := errors.Join(err, t.prepare(ctx, t.followers[0])); err != nil {
		return err
	}

	return t.measureOperation(ctx, "HashKV", ownAtMost(hashLimit.Seconds()), func() error {
		_, err := pb.NewMaintenanceClient(conn).HashKV(ctx, &pb.HashKVRequest{})
		return err
	})
}

// copyRows are the rows for one kind of saved copy.
type copyRows struct {
	part, save, restore string
	saveBar             bar
}

var (
	snapshotRows = copyRows{"snapshot", "snapshot save", "restore of a snapshot", atMost(0.8)}
	backupRows   = copyRows{"backup", "backup", "restore of a backup", atMost(1)}
)

func (t *lifecycleTrial) snapshot(ctx context.Context) error {
	if !t.isEtcd() {
		return t.saveAndRestore(ctx, t.snapshotIn, snapshotRows)
	}

	// etcd's backup is its snapshot, so one measurement gives the figures of both parts.
	rows := slices.DeleteFunc([]copyRows{snapshotRows, backupRows}, func(r copyRows) bool { return !t.takes(r.part) })
	return t.saveAndRestore(ctx, t.snapshotIn, rows...)
}

func (t *lifecycleTrial) backup(ctx context.Context) error {
	return t.saveAndRestore(ctx, t.backupIn, backupRows)
}

// saveAndRestore saves a copy of the store, restores it if that part is selected, and deletes it.
func (t *lifecycleTrial) saveAndRestore(
	ctx context.Context,
	copyIn func(dir string) savedCopy,
	rows ...copyRows,
) (err error) {
	dir, err := os.MkdirTemp(cmp.Or(t.saveDir, t.root), "bench-copy-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	if err := t.prepare(ctx, t.followers[0]); err != nil {
		return err
	}

	saved := copyIn(dir)
	seconds, p99, err := t.timeUnderWrites(ctx, rows[0].save, func() error { return runCommand(ctx, saved.create) })
	if err != nil {
		return err
	}
	for _, r := range rows {
		t.record(figure{r.save, "time", "s", 2, r.saveBar}, seconds)
		t.recordWrites(r.save, p99)
		t.record(figure{r.save, "size", "MB", 0, bar{}}, members.Allocated(saved.path)/1e6)
	}
	if !t.takes("restore") {
		return nil
	}

	if err := errors.Join(t.rest(ctx), dropPageCache(saved.path)); err != nil {
		return err
	}
	times, err := t.restore(ctx, saved, keyPrefix, int(t.keys))
	if err != nil {
		return err
	}

	firstReadBar := atMost(1.3)
	if t.smallKeys > 0 { // etcd needs time to build its index, and not only to copy its file
		firstReadBar = atMost(1)
	}
	for _, r := range rows {
		t.record(figure{r.restore, "command", "s", 2, bar{}}, times.command)
		t.record(figure{r.restore, "first read after", "s", 2, firstReadBar}, times.firstRead)
	}
	return nil
}

func (t *lifecycleTrial) restartFollower(ctx context.Context) error {
	follower := t.followers[0]
	if err := errors.Join(t.prepare(ctx, follower), t.cluster.KillMember(follower)); err != nil {
		return err
	}
	return t.measureOperation(ctx, "restart of a follower", bar{}, func() error { return t.restart(ctx, follower) })
}

// coldList lists all keys on a follower that has started with an empty page cache. The files of a running etcd cannot
// be evicted, because it maps them.
func (t *lifecycleTrial) coldList(ctx context.Context) error {
	const row = "cold list"

	follower := t.followers[0]
	if err := errors.Join(t.prepare(ctx), t.cluster.KillMember(follower)); err != nil {
		return err
	}
	syscall.Sync()
	if err := dropPageCache(t.cluster.Members[follower].Dir); err != nil {
		return err
	}

	began := time.Now()
	if err := t.restart(ctx, follower); err != nil {
		return err
	}
	t.record(figure{row, "start before it", "s", 2, bar{}}, time.Since(began).Seconds())

	conn, err := t.dial(follower)
	if err != nil {
		return err
	}
	seconds, p99, err := t.timeUnderWrites(ctx, row, func() error { return listInPages(ctx, conn, t.keys) })
	if err != nil {
		return err
	}

	t.record(figure{row, "keys", "/s", 0, bar{}}, float64(t.keys)/seconds)
	t.recordWrites(row, p99)
	return nil
}

func (t *lifecycleTrial) newMember(ctx context.Context) error {
	const row = "replacement of a member"

	if err := t.prepare(ctx, t.leader); err != nil {
		return err
	}

	p99, err := t.underWrites(ctx, func() error { return t.replaceFollower(ctx, row) })
	if err == nil {
		t.recordWrites(row, p99)
	}
	return err
}

// compaction compacts the history, and waits until the members have released the space. Without --history, it first
// deletes half of the keys.
func (t *lifecycleTrial) compaction(ctx context.Context) error {
	row, prepareHistory := "compaction of the history", currentRevision
	if t.history == 0 {
		row, prepareHistory = "compaction of half of the keys", t.deleteFirstHalf
	}

	conns := make([]*grpc.ClientConn, members.Size)
	for member := range conns {
		conn, err := t.dial(member)
		if err != nil {
			return err
		}
		conns[member] = conn
	}

	revision, err := prepareHistory(ctx, conns[t.leader])
	if err := errors.Join(err, t.prepare(ctx, 0, 1, 2)); err != nil {
		return err
	}
	before, err := largestDatabase(ctx, conns)
	if err != nil {
		return err
	}

	var released float64
	seconds, p99, err := t.timeUnderWrites(ctx, "compaction", func() (err error) {
		began := time.Now()
		request := &pb.CompactionRequest{Revision: revision, Physical: true}
		if _, err := pb.NewKVClient(conns[t.leader]).Compact(ctx, request); err != nil {
			return fmt.Errorf("compact: %w", err)
		}
		t.record(figure{row, "request", "s", 1, bar{}}, time.Since(began).Seconds())

		released, err = t.releaseSpace(ctx, conns, before, began)
		return err
	})
	if err != nil {
		return err
	}

	if released < releasedShare {
		seconds = math.NaN()
	}
	t.record(figure{row, "space released", "%", 0, ownAtLeast(100 * releasedShare)}, 100*released)
	t.record(figure{row, "space released after", "s", 1, bar{}}, seconds)
	t.recordWrites(row, p99)
	return nil
}

// deleteFirstHalf returns the revision of the last deletion.
func (t *lifecycleTrial) deleteFirstHalf(ctx context.Context, conn *grpc.ClientConn) (int64, error) {
	half := int(t.keys) / 2
	for first := 0; first < half; first += keysPerDelete {
		request := &pb.DeleteRangeRequest{
			Key:      []byte(t.keys.key(first)),
			RangeEnd: []byte(t.keys.key(min(first+keysPerDelete, half))),
		}

		err := insist(ctx, func(ctx context.Context) error {
			_, err := pb.NewKVClient(conn).DeleteRange(ctx, request)
			return err
		})
		if err != nil {
			return 0, fmt.Errorf("delete the keys from %d: %w", first, err)
		}
	}
	return currentRevision(ctx, conn)
}

// obsoleteBytes returns the space that the part compaction can release from a database of the given size.
func (t *lifecycleTrial) obsoleteBytes(databaseBytes float64) float64 {
	share := 0.5
	if t.history > 0 {
		share = t.history / t.totalGigabytes()
	}

	if t.pods != nil { // only the database's size shows how well they have compressed
		return share * databaseBytes
	}
	return share * t.totalGigabytes() * 1e9
}

// releaseSpace waits until the databases have shrunk by releasedShare of the obsolete values, or until a time limit,
// and returns the share that they have released. before is their size in bytes at the time began.
func (t *lifecycleTrial) releaseSpace(
	ctx context.Context,
	conns []*grpc.ClientConn,
	before float64,
	began time.Time,
) (share float64, err error) {
	// etcd releases space only when it is defragmented.
	if t.isEtcd() {
		for _, member := range append(slices.Clone(t.followers), t.leader) {
			if _, err := pb.NewMaintenanceClient(conns[member]).Defragment(ctx, &pb.DefragmentRequest{}); err != nil {
				return 0, fmt.Errorf("defragment member %d: %w", member, err)
			}
		}
	}

	limit := time.Minute + time.Duration(t.totalGigabytes()*float64(30*time.Second))
	nextReport := time.Tick(10 * time.Second)
	for ; ; pause(ctx, 500*time.Millisecond) {
		size, err := largestDatabase(ctx, conns)
		if err != nil {
			return 0, err
		}

		written := time.Since(began).Seconds() * float64(t.backgroundRate) * backgroundBytes
		share = (before + written - size) / t.obsoleteBytes(before)
		if share >= releasedShare || time.Since(began) > limit {
			return share, nil
		}

		select {
		case <-nextReport:
			t.progress("    %.0f %% of the space is released", 100*share)
		default:
		}
	}
}

// largestDatabase returns the largest database size that the members report, in bytes.
func largestDatabase(ctx context.Context, conns []*grpc.ClientConn) (bytes float64, err error) {
	for member, conn := range conns {
		status, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
		if err != nil {
			return 0, fmt.Errorf("status of member %d: %w", member, err)
		}
		bytes = max(bytes, float64(status.DbSize))
	}
	return bytes, nil
}
