package node

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"path/filepath"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// proxy forwards connections to a member's peer port. It can interrupt connections that carry snapshots.
type proxy struct {
	t        *testing.T
	listener net.Listener
	wg       sync.WaitGroup
	mu       struct {
		sync.Mutex
		target   string
		cutAfter []int // the number of bytes after which each of the next snapshot connections is interrupted; -1 rejects all further ones
		cutCount int   // interrupted connections
		conns    []net.Conn
		closed   bool
	}
}

func newProxy(t *testing.T, cutAfter ...int) *proxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &proxy{t: t, listener: l}
	p.mu.cutAfter = cutAfter
	p.wg.Go(p.accept)
	t.Cleanup(p.close)
	return p
}

func (p *proxy) address() string { return p.listener.Addr().String() }

func (p *proxy) setTarget(target string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.target = target
}

// open makes the proxy forward all snapshot connections from now on.
func (p *proxy) open() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.cutAfter = nil
}

func (p *proxy) interruptions() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.cutCount
}

func (p *proxy) close() {
	p.listener.Close()
	p.mu.Lock()
	p.mu.closed = true
	for _, c := range p.mu.conns {
		c.Close()
	}
	p.mu.Unlock()
	p.wg.Wait()
}

func (p *proxy) accept() {
	for {
		c, err := p.listener.Accept()
		if err != nil {
			return
		}
		p.wg.Go(func() { p.serve(c) })
	}
}

// track registers a connection, so that close closes it. It returns false if the proxy is closed already.
func (p *proxy) track(c net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.conns = append(p.mu.conns, c)
	return !p.mu.closed
}

// limit returns how many bytes a new connection of that kind may carry, if it is limited.
func (p *proxy) limit(kind byte) (limit int, limited bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if kind != 2 || len(p.mu.cutAfter) == 0 {
		return 0, false
	}
	limit = p.mu.cutAfter[0]
	if limit >= 0 {
		p.mu.cutAfter = p.mu.cutAfter[1:]
		p.mu.cutCount++
	}
	return max(0, limit), true
}

func (p *proxy) serve(c net.Conn) {
	defer c.Close()
	p.mu.Lock()
	target := p.mu.target
	p.mu.Unlock()
	head := make([]byte, 9) // the magic and the kind
	if !p.track(c) || target == "" {
		return
	}
	if _, err := io.ReadFull(c, head); err != nil {
		return
	}
	limit, limited := p.limit(head[8])
	if limited && limit == 0 {
		return
	}
	to, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer to.Close()
	if !p.track(to) {
		return
	}
	p.wg.Go(func() {
		_, _ = io.Copy(c, to)
		c.Close()
	})
	if _, err := to.Write(head); err != nil {
		return
	}
	if limited {
		_, _ = io.CopyN(to, c, int64(limit))
		return
	}
	_, _ = io.Copy(to, c)
}

// fill writes that many MiB, each 64 KiB with a new key. Then it overwrites a key until the log was compacted.
func (b *testCluster) fill(at string, mebibytes int) {
	b.t.Helper()
	kv := pb.NewKVClient(b.dial(at))
	rng := rand.New(rand.NewPCG(1, 1))
	value := make([]byte, 64<<10)
	for i := range mebibytes * 16 {
		for k := range value {
			value[k] = byte(rng.Uint32())
		}
		put(b.t, kv, fmt.Sprintf("fill/%06d", i), string(value))
	}
	n := 0
	b.wait("a compacted log", func() error {
		for range 20 {
			n++
			put(b.t, kv, "more", fmt.Sprint(n))
		}
		if first := b.status(at).First; first < 10 {
			return fmt.Errorf("the log begins at %d", first)
		}
		return nil
	})
}

// stateBytes returns the size of a full snapshot of a member's state.
func (b *testCluster) stateBytes(at string) (bytes int) {
	b.t.Helper()
	v := b.members[at].disk.Store.View()
	defer v.Close()
	if err := v.Export(func(chunk []byte) error { bytes += len(chunk); return nil }); err != nil {
		b.t.Fatal(err)
	}
	return bytes
}

// awaitInterrupted waits until a member reports an interrupted snapshot.
func (b *testCluster) awaitInterrupted(at string) {
	b.t.Helper()
	b.wait("an interrupted snapshot at "+at, func() error {
		all := b.status(at).SnapshotStreams
		if len(all) != 1 || !all[0].Cut || all[0].Bytes == 0 || all[0].Chunks == 0 {
			return fmt.Errorf("%+v", all)
		}
		return nil
	})
}

// TestInterruptedSnapshotResumes: the snapshot for a new member is interrupted. It resumes where it was interrupted
// if sender and receiver still hold it, and otherwise starts again. In both cases the new member gets the full state,
// and no partial data is left.
func TestInterruptedSnapshotResumes(t *testing.T) {
	const mebibytes = 6
	for _, c := range []struct {
		name     string
		cutAfter []int
		between  func(b *testCluster)
		resumed  uint64
	}{
		{"both hold it", []int{2 << 20, 5000, 3 << 20}, nil, 3},
		{"the sender drops it", []int{3 << 20, -1}, func(b *testCluster) {
			if err := b.members["a"].runner.DropInterrupted(); err != nil {
				b.t.Fatal(err)
			}
		}, 0},
		{"the receiver drops it", []int{3 << 20, -1}, func(b *testCluster) {
			if err := b.members["c"].runner.DropInterrupted(); err != nil {
				b.t.Fatal(err)
			}
		}, 0},
		{"the receiver restarts", []int{3 << 20, -1}, func(b *testCluster) {
			b.stop("c")
			b.start(b.configs["c"])
		}, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := newTestCluster(t)
			p := newProxy(t, c.cutAfter...)
			first := b.config("a")
			first.Bootstrap, first.KeepEntries = true, 20
			b.start(first)
			b.leader()
			b.fill("a", mebibytes)
			cfg := b.config("c")
			cfg.AdvertisePeer = p.address()
			p.setTarget(b.start(cfg).ports.Peer.Addr().String())
			ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
			defer cancel()
			if _, err := pb.NewClusterClient(b.dial("a")).MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{"http://" + p.address()}, IsLearner: true}); err != nil {
				t.Fatal(err)
			}
			if c.between != nil {
				b.awaitInterrupted("a")
				b.awaitInterrupted("c")
				c.between(b)
				p.open()
			}
			b.awaitEqual()
			b.checkTransfer(p, c.resumed)
		})
	}
}

// checkTransfer checks how often the new member's snapshot was resumed, that no chunk was sent twice if it was, and
// that no partial snapshot is left.
func (b *testCluster) checkTransfer(p *proxy, resumed uint64) {
	b.t.Helper()
	c, whole := b.members["c"], uint64(b.stateBytes("a"))
	b.wait("the end of all snapshot streams", func() error {
		if n := len(b.status("a").SnapshotStreams) + len(b.status("c").SnapshotStreams); n > 0 {
			return fmt.Errorf("%d are left", n)
		}
		return nil
	})
	received := c.runner.Transfers().Totals().Received
	b.t.Logf("%d interruptions, %d bytes needed, %d received, %d sent", p.interruptions(), whole, received, b.members["a"].runner.Transfers().Totals().Sent)
	if got := c.runner.Transfers().Totals().Resumed; got != resumed || b.members["a"].runner.Transfers().Totals().Resumed < resumed {
		b.t.Errorf("the receiver has resumed %d times, the sender %d times, want %d", got, b.members["a"].runner.Transfers().Totals().Resumed, resumed)
	}
	// Since then, only the membership has changed the size of the state.
	if resumed > 0 && (received > whole || received+1024 < whole) {
		b.t.Errorf("%d bytes were received, the state has %d", received, whole)
	}
	b.awaitSnapshots("c", 1)
	dirs, err := filepath.Glob(filepath.Join(b.configs["c"].DataDir, "store", "gen-*"))
	if err != nil || len(dirs) != 1 {
		b.t.Errorf("the new member's store holds %q (%v)", dirs, err)
	}
}
