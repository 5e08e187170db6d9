package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/e2e/internal/members"
)

// backupValueBytes is the size of the values that `bench backup` stores.
const backupValueBytes = 4000

// backupBench is a run of `bench backup`: its flags and its results.
type backupBench struct {
	place
	raftsman, etcd, etcdctl, etcdutl, versitygw string
	keys                                        keys

	member launch.Member // the only member of the running system
	s3     string        // host:port of the S3 server
	steps  []backupStep
}

// backupStep is the result of one measured command. Sizes are in bytes, and 0 if they do not apply.
type backupStep struct {
	system, name string
	took         time.Duration
	written      int64  // size of the backup, the snapshot or the data directory
	memory       uint64 // peak anonymous memory of the command
	// memberBefore and memberPeak are the anonymous memory of the member that sends the snapshot.
	memberBefore, memberPeak uint64
}

func parseBackup(args []string) (*backupBench, error) {
	b := &backupBench{}
	b.progress = func(format string, args ...any) {
		fmt.Printf(time.Now().UTC().Format(time.TimeOnly)+"  "+format+"\n", args...)
	}
	f := flag.NewFlagSet("bench backup", flag.ContinueOnError)

	programs := map[string]*string{
		"raftsman":  &b.raftsman,
		"etcd":      &b.etcd,
		"etcdctl":   &b.etcdctl,
		"etcdutl":   &b.etcdutl,
		"versitygw": &b.versitygw,
	}

	for name, path := range programs {
		f.StringVar(path, name, "", "path of the program "+name)
	}

	gigabytes := f.Float64("gigabytes", 5, "size of the store: keys and values; the disk needs five times as much")
	if err := b.place.parse(f, args); err != nil {
		return nil, err
	}

	for name, path := range programs {
		if _, err := os.Stat(*path); err != nil {
			return nil, fmt.Errorf("--%s: %w: set it to the program, or run make bench-backup", name, err)
		}
	}

	if b.keys = keys(*gigabytes * 1e9 / float64(len(b.keys.key(0))+backupValueBytes)); b.keys < 1000 {
		return nil, errors.New("--gigabytes must be enough for 1000 keys")
	}
	return b, nil
}

// backups measures backup and restore of the same data, first with Raftsman and then with etcd.
func backups(ctx context.Context, args []string) (err error) {
	b, err := parseBackup(args)
	if err != nil {
		return err
	}

	ports, err := members.Reserve(b.base)
	if err != nil {
		return fmt.Errorf("%w (--base-port selects other ports)", err)
	}
	defer func() { err = errors.Join(err, ports.Release()) }()

	if err := b.enter(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(b.root)) }()

	all := ports.Members(b.root)
	b.member, b.s3 = all[0], all[1].Client
	if err = b.measureRaftsman(ctx); err == nil {
		err = b.measureEtcd(ctx)
	}
	return errors.Join(err, b.print())
}

func (b *backupBench) measureRaftsman(ctx context.Context) (err error) {
	m := b.member
	objects := filepath.Join(b.root, "s3")
	file := filepath.Join(b.root, "raftsman.db")
	server, location, err := b.startS3(ctx, objects)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, launch.Stop(time.Minute, server), os.RemoveAll(objects)) }()

	node := slices.Concat([]string{b.raftsman}, m.Args([]launch.Member{m}), []string{"--log-keep-entries=100"})
	err = b.withFilled(ctx, "Raftsman", append(slices.Clone(node), "--form"), func(pid int) error {
		err := b.measure(ctx, backupStep{system: "Raftsman", name: "raftsman backup create"}, pid, objects,
			b.raftsman, "backup", "create", "--bytes-per-second=0", "--endpoints=http://"+m.Client, "--to="+location)
		if err != nil {
			return err
		}
		return errors.Join(b.save(ctx, "Raftsman", pid, file), os.RemoveAll(file))
	})
	if err != nil {
		return err
	}

	err = b.measure(ctx, backupStep{system: "Raftsman", name: "raftsman restore"}, 0, m.Dir,
		b.raftsman, "restore", "--from="+location, "--data-dir="+m.Dir, "--name="+m.Name, "--advertise-peer="+m.Peer)
	if err != nil {
		return err
	}
	return b.checkRestored(ctx, "Raftsman", node)
}

func (b *backupBench) measureEtcd(ctx context.Context) error {
	m, file := b.member, filepath.Join(b.root, "etcd.db")
	// The short log keeps gigabytes of entries out of etcd's memory. Without fsyncs it is filled faster; they do not
	// affect snapshots.
	node := slices.Concat([]string{b.etcd}, members.EtcdArgs(m, []launch.Member{m}),
		[]string{
			"--quota-backend-bytes=68719476736", "--snapshot-count=1000", "--snapshot-catchup-entries=100",
			"--unsafe-no-fsync",
		})

	err := b.withFilled(ctx, "etcd", node, func(pid int) error { return b.save(ctx, "etcd", pid, file) })
	if err != nil {
		return err
	}

	peer := "http://" + m.Peer
	err = b.measure(ctx, backupStep{system: "etcd", name: "etcdutl snapshot restore"}, 0, m.Dir,
		b.etcdutl, "snapshot", "restore", file, "--data-dir="+m.Dir, "--name="+m.Name,
		"--initial-cluster="+m.Name+"="+peer, "--initial-advertise-peer-urls="+peer)
	if err := errors.Join(err, os.Remove(file)); err != nil {
		return err
	}

	return b.checkRestored(ctx, "etcd", node)
}

func (b *backupBench) save(ctx context.Context, system string, pid int, file string) error {
	return b.measure(ctx, backupStep{system: system, name: "etcdctl snapshot save"}, pid, file, b.etcdctl, "snapshot",
		"save", file, "--endpoints="+b.member.Client)
}

// withFilled starts an empty member, fills it, waits until it is idle, and calls use. Then it deletes the member.
func (b *backupBench) withFilled(ctx context.Context, system string, node []string, use func(pid int) error) error {
	return b.withMember(ctx, node, func(c *clientv3.Client, pid int) error {
		b.progress("%s: filling with %d keys", system, b.keys)
		if err := b.fill(ctx, c); err != nil {
			return err
		}
		b.progress("%s: filled", system)
		settled, err := settle(ctx, func() (time.Duration, error) { return cpuTime(pid) }, 2*time.Second, time.Minute)
		if err != nil {
			return err
		}
		b.progress("%s: %s", system, settled)
		return use(pid)
	})
}

// compressibleValue returns the value of key i. Random bytes alternate with constant ones, so that it compresses to
// about half.
func compressibleValue(i int) []byte {
	const constant = `","kind":"ConfigMap","data":{"a":"`
	rng, value := rand.NewPCG(1, uint64(i)), make([]byte, 0, backupValueBytes+2*len(constant))
	for len(value) < backupValueBytes {
		for range 4 {
			value = binary.LittleEndian.AppendUint64(value, rng.Uint64())
		}
		value = append(value, constant...)
	}
	return value[:backupValueBytes]
}

func (b *backupBench) fill(ctx context.Context, c *clientv3.Client) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(4)
	for first := 0; first < int(b.keys) && ctx.Err() == nil; first += batch {
		all.Go(func() error {
			var puts []clientv3.Op
			for i := first; i < min(first+batch, int(b.keys)); i++ {
				puts = append(puts, clientv3.OpPut(b.keys.key(i), string(compressibleValue(i))))
			}
			// An overloaded member may reject a write, or let it time out.
			ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
			defer cancel()
			return members.Poll(ctx, 0, func(ctx context.Context) error {
				_, err := c.Txn(ctx).Then(puts...).Commit()
				return err
			})
		})
	}

	return all.Wait()
}

// checkRestored starts the restored member, and checks the number of its keys and a thousand values. Then it deletes
// the member.
func (b *backupBench) checkRestored(ctx context.Context, system string, node []string) error {
	began := time.Now()
	return b.withMember(ctx, node, func(c *clientv3.Client, _ int) error {
		b.steps = append(b.steps, backupStep{
			system: system,
			name:   "start of the restored member",
			took:   time.Since(began),
		})

		all, err := c.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err != nil {
			return err
		}
		if all.Count != int64(b.keys) {
			return fmt.Errorf("the restored %s has %d keys, want %d", system, all.Count, b.keys)
		}

		const samples = 1000
		for n := range samples {
			i := n * int(b.keys-1) / (samples - 1)
			r, err := c.Get(ctx, b.keys.key(i))
			if err != nil {
				return err
			}
			if len(r.Kvs) != 1 || !bytes.Equal(r.Kvs[0].Value, compressibleValue(i)) {
				return fmt.Errorf("the restored %s does not have the value of key %s", system, b.keys.key(i))
			}
		}

		b.progress("%s: the restored member has all %d keys, and %d sampled values are equal",
			system, all.Count, samples)
		return nil
	})
}

// measure runs a command that writes the file or directory output, and records the step. sender is the process of the
// member that sends the snapshot, or 0.
func (b *backupBench) measure(
	ctx context.Context,
	s backupStep,
	sender int,
	output string,
	command ...string,
) (err error) {
	syscall.Sync() // the command must not wait for the writes of earlier steps
	log := launch.Member{Log: filepath.Join(b.root, s.system+" "+s.name+".log")}
	s.memberBefore = anonymousMemory(sender)
	began := time.Now()
	p, err := launch.Start(log.Log, command...)
	if err != nil {
		return err
	}

	samples := time.NewTicker(20 * time.Millisecond)
	defer samples.Stop()

	for s.took == 0 {
		select {
		case <-samples.C:
			s.memory, s.memberPeak = max(s.memory, anonymousMemory(p.Pid)), max(s.memberPeak, anonymousMemory(sender))
		case <-p.Ended():
			s.took = time.Since(began)
		case <-ctx.Done():
			return errors.Join(ctx.Err(), launch.Stop(time.Minute, p))
		}
	}

	if state, _ := p.State(); state != "exit status 0" {
		return fmt.Errorf("%s: %s:\n%s", strings.Join(command, " "), state, log.Tail(2000))
	}

	s.written, err = bytesBelow(output)
	b.steps = append(b.steps, s)
	b.progress("%s: %s took %v", s.system, s.name, s.took.Round(10*time.Millisecond))
	return err
}

// print prints the steps, those of the same kind below each other.
func (b *backupBench) print() error {
	kind := func(s backupStep) int {
		return slices.IndexFunc([]string{"create", "save", "restore", "member"}, func(word string) bool {
			return strings.HasSuffix(s.name, word)
		})
	}

	slices.SortStableFunc(b.steps, func(x, y backupStep) int { return kind(x) - kind(y) })
	megabytes := func(bytes uint64) string {
		if bytes == 0 {
			return "-"
		}
		return fmt.Sprintf("%.0f MB", float64(bytes)/1e6)
	}

	fmt.Printf("\n%d keys with %.2f GB of values; memory is the peak of the anonymous memory\n\n",
		b.keys, float64(b.keys)*backupValueBytes/1e9)
	out := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(out, "system\tstep\ttime\twritten\tmemory of the command\tof the member before\tduring")
	for _, s := range b.steps {
		fmt.Fprintf(out, "%s\t%s\t%.1f s\t%s\t%s\t%s\t%s\n", s.system, s.name, s.took.Seconds(),
			megabytes(uint64(s.written)), megabytes(s.memory), megabytes(s.memberBefore), megabytes(s.memberPeak))
	}

	return out.Flush()
}
