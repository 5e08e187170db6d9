//go:build linux

package kernel

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/node/config/memorylimit"
)

const (
	valueBytes = 100_000
	// sampleEvery is the interval at which the memory in the member's sockets is read.
	sampleEvery = 20 * time.Millisecond
)

// member is a cluster of one member in a control group.
type member struct {
	*members.Limited
	t  *testing.T
	kv pb.KVClient
	// reserve is the part of the limit that Go's heap leaves to the kernel, in bytes.
	reserve uint64
}

// start starts a member with a memory limit. The test fails if that member exits.
func start(t *testing.T, memoryBytes int64) *member {
	t.Helper()
	program := os.Getenv("RAFTSMAN_KERNEL")
	if program == "" {
		t.Skip("NOT RUN: these tests need a virtual machine: `make test-kernel` runs them")
	}

	// A page of the program counts for the group that has read it first.
	dropCaches := func(launch.Member) error { return os.WriteFile("/proc/sys/vm/drop_caches", []byte("1"), 0o600) }
	group, err := members.StartLimited(t.Context(), members.Raftsman([]string{program}).WithSize(1), t.TempDir(),
		members.Limits{Memory: memoryBytes, Prepare: dropCaches})
	if err != nil {
		t.Fatal(err)
	}

	m := &member{Limited: group, t: t, reserve: uint64(memoryBytes - memorylimit.InControlGroup(memoryBytes).GoLimit)}
	t.Cleanup(func() {
		if err := errors.Join(m.CheckNoOOM(), m.Ended()); err != nil {
			t.Error(errors.Join(err, m.Tails()))
		}
		_ = m.Close() // it fails if the member has exited, and the machine is discarded anyway
	})
	m.kv = pb.NewKVClient(m.connect(m.dial))
	return m
}

func (m *member) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *member) dial(ctx context.Context, _ string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", m.Members[0].Client)
}

// connect returns a gRPC connection with the flow-control windows that a Go client reaches after a few large lists.
func (m *member) connect(dial func(context.Context, string) (net.Conn, error)) *grpc.ClientConn {
	m.t.Helper()
	const window = 4 << 20
	conn, err := grpc.NewClient(m.Members[0].Client,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(dial),
		grpc.WithStaticStreamWindowSize(window),
		grpc.WithStaticConnWindowSize(window))
	m.must(err)
	m.t.Cleanup(func() { _ = conn.Close() }) // it fails only if it is closed
	return conn
}

func key(i int) []byte { return fmt.Appendf(nil, "k%04d", i) }

// randomValue returns a value that cannot be compressed.
func randomValue(bytes int) []byte {
	value := make([]byte, bytes)
	rand.Read(value)
	return value
}

// put writes valueBytes to each of the first count keys.
func (m *member) put(ctx context.Context, count int) error {
	return m.putValues(ctx, count, valueBytes)
}

// putValues is like put for values of any size.
func (m *member) putValues(ctx context.Context, count, bytes int) error {
	value := randomValue(bytes)
	for i := range count {
		if _, err := m.kv.Put(ctx, &pb.PutRequest{Key: key(i), Value: value}); err != nil {
			return fmt.Errorf("put %s: %w", key(i), err)
		}
	}
	return nil
}

// stat returns a value of the control group's memory.stat.
func (m *member) stat(name string) uint64 {
	m.t.Helper()
	bytes, err := m.Cgroup(0).Stat(name)
	m.must(err)
	return bytes
}

// requireSocketsWithin runs load, and ends the test as soon as the member's sockets hold more than the given bytes. It
// does not wait for an OOM kill, because the kernel may first evict and reread the program's pages for a long time.
func (m *member) requireSocketsWithin(bytes uint64, load func(context.Context) error) {
	m.t.Helper()
	done := make(chan error, 1)
	go func() { done <- load(m.t.Context()) }()

	var most uint64
	for tick := time.Tick(sampleEvery); most <= bytes; {
		select {
		case <-tick:
			most = max(most, m.stat("sock"))
		case err := <-done:
			m.must(err)
			m.t.Logf("the sockets held up to %d MiB; anonymous memory: %d MiB", most>>20, m.stat("anon")>>20)
			return
		}
	}
	m.t.Fatalf("the sockets hold %d KiB, want at most %d KiB", most>>10, bytes>>10)
}
