package main

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"raftsman.dev/hack/e2e/lib/kubeobjects"
	"raftsman.dev/hack/e2e/lib/load"
	"raftsman.dev/hack/e2e/lib/members"
)

// growthSteps are the sizes at which the store is measured, as shares of the largest: 1, 5 and 20 GB by default.
var growthSteps = []float64{0.05, 0.25, 1}

// growthLimit is the factor by which a cost may rise from the smallest size to the largest.
const growthLimit = 2

// growthOptions are the flags of `bench growth`.
type growthOptions struct {
	plan
	raftsman  string
	gigabytes float64
	mebibytes int64
	writing   time.Duration
}

// dataset is a set of keys that grows.
type dataset struct {
	name   string
	prefix string
	keys   int // at the largest size
	bytes  int // of a key with its value, on average
	// object is like kubeobjects.Kind.Object.
	object func(buffer *[]byte, serial int, version int64) (key, value []byte)
}

func parseGrowth(args []string) (*growthOptions, error) {
	o := &growthOptions{}
	o.warm = time.Second

	f := flag.NewFlagSet("bench growth", flag.ContinueOnError)
	f.StringVar(&o.raftsman, "raftsman", "../../../bin/raftsman", "the raftsman program")
	f.Float64Var(&o.gigabytes, "gigabytes", 20, "largest size of the Pods before compression; 0 leaves them out")
	f.IntVar((*int)(&o.keys), "keys", 10*million, "largest number of small keys; 0 leaves them out")
	f.Int64Var(&o.mebibytes, "memory", 2048, "memory limit of the member in MiB; 0 for none, which does not need root")
	f.IntVar(&o.clients, "clients", 8, "number of clients")
	f.DurationVar(&o.measured, "measure", 5*time.Second, "measured time of reads and of pages at each size")
	f.DurationVar(&o.writing, "writes", 30*time.Second, "measured time of writes at each size")
	f.DurationVar(&o.settling, "settle", time.Minute, "maximum time to wait until the member is idle after a load")
	f.StringVar(&o.profiles, "profiles", "", "existing directory for a CPU profile of each operation at each size")
	f.StringVar(&o.root, "data-dir", "", dataDirUsage)
	if err := f.Parse(args); err != nil {
		return nil, err
	}

	switch {
	case f.NArg() > 0:
		return nil, fmt.Errorf("unknown argument %q", f.Arg(0))
	case o.clients < 1 || min(o.measured, o.writing) <= 0:
		return nil, errors.New("--clients, --measure and --writes must be positive")
	case o.gigabytes > 200:
		return nil, errors.New("--gigabytes is at most 200: there are no more different names of Pods")
	}
	return o, nil
}

// growth measures how the costs of operations on one member of Raftsman depend on the size of its store.
func growth(ctx context.Context, args []string) (err error) {
	o, err := parseGrowth(args)
	if err != nil {
		return err
	}

	program, err := command(o.raftsman)
	if err != nil {
		return err
	}
	if err := o.enter(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(o.root)) }()

	ctx, stop := guardSpace(ctx, o.root)
	defer stop()

	o.progress = timedProgress
	host := observeMachine()
	pods := kubeobjects.Pods()

	var m measurement
	for _, d := range []dataset{
		{"Pods", pods.Prefix, int(o.gigabytes * 1e9 / podBytes), podBytes, pods.Object},
		{"small keys", smallPrefix, int(o.keys), len(smallPrefix) + 16 + valueBytes, smallObject},
	} {
		if d.keys > 0 && err == nil {
			err = o.grow(ctx, raftsman(program), d, &m)
		}
	}

	fmt.Printf("\n%v; one member with %d MiB, %d clients, TLS\n\n", host, o.mebibytes, o.clients)
	table := compare(runs{m}, nil, false)
	err = errors.Join(err, context.Cause(ctx), printTable(os.Stdout, "", table))
	fmt.Printf("\n%s\n", verdicts(table))
	return err
}

const smallPrefix = "/small/"

// smallObject returns a key with a random value of valueBytes. Consecutive serials give keys that are far apart.
func smallObject(buffer *[]byte, serial int, version int64) (key, value []byte) {
	const odd = 0x9e3779b97f4a7c15
	out := fmt.Appendf((*buffer)[:0], "%s%016x", smallPrefix, uint64(serial)*odd)
	keyBytes := len(out)

	random := rand.NewPCG(uint64(serial), uint64(version))
	for range valueBytes / 8 {
		out = binary.LittleEndian.AppendUint64(out, random.Uint64())
	}

	*buffer = out
	return out[:keyBytes], out[keyBytes:]
}

// growingStore is a member with the first keys of a dataset.
type growingStore struct {
	*growthOptions
	dataset
	member *members.Limited
	system system
	stored int // number of keys
}

// grow fills a new member step by step, and adds the costs at each size and their growth to m.
func (o *growthOptions) grow(ctx context.Context, s system, d dataset, m *measurement) (err error) {
	if err := needSpace(o.root, 1.25*float64(d.keys)*float64(d.bytes)); err != nil {
		return err
	}

	s.TLS = true
	if o.profiles != "" {
		s.Flags = append(s.Flags, s.profiled...)
	}

	member, err := members.StartLimited(ctx, s.WithSize(1), o.root, members.Limits{Memory: o.mebibytes << 20})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, member.Close()) }()

	store := growingStore{growthOptions: o, dataset: d, member: member, system: s}
	var sizes []measurement
	for _, share := range growthSteps {
		costs, err := store.step(ctx, max(1, int(share*float64(d.keys))))
		if err != nil {
			return errors.Join(fmt.Errorf("%s: %w", d.name, err), member.Tails())
		}

		row := fmt.Sprintf("%d %s, %.2f GB", store.stored, d.name, float64(store.stored)*float64(d.bytes)/1e9)
		for _, f := range costs.order {
			m.add(figure{row, f.Quantity, f.Unit, f.digits, bar{}}, costs.values[f])
			o.progress("    %s: %.*f %s", f.Quantity, f.digits, costs.values[f], f.Unit)
		}
		m.add(figure{row, "disk", "MB", 0, bar{}}, members.Allocated(member.Members[0].Dir)/1e6)
		sizes = append(sizes, costs)
	}

	smallest, largest := sizes[0], sizes[len(sizes)-1]
	for _, f := range smallest.order {
		factor := figure{d.name + ", largest to smallest", f.Quantity, "", 2, ownAtMost(growthLimit)}
		m.add(factor, ratio(largest.values[f], smallest.values[f]))
	}
	return nil
}

// step fills the store up to the given number of keys, and returns the costs of the operations.
func (s *growingStore) step(ctx context.Context, size int) (costs measurement, err error) {
	clients, err := load.Connect(s.member.URLs(), 1, grpc.WithTransportCredentials(s.member.Credentials))
	if err != nil {
		return costs, err
	}
	defer func() { _ = load.Disconnect(clients) }() // the member has been restarted

	g := &group{Group: s.member.Group, system: s.system, clients: clients, profiles: s.profiles}
	if err := s.fill(ctx, clients[0].ActiveConnection(), size); err != nil {
		return costs, err
	}

	settled, err := g.settle(ctx, time.Second, s.settling)
	if err != nil {
		return costs, err
	}
	s.progress("  %s", settled)

	// The keys that were added have not been counted yet. That cost is measured after the start.
	if _, err := s.timeFirstPage(ctx); err != nil {
		return costs, err
	}

	// The writes come last, so that no read shares the member with the background work that they cause.
	for _, op := range []struct {
		name string
		do   operation
		time time.Duration
	}{
		{"read", s.read(1), s.measured},
		{"page", s.read(listPage), s.measured},
		{"write", s.write, s.writing},
	} {
		wl := workload{name: fmt.Sprintf("%d %s %s", size, s.name, op.name), clients: s.clients, do: op.do}
		got, err := g.run(ctx, wl, uint64(size), s.warm, op.time)
		if err := errors.Join(err, got.lastError); err != nil {
			return costs, fmt.Errorf("%s: %w", op.name, err)
		}

		costs.add(figure{"", op.name + ", mean time", "us", 0, bar{}}, ratio(1e6*float64(s.clients), got.perSecond()))
		costs.add(figure{"", op.name + ", server CPU", "us", 0, bar{}}, got.cpu())
	}

	took, err := s.timeStart(ctx)
	if err != nil {
		return costs, err
	}
	costs.add(figure{"", "start", "s", 2, bar{}}, took)

	took, err = s.timeFirstPage(ctx)
	costs.add(figure{"", "first page after the start", "s", 2, bar{}}, took)
	return costs, err
}

// timeFirstPage returns the seconds that the first page of all keys takes, on a new connection. It counts all keys.
func (s *growingStore) timeFirstPage(ctx context.Context) (float64, error) {
	conn, err := grpc.NewClient(s.member.Members[0].Client, grpc.WithTransportCredentials(s.member.Credentials))
	if err != nil {
		return 0, err
	}
	defer conn.Close()

	began := time.Now()
	_, err = readPage(ctx, conn, &pb.RangeRequest{
		Key:      []byte(s.prefix),
		RangeEnd: []byte(clientv3.GetPrefixRangeEnd(s.prefix)),
		Limit:    listPage,
	})
	return time.Since(began).Seconds(), err
}

// fill adds keys in large transactions until there are size of them, and compacts the history.
func (s *growingStore) fill(ctx context.Context, conn *grpc.ClientConn, size int) error {
	each := min(128, 500_000/s.bytes)
	var next atomic.Int64
	next.Store(int64(s.stored))

	all, filling := errgroup.WithContext(ctx)
	for range 4 {
		all.Go(func() (err error) {
			buffers := make([][]byte, each)
			for err == nil {
				first := int(next.Add(int64(each))) - each
				if first >= size {
					return nil
				}
				if first%(size/10+1) < each {
					s.progress("  %s: %d of %d", s.name, first, size)
				}
				err = s.putAll(filling, conn, first, buffers[:min(each, size-first)])
			}
			return err
		})
	}
	if err := all.Wait(); err != nil {
		return fmt.Errorf("fill the store: %w", err)
	}

	s.stored = size
	revision, err := currentRevision(ctx, conn)
	if err != nil {
		return err
	}
	return compactTo(ctx, conn, &pb.CompactionRequest{Revision: revision})
}

// putAll puts one key for each buffer, from the serial first on, in one transaction.
func (s *growingStore) putAll(ctx context.Context, conn *grpc.ClientConn, first int, buffers [][]byte) error {
	txn := &pb.TxnRequest{}
	for i := range buffers {
		key, value := s.object(&buffers[i], first+i, 0)
		txn.Success = append(txn.Success, putOp(key, value, 0))
	}

	return insist(ctx, func(ctx context.Context) error {
		_, err := pb.NewKVClient(conn).Txn(ctx, txn)
		return err
	})
}

// read returns the operation that reads a random key, or a page that begins at one.
func (s *growingStore) read(limit int64) operation {
	return func(ctx context.Context, c *clientv3.Client, w *worker) error {
		key, _ := s.object(&w.value, w.rng.IntN(s.stored), 0)
		request := &pb.RangeRequest{Key: key, Limit: limit}
		if limit > 1 {
			request.RangeEnd = []byte(clientv3.GetPrefixRangeEnd(s.prefix))
		}

		p, err := readPage(ctx, c.ActiveConnection(), request)
		if err == nil && p.valueBytes == 0 {
			err = fmt.Errorf("key %s is missing", key)
		}
		return err
	}
}

// writesPerCompaction is the number of writes after which the history is compacted.
const writesPerCompaction = 5000

// write updates a random key. It compares only that the key exists, which needs the same lookup as its exact revision.
// Some writes also compact the history, because removing the replaced versions is a part of their cost.
func (s *growingStore) write(ctx context.Context, c *clientv3.Client, w *worker) error {
	key, value := s.object(&w.value, w.rng.IntN(s.stored), w.rng.Int64())
	request := guardedTxn(key, pb.Compare_GREATER, 0, putOp(key, value, 0))

	response, err := pb.NewKVClient(c.ActiveConnection()).Txn(ctx, request)
	switch {
	case err != nil:
		return err
	case !response.Succeeded:
		return fmt.Errorf("key %s is missing", key)
	case response.Header.Revision%writesPerCompaction == 0:
		return compactTo(ctx, c.ActiveConnection(), &pb.CompactionRequest{Revision: response.Header.Revision})
	}
	return nil
}

// timeStart kills the member three times, and returns the median of the seconds from its start to its first read.
func (s *growingStore) timeStart(ctx context.Context) (float64, error) {
	var seconds []float64
	for range 3 {
		if err := s.member.KillMember(0); err != nil {
			return 0, err
		}

		began := time.Now()
		if err := s.member.StartMember(0); err != nil {
			return 0, err
		}
		if err := s.member.AwaitMember(ctx, 0); err != nil {
			return 0, err
		}
		seconds = append(seconds, time.Since(began).Seconds())
	}
	return median(seconds), nil
}
