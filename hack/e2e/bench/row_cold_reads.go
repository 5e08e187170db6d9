package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

const (
	coldReadMemory = 512 << 20
	// coldRanges is the number of ranges that the large lists read in turn. Together they exceed the block cache.
	coldRanges = 20
	// singlePrefix has one key.
	singlePrefix = "single/"
)

// coldListsPart measures a list of one key while large lists of the same user wait for the disk.
func coldListsPart(scale float64) part {
	k := coldRanges * scaled(keys(1500), scale)

	two := coldListsRow(k, 2)
	two.setUp = func(ctx context.Context, t *trial) error {
		if _, err := t.group.clients[0].Put(ctx, singlePrefix+"key", "value"); err != nil {
			return err
		}
		return preload(k, int(k), objectBytes)(ctx, t)
	}

	return part{
		name:      "lists",
		rows:      []workload{two, coldListsRow(k, 8)},
		resources: resources{members: 1, memory: coldReadMemory},
	}
}

func coldListsRow(k keys, lists int) workload {
	const rounds = 5
	name := fmt.Sprintf("list of one key beside %d cold lists", lists)

	observe := func(ctx context.Context, t *trial) error {
		var typical, slowest, large []float64
		for round := range rounds {
			if err := t.group.dropPageCache(); err != nil {
				return err
			}

			began := time.Now()
			seconds, err := t.group.timeShortLists(ctx, func() error {
				return t.group.listRanges(ctx, k, round*lists, lists)
			})
			if err != nil {
				return err
			}

			large = append(large, time.Since(began).Seconds())
			typical = append(typical, median(seconds))
			slowest = append(slowest, slices.Max(seconds))
		}

		t.recordFigure(figure{name, "p50", "ms", 1, atMost(2)}, 1000*median(typical))
		t.recordFigure(figure{name, "slowest", "ms", 1, atMost(2)}, 1000*median(slowest))
		t.recordFigure(figure{name, "the large lists", "s", 2, bar{}}, median(large))
		return nil
	}
	return workload{name: name, observe: observe}
}

// listRanges lists count of the coldRanges at the same time, each in a single request.
func (g *group) listRanges(ctx context.Context, k keys, first, count int) error {
	size := int(k) / coldRanges
	client := g.clients[len(g.clients)-1]

	var all errgroup.Group
	for i := range count {
		from := (first + i) % coldRanges * size
		get := clientv3.OpGet(k.key(from), clientv3.WithRange(k.key(from+size)))
		all.Go(func() error { return readKeys(ctx, client, get, size, objectBytes) })
	}
	return all.Wait()
}

// timeShortLists lists singlePrefix repeatedly until background returns, and returns the latencies in seconds.
func (g *group) timeShortLists(ctx context.Context, background func() error) (seconds []float64, err error) {
	const interval = 5 * time.Millisecond

	ended := make(chan error, 1)
	go func() { ended <- background() }()

	for {
		pause(ctx, interval)
		sent := time.Now()
		_, err := g.clients[0].Get(ctx, singlePrefix, clientv3.WithPrefix())
		seconds = append(seconds, time.Since(sent).Seconds())
		if err != nil || len(ended) > 0 {
			return seconds, errors.Join(err, <-ended)
		}
	}
}

// hashPart compares HashKV with a snapshot of a store that is three times as large as the memory. HashKV reads the
// history before a compaction, and the keys after it.
func hashPart(scale float64) part {
	k := scaled(keys(150_000), scale)
	size := fmt.Sprintf(" of %d MB", k*objectBytes/1e6)

	snapshot := wholeStoreRow("snapshot"+size, "", discardSnapshot)
	snapshot.setUp = preload(k, int(k), objectBytes)

	compacted := wholeStoreRow("HashKV"+size+", compacted", snapshot.name, hashKV)
	compacted.setUp = func(ctx context.Context, t *trial) error {
		conn := t.group.clients[0].ActiveConnection()
		revision, err := currentRevision(ctx, conn)
		if err != nil {
			return err
		}
		return compactTo(ctx, conn, &pb.CompactionRequest{Revision: revision - 1, Physical: true})
	}

	return part{
		name:      "hash",
		rows:      []workload{snapshot, wholeStoreRow("HashKV"+size, snapshot.name, hashKV), compacted},
		resources: resources{members: 1, memory: coldReadMemory, disk: 8 << 30},
	}
}

// wholeStoreRow times one call with an empty page cache, and compares it with snapshotRow if that row has run.
func wholeStoreRow(name, snapshotRow string, call func(context.Context, *clientv3.Client) error) workload {
	timeOf := func(row string) figure { return figure{row, "time", "s", 1, bar{}} }

	observe := func(ctx context.Context, t *trial) error {
		if err := t.group.dropPageCache(); err != nil {
			return err
		}

		began := time.Now()
		used, err := t.group.volumeUse(func() error { return call(ctx, t.group.clients[0]) })
		if err != nil {
			return err
		}
		seconds := time.Since(began).Seconds()

		t.recordFigure(timeOf(name), seconds)
		if snapshot, ok := t.values[timeOf(snapshotRow)]; ok {
			t.recordFigure(figure{name, "time / snapshot time", "", 2, ownAtMost(1)}, seconds/snapshot)
		}
		t.recordVolume(name, used, seconds)
		return nil
	}
	return workload{name: name, observe: observe}
}

func discardSnapshot(ctx context.Context, c *clientv3.Client) error {
	response, err := c.SnapshotWithVersion(ctx)
	if err != nil {
		return err
	}

	_, err = io.Copy(io.Discard, response.Snapshot)
	return errors.Join(err, response.Snapshot.Close())
}

func hashKV(ctx context.Context, c *clientv3.Client) error {
	_, err := pb.NewMaintenanceClient(c.ActiveConnection()).HashKV(ctx, &pb.HashKVRequest{})
	return err
}

// dropPageCache evicts the files of the first member from the page cache. The pages that etcd has locked remain.
func (g *group) dropPageCache() error {
	return filepath.WalkDir(g.Members[0].Dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			err = dropFile(path)
		}
		if errors.Is(err, fs.ErrNotExist) { // the member has just removed it
			return nil
		}
		return err
	})
}

func dropFile(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED), file.Close())
}
