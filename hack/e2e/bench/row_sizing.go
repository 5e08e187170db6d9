package main

import (
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"raftsman.dev/hack/e2e/lib/members"
)

// example is an example of the sizing guide. Each example writes its history in about five minutes, the interval at
// which a kube-apiserver compacts.
type example struct {
	watchedLoad
	resources resources
	history   int   // number of old values
	page      int64 // keys in a response to a list
}

// exampleParts returns a part for each of the guide's first three examples.
func exampleParts(scale float64) (parts []part) {
	for i, e := range []example{
		{
			watchedLoad: watchedLoad{
				name:        "100 MB",
				keys:        5000,
				size:        objectBytes,
				rate:        20,
				watches:     1,
				idleWatches: 199,
			},
			resources: resources{memory: 128 << 20, disk: 2 << 30},
			history:   5000,
			page:      1000,
		},
		{
			watchedLoad: watchedLoad{
				name:        "500 MB",
				keys:        20_000,
				size:        objectBytes,
				rate:        100,
				watches:     1,
				idleWatches: watchedTypes - 1 + 100,
			},
			resources: resources{memory: 512 << 20, disk: 3 << 30},
			history:   30_000,
			page:      listPage,
		},
		{
			watchedLoad: watchedLoad{
				name:        "5 GB",
				keys:        150_000,
				size:        2 * objectBytes,
				rate:        330,
				watches:     3,
				idleWatches: 3 * (watchedTypes - 1),
			},
			resources: resources{members: 1, memory: 1 << 30, disk: 16 << 30},
			history:   100_000,
			page:      listPage,
		},
	} {
		e.keys = scaled(e.keys, scale)
		e.history = scaled(e.history, scale)
		e.duration = scaled(20*time.Second, scale)
		parts = append(parts, part{name: fmt.Sprint("example", i+1), rows: e.rows(), resources: e.resources})
	}
	return parts
}

// rows returns the example's updates: alone, during a list, and after a compaction of all its history.
func (e example) rows() []workload {
	alone := e.watchedLoad
	alone.name += fmt.Sprintf(", %.0f updates a second", e.rate)
	alone.meanwhile = func(_ context.Context, t *trial, _ *grpc.ClientConn) error {
		t.add(figure{alone.name, "disk of a member", "MB", 0, bar{}}, members.Allocated(t.group.Members[0].Dir)/1e6)
		return nil
	}

	listed := e.watchedLoad
	listed.name += ", with a list"
	listed.meanwhile = func(ctx context.Context, t *trial, conn *grpc.ClientConn) error {
		perSecond, err := e.listRate(ctx, conn)
		if err == nil {
			t.recordFigure(figure{listed.name, "whole list at its rate", "s", 1, bar{}}, float64(e.keys)/perSecond)
		}
		return err
	}

	var oldRevision int64 // from before the watches, so that the compaction does not overtake them
	compacted := e.watchedLoad
	compacted.name += ", with a compaction"
	compacted.meanwhile = func(ctx context.Context, _ *trial, conn *grpc.ClientConn) error {
		return compactTo(ctx, conn, &pb.CompactionRequest{Revision: oldRevision})
	}
	readRevision := func(ctx context.Context, t *trial) (err error) {
		oldRevision, err = currentRevision(ctx, t.group.clients[0].ActiveConnection())
		return err
	}

	return []workload{
		{name: alone.name, observe: alone.observe, setUp: preload(e.keys, int(e.keys)+e.history, e.size)},
		{name: listed.name, observe: listed.observe},
		{name: compacted.name, observe: compacted.observe, setUp: readRevision},
	}
}

// listRate lists the keys in pages, until the last page or the end of the updates. It returns the keys per second.
func (e example) listRate(ctx context.Context, conn *grpc.ClientConn) (float64, error) {
	revision, err := currentRevision(ctx, conn)
	if err != nil {
		return 0, err
	}
	request := &pb.RangeRequest{
		Key:      []byte(keyPrefix),
		RangeEnd: []byte(clientv3.GetPrefixRangeEnd(keyPrefix)),
		Revision: revision,
		Limit:    e.page,
	}

	listed := 0
	for began := time.Now(); ; {
		p, err := readPage(ctx, conn, request)
		if err != nil {
			return 0, fmt.Errorf("list after %d keys: %w", listed, err)
		}

		listed += p.keys
		if elapsed := time.Since(began); !p.more || elapsed > e.duration {
			return float64(listed) / elapsed.Seconds(), nil
		}
		request.Key = append(p.lastKey, 0)
	}
}
