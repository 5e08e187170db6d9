package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Parameters of the watch rows. Latencies are measured from just before the put until the watcher receives the event.
const (
	watchPrefix  = "watched/"
	watchStreams = 100
	eventTimeout = 20 * time.Second
)

// fanOutRow has a single writer, so that no response carries more than one event.
func fanOutRow() workload {
	return workload{
		name:    "1 writer, 1000 watchers",
		clients: 1,
		writes:  true,
		rate:    atLeast(1.3),
		prepare: watcherGroup{watchers: 1000, keys: 1, prefix: true}.prepare,
	}
}

// watcherGroup is a group of watchers, each on one key or all on the prefix. A client puts its own key and waits until
// all watchers of the key have received the event.
type watcherGroup struct {
	watchers, keys int
	prefix         bool
	began          time.Time
	posts          []post
}

// post is a key with its last put, and a channel for the latency at each watcher.
type post struct {
	// last is the time of the put, in nanoseconds since audience.began. The value begins with it.
	last      atomic.Uint64
	latencies chan time.Duration
}

// prepare creates the watchers, which end with ctx.
func (a watcherGroup) prepare(ctx context.Context, conns []*clientv3.Client) (operation, error) {
	a.began, a.posts = time.Now(), make([]post, a.keys)
	for i := range a.posts {
		a.posts[i].latencies = make(chan time.Duration, a.watchers)
	}
	return a.putAndWait, a.gather(ctx, conns)
}

func (a *watcherGroup) key(i int) string { return fmt.Sprintf("%s%06d", watchPrefix, i%a.keys) }

// receivers returns the number of watchers that receive the events of a key.
func (a *watcherGroup) receivers() int {
	if a.prefix {
		return a.watchers
	}
	return a.watchers / a.keys
}

// gather opens the streams and creates the watchers, evenly distributed over the streams.
func (a *watcherGroup) gather(ctx context.Context, conns []*clientv3.Client) error {
	streams := min(watchStreams, a.watchers)
	for s := range streams {
		stream, err := pb.NewWatchClient(conns[s%len(conns)].ActiveConnection()).Watch(ctx)
		if err != nil {
			return fmt.Errorf("open a watch stream: %w", err)
		}

		for i := s; i < a.watchers; i += streams {
			create := &pb.WatchCreateRequest{Key: []byte(a.key(i))}
			if a.prefix {
				create.Key, create.RangeEnd = []byte(watchPrefix), []byte(clientv3.GetPrefixRangeEnd(watchPrefix))
			}

			err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
			if err != nil {
				return fmt.Errorf("create a watcher: %w", err)
			}

			answer, err := stream.Recv()
			if err == nil && (!answer.Created || answer.Canceled) {
				err = errors.New("rejected: " + answer.CancelReason)
			}
			if err != nil {
				return fmt.Errorf("create a watcher: %w", err)
			}
		}

		go a.listen(ctx, stream)
	}
	return nil
}

// listen records the latency of every event until the stream ends. A missing event is detected by the client that has
// put the key.
func (a *watcherGroup) listen(ctx context.Context, stream pb.Watch_WatchClient) {
	for {
		r, err := stream.Recv()
		if err != nil {
			return
		}
		for _, event := range r.Events {
			p := a.find(event.Kv)
			if p == nil {
				continue
			}

			began := binary.BigEndian.Uint64(event.Kv.Value)
			if p.last.Load() != began {
				continue // event of an earlier put, for which the client has stopped waiting
			}

			select {
			case p.latencies <- time.Since(a.began) - time.Duration(began):
			case <-ctx.Done():
				return
			}
		}
	}
}

// find returns the post for the key of an event, or nil if the event is not from this row.
func (a *watcherGroup) find(kv *mvccpb.KeyValue) *post {
	i, err := strconv.Atoi(strings.TrimPrefix(string(kv.Key), watchPrefix))
	if err != nil || i < 0 || i >= len(a.posts) || len(kv.Value) < 8 {
		return nil
	}
	return &a.posts[i]
}

// putAndWait puts the worker's key and waits until all watchers have received the event.
func (a *watcherGroup) putAndWait(ctx context.Context, c *clientv3.Client, w *worker) error {
	ctx, cancel := context.WithTimeout(ctx, eventTimeout)
	defer cancel()

	p := &a.posts[w.i]
	for len(p.latencies) > 0 { // events of an earlier put that timed out
		<-p.latencies
	}

	w.refresh()
	began := uint64(time.Since(a.began))
	binary.BigEndian.PutUint64(w.value, began)
	p.last.Store(began)
	if _, err := c.Put(ctx, a.key(w.i), string(w.value)); err != nil {
		return err
	}

	w.several = w.several[:0]
	for n := range a.receivers() {
		select {
		case took := <-p.latencies:
			w.several = append(w.several, took)
		case <-ctx.Done():
			return fmt.Errorf("%d of %d watchers received a put of %s: %w", n, a.receivers(), a.key(w.i), ctx.Err())
		}
	}

	return nil
}
