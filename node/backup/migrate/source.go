package migrate

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/replication/wait"
	"raftsman.dev/node/store/kv"
)

// errUnavailable matches the errors of requests to the source. The copy is still valid after them.
var errUnavailable = errors.New("check that the source has a leader, and that the credentials have the role root")

// everything is the key and the range end that select all keys.
const everything = "\x00"

// request sends one request to the source, with a time limit.
func request[T any](ctx context.Context, what string, send func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, etcdclient.RequestTimeout)
	defer cancel()
	response, err := send(ctx)
	if err != nil {
		err = fmt.Errorf("%s: %w; %w", what, err, errUnavailable)
	}
	return response, err
}

// head returns the source's revision, by a linearizable read.
func (m *migration) head(ctx context.Context) (int64, error) { return headOf(ctx, m.client) }

func headOf(ctx context.Context, c *clientv3.Client) (int64, error) {
	r, err := request(ctx, "read the revision of the source", func(ctx context.Context) (*clientv3.GetResponse, error) {
		return c.Get(ctx, everything, clientv3.WithCountOnly())
	})
	if err != nil {
		return 0, err
	}
	return r.Header.GetRevision(), nil
}

// currentMember returns a client for one member that has applied everything so far. etcd answers requests for snapshots and leases
// from the state of a member that may lag behind.
func (m *migration) currentMember(ctx context.Context) (c *clientv3.Client, err error) {
	for i, endpoint := range m.reachable {
		if c, err = m.Source.Dial(endpoint); err != nil {
			continue
		}
		if _, err = headOf(ctx, c); err == nil {
			m.reachable = slices.Concat(m.reachable[i:], m.reachable[:i]) // the next call must not wait for the failed ones
			return c, nil
		}
		_ = c.Close() // it has no open requests
	}
	return nil, err
}

// authStatus changes with every change of the source's users and roles.
type authStatus struct {
	enabled  bool
	revision uint64
}

func (m *migration) readAuthStatus(ctx context.Context) (authStatus, error) {
	r, err := request(ctx, "read the status of authentication", m.client.AuthStatus)
	if err != nil {
		return authStatus{}, err
	}
	return authStatus{r.Enabled, r.AuthRevision}, nil
}

// watch receives all events of the source. etcd's client buffers what is not read yet, and joins the fragments of a response.
type watch struct {
	ctx       context.Context // of the whole migration
	client    *clientv3.Client
	received  int64 // the newest revision; 0 until the watch is created
	responses clientv3.WatchChan
}

// begin creates the watch at the source's current revision. Such a watch needs no history, whereas one that names a revision fails if
// the source is compacted before the watch has caught up.
func (w *watch) begin(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, etcdclient.RequestTimeout)
	defer cancel()
	_, err := w.next(ctx) // the first response confirms the creation, and has no events
	return err
}

// next waits for the events of one or more complete revisions. It opens the watch again if that has ended.
func (w *watch) next(ctx context.Context) (iter.Seq2[kv.KeyValue, error], error) {
	if w.responses == nil {
		w.responses = w.open()
	}
	select {
	case <-ctx.Done():
		return nil, fmt.Errorf("the watch has not responded after revision %d: %w", w.received, errUnavailable)
	case r, open := <-w.responses:
		if r.CompactRevision != 0 {
			return nil, fmt.Errorf("the source has compacted revision %d before it was copied: run the migration again; if this repeats, compact the source less often", w.received+1)
		}
		if !open || r.Err() != nil {
			w.responses = nil
			return nil, fmt.Errorf("the watch has ended (%v): %w", r.Err(), errUnavailable)
		}
		if n := len(r.Events); n > 0 {
			w.received = r.Events[n-1].Kv.GetModRevision()
		} else if w.received == 0 {
			w.received = r.Header.GetRevision()
		}
		return eventsOf(r.Events), nil
	}
}

// open opens the watch in the background, because etcd's client blocks until it has a connection.
func (w *watch) open() clientv3.WatchChan {
	responses, start := make(chan clientv3.WatchResponse), clientv3.WithCreatedNotify()
	if w.received > 0 {
		start = clientv3.WithRev(w.received + 1)
	}
	go func() {
		defer close(responses)
		ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(w.ctx))
		defer cancel()
		for r := range w.client.Watch(ctx, everything, clientv3.WithRange(everything), start, clientv3.WithFragment()) {
			select {
			case responses <- r:
			case <-ctx.Done():
			}
			if r.Err() != nil {
				return
			}
		}
	}()
	return responses
}

func eventsOf(events []*mvccpb.Event) iter.Seq2[kv.KeyValue, error] {
	return func(yield func(kv.KeyValue, error) bool) {
		for _, e := range events {
			v := etcdfile.FromMessage(e.GetKv())
			if e.GetType() == mvccpb.DELETE {
				v = kv.KeyValue{Key: v.Key, ModRevision: v.ModRevision}
			}
			if !yield(v, nil) {
				return
			}
		}
	}
}

// spool writes the events to a file until ctx ends.
func (w *watch) spool(ctx context.Context, file io.Writer) error {
	out := bufio.NewWriter(file)
	for ctx.Err() == nil {
		events, err := w.next(ctx)
		if errors.Is(err, errUnavailable) {
			_ = wait.Sleep(ctx, followInterval)
			continue
		}
		if err != nil {
			return err
		}
		for e := range events {
			if err := etcdfile.WriteEvent(out, e); err != nil {
				return err
			}
		}
	}
	return out.Flush()
}
