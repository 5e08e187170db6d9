package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/config"
	"raftsman.dev/node/config/memorylimit"
)

// This file has the rows of `bench broad` whose data does not fit into the range cache. That is the shape of a
// Kubernetes store: many large values, which were written in no particular order.

// pageKeys is the page size of the Kubernetes clients.
const pageKeys = 500

// uncachedRows returns the rows for one kind of value. The seed chooses a size between 2 and 6 times the range cache.
func uncachedRows(seed uint64, compressible bool) []broadRow {
	const size = 10_000
	cache := config.SizesWithin(memorylimit.Limit{Memory: 1 << 40}).RangeCacheBytes
	factor := 2 + 4*rand.New(rand.NewPCG(seed, size)).Float64()
	data := corpus{
		prefix:       "uncached/",
		keys:         int(factor * float64(cache) / size),
		size:         size,
		compressible: compressible,
		shuffled:     true,
	}

	rows := []broadRow{
		{name: "get", goal: 1.1, do: getRandomKey(&pb.RangeRequest{})},
		{name: "page", goal: 1.5, clients: fewClients, do: listNextPage},
		{
			name:    "page at an earlier revision",
			goal:    1.4,
			clients: fewClients,
			setUp:   updateTenth,
			do:      listNextPage,
		},
		{name: "update", goal: 1.3, do: updateRandomKey},
		{name: "update with prev_kv watches", goal: 1.3, setUp: watchAllMembers, do: updateAndAwaitEvents},
	}

	cluster := "beyond the cache, incompressible"
	if compressible {
		cluster = "beyond the cache, compressible"
	}
	for i := range rows {
		rows[i].name = cluster + ": " + rows[i].name
		rows[i].cluster = cluster
		rows[i].data = data
	}
	return rows
}

// listNextPage reads the next page of an endless series of lists, the first of which begins at a random page.
func listNextPage(ctx context.Context, s *session) error {
	pages := len(s.keys) / pageKeys
	if s.page == 0 {
		s.page = s.rng.IntN(pages)
	}
	s.page++

	_, end := prefixRange(s.data.prefix)
	first := s.keys[s.page%pages*pageKeys]
	request := &pb.RangeRequest{Key: []byte(first), RangeEnd: end, Limit: pageKeys, Revision: s.revision}
	return s.read(ctx, request, pageKeys)
}

// updateTenth lets each session remember the current revision, and then updates about a tenth of the corpus.
func updateTenth(ctx context.Context, sessions []*session) error {
	if err := each(putName)(ctx, sessions); err != nil {
		return err
	}
	return each(repeat(sessions[0].data.keys/10/len(sessions), updateRandomKey))(ctx, sessions)
}

// watchProgress holds the revision up to which one watch has received its events.
type watchProgress struct {
	mu       sync.Mutex
	revision int64
	err      error         // why the watch has ended
	changed  chan struct{} // closed and replaced at each change
}

// watchAllMembers opens a watch of the corpus with prev_kv on each member. The watches end with ctx.
func watchAllMembers(ctx context.Context, sessions []*session) error {
	c := sessions[0].cluster
	for member := range c.Members {
		conn, err := c.dial(member)
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, func() { _ = conn.Close() }) // fails only if it is already closed

		w := &typeWatch{conn: conn, prefix: sessions[0].data.prefix}
		if err := w.open(ctx); err != nil {
			return err
		}

		progress := &watchProgress{changed: make(chan struct{})}
		go progress.follow(w)
		for _, s := range sessions {
			s.watches = append(s.watches, progress)
		}
	}
	return nil
}

// follow records the events of w until it ends.
func (p *watchProgress) follow(w *typeWatch) {
	for err := error(nil); err == nil; {
		var n notification
		err = w.stream.RecvMsg(&n)
		if n.canceled {
			err = fmt.Errorf("the member has canceled the watch of %s", w.prefix)
		}

		p.mu.Lock()
		for _, revision := range n.revisions {
			p.revision = revision
		}
		p.err = err
		close(p.changed)
		p.changed = make(chan struct{})
		p.mu.Unlock()
	}
}

// await waits until the watch has received the event of a revision.
func (p *watchProgress) await(revision int64) error {
	for {
		p.mu.Lock()
		reached, err := p.revision, p.err
		changed := p.changed
		p.mu.Unlock()

		if reached >= revision {
			return nil
		}
		if err != nil {
			return err
		}
		<-changed
	}
}

// updateAndAwaitEvents updates a key, and waits until each of the session's watches has received the event.
func updateAndAwaitEvents(ctx context.Context, s *session) error {
	var response pb.PutResponse
	if err := s.call(ctx, s.randomUpdate(), &response); err != nil {
		return err
	}

	for _, w := range s.watches {
		if err := w.await(response.Header.Revision); err != nil {
			return err
		}
	}
	return nil
}
