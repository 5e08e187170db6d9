//go:build root

package integration

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/node"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/nodetest"
)

// startOnVolumes starts a cluster of three members, each on its own volume of that many MiB.
func startOnVolumes(t *testing.T, mib int) (*nodetest.Cluster, map[string]nodetest.Volume) {
	t.Helper()
	names := []string{"a", "b", "c"}
	volumes := map[string]nodetest.Volume{}
	for _, name := range names {
		volumes[name] = nodetest.MountVolume(t, mib)
	}

	cluster := nodetest.StartCluster(t, func(cfg *node.Config) {
		cfg.DataDir = filepath.Join(volumes[cfg.Name].Dir, "data")
		cfg.KeepEntries = 100
	}, names...)
	return cluster, volumes
}

// tryPut puts a value of 64 KiB that does not compress.
func tryPut(kv pb.KVClient, key string) error {
	ctx, cancel := context.WithTimeout(context.Background(), nodetest.Timeout)
	defer cancel()
	value := nodetest.Incompressible(64 << 10)
	rand.Read(value)
	_, err := kv.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: value})
	return err
}

func isNoSpace(err error) bool { return errors.Is(rpctypes.Error(err), rpctypes.ErrNoSpace) }

// fillUntilNoSpace puts values until puts keep failing with NOSPACE, and returns how many were acknowledged. Any other
// error fails the test. It keeps trying as long as the free space changes, because a log or store compaction is then
// still running and may free more space.
func fillUntilNoSpace(t *testing.T, cluster *nodetest.Cluster, kv pb.KVClient) int {
	t.Helper()
	const finalRejections = 40 // 4 s without a change in the free space
	acked := 0
	rejections := 0 // in a row
	lastFree := ""
	pause := time.NewTicker(100 * time.Millisecond)
	defer pause.Stop()

	for range 10_000 {
		err := tryPut(kv, fmt.Sprint("fill/", acked))
		switch {
		case err == nil:
			acked++
			rejections = 0
		case !isNoSpace(err):
			t.Fatalf("after %d puts: error = %v, want success or NOSPACE", acked, err)
		case rejections == finalRejections:
			return acked
		default:
			if now := freeSpace(t, cluster); now != lastFree {
				lastFree = now
				rejections = 0
			}
			rejections++
			<-pause.C
		}
	}

	t.Fatalf("after %d puts the disks are not full", acked)
	return acked
}

// freeSpace returns a text with the free space of every member's volume, for detecting changes.
func freeSpace(t *testing.T, cluster *nodetest.Cluster) (all string) {
	t.Helper()
	for _, name := range slices.Sorted(maps.Keys(cluster.Members())) {
		free, _, err := vfs.OS().Free(cluster.Config(name).DataDir)
		nodetest.NoError(t, err)
		all += fmt.Sprintln(name, free)
	}
	return all
}

// Puts fill the small volumes of three members until they fail with NOSPACE, and with no other error. Reads and deletes
// still work at every member, and the status reports the disk space. When the volumes grow, puts work again without any
// intervention. No acknowledged write is lost.
func TestFullDisksRejectPutsUntilVolumesGrow(t *testing.T) {
	t.Parallel()
	nodetest.SkipUnderRace(t)

	cluster, volumes := startOnVolumes(t, 64)
	names := []string{"a", "b", "c"}
	kvs := map[string]pb.KVClient{}
	for _, name := range names {
		kvs[name] = cluster.KV(name)
	}

	nodetest.Put(t, kvs["a"], "small", "value")
	acked := fillUntilNoSpace(t, cluster, kvs[cluster.Leader()])
	t.Logf("%d puts of 64 KiB fit into 64 MiB", acked)
	// 300 puts are about 19 MiB. The volume also holds the log, and a reserve of free space.
	if acked < 300 {
		t.Errorf("%d puts of 64 KiB fit into 64 MiB, want at least 300", acked)
	}

	for _, name := range names {
		if err := tryPut(kvs[name], "no"); !isNoSpace(err) {
			t.Errorf("Put at %s: error = %v, want NOSPACE", name, err)
		}
		if got := nodetest.Get(t, kvs[name], "small"); got != "value" {
			t.Errorf("Get at %s = %q, want \"value\"", name, got)
		}

		key := "fill/" + map[string]string{"a": "1", "b": "2", "c": "3"}[name]
		nodetest.Eventually(t, "a delete at "+name, func() error { // a compaction may need the free space for a moment
			r, err := kvs[name].DeleteRange(context.Background(), &pb.DeleteRangeRequest{Key: []byte(key)})
			if err == nil && r.Deleted != 1 {
				t.Errorf("DeleteRange at %s deleted %d keys, want 1", name, r.Deleted)
			}
			return err
		})

		s := cluster.Status(name)
		checkEqual(t, "NoSpace of "+name, s.NoSpace, true)
		checkEqual(t, "Ready of "+name, s.Ready, true)
		if d := s.Disk; d == nil || d.FreeBytes > d.SizeBytes || d.LowBytes <= 0 || d.LowBytes >= d.SizeBytes {
			t.Errorf("Disk of %s = %+v, want FreeBytes <= SizeBytes and 0 < LowBytes < SizeBytes", name, d)
		}
	}

	// Grow the volumes. The keys are the acknowledged puts, minus the three deleted ones, plus "small" and "again".
	for _, name := range names {
		volumes[name].Resize(256)
	}

	nodetest.Eventually(t, "a put on larger volumes", func() error { return tryPut(kvs["a"], "again") })
	cluster.AwaitKeyCount("b", int64(acked)-3+2)
	cluster.AwaitEqual()
}

// The disk space of compacted log segments is freed soon, even if there are no further writes.
func TestCompactedLogFreesDiskSpace(t *testing.T) {
	t.Parallel()
	nodetest.SkipUnderRace(t)

	cluster, volumes := startOnVolumes(t, 512)
	kv := cluster.KV(cluster.Leader())

	// Write 800 entries. The log keeps only the last 100 to 200 of them.
	for i := range 800 {
		nodetest.NoError(t, tryPut(kv, fmt.Sprint(i%10)))
	}

	cluster.AwaitEqual()
	for _, name := range []string{"a", "b", "c"} {
		nodetest.Eventually(t, "a compaction of the log of "+name, func() error {
			if s := cluster.Status(name); s.First < 500 {
				return fmt.Errorf("first log index = %d, want at least 500", s.First)
			}
			return nil
		})
		nodetest.Eventually(t, "the free space of "+name, func() error {
			free, size, err := vfs.OS().Free(volumes[name].Dir)
			if deleted := size - free - fileBytes(volumes[name].Dir); err != nil || deleted > 1<<20 {
				return fmt.Errorf("deleted files still use %d bytes (error %v), want at most 1 MiB", deleted, err)
			}
			return nil
		})
	}
}

// fileBytes returns the disk space of all files that are not deleted, in bytes.
func fileBytes(dir string) (bytes int64) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return nil // deleted meanwhile
		}
		if info, err := d.Info(); err == nil {
			bytes += info.Sys().(*syscall.Stat_t).Blocks * 512
		}
		return nil
	})
	return bytes
}

// Another program completely fills the volume of one follower. That member keeps running, and the others accept puts.
// Once there is free space again, the member catches up. Then the same happens to the leader, which must give up its
// leadership.
func TestOneFullDisk(t *testing.T) {
	t.Parallel()
	nodetest.SkipUnderRace(t)

	cluster, volumes := startOnVolumes(t, 64)
	leader := cluster.Leader()
	follower := "a"
	if leader == "a" {
		follower = "b"
	}

	for _, victim := range []string{follower, leader} {
		filler := filepath.Join(volumes[victim].Dir, "filler")
		fillDisk(t, filler)

		nodetest.Eventually(t, victim+" is out of space", func() error {
			if s := cluster.Status(victim); !s.Disk.Out {
				return fmt.Errorf("Disk = %+v, want Out", s.Disk)
			}
			return nil
		})

		// Write through a member whose disk is not full.
		through := "c"
		if victim == through {
			through = follower
		}

		kv := cluster.KV(through)
		for i := range 60 {
			nodetest.Eventually(t, "a put while "+victim+" is full", func() error {
				return tryPut(kv, fmt.Sprint(victim, i))
			})
		}

		nodetest.Eventually(t, victim+" reports its full disk", func() error {
			if u := cluster.Status(victim).Unhealthy; u == nil || !strings.Contains(u.Message, "its disk is full") {
				return fmt.Errorf("Unhealthy = %+v, want \"its disk is full\"", u)
			}
			return nil
		})

		if victim == leader && cluster.Leader() == leader {
			t.Errorf("%s is still the leader with a full disk, want another leader", leader)
		}

		select {
		case err := <-cluster.Member(victim).Failed():
			t.Fatalf("%s has stopped because of its full disk: %v", victim, err)
		default:
		}

		nodetest.NoError(t, os.Remove(filler))

		cluster.AwaitEqual()
	}

	cluster.AwaitKeyCount("c", 2*60)
}

// fillDisk writes a file until the disk is full.
func fillDisk(t *testing.T, path string) {
	t.Helper()
	f, err := os.Create(path)
	nodetest.NoError(t, err)
	defer f.Close()
	for size := 1 << 20; size > 0; {
		if _, err := f.Write(make([]byte, size)); err != nil {
			size /= 2
		}
	}
}
