package node

import (
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/replication/storage/ondisk"
)

// TestRemedy: if a member stops because it has no file descriptors left, the error does not recommend to check the disk.
func TestRemedy(t *testing.T) {
	if text := ondisk.Remedy(fmt.Errorf("make a segment: %w", os.NewSyscallError("open", syscall.EMFILE))); strings.Contains(text, "disk") {
		t.Error(text)
	}
	if text := ondisk.Remedy(syscall.EIO); !strings.Contains(text, "disk") {
		t.Error(text)
	}
}

// TestIdleConnectionsLeaveFiles: clients open more idle connections on every port than the process may open files.
// The member can still open the files that it needs to write and read.
func TestIdleConnectionsLeaveFiles(t *testing.T) {
	p := memberProcess(t, "ulimit -n 256")
	kv := pb.NewKVClient(p.dial(t))
	put(t, kv, "first", "value")
	for _, address := range p.addresses {
		for range 400 {
			idle, err := net.DialTimeout("tcp", address, time.Second)
			if err != nil {
				t.Fatalf("connect to %s: %v", address, err)
			}
			defer idle.Close()
		}
	}
	value := strings.Repeat("x", 1<<20)
	for i := range 100 {
		put(t, kv, fmt.Sprintf("large/%d", i%50), value)
	}
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if r, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte("first")}); err != nil || len(r.Kvs) != 1 {
		t.Errorf("a read returns %v (%v)", r, err)
	}
}
