package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/node/disk/vfs"
)

// volumes mounts a separate volume of limited size for each member.
type volumes struct {
	b *testCluster
	t *testing.T
}

func (v volumes) dir(name string) string { return filepath.Join(v.b.dir, "volume-"+name) }

func (v volumes) mount(name string, mib int) {
	v.t.Helper()
	if err := os.MkdirAll(v.dir(name), 0o700); err != nil {
		v.t.Fatal(err)
	}
	v.run("mount", "-t", "tmpfs", "-o", fmt.Sprintf("size=%dm", mib), "raftsman-test", v.dir(name))
}

func (v volumes) resize(name string, mib int) {
	v.run("mount", "-o", fmt.Sprintf("remount,size=%dm", mib), v.dir(name))
}

func (v volumes) run(command string, args ...string) {
	v.t.Helper()
	if out, err := exec.Command(command, args...).CombinedOutput(); err != nil {
		v.t.Fatalf("%s %v: %v: %s", command, args, err, out)
	}
}

// withVolumes starts a cluster of three members on volumes of that many MiB. It skips the test if it may not mount volumes.
func withVolumes(t *testing.T, mib int) (*testCluster, volumes) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("NOT TESTED: only root can mount the small volumes for this test")
	}
	b := &testCluster{t: t, dir: t.TempDir(), members: map[string]*Member{}, configs: map[string]Config{}}
	v := volumes{b, t}
	names := []string{"a", "b", "c"}
	t.Cleanup(func() {
		for _, c := range b.conns {
			c.Close()
		}
		for name := range b.members {
			b.stop(name)
		}
		for _, name := range names {
			v.run("umount", "-l", v.dir(name))
		}
	})
	for _, name := range names {
		v.mount(name, mib)
	}
	b.bootstrap(func(c *Config) { c.DataDir, c.KeepEntries = filepath.Join(v.dir(c.Name), "data"), 100 }, names...)
	return b, v
}

// tryPut puts a value of 64 KiB that does not compress.
func tryPut(kv pb.KVClient, key string) error {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	value := make([]byte, 64<<10)
	rand.Read(value)
	_, err := kv.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: value})
	return err
}

func isNoSpace(err error) bool { return errors.Is(rpctypes.Error(err), rpctypes.ErrNoSpace) }

// fillUntilNoSpace puts values until all puts fail with NOSPACE, and returns how many were acknowledged. Any other
// error fails the test. As long as the free space changes, a compaction of a log or a store is running and may free
// more space.
func (b *testCluster) fillUntilNoSpace(kv pb.KVClient) int {
	b.t.Helper()
	acked, refused, left := 0, 0, ""
	pause := time.NewTicker(100 * time.Millisecond)
	defer pause.Stop()
	for range 10_000 {
		switch err := tryPut(kv, fmt.Sprint("fill/", acked)); {
		case err == nil:
			acked++
			refused = 0
		case !isNoSpace(err):
			b.t.Fatalf("after %d puts: %v", acked, err)
		case refused == 40:
			return acked
		default:
			if now := b.freeSpace(); now != left {
				left, refused = now, 0
			}
			refused++
			<-pause.C
		}
	}
	b.t.Fatalf("after %d puts the disks are not full", acked)
	return acked
}

// freeSpace returns the free space of every member's volume.
func (b *testCluster) freeSpace() (all string) {
	b.t.Helper()
	for _, name := range slices.Sorted(maps.Keys(b.configs)) {
		free, _, err := vfs.OS().Free(b.configs[name].DataDir)
		if err != nil {
			b.t.Fatal(err)
		}
		all += fmt.Sprintln(name, free)
	}
	return all
}

// TestFullDisks: puts fill the small volumes of three members until they fail with NOSPACE, and with no other error. Reads and
// deletes still work at every member, and the status reports the disk space. When the volumes grow, puts work again without an
// intervention. No acknowledged write is lost.
func TestFullDisks(t *testing.T) {
	b, v := withVolumes(t, 64)
	names := []string{"a", "b", "c"}
	kvs := map[string]pb.KVClient{}
	for _, name := range names {
		kvs[name] = pb.NewKVClient(b.dial(name))
	}
	put(t, kvs["a"], "small", "value")
	acked := b.fillUntilNoSpace(kvs[b.leader()])
	t.Logf("%d puts of 64 KiB fit into 64 MiB", acked)
	if acked < 300 {
		t.Errorf("only %d puts of 64 KiB fit into 64 MiB", acked)
	}
	for _, name := range names {
		if err := tryPut(kvs[name], "no"); !isNoSpace(err) {
			t.Errorf("a put at %s: %v", name, err)
		}
		if got := get(t, kvs[name], "small"); got != "value" {
			t.Errorf("%s reads %q", name, got)
		}
		key := "fill/" + map[string]string{"a": "1", "b": "2", "c": "3"}[name]
		b.wait("a delete at "+name, func() error { // a compaction may need the free space for a moment
			r, err := kvs[name].DeleteRange(context.Background(), &pb.DeleteRangeRequest{Key: []byte(key)})
			if err == nil && r.Deleted != 1 {
				t.Errorf("a delete at %s deletes %d", name, r.Deleted)
			}
			return err
		})
		if s := b.status(name); !s.NoSpace || !s.Ready || s.Disk == nil || s.Disk.FreeBytes > s.Disk.SizeBytes || s.Disk.LowBytes <= 0 || s.Disk.LowBytes >= s.Disk.SizeBytes {
			t.Errorf("status of %s: no space %v, ready %v, disk %+v", name, s.NoSpace, s.Ready, s.Disk)
		}
	}
	for _, name := range names {
		v.resize(name, 256)
	}
	b.wait("a put on larger volumes", func() error { return tryPut(kvs["a"], "again") })
	b.awaitCount("b", int64(acked)-3+2)
	b.awaitEqual()
}

// TestCompactedLogFreesDiskSpace: the disk space of compacted log segments is freed soon, even if there are no further writes.
func TestCompactedLogFreesDiskSpace(t *testing.T) {
	b, v := withVolumes(t, 512)
	kv := pb.NewKVClient(b.dial(b.leader()))
	for i := range 800 {
		if err := tryPut(kv, fmt.Sprint(i%10)); err != nil {
			t.Fatal(err)
		}
	}
	b.awaitEqual()
	for _, name := range []string{"a", "b", "c"} {
		b.wait("a compaction of the log of "+name, func() error {
			if s := b.status(name); s.First < 500 {
				return fmt.Errorf("the log begins at %d", s.First)
			}
			return nil
		})
		b.wait("the free space of "+name, func() error {
			free, size, err := vfs.OS().Free(v.dir(name))
			if deleted := size - free - v.fileBytes(name); err != nil || deleted > 1<<20 {
				return fmt.Errorf("deleted files still use %d bytes: %v", deleted, err)
			}
			return nil
		})
	}
}

// fileBytes returns the disk space of all files that are not deleted, in bytes.
func (v volumes) fileBytes(name string) (bytes int64) {
	_ = filepath.WalkDir(v.dir(name), func(_ string, d fs.DirEntry, err error) error {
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

// TestOneFullDisk: another program fills the volume of one follower completely. The member keeps running, and the
// others accept puts. Once there is free space again, the member catches up. Then the same happens to the leader:
// another member becomes the leader.
func TestOneFullDisk(t *testing.T) {
	b, v := withVolumes(t, 64)
	leader := b.leader()
	follower := map[bool]string{true: "a", false: "b"}[leader != "a"]
	for _, victim := range []string{follower, leader} {
		filler := filepath.Join(v.dir(victim), "filler")
		fillDisk(t, filler)
		b.wait(victim+" is out of space", func() error {
			if s := b.status(victim); !s.Disk.Out {
				return fmt.Errorf("disk %+v", s.Disk)
			}
			return nil
		})
		at := "c"
		if victim == at {
			at = follower
		}
		kv := pb.NewKVClient(b.dial(at))
		for i := range 60 {
			b.wait("a put while "+victim+" is full", func() error { return tryPut(kv, fmt.Sprint(victim, i)) })
		}
		if victim == leader && b.leader() == leader {
			t.Errorf("%s leads with a full disk", leader)
		}
		select {
		case err := <-b.members[victim].Failed():
			t.Fatalf("%s: %v", victim, err)
		default:
		}
		if err := os.Remove(filler); err != nil {
			t.Fatal(err)
		}
		b.awaitEqual()
	}
	b.awaitCount("c", 120)
}

// fillDisk writes a file until the disk is full.
func fillDisk(t *testing.T, path string) {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for size := 1 << 20; size > 0; {
		if _, err := f.Write(make([]byte, size)); err != nil {
			size /= 2
		}
	}
}
