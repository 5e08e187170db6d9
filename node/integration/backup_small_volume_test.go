//go:build root

package integration

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/node"
	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/nodetest"
)

const smallVolumeMiB = 64

// smallMember is a single-member cluster that stores its data on a small volume and writes a backup archive.
type smallMember struct {
	t          *testing.T
	cluster    *nodetest.Cluster
	repository nodetest.Repository
	client     pb.KVClient
	random     *rand.ChaCha8
}

func startSmallMember(t *testing.T, uploadInterval time.Duration) *smallMember {
	volume := nodetest.MountVolume(t, smallVolumeMiB)
	m := &smallMember{
		t:          t,
		repository: nodetest.NewRepository(t),
		random:     rand.NewChaCha8([32]byte{}),
	}
	m.cluster = nodetest.StartCluster(t, func(cfg *node.Config) {
		cfg.DataDir = filepath.Join(volume.Dir, "data")
		cfg.SegmentBytes = 0 // derive it from the volume size
		cfg.Archive = archive.Config{Location: m.repository.Dir, Interval: uploadInterval}
	}, "a")
	m.client = m.cluster.KV("a")
	m.awaitArchived()
	return m
}

func (m *smallMember) awaitArchived() {
	m.t.Helper()
	revision := int64(m.cluster.Member("a").Disk.Store.Revision())
	nodetest.Eventually(m.t, "a complete archive", func() error {
		if s := m.cluster.Status("a").Archive; s == nil || s.Revision != revision || s.NeedsBackup {
			return fmt.Errorf("archive status = %+v, want revision %d and no need for a backup", s, revision)
		}
		return nil
	})
}

// write commits ops in one transaction, and compacts the history. It retries while the member is freeing disk space.
func (m *smallMember) write(ops ...*pb.RequestOp) {
	m.t.Helper()
	var revision int64
	nodetest.Eventually(m.t, "a write", func() error {
		r, err := m.client.Txn(m.t.Context(), &pb.TxnRequest{Success: ops})
		revision = r.GetHeader().GetRevision()
		return err
	})

	_, err := m.client.Compact(m.t.Context(), &pb.CompactionRequest{Revision: revision})
	if !errors.Is(err, rpctypes.ErrGRPCCompacted) {
		nodetest.NoError(m.t, err)
	}
}

// putRandom returns a put of an incompressible value. The key number is hashed (Knuth's multiplicative hash), so that
// consecutive numbers are scattered over the key space.
func (m *smallMember) putRandom(key, valueBytes int) *pb.RequestOp {
	value := make([]byte, valueBytes)
	_, _ = m.random.Read(value) // it never fails
	return nodetest.OpPut(fmt.Sprintf("k%08x", uint32(key)*2654435761), string(value))
}

// fill puts new keys until the store uses the given percentage of the volume, and returns the number of keys.
func (m *smallMember) fill(percent int64, put func(key int) *pb.RequestOp, perWrite int) (keys int) {
	for m.cluster.Member("a").Disk.Store.UsedBytes() < smallVolumeMiB<<20*percent/100 {
		m.write(nodetest.Ops(perWrite, func(i int) *pb.RequestOp { return put(keys + i) })...)
		keys += perWrite
	}
	return keys
}

func (m *smallMember) backUp() { m.repository.MustCreate(m.cluster.BackupRequest("manual")) }

// keysSumOf returns a checksum of the member's current keys.
func keysSumOf(t *testing.T, member *nodetest.Member) etcdfile.KeysSum {
	view := member.Disk.Store.View()
	defer view.Close()
	export, err := etcdfile.NewExport(view, extsort.Resources{}, func(int) error { return nil })
	nodetest.NoError(t, err)
	return export.KeysSum()
}

// Any data that a member could store must fit on another volume of the same size when it is restored, and the restored
// member must accept writes. The loads create backups and archives that would not fit if the restore kept old versions,
// deleted keys or an uncompressed snapshot on disk.
func TestRestoreOntoAnEqualVolume(t *testing.T) {
	t.Parallel()
	for name, load := range map[string]func(*smallMember){
		"updates of twice the volume": func(m *smallMember) {
			// Each write updates 10 of 50 keys with 100 KiB, which is about 1 MiB.
			for i := range 2 * smallVolumeMiB {
				m.write(nodetest.Ops(10, func(j int) *pb.RequestOp { return m.putRandom((10*i+j)%50, 100<<10) })...)
			}
		},
		"keys that come and go": func(m *smallMember) {
			// Write 38 MB of new keys, and delete all of them every 50 writes.
			for i := range 800 {
				m.write(nodetest.Ops(100, func(j int) *pb.RequestOp { return m.putRandom(100*i+j, 480) })...)
				if i%50 == 25 {
					m.write(nodetest.OpDelete("k", "l"))
				}
			}
		},
		"a large store of small values": func(m *smallMember) {
			m.fill(65, func(key int) *pb.RequestOp { return m.putRandom(key, 400) }, 100)
			m.backUp()
		},
		"updates of a large store": func(m *smallMember) {
			keys := m.fill(65, func(key int) *pb.RequestOp { return m.putRandom(key, 10<<10) }, 50)
			m.backUp()

			// Each write updates 50 scattered keys, which is 500 KiB.
			for range 2 * smallVolumeMiB {
				first := int(m.random.Uint64() % uint64(keys))
				m.write(nodetest.Ops(50, func(i int) *pb.RequestOp { return m.putRandom((first+7*i)%keys, 10<<10) })...)
			}
		},
		"a snapshot that is larger than the volume": func(m *smallMember) {
			// These values compress so well that a tenth of the volume holds more than the volume's size.
			value := string(bytes.Repeat([]byte("v"), 1<<20))
			m.fill(10, func(key int) *pb.RequestOp { return nodetest.OpPut(fmt.Sprint(key), value) }, 1)
			m.backUp()
		},
	} {
		t.Run(name, func(t *testing.T) {
			equal := nodetest.MountVolume(t, smallVolumeMiB)
			old := startSmallMember(t, time.Second)
			load(old)
			old.awaitArchived()
			want := keysSumOf(t, old.cluster.Member("a"))
			old.cluster.Stop("a")

			cluster := nodetest.NewCluster(t)
			cfg := cluster.NewConfig("a")
			cfg.DataDir = filepath.Join(equal.Dir, "data")
			cfg.SegmentBytes = 0 // derive it from the volume size
			req := restore.Request{Target: nodetest.RestoreTarget(cfg)}
			nodetest.Expect(t, nil)(restore.Run(t.Context(), old.repository.Repository, req))

			if got := keysSumOf(t, cluster.Start(cfg)); got != want {
				t.Errorf("checksum of the restored keys = %v, want %v", got, want)
			}
			nodetest.Eventually(t, "a write", func() error {
				_, err := cluster.KV("a").Put(t.Context(), &pb.PutRequest{Key: []byte("new")})
				return err
			})
		})
	}
}

// A recovery from a survivor makes all leases non-renewable. That must not need disk space for each attached key.
func TestRecoveryOnAFullVolume(t *testing.T) {
	t.Parallel()
	m := startSmallMember(t, time.Second)
	m.cluster.PutLeased("a", "leased", 7)
	m.fill(65, func(key int) *pb.RequestOp {
		op := m.putRandom(key, 400)
		op.GetRequestPut().Lease = 7
		return op
	}, 100)
	want := m.cluster.LeaderState()

	m.cluster.RestartWith("a", func(cfg *node.Config) {
		// Leave less free space than the sixteenth of the volume that an import keeps free.
		free, size, err := vfs.OS().Free(cfg.DataDir)
		nodetest.NoError(t, err)
		ballast := filepath.Join(cfg.DataDir, "..", "ballast")
		nodetest.WriteFile(t, ballast, make([]byte, max(free-size/20, 0)))
		defer os.Remove(ballast)

		survivor := newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer, Bump: 1000}
		nodetest.Expect(t, nil)(newcluster.FromSurvivor(survivor))
		cfg.Archive = archive.Config{}
	})
	m.cluster.AwaitReady("a")

	if got := m.cluster.LeaderState(); got != want {
		t.Errorf("state after the recovery = %.200s, want %.200s", got, want)
	}
	m.write(m.putRandom(0, 400))
}

// The member uploads before the archive interval has passed, because a small volume could not retain all the writes of
// one interval.
func TestArchiveUploadsEarlyOnSmallVolume(t *testing.T) {
	t.Parallel()
	m := startSmallMember(t, time.Hour)
	for range 3 {
		m.write(m.putRandom(0, 1<<20))
	}

	nodetest.Eventually(t, "an upload", func() error {
		if s := m.cluster.Status("a").Archive; s.Revision == 1 {
			return fmt.Errorf("archive status = %+v, want a revision after 1", s)
		}
		return nil
	})
}
