package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/node"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/nodetest"
)

// Compacted history that waits for the archive counts towards the quota. These tests take the location away while a
// client writes and compacts. The history must be kept while it fits, and must be given up before it blocks writes.

// percentOfQuota is the size by which each write in these tests increases the data.
const percentOfQuota = quotaBytes / 100

// locationOutage is a single member with a quota, whose archive location rejects all uploads until end is called.
type locationOutage struct {
	t          *testing.T
	cluster    *nodetest.Cluster
	kv         pb.KVClient
	repository nodetest.Repository
	isAway     atomic.Bool
	// revisions are those of the accepted writes.
	revisions []int64
}

func startOutage(t *testing.T) *locationOutage {
	o := &locationOutage{t: t, repository: nodetest.NewRepository(t)}
	o.cluster = nodetest.StartCluster(t, func(cfg *node.Config) {
		archiveTo(o.repository)(cfg)
		cfg.QuotaBytes = quotaBytes
		cfg.OpenLocation = func(string) (objectstore.Store, error) {
			return removableStore{o.repository.Store, &o.isAway}, nil
		}
	}, "a")
	o.kv = o.cluster.KV("a")

	awaitArchived(t, o.cluster)
	o.isAway.Store(true)
	return o
}

type removableStore struct {
	objectstore.Store
	isAway *atomic.Bool
}

var errAway = errors.New("the location is away")

func (s removableStore) Put(ctx context.Context, name string, content io.Reader, maxBytes int64) error {
	if s.isAway.Load() {
		return errAway
	}
	return s.Store.Put(ctx, name, content, maxBytes)
}

func (s removableStore) PutIfAbsent(ctx context.Context, name string, content []byte) error {
	if s.isAway.Load() {
		return errAway
	}
	return s.Store.PutIfAbsent(ctx, name, content)
}

// write puts a key, compacts all history, and lets a third of a second of virtual time pass.
func (o *locationOutage) write(key string, value []byte) error {
	put, err := o.kv.Put(nodetest.Context(o.t), &pb.PutRequest{Key: []byte(key), Value: value})
	if err != nil {
		return err
	}
	o.revisions = append(o.revisions, put.Header.Revision)

	_, err = o.kv.Compact(nodetest.Context(o.t), &pb.CompactionRequest{Revision: put.Header.Revision})
	<-time.After(time.Second / 3)
	return err
}

func (o *locationOutage) usedPercent() float64 {
	return o.cluster.Metric("a", "raftsman_quota_used_bytes") / percentOfQuota
}

// end brings the location back once all history has been measured, and returns the error of restoring the first write.
func (o *locationOutage) end() error {
	<-time.After(15 * time.Second)
	o.isAway.Store(false)
	awaitArchived(o.t, o.cluster)

	var request restore.Request
	request.Point.Revision = o.revisions[0]
	_, err := restore.Into(o.t.Context(), o.repository.Repository, nodetest.NewMemoryLoader(o.t), request)
	return err
}

func TestOutageWithinTheQuotaLeavesNoGap(t *testing.T) {
	t.Parallel()
	for name, value := range map[string][]byte{
		"values that do not compress": nodetest.Incompressible(percentOfQuota),
		"values that compress":        bytes.Repeat(nodetest.Incompressible(percentOfQuota), 3),
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.InVirtualTime(t, func(t *testing.T) {
				o := startOutage(t)
				for range 85 {
					nodetest.NoError(t, o.write("key", value))
				}

				if used := o.usedPercent(); used < 85 || used > 90 {
					t.Errorf("%.0f%% of the quota is used, want all history to be retained in 85%% to 90%%", used)
				}
				nodetest.NoError(t, o.end())
			})
		})
	}
}

// The client writes three times the quota, and no write fails.
func TestOutageBeyondTheQuotaBlocksNoWrite(t *testing.T) {
	t.Parallel()
	nodetest.InVirtualTime(t, func(t *testing.T) {
		o := startOutage(t)
		for range 300 {
			nodetest.NoError(t, o.write("key", nodetest.Incompressible(percentOfQuota)))
		}

		if err := o.end(); err == nil {
			t.Error("the first write of the outage was restored, want a gap")
		}
	})
}

// If current keys fill the quota, purging the history would not let writes resume, so it is kept. That changes when the
// client deletes keys and compacts to make room.
func TestOutageWhileCurrentKeysFillTheQuota(t *testing.T) {
	t.Parallel()
	for name, deletesKeys := range map[string]bool{"the keys stay": false, "the keys are deleted": true} {
		t.Run(name, func(t *testing.T) {
			nodetest.InVirtualTime(t, func(t *testing.T) {
				o := startOutage(t)
				var err error
				for i := 0; i < 110 && err == nil; i++ {
					err = o.write(fmt.Sprint("key/", i), nodetest.Incompressible(percentOfQuota))
				}
				if !errors.Is(err, rpctypes.ErrGRPCNoSpace) {
					t.Fatalf("last put: error = %v, want NOSPACE", err)
				}

				if deletesKeys {
					kv, ctx := o.kv, nodetest.Context(t)
					all := &pb.DeleteRangeRequest{Key: []byte("key/"), RangeEnd: []byte("key0")}
					deleted, err := kv.DeleteRange(ctx, all)
					nodetest.NoError(t, err)
					nodetest.Expect(t, nil)(kv.Compact(ctx, &pb.CompactionRequest{Revision: deleted.Header.Revision}))
					awaitQuotaState(t, o.cluster, "a", false)
				}

				if err := o.end(); (err != nil) != deletesKeys {
					t.Errorf("restore of the outage's first write: error = %v, want a gap: %t", err, deletesKeys)
				}
			})
		})
	}
}
