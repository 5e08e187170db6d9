package load

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/hack/e2e/lib/history"
	"raftsman.dev/node/wait"
)

// watcher records the changes of all keys with a single watch, which only the official client itself resumes.
type watcher struct {
	client *clientv3.Client
	mu     struct {
		sync.Mutex
		events   []history.Event
		revision int64 // up to which the events have arrived
		ended    error
	}
}

// startWatcher watches from the current revision until c is closed.
func startWatcher(ctx context.Context, c *clientv3.Client) (*watcher, error) {
	revision, err := currentRevision(ctx, c)
	if err != nil {
		return nil, err
	}

	w := &watcher{client: c}
	w.mu.revision = revision
	go w.record(c.Watch(c.Ctx(), "", clientv3.WithPrefix(), clientv3.WithRev(revision+1)))
	return w, nil
}

func currentRevision(ctx context.Context, c *clientv3.Client) (revision int64, err error) {
	err = retry(ctx, func(ctx context.Context) error {
		response, err := c.Get(ctx, "any")
		if err == nil {
			revision = response.Header.Revision
		}
		return err
	})
	return revision, err
}

func (w *watcher) record(watch clientv3.WatchChan) {
	var cause error
	for response := range watch {
		cause = response.Err()

		w.mu.Lock()
		for _, e := range response.Events {
			event := history.Event{Revision: e.Kv.ModRevision, Key: string(e.Kv.Key), Value: string(e.Kv.Value)}
			w.mu.events = append(w.mu.events, event)
			w.mu.revision = event.Revision
		}
		w.mu.Unlock()
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.ended = errors.Join(fmt.Errorf("the watch has ended after revision %d", w.mu.revision), cause)
}

// catchUp waits until the watcher has received the current revision, and returns all events.
func (w *watcher) catchUp(ctx context.Context) ([]history.Event, error) {
	target, err := currentRevision(ctx, w.client)
	for err == nil {
		w.mu.Lock()
		events, ended := slices.Clip(w.mu.events), w.mu.ended
		hasArrived := w.mu.revision >= target
		w.mu.Unlock()

		if ended != nil || hasArrived {
			return events, ended
		}
		err = wait.Sleep(ctx, pause)
	}
	return nil, fmt.Errorf("wait until the watch has reached revision %d: %w", target, err)
}
