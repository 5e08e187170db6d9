package integration

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"path/filepath"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node"
	"raftsman.dev/node/config"
	"raftsman.dev/node/nodetest"
)

// A member that missed some entries while it was stopped catches up from the leader's log. If the leader has compacted
// these entries, the member catches up from a snapshot. In both cases all members end up with the same state.
func TestCatchUp(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name          string
		keepEntries   uint64
		writes        int
		wantSnapshots uint64
	}{
		{name: "from the log", keepEntries: 10_000, writes: 300, wantSnapshots: 0},
		{name: "by a snapshot", keepEntries: 20, writes: 700, wantSnapshots: 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			limitLog := func(cfg *node.Config) { cfg.KeepEntries = c.keepEntries }
			cluster := nodetest.StartCluster(t, limitLog, "a", "b", "c")
			stopped := cluster.Follower()
			last := cluster.Status(stopped).Last
			cluster.Stop(stopped)

			kv := cluster.KV(cluster.Leader())
			n := 0
			for ; n < c.writes; n++ {
				nodetest.Put(t, kv, fmt.Sprint("k", n%50), fmt.Sprint("v", n))
			}

			// The log is compacted in the background. The stopped member needs a snapshot if there is a gap between the
			// end of its log and the start of the leader's log. Write until there is a gap in the snapshot case, and
			// make sure that there is none in the other case.
			wantGap := c.wantSnapshots > 0
			nodetest.Eventually(t, "a log start that fits the test case", func() error {
				first := cluster.Status(cluster.Leader()).First
				if hasGap := first > last+1; hasGap == wantGap {
					return nil
				}
				n++
				nodetest.Put(t, kv, fmt.Sprint("k", n%50), fmt.Sprint("v", n))
				return fmt.Errorf("the leader's log begins at %d and the log of %s ends at %d, want a gap: %t",
					first, stopped, last, wantGap)
			})

			cluster.Restart(stopped)
			cluster.AwaitEqual()
			cluster.AwaitSnapshots(stopped, c.wantSnapshots)

			// The member accepts writes again.
			nodetest.Put(t, cluster.KV(stopped), "after", "wards")
			cluster.AwaitEqual()
		})
	}
}

// rejectUntilOpen is an element of cutAfter that rejects all further snapshot connections, until open is called.
const rejectUntilOpen = -1

// peerProxy forwards connections to a member's peer port. It can interrupt connections that carry snapshots.
type peerProxy struct {
	listener net.Listener
	wg       sync.WaitGroup
	mu       struct {
		sync.Mutex
		target string
		// cutAfter holds, for each of the next snapshot connections, the number of bytes after which it is interrupted.
		cutAfter []int
		cutCount int // interrupted connections
		conns    []net.Conn
		closed   bool
	}
}

func newPeerProxy(t *testing.T, cutAfter ...int) *peerProxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	nodetest.NoError(t, err)
	p := &peerProxy{listener: l}
	p.mu.cutAfter = cutAfter
	p.wg.Go(p.accept)
	t.Cleanup(p.close)
	return p
}

func (p *peerProxy) address() string { return p.listener.Addr().String() }

func (p *peerProxy) setTarget(target string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.target = target
}

// open makes the proxy forward all snapshot connections from now on.
func (p *peerProxy) open() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.cutAfter = nil
}

func (p *peerProxy) interruptions() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.cutCount
}

func (p *peerProxy) close() {
	p.listener.Close()
	p.mu.Lock()
	p.mu.closed = true
	for _, c := range p.mu.conns {
		c.Close()
	}
	p.mu.Unlock()
	p.wg.Wait()
}

func (p *peerProxy) accept() {
	for {
		c, err := p.listener.Accept()
		if err != nil {
			return
		}
		p.wg.Go(func() { p.serve(c) })
	}
}

// track registers a connection, so that close closes it. It returns false if the proxy is closed already.
func (p *peerProxy) track(c net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.conns = append(p.mu.conns, c)
	return !p.mu.closed
}

// limit returns how many bytes a new connection of the given kind may carry. Only snapshot connections are limited.
func (p *peerProxy) limit(kind byte) (limit int, limited bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if kind != connSnapshot || len(p.mu.cutAfter) == 0 {
		return 0, false
	}
	limit = p.mu.cutAfter[0]
	if limit == rejectUntilOpen {
		return 0, true
	}
	p.mu.cutAfter = p.mu.cutAfter[1:]
	p.mu.cutCount++
	return limit, true
}

func (p *peerProxy) serve(c net.Conn) {
	defer c.Close()

	p.mu.Lock()
	target := p.mu.target
	p.mu.Unlock()
	head := make([]byte, 9) // the magic string and the connection kind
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

// fillForSnapshot writes the given number of MiB through the member at, as new keys with 64 KiB each. It then
// overwrites one key until the log has been compacted, so that a new member needs a snapshot.
func fillForSnapshot(t *testing.T, cluster *nodetest.Cluster, at string, mebibytes int) {
	t.Helper()
	kv := cluster.KV(at)
	rng := rand.New(rand.NewPCG(1, 1))
	value := nodetest.Incompressible(64 << 10)

	for i := range mebibytes * 16 {
		for k := range value {
			value[k] = byte(rng.Uint32())
		}
		nodetest.Put(t, kv, fmt.Sprintf("fill/%06d", i), string(value))
	}

	n := 0
	nodetest.Eventually(t, "a compacted log", func() error {
		for range 20 {
			n++
			nodetest.Put(t, kv, "more", fmt.Sprint(n))
		}
		if first := cluster.Status(at).First; first < 10 {
			return fmt.Errorf("first log index = %d, want at least 10", first)
		}
		return nil
	})
}

// stateBytes returns the size of a full snapshot of a member's state.
func stateBytes(t *testing.T, cluster *nodetest.Cluster, at string) (bytes int) {
	t.Helper()
	v := cluster.Member(at).Disk.Store.View()
	defer v.Close()
	if err := v.Export(func(chunk []byte) error {
		bytes += len(chunk)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return bytes
}

// awaitInterrupted waits until a member reports an interrupted snapshot.
func awaitInterrupted(t *testing.T, cluster *nodetest.Cluster, at string) {
	t.Helper()
	nodetest.Eventually(t, "an interrupted snapshot at "+at, func() error {
		all := cluster.Status(at).SnapshotStreams
		if len(all) != 1 || !all[0].Cut || all[0].Bytes == 0 || all[0].Chunks == 0 {
			return fmt.Errorf("SnapshotStreams = %+v, want one interrupted stream with some data", all)
		}
		return nil
	})
}

// The snapshot transfer to a new member is interrupted. It resumes at that point if both the sender and the receiver
// still hold the snapshot, and otherwise starts again. In both cases the new member gets the full state, and no partial
// data is left.
func TestInterruptedSnapshotResumes(t *testing.T) {
	t.Parallel()
	const mebibytes = 6
	for _, c := range []struct {
		name string
		// cutAfter holds the number of bytes after which the proxy interrupts each connection of the transfer.
		cutAfter []int
		// whileInterrupted runs while the proxy rejects the transfer from the sender a to the receiver c.
		whileInterrupted func(t *testing.T, cluster *nodetest.Cluster)
		wantResumes      uint64
	}{
		{
			name:        "resumes if both members hold the snapshot",
			cutAfter:    []int{2 << 20, 5000, 3 << 20},
			wantResumes: 3,
		},
		{
			name:     "starts again if the sender drops the snapshot",
			cutAfter: []int{3 << 20, rejectUntilOpen},
			whileInterrupted: func(t *testing.T, cluster *nodetest.Cluster) {
				nodetest.NoError(t, cluster.Member("a").Runner.DropInterrupted())
			},
		},
		{
			name:     "starts again if the receiver drops the snapshot",
			cutAfter: []int{3 << 20, rejectUntilOpen},
			whileInterrupted: func(t *testing.T, cluster *nodetest.Cluster) {
				nodetest.NoError(t, cluster.Member("c").Runner.DropInterrupted())
			},
		},
		{
			name:             "starts again if the receiver restarts",
			cutAfter:         []int{3 << 20, rejectUntilOpen},
			whileInterrupted: func(_ *testing.T, cluster *nodetest.Cluster) { cluster.Restart("c") },
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			cluster := nodetest.NewCluster(t)
			p := newPeerProxy(t, c.cutAfter...)

			first := cluster.NewConfig("a")
			first.InitialCluster = config.Alone(first.Name)
			first.KeepEntries = 20
			cluster.Start(first)
			cluster.Leader()
			fillForSnapshot(t, cluster, "a", mebibytes)

			// The leader reaches the new member only through the proxy.
			cfg := cluster.NewConfig("c")
			cfg.AdvertisePeer = p.address()
			p.setTarget(cluster.Start(cfg).PeerAddress())
			ctx := nodetest.Context(t)
			_, err := pb.NewClusterClient(cluster.Dial("a")).MemberAdd(ctx, &pb.MemberAddRequest{
				PeerURLs:  []string{"http://" + p.address()},
				IsLearner: true,
			})
			nodetest.NoError(t, err)

			if c.whileInterrupted != nil {
				awaitInterrupted(t, cluster, "a")
				awaitInterrupted(t, cluster, "c")
				c.whileInterrupted(t, cluster)
				p.open()
			}

			cluster.AwaitEqual()
			checkTransfer(t, cluster, p, c.wantResumes)
		})
	}
}

// checkTransfer checks how often the new member's snapshot was resumed, that no chunk was sent twice if it was, and
// that no partial snapshot is left.
func checkTransfer(t *testing.T, cluster *nodetest.Cluster, p *peerProxy, resumed uint64) {
	t.Helper()
	whole := uint64(stateBytes(t, cluster, "a"))

	nodetest.Eventually(t, "the end of all snapshot streams", func() error {
		if n := len(cluster.Status("a").SnapshotStreams) + len(cluster.Status("c").SnapshotStreams); n > 0 {
			return fmt.Errorf("%d streams are left, want 0", n)
		}
		return nil
	})

	sender := cluster.Member("a").Runner.Transfers().Totals()
	receiver := cluster.Member("c").Runner.Transfers().Totals()
	received := receiver.Received
	t.Logf("%d interruptions, %d bytes needed, %d received, %d sent", p.interruptions(), whole, received, sender.Sent)
	if receiver.Resumed != resumed || sender.Resumed < resumed {
		t.Errorf("the receiver has resumed %d times, the sender %d times, want %d",
			receiver.Resumed, sender.Resumed, resumed)
	}

	// Since the snapshot was taken, only the membership has changed the size of the state.
	if resumed > 0 && (received > whole || received+1024 < whole) {
		t.Errorf("received %d bytes, want the state's size of %d bytes or up to 1024 less", received, whole)
	}

	cluster.AwaitSnapshots("c", 1)
	dirs, err := filepath.Glob(filepath.Join(cluster.Config("c").DataDir, "member", "store", "gen-*"))
	if err != nil || len(dirs) != 1 {
		t.Errorf("store generations of the new member = %q (error %v), want exactly one", dirs, err)
	}
}
