package watch

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/mvcc"
)

// This file contains the helpers for the watch tests: a fake store, and a client that checks every response against the
// fake store's complete list of events.
//
// The fake store never forgets an event, so it is the oracle. For each watcher, the client tracks the next revision
// that the watcher needs (an expectation). A response at revision R must contain exactly the matching events from that
// revision up to R. A progress notification at R is correct only if there are no such events. A cancellation needs a
// reason that the store confirms.

// store is a fake store. It keeps all events ever written, and a compact revision that limits which can be read.
type store struct {
	onLookup func() // if not nil, called during each VersionAt, to delay or interrupt it

	mu struct {
		sync.Mutex
		all       []kv.Event
		revision  kv.Revision
		compacted kv.Revision
		openViews int
		lookups   int
		err       error // returned by reads
	}
}

func newStore() *store {
	s := &store{}
	s.mu.revision = 1
	return s
}

// write appends one revision for each list of changes, and returns the batch to publish. A change sets a key, or
// deletes it if the value is nil. cut is called between events, and returns true to start a new encoded block.
func (s *store) write(cut func() bool, revisions ...[]kv.KeyValue) kv.Changes {
	s.mu.Lock()
	defer s.mu.Unlock()

	var blocks [][]byte
	var block []byte
	last := kv.Revision(0)
	for _, changes := range revisions {
		s.mu.revision++
		for _, c := range changes {
			e := s.eventLocked(c)
			s.mu.all = append(s.mu.all, e)
			if len(block) > 0 && cut() {
				blocks = append(blocks, block)
				block = nil
				last = 0
			}
			block = mvcc.AppendEvent(block, last, &e)
			last = e.KV.ModRevision
		}
	}

	return kv.Changes{Revision: s.mu.revision, Compacted: s.mu.compacted, Blocks: append(blocks, block)}
}

func (s *store) eventLocked(c kv.KeyValue) kv.Event {
	e := kv.Event{KV: kv.KeyValue{Key: c.Key, ModRevision: s.mu.revision}}
	prev := newestBefore(s.mu.all, c.Key, s.mu.revision)
	if prev != nil && !prev.Deletion() {
		e.SetReplaced(prev.KV.Meta())
	}
	if c.Value == nil {
		return e
	}

	e.KV.Value = c.Value
	e.KV.CreateRevision = s.mu.revision
	e.KV.Version = 1
	if prev != nil && !prev.Deletion() {
		e.KV.CreateRevision, e.KV.Version = prev.KV.CreateRevision, prev.KV.Version+1
	}
	return e
}

func newestBefore(all []kv.Event, key []byte, revision kv.Revision) *kv.Event {
	for i := len(all) - 1; i >= 0; i-- {
		if all[i].KV.ModRevision < revision && bytes.Equal(all[i].KV.Key, key) {
			return &all[i]
		}
	}
	return nil
}

func (s *store) compact(at kv.Revision) kv.Changes {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.compacted = at
	return kv.Changes{Revision: s.mu.revision, Compacted: at}
}

func (s *store) revisions() (revision, compacted kv.Revision) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.revision, s.mu.compacted
}

func (s *store) allEvents() []kv.Event {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.all
}

func (s *store) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.err = err
}

// lookups returns the number of calls to VersionAt.
func (s *store) lookups() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.lookups
}

func (s *store) openViews() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.openViews
}

// view is a snapshot of the store.
type view struct {
	store               *store
	all                 []kv.Event
	revision, compacted kv.Revision
	err                 error
}

func (s *store) view() History {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.openViews++
	return &view{
		store:     s,
		all:       s.mu.all,
		revision:  s.mu.revision,
		compacted: s.mu.compacted,
		err:       s.mu.err,
	}
}

func (v *view) Revision() kv.Revision  { return v.revision }
func (v *view) Compacted() kv.Revision { return v.compacted }

// Uncompact always succeeds, because the fake store has no garbage collection.
func (v *view) Uncompact(to kv.Revision) { v.compacted = min(v.compacted, to) }

func (v *view) Close() error {
	v.store.mu.Lock()
	defer v.store.mu.Unlock()
	v.store.mu.openViews--
	return nil
}

// BareEvents leaves out the values of even revisions, as the real store does for large values, so that the hub has to
// look them up.
func (v *view) BareEvents(from kv.Revision, f func(kv.Event) bool) error {
	return v.events(from, func(e kv.Event) bool {
		if len(e.KV.Value) > 0 && e.KV.ModRevision%2 == 0 {
			e = separated(e)
		}
		return f(e)
	})
}

// separated returns e with a reference in place of its value, as the store returns events with large values. Package
// mvcc defines the format.
func separated(e kv.Event) kv.Event {
	row := mvcc.AppendMetadata([]byte{0}, &e.KV)
	row = binary.AppendUvarint(row, uint64(len(e.KV.Value)))
	row = binary.AppendUvarint(row, uint64(len(e.KV.Value)))
	row = binary.LittleEndian.AppendUint64(row, e.KV.ValueSum())

	// AppendEvent cannot encode a reference. Encode a deletion instead, whose last byte is the length 0 of its empty
	// row, and replace that byte with the row built above.
	e.KV.Version = 0 // a deletion ends with an empty row
	block := mvcc.AppendEvent(nil, 0, &e)
	block = append(append(block[:len(block)-1], byte(len(row))), row...)

	_ = mvcc.EachEvent(block, func(decoded kv.Event) bool { // after an error, the test receives a wrong event
		e = decoded
		return true
	})
	return e
}

// events overwrites each key and value after the call, to detect callers that keep them.
func (v *view) events(from kv.Revision, f func(kv.Event) bool) error {
	if v.err != nil {
		return v.err
	}
	if from < v.compacted {
		return kv.ErrCompacted
	}

	i, _ := slices.BinarySearchFunc(v.all, from, func(e kv.Event, r kv.Revision) int {
		return cmp.Compare(e.KV.ModRevision, r)
	})
	for _, e := range v.all[i:] {
		e.KV.Key, e.KV.Value = slices.Clone(e.KV.Key), slices.Clone(e.KV.Value)
		more := f(e)
		for _, b := range [][]byte{e.KV.Key, e.KV.Value} {
			for i := range b {
				b[i] = '!'
			}
		}
		if !more {
			return nil
		}
	}

	return nil
}

// RevisionEvents may start before the event first, as the real store starts at a block boundary.
func (v *view) RevisionEvents(at kv.Revision, first uint32, f func(kv.Event) error) error {
	var stop error
	number := uint32(0)
	err := v.events(at, func(e kv.Event) bool {
		if e.KV.ModRevision == at && number >= first/2*2 { // blocks of two events
			stop = f(e)
		}
		number++
		return stop == nil && e.KV.ModRevision == at
	})
	return cmp.Or(err, stop)
}

// finder is an mvcc.VersionFinder whose Close leaves the view open.
type finder struct{ *view }

func (finder) Close() error { return nil }

func (v *view) NewVersionFinder() (mvcc.VersionFinder, error) { return finder{v}, v.err }

func (v *view) WithValue(bare kv.KeyValue) (kv.KeyValue, error) {
	version, ok, err := v.VersionAt(bare.Key, bare.ModRevision)
	if err == nil && !ok {
		err = kv.ErrCorrupt
	}
	return version, err
}

func (v *view) VersionAt(key []byte, at kv.Revision) (kv.KeyValue, bool, error) {
	v.store.mu.Lock()
	v.store.mu.lookups++
	v.store.mu.Unlock()
	if v.store.onLookup != nil {
		v.store.onLookup()
	}

	if v.err != nil {
		return kv.KeyValue{}, false, v.err
	}
	if at < v.compacted {
		return kv.KeyValue{}, false, nil
	}

	prev := newestBefore(v.all, key, at+1)
	if prev == nil || prev.Deletion() {
		return kv.KeyValue{}, false, nil
	}
	return prev.KV, true, nil
}

// matchesRequest is the reference implementation of key and filter matching.
func matchesRequest(r *Request, e *kv.Event) bool {
	key := r.Key
	if len(key) == 0 {
		key = []byte{0}
	}

	in := bytes.Equal(e.KV.Key, key)
	switch {
	case string(r.End) == "\x00":
		in = bytes.Compare(e.KV.Key, key) >= 0
	case len(r.End) > 0:
		in = bytes.Compare(e.KV.Key, key) >= 0 && bytes.Compare(e.KV.Key, r.End) < 0
	}

	return in && ((e.Deletion() && !r.NoDelete) || (!e.Deletion() && !r.NoPut))
}

// expectation tracks which responses one watcher must still receive.
type expectation struct {
	id             int64
	request        Request
	next           kv.Revision // lower revisions have certainly been delivered or are not requested
	createdAt      kv.Revision // the revision of its created response; 0 is unknown
	createdSeen    bool        // the created response has arrived
	canceled       bool        // by the client
	startCompacted bool        // its start revision was already compacted when it was created
}

// expected returns the events that the watcher has to receive from its next revision up to r.
func (x *expectation) expected(all []kv.Event, r kv.Revision) []kv.Event {
	var out []kv.Event
	i, _ := slices.BinarySearchFunc(all, x.next, func(e kv.Event, r kv.Revision) int {
		return cmp.Compare(e.KV.ModRevision, r)
	})
	for ; i < len(all) && all[i].KV.ModRevision <= r; i++ {
		if matchesRequest(&x.request, &all[i]) {
			out = append(out, all[i])
		}
	}
	return out
}

// client reads one stream and checks every response.
type client struct {
	stream            *Stream
	store             *store
	live              map[int64]*expectation
	requestedAt       kv.Revision // the published revision at its last progress request
	lastProgress      kv.Revision // the revision of the last progress response
	eventsReceived    int
	canceledCompacted int
	canceledTooLarge  int
	// deferred counts the events whose previous version was deferred.
	deferred int
	closeErr error // set if the test has closed the stream on purpose
}

// check checks one response against the store.
func (c *client) check(r Response) error {
	if r.Large != nil {
		if err := c.readLarge(&r); err != nil {
			return err
		}
	}

	x := c.live[r.ID]
	if published := c.stream.hub.revision(); r.Revision > published {
		return fmt.Errorf("%s, but only %d was published", describe(r), published)
	}

	switch {
	case r.ID == -1:
		return c.checkProgress(r)
	case x == nil:
		return fmt.Errorf("response for watcher %d, which does not exist: %+v", r.ID, r)
	case r.Created:
		// If the test did not know the revision at creation, a watcher without a start revision learns it here.
		if x.createdAt == 0 && x.request.Start == 0 {
			x.next = r.Revision + 1
		}
		if x.createdSeen || (x.createdAt > 0 && r.Revision != x.createdAt) {
			return fmt.Errorf("watcher %d created at %d, want once and at %d", r.ID, r.Revision, x.createdAt)
		}
		x.createdSeen = true
		return nil
	case !x.createdSeen:
		return fmt.Errorf("watcher %d: got %+v, want the Created response first", r.ID, r)
	case r.Canceled:
		return c.checkCanceled(x, r)
	case len(r.Events) > 0:
		return c.checkEvents(x, r)
	case !x.request.Progress:
		return fmt.Errorf("watcher %d got a progress notification that it did not request", r.ID)
	}

	// The response is a progress notification for this watcher.
	return c.checkDelivered(x, r.Revision)
}

// readLarge replaces a response with Large by one with the events, or by the watcher's cancellation.
func (c *client) readLarge(r *Response) error {
	var events []*Event
	err := c.stream.ReadLarge(r, func(e *kv.Event, prev *kv.KeyValue) error {
		event := keepEvent(e, nil)
		event.Prev = prev
		events = append(events, event)
		return nil
	})
	if errors.Is(err, ErrCanceled) {
		return nil
	}

	r.Events = events
	return err
}

// checkCanceled checks that the cancellation has a valid reason: the client asked for it, the watcher's next revision
// is compacted, or that revision is too large.
func (c *client) checkCanceled(x *expectation, r Response) error {
	delete(c.live, x.id)
	_, compacted := c.store.revisions()
	switch {
	case r.Err != nil:
		c.canceledTooLarge++
		return c.checkTooLarge(x, r)
	case r.CompactRevision == 0 && !x.canceled:
		return fmt.Errorf("watcher %d was canceled without a reason", x.id)
	case r.CompactRevision > compacted || (r.CompactRevision > 0 && x.next >= r.CompactRevision):
		return fmt.Errorf("watcher %d canceled with CompactRevision %d, want one above its next revision %d, up to %d",
			x.id, r.CompactRevision, x.next, compacted)
	case r.CompactRevision > 0:
		c.canceledCompacted++
	}

	return nil
}

// checkTooLarge checks that the watcher's next revision really is too large for one message.
func (c *client) checkTooLarge(x *expectation, r Response) error {
	all := c.store.allEvents()
	expected := x.expected(all, r.Revision)
	bytes := 0
	for _, e := range expected {
		if e.KV.ModRevision != expected[0].KV.ModRevision {
			break
		}
		bytes += wireOverhead + len(e.KV.Key) + len(e.KV.Value)
		if prev := newestBefore(all, e.KV.Key, e.KV.ModRevision); x.request.PrevKV && prev != nil {
			bytes += len(prev.KV.Key) + len(prev.KV.Value)
		}
	}

	if !errors.Is(r.Err, ErrTooLarge) || x.request.Fragment || int64(bytes) <= c.stream.hub.opts.MessageBytes {
		return fmt.Errorf("watcher %d %+v: canceled with %v at a revision of %d bytes, "+
			"want only ErrTooLarge, without Fragment, and above MessageBytes", x.id, x.request, r.Err, bytes)
	}

	return nil
}

// checkEvents checks that r has exactly the watcher's next events, and that its revision is that of its last event.
func (c *client) checkEvents(x *expectation, r Response) error {
	if x.startCompacted {
		return fmt.Errorf("watcher %d got events, although its start revision was compacted", x.id)
	}

	all := c.store.allEvents()
	expected := x.expected(all, r.Revision)
	if len(expected) != len(r.Events) || expected[len(expected)-1].KV.ModRevision != r.Revision {
		return fmt.Errorf("watcher %d %+v: %d events up to %d, want %d events from %d",
			x.id, x.request, len(r.Events), r.Revision, len(expected), x.next)
	}

	for i, e := range r.Events {
		if !sameKV(&e.KV, &expected[i].KV) {
			return fmt.Errorf("watcher %d: event %+v, want %+v", x.id, e.KV, expected[i].KV)
		}
		if err := c.checkPrevious(x, e, all); err != nil {
			return err
		}
	}

	x.next = r.Revision + 1
	c.eventsReceived += len(expected)
	return nil
}

// checkPrevious checks the previous version of e. It may be missing if e's revision has been compacted, but it must
// never be wrong.
func (c *client) checkPrevious(x *expectation, e *Event, all []kv.Event) error {
	if !x.request.PrevKV {
		return nil
	}

	_, compacted := c.store.revisions()
	prev := newestBefore(all, e.KV.Key, e.KV.ModRevision)
	none := prev == nil || prev.Deletion()
	got, err := c.stream.Previous(e)
	if e.DeferredBytes > 0 {
		c.deferred++
	}

	switch {
	case err != nil:
		return err
	case got == nil && !none && e.KV.ModRevision > compacted:
		return fmt.Errorf("watcher %d: previous version of %+v = nil, want %+v", x.id, e.KV, prev.KV)
	case got != nil && (none || !sameKV(got, &prev.KV)):
		return fmt.Errorf("watcher %d: previous version of %+v = %+v, want %+v", x.id, e.KV, got, prev)
	}

	return nil
}

func sameKV(a, b *kv.KeyValue) bool {
	return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) && a.CreateRevision == b.CreateRevision &&
		a.ModRevision == b.ModRevision && a.Version == b.Version && a.Lease == b.Lease
}

// checkDelivered checks that all events up to a revision have been delivered. Later events must be newer.
func (c *client) checkDelivered(x *expectation, r kv.Revision) error {
	if expected := x.expected(c.store.allEvents(), r); len(expected) > 0 {
		return fmt.Errorf("watcher %d: progress %d, but it has not received %+v", x.id, r, expected[0])
	}
	if r < x.request.Start || r < x.next-1 {
		return fmt.Errorf("watcher %d: progress = %d, want at least %d", x.id, r, max(x.request.Start, x.next-1))
	}
	x.next = r + 1
	return nil
}

// checkProgress checks a progress response for the whole stream, which applies to every established watcher.
func (c *client) checkProgress(r Response) error {
	switch {
	case r.Created || r.Canceled || len(r.Events) > 0:
		return fmt.Errorf("response with ID -1 = %+v, want only progress", r)
	case c.requestedAt == 0:
		return fmt.Errorf("got progress %d without a request", r.Revision)
	case r.Revision < c.lastProgress:
		return fmt.Errorf("progress = %d, want at least the previous progress %d", r.Revision, c.lastProgress)
	}

	c.lastProgress = r.Revision
	for _, x := range c.live {
		if !x.createdSeen || x.canceled {
			continue
		}
		if err := c.checkDelivered(x, r.Revision); err != nil {
			return err
		}
	}

	return nil
}

func (c *client) requestProgress(published kv.Revision) {
	c.requestedAt = published
	c.stream.Progress()
}

// read takes and checks up to n responses without blocking, and returns their number. If the hub has ended the stream
// with ErrUnread, the client starts over with a new stream.
func (c *client) read(t *testing.T, n int) int {
	t.Helper()
	for i := range n {
		r, ok, err := c.stream.take()
		if err != nil && c.closeErr != nil {
			return i
		}
		if errors.Is(err, ErrUnread) {
			*c = *newClient(c.stream.hub, c.store)
			return i
		}
		if err != nil {
			t.Fatalf("stream ended: %v", err)
		}
		if !ok {
			return i
		}

		// Vary the size limit, so that responses are sometimes joined and sometimes not.
		c.stream.Extend(&r, c.eventsReceived%4*1000)
		if err := c.check(r); err != nil {
			t.Fatal(err)
		}
	}
	return n
}

func newClient(h *Hub, s *store) *client {
	return &client{stream: h.Stream(), store: s, live: map[int64]*expectation{}}
}

// watch creates a watcher. published and compacted are the current and compact revisions that the hub knows. The caller
// must not publish changes during the call.
func (c *client) watch(t *testing.T, published kv.Revision, compacted kv.Revision, r Request) int64 {
	t.Helper()
	id, err := c.stream.Watch(context.Background(), r)
	if err != nil {
		t.Fatal(err)
	}

	x := &expectation{
		id:             id,
		request:        r,
		next:           r.Start,
		createdAt:      published,
		startCompacted: r.Start > 0 && r.Start < compacted,
	}
	if r.Start == 0 {
		x.next = published + 1
	}

	if c.live[id] != nil && !c.live[id].canceled {
		t.Fatalf("Watch returned the ID %d, which is already in use", id)
	}

	c.live[id] = x
	return id
}

func key(i int) []byte { return fmt.Appendf(nil, "k%03d", i) }

func put(i int, value string) kv.KeyValue { return kv.KeyValue{Key: key(i), Value: []byte(value)} }

func del(i int) kv.KeyValue { return kv.KeyValue{Key: key(i)} }

// randomRequest returns a request for one key or a range among the first keys keys. It starts now, or at a revision
// before, near or after the given one.
func randomRequest(rng *rand.Rand, keys int, revision kv.Revision) Request {
	r := Request{
		Key:      key(rng.IntN(keys)),
		PrevKV:   rng.IntN(3) == 0,
		Progress: rng.IntN(3) == 0,
		Fragment: rng.IntN(2) == 0,
		NoPut:    rng.IntN(8) == 0,
		NoDelete: rng.IntN(8) == 0,
	}

	switch rng.IntN(6) {
	case 0:
		r.End = []byte{0}
	case 1, 2:
		r.End = append(key(rng.IntN(keys)), 'x')
		if bytes.Compare(r.Key, r.End) >= 0 {
			r.Key = nil
		}
	}

	switch rng.IntN(4) {
	case 0:
		r.Start = 1 + kv.Revision(rng.IntN(int(revision)))
	case 1:
		r.Start = max(1, revision-5+kv.Revision(rng.IntN(12)))
	case 2:
		r.Start = revision + kv.Revision(rng.IntN(30))
	}

	return r
}
