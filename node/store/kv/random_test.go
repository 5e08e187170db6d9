package kv

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/mvcc"
)

// smallOptions returns options with which a little data is enough to rotate memtables, overflow the cache, split
// regions, and store values in separate rows.
func smallOptions(fs vfs.FS) Options {
	return Options{
		FS:                       fs,
		MemTableBytes:            64 << 10,
		BlockCacheBytes:          1 << 20,
		CacheSlots:               16,
		RegionKeys:               4,
		ValueSeparationThreshold: 6,
	}
}

func mustOpen(t testing.TB, dir string, o Options) *Store {
	t.Helper()
	s, err := Open(dir, o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// generator creates random commands that often conflict: few keys, few origins (proposing members), repeated IDs. The
// caller keeps the last four fields up to date, so that the commands fit the store's state.
type generator struct {
	rng *rand.Rand
	// The command IDs of each of the three origins: its current run, its next sequence number, and the floor below
	// which it no longer waits for commands.
	incarnations [3]uint64
	next         [3]uint64
	floor        [3]uint64

	now         Revision // the current revision; compares and reads use revisions near it
	old         Revision // the compacted revision
	term, index uint64   // of the entry that is being generated
}

func newGenerator(seed uint64) *generator {
	return &generator{rng: rand.New(rand.NewPCG(seed, 7)), incarnations: [3]uint64{1, 1, 1}, next: [3]uint64{1, 1, 1}}
}

// oneIn returns true with a probability of 1/in.
func (g *generator) oneIn(in int) bool { return g.rng.IntN(in) == 0 }

// key returns a key of 1 to 4 bytes. The alphabet includes the bytes that the row format escapes.
func (g *generator) key() []byte {
	const letters = "\x00ab\xff"
	b := make([]byte, 1+g.rng.IntN(3)+g.rng.IntN(2)*g.rng.IntN(2))
	for i := range b {
		b[i] = letters[g.rng.IntN(len(letters))]
	}
	return b
}

func (g *generator) end() []byte {
	switch g.rng.IntN(3) {
	case 0:
		return nil
	case 1:
		return []byte{0}
	}
	return g.key()
}

// value returns a value that is usually tiny, and sometimes large and either compressible or not.
func (g *generator) value() []byte {
	size := g.rng.IntN(12)
	if g.oneIn(40) {
		size = g.rng.IntN(9000)
	}
	if size > 12 && size%2 == 0 {
		return noise(size)
	}
	return bytes.Repeat([]byte{byte('a' + g.rng.IntN(4))}, size)
}

// near returns a revision close to the current one, which may be in the future.
func (g *generator) near() Revision { return g.now - Revision(g.rng.IntN(30)) + 2 }

// past returns a revision from just below the compacted revision to just above the current one, so it is mostly
// readable.
func (g *generator) past() Revision {
	return max(1, g.old-2) + Revision(g.rng.IntN(int(g.now-max(1, g.old-2))+2))
}

func (g *generator) lease() int64 { return []int64{-3, 1, 2, 77, 1 << 40}[g.rng.IntN(5)] }

func (g *generator) put() *PutRequest {
	p := &PutRequest{Key: g.key(), PrevKV: g.oneIn(3), IgnoreValue: g.oneIn(8), IgnoreLease: g.oneIn(8)}
	if !p.IgnoreValue {
		p.Value = g.value()
	}
	if g.oneIn(5) {
		p.Lease = g.lease()
	}
	return p
}

func (g *generator) get() *RangeRequest {
	r := &RangeRequest{Key: g.key(), End: g.end(), KeysOnly: g.oneIn(4), CountOnly: g.oneIn(6)}
	r.Order, r.Target = SortOrder(g.rng.IntN(3)), SortTarget(g.rng.IntN(5))
	if g.oneIn(2) {
		r.Order, r.Target = SortNone, SortByKey
	}
	if g.oneIn(2) {
		r.Limit = int64(g.rng.IntN(6)) - 1
	}

	switch g.rng.IntN(12) {
	case 0:
		r.Revision = g.now
	case 1:
		r.Revision = g.near()
	case 2:
		r.Revision = -1
	case 3, 4, 5:
		r.Revision = g.past()
	}

	for _, bound := range []*Revision{&r.MinMod, &r.MaxMod, &r.MinCreate, &r.MaxCreate} {
		if g.oneIn(8) {
			*bound = g.near()
		}
	}

	return r
}

func (g *generator) compare() Compare {
	c := Compare{Key: g.key(), Target: CompareTarget(g.rng.IntN(5)), Result: CompareResult(g.rng.IntN(4))}
	if g.oneIn(4) {
		c.End = g.end()
	}

	switch c.Target {
	case CompareValue:
		c.Value = g.value()
	case CompareVersion:
		c.Number = int64(g.rng.IntN(3))
	case CompareLease:
		c.Number = int64(g.rng.IntN(2))
	default:
		c.Number = int64(g.near())
		if g.oneIn(2) {
			c.Number = 0
		}
	}

	return c
}

func (g *generator) ops(depth int, readOnly bool) []Op {
	ops := make([]Op, 0, 4)
	for range g.rng.IntN(4) {
		kind := g.rng.IntN(8)
		switch {
		case kind == 0 && depth < 3:
			t := g.txn(depth+1, readOnly)
			ops = append(ops, Op{Txn: &t})
		case kind < 3 || readOnly:
			ops = append(ops, Op{Range: g.get()})
		case kind == 3:
			ops = append(ops, Op{Delete: g.delete()})
		default:
			ops = append(ops, Op{Put: g.put()})
		}
	}
	return ops
}

func (g *generator) delete() *DeleteRequest {
	d := &DeleteRequest{Key: g.key(), PrevKV: g.oneIn(2)}
	if g.oneIn(3) {
		d.End = g.end()
	}
	return d
}

func (g *generator) txn(depth int, readOnly bool) Txn {
	var t Txn
	for range g.rng.IntN(3) {
		t.Compares = append(t.Compares, g.compare())
	}
	t.Success, t.Failure = g.ops(depth, readOnly), g.ops(depth, readOnly)
	if depth == 0 && !readOnly && g.oneIn(6) {
		t.Success = g.rewrite()
	}
	return t
}

// rewrite puts a key and deletes it in nested transactions, the only place where that is allowed.
func (g *generator) rewrite() []Op {
	p, d := g.put(), g.delete()
	if g.oneIn(2) {
		d.Key, d.End = p.Key, nil
	}
	return []Op{
		{Txn: &Txn{Success: []Op{{Put: p}, {Range: g.get()}}}},
		{Txn: &Txn{Success: []Op{{Delete: d}}}},
		{Range: g.get()},
	}
}

// command returns a random command: mostly a new one, sometimes a repeated or late one, one beyond the window, or one
// of an earlier or later incarnation.
func (g *generator) command() Command {
	o := g.rng.IntN(3)
	id := CommandID{Origin: uint64(o + 5), Incarnation: g.incarnations[o], Seq: g.next[o]}
	c := Command{ID: id, Floor: g.floor[o]}
	switch g.rng.IntN(20) {
	case 0, 1:
		c.ID.Seq -= min(c.ID.Seq, uint64(g.rng.IntN(90)))
	case 2:
		c.ID.Seq += uint64(g.rng.IntN(100))
	case 3:
		c.ID.Seq += MaxInFlight - uint64(g.rng.IntN(3))
	case 4:
		c.ID.Incarnation -= uint64(g.rng.IntN(2))
	case 5:
		if g.oneIn(4) {
			g.incarnations[o]++
			g.next[o] = 1
			g.floor[o] = 0
		}
	default:
		g.next[o]++
	}

	// Sometimes raise the floor, by up to 100 but not above the next sequence number.
	if g.oneIn(4) {
		g.floor[o] += uint64(g.rng.IntN(int(min(g.next[o]-min(g.floor[o], g.next[o]), 100)) + 1))
	}

	kind := g.rng.IntN(40)
	switch {
	case kind < 4:
		g.other(&c)
	case kind < 20:
		c.Txn.Success = []Op{{Put: g.put()}}
	case kind < 25:
		c.Txn.Success = []Op{{Delete: g.delete()}}
	default:
		c.Txn = g.txn(0, false)
	}

	return c
}

// other creates a command that is not a transaction.
func (g *generator) other(c *Command) {
	kind := g.rng.IntN(12)
	switch {
	case kind == 0:
		c.Open = true
	case kind < 4:
		c.Compact = &Compaction{Revision: g.past()}
	case kind < 8:
		c.Grant = &Lease{ID: g.lease(), TTL: int64(g.rng.IntN(100))}
	case kind < 10:
		c.Revoke = &Revocation{Term: g.fence(), AppliedIndex: g.seen()}
		for range 1 + g.rng.IntN(2)*g.rng.IntN(4) {
			c.Revoke.Leases = append(c.Revoke.Leases, g.lease())
		}
	default:
		c.Checkpoint = &Checkpoint{Term: g.fence(), AppliedIndex: g.seen()}
		for range g.rng.IntN(4) {
			c.Checkpoint.Leases = append(c.Checkpoint.Leases, Lease{ID: g.lease(), RemainingTTL: int64(g.rng.IntN(50))})
		}
	}
}

// seen returns the index of an earlier entry.
func (g *generator) seen() uint64 { return g.index - min(g.index, 1+uint64(g.rng.IntN(100))) }

// fence returns a term for a lease command: mostly 0 or the current term, and sometimes a wrong term.
func (g *generator) fence() uint64 { return []uint64{0, g.term, g.term, g.term + 1}[g.rng.IntN(4)] }

// show formats a result for comparison. As on the wire, nil and empty slices are equal.
func show(r *Result) string {
	var b strings.Builder
	fmt.Fprintf(&b, "id=%v rev=%d ok=%v dup=%v err=%q [", r.ID, r.Revision, r.Succeeded, r.Duplicate, sentinel(r.Err))
	for _, op := range r.Responses {
		switch {
		case op.Range != nil:
			fmt.Fprintf(&b, " range rev=%d count=%d more=%v%s",
				op.Range.Revision, op.Range.Count, op.Range.More, showKVs(op.Range.KVs))
		case op.Put != nil:
			b.WriteString(" put")
			if op.Put.Prev != nil {
				b.WriteString(showKVs([]KeyValue{*op.Put.Prev}))
			}
		case op.Delete != nil:
			fmt.Fprintf(&b, " delete %d%s", op.Delete.Deleted, showKVs(op.Delete.Prev))
		case op.Txn != nil:
			b.WriteString(" txn " + show(op.Txn))
		}
	}

	b.WriteString(" ]")
	return b.String()
}

func showKVs(kvs []KeyValue) string {
	var b strings.Builder
	for _, kv := range kvs {
		value := fmt.Sprintf("%q", kv.Value)
		if len(kv.Value) > 16 {
			value = fmt.Sprintf("%q*%d", kv.Value[:1], len(kv.Value))
		}
		fmt.Fprintf(&b, " %q=%s(c%d m%d v%d l%d)",
			kv.Key, value, kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease)
	}
	return b.String()
}

// sentinel returns the text of the sentinel error that err matches, so that wrapped errors can be compared.
func sentinel(err error) string {
	for _, s := range []error{
		ErrKeyNotFound, ErrLeaseNotFound, ErrLeaseExists, ErrDuplicateKey, ErrFenced, ErrCompacted, ErrFutureRevision,
	} {
		if errors.Is(err, s) {
			return s.Error()
		}
	}
	if err != nil {
		return "unexpected: " + err.Error()
	}
	return ""
}

// readAllKeys returns a transaction that reads the whole state.
func readAllKeys() Txn {
	return Txn{Success: []Op{{Range: &RangeRequest{Key: []byte{}, End: []byte{0}}}}}
}

// modelTest applies the same random log to a store and its reference model. extend generates entries and applies them
// to the model. catchUp applies them to a store and compares the results, and compare then compares the states.
type modelTest struct {
	t      *testing.T
	seed   uint64
	gen    *generator
	engine testEngine
	dir    string
	store  *Store
	model  *model
	log    []Entry
	want   []string // the model's result of each entry
}

func (p *modelTest) fatalf(format string, args ...any) {
	p.t.Helper()
	p.t.Fatalf("seed %d, entry %d: %s", p.seed, len(p.log), fmt.Sprintf(format, args...))
}

// extend adds n random entries, applies them to the model, and records their expected results. Some entries have no
// command.
func (p *modelTest) extend(n int) {
	for range n {
		e := Entry{Index: uint64(len(p.log) + 1), Term: 1 + uint64(len(p.log)/50)}
		want := Result{}
		if !p.gen.oneIn(15) {
			p.gen.now = p.model.revision
			p.gen.old = p.model.compacted
			p.gen.term = e.Term
			p.gen.index = e.Index
			c := p.gen.command()
			e.Command = c.AppendTo(nil)
			want = p.model.apply(c, e)
		}

		p.log, p.want = append(p.log, e), append(p.want, show(&want))
	}
}

// catchUp applies the missing entries to a store, in batches of random size, and compares every result.
func (p *modelTest) catchUp(s *Store) {
	p.t.Helper()
	for at := s.Applied().Index; at < uint64(len(p.log)); at = s.Applied().Index {
		size := 20
		if p.gen.oneIn(8) {
			size = 1000
		}

		n := min(uint64(1+p.gen.rng.IntN(size)), uint64(len(p.log))-at)
		entries := slices.Clone(p.log[at : at+n])
		for i := range entries { // members differ in which responses they build
			entries[i].NoAnswer = p.gen.oneIn(4)
		}

		got, err := s.Apply(entries, 0, nil)
		if err != nil {
			p.fatalf("apply %d entries after %d: %v", n, at, err)
		}

		for i := range got {
			have, want := show(&got[i]), p.want[at+uint64(i)]
			// Without responses, only the part of the result before the list of responses is expected.
			if entries[i].NoAnswer {
				want, _, _ = strings.Cut(want, " [")
				want += " [ ]"
			}
			if have != want {
				c, _ := command.Decode(p.log[at+uint64(i)].Command)
				p.fatalf("result of entry %d\n have %s\n want %s\n of %+v", at+uint64(i)+1, have, want, c)
			}
		}
	}
}

// compare compares an up-to-date store with the model: the whole state and some random reads.
func (p *modelTest) compare(s *Store) {
	p.t.Helper()
	a := s.Applied()
	if term := p.log[len(p.log)-1].Term; a.Index != uint64(len(p.log)) || a.Term != term {
		p.fatalf("applied index %d in term %d, want %d in term %d", a.Index, a.Term, len(p.log), term)
	}
	if a.StateHash != p.model.stateHash {
		p.fatalf("StateHash = %08x, want %08x", a.StateHash, p.model.stateHash)
	}
	if s.Revision() != p.model.revision || s.OpenToClients() != p.model.openToClients {
		p.fatalf("revision %d, opened %v; want %d, %v",
			s.Revision(), s.OpenToClients(), p.model.revision, p.model.openToClients)
	}

	p.compareHistory(s)
	p.compareCounts(s)
	p.compareRows(s)
	reads := []Txn{readAllKeys()}
	p.gen.now, p.gen.old = p.model.revision, p.model.compacted
	for range 8 {
		reads = append(reads, p.gen.txn(0, true), Txn{Success: []Op{{Range: p.gen.get()}}})
	}

	// Streamed reads support neither sorting nor filters.
	for range 4 {
		r := p.gen.get()
		r.Order = SortNone
		r.Target = SortByKey
		r.MinMod = 0
		r.MaxMod = 0
		r.MinCreate = 0
		r.MaxCreate = 0
		got, err := p.streamed(s, r)
		want, wantErr := p.model.read(Txn{Success: []Op{{Range: r}}})
		if sentinel(err) != sentinel(wantErr) || (err == nil && show(&got) != show(&want)) {
			p.fatalf("stream\n have %s %v\n want %s %v\n of %+v", show(&got), err, show(&want), wantErr, r)
		}
	}

	for _, t := range reads {
		got, err := s.Read(p.t.Context(), t)
		want, wantErr := p.model.read(t)
		if sentinel(err) != sentinel(wantErr) || (err == nil && show(&got) != show(&want)) {
			p.fatalf("read\n have %s %v\n want %s %v\n of %+v", show(&got), err, show(&want), wantErr, t)
		}
	}
}

// streamed reads a range in small chunks and joins them.
func (p *modelTest) streamed(s *Store, r *RangeRequest) (Result, error) {
	p.t.Helper()
	v := s.View()
	defer mustClose(p.t, v)
	complete := RangeResult{Revision: v.Revision()}
	err := v.Stream(p.t.Context(), r, p.gen.rng.IntN(40), Budget{}, func(c Chunk) error {
		complete.KVs = append(complete.KVs, c.KVs...)
		complete.Count, complete.More = c.Count, c.More
		return nil
	})
	return Result{Revision: v.Revision(), Succeeded: true, Responses: []OpResult{{Range: &complete}}}, err
}

// compareHistory compares the history and the leases with the model.
func (p *modelTest) compareHistory(s *Store) {
	p.t.Helper()
	v := s.View()
	defer mustClose(p.t, v)

	if v.Compacted() != p.model.compacted || v.Revision() != p.model.revision {
		p.fatalf("a view of revision %d, compacted at %d; want %d, %d",
			v.Revision(), v.Compacted(), p.model.revision, p.model.compacted)
	}

	from := p.gen.past()
	var got, want strings.Builder

	finder, err := v.NewVersionFinder()
	if err != nil {
		p.fatalf("open a finder: %v", err)
	}
	defer mustClose(p.t, finder)

	err = v.BareEvents(from, func(e Event) bool {
		var err error
		if e.KV, err = v.WithValue(e.KV); err != nil {
			p.fatalf("the value of %+v: %v", e, err)
		}

		prev, ok, err := finder.VersionAt(e.KV.Key, e.KV.ModRevision-1)
		if err != nil {
			p.fatalf("before %+v: %v", e, err)
		}
		p.gen.writeEvent(&got, e.KV, prev, ok)
		return true
	})
	var wantErr error
	if from < p.model.compacted {
		wantErr = ErrCompacted
	}
	if !errors.Is(err, wantErr) {
		p.fatalf("BareEvents(%d), compacted at %d: error = %v, want %v", from, p.model.compacted, err, wantErr)
	}

	// The model's previous version is expected only if its revision is not compacted.
	for _, e := range p.model.events {
		if err == nil && e.KV.ModRevision >= from {
			prev, ok := p.model.states[e.KV.ModRevision-1][string(e.KV.Key)]
			p.gen.writeEvent(&want, e.KV, prev, ok && e.KV.ModRevision-1 >= p.model.compacted)
		}
	}

	if got.String() != want.String() {
		p.fatalf("events from %d on, compacted at %d:\n have %s\n want %s", from, p.model.compacted, &got, &want)
	}

	p.compareLeases(v)
}

func (p *modelTest) compareLeases(v *View) {
	p.t.Helper()
	got := map[int64]Lease{}
	must(p.t, v.Leases(func(l Lease) bool { got[l.ID] = l; return true }))
	if !maps.Equal(got, p.model.leases) {
		p.fatalf("leases %v, want %v", got, p.model.leases)
	}

	for _, id := range []int64{-3, 1, 2, 77, 1 << 40} {
		var keys []string
		must(p.t, v.LeaseKeys(id, func(key []byte) bool { keys = append(keys, string(key)); return true }))
		if want := p.model.attached(id); !slices.Equal(keys, want) {
			p.fatalf("keys of lease %d: %q, want %q", id, keys, want)
		}
	}
}

// writeEvent writes an event and the version before it to b.
func (g *generator) writeEvent(b *strings.Builder, kv, prev KeyValue, ok bool) {
	if kv.Version == 0 {
		kv = KeyValue{Key: kv.Key, ModRevision: kv.ModRevision}
	}
	b.WriteString(showKVs([]KeyValue{kv}))
	if ok {
		b.WriteString(" <-" + showKVs([]KeyValue{prev}))
	}
}

func hashOf(t *testing.T, s *Store) string {
	t.Helper()
	hash, at, err := s.Hash(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%016x at %d", hash, at)
}

// open opens a store with a random value separation threshold and partial batch size, which differ each time.
func (p *modelTest) open(dir string) *Store {
	o := p.engine.options(dir)
	o.ValueSeparationThreshold = 1 + p.gen.rng.IntN(12)
	o.PartialBatchBytes = []int{1, 3 * mvcc.RemovalBytes(nil), 0}[p.gen.rng.IntN(3)]
	return mustOpen(p.t, dir, o)
}

// reopen closes the store, flushed or not, and opens it again.
func (p *modelTest) reopen() {
	p.t.Helper()
	if p.gen.oneIn(2) {
		if err := p.store.Flush(); err != nil {
			p.fatalf("flush: %v", err)
		}
		if at, err := p.store.DurableIndex(); err != nil || at != p.store.Applied().Index {
			p.fatalf("DurableIndex after a flush = %d, %v; want %d", at, err, p.store.Applied().Index)
		}
	}

	durable, err := p.store.DurableIndex()
	if err != nil {
		p.fatalf("durable: %v", err)
	}
	if err := p.store.Close(); err != nil {
		p.fatalf("close: %v", err)
	}

	p.store = p.open(p.dir)
	if at := p.store.Applied().Index; at < durable || at > uint64(len(p.log)) {
		p.fatalf("applied index after reopening = %d, want %d to %d", at, durable, len(p.log))
	}
}

// sendSnapshot replaces the state of to by the state of from, by export and import.
func sendSnapshot(t *testing.T, from, to *Store) {
	t.Helper()
	v := from.View()
	defer v.Close()

	in, err := to.BeginImport()
	if err != nil {
		t.Fatal(err)
	}
	if err := v.Export(in.Add); err != nil {
		t.Fatal(err)
	}
	if at, err := in.Finish(); err != nil || at.Index != v.Applied().Index || at.Term != v.Applied().Term {
		t.Fatalf("Finish = %+v, %v; want the position %+v", at, err, v.Applied())
	}

	if err := to.Switch(in); err != nil {
		t.Fatal(err)
	}
}

// TestAgainstModel applies random commands. Results, revisions and state must match the model, regardless of
// batches, flushes, restarts and snapshots, and two members must have identical states.
func TestAgainstModel(t *testing.T) {
	onEachEngine(t, testAgainstModel)
}

func testAgainstModel(t *testing.T, g testEngine) {
	for _, seed := range seeds.Of(t, 12) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			p := &modelTest{
				t:      t,
				seed:   seed,
				gen:    newGenerator(seed),
				engine: g,
				dir:    fmt.Sprint("s", seed),
				model:  newModel(),
			}

			if _, ok := g.(pebbleEngine); ok && seed%4 == 0 { // on a real disk
				p.engine, p.dir = pebbleEngine{vfs.Default}, filepath.Join(t.TempDir(), "s")
			}

			p.store = p.open(p.dir)
			// The second member lags, and catches up either through the log or through a snapshot.
			other := p.open(p.dir + "-other")
			for range 25 {
				p.extend(1 + p.gen.rng.IntN(60))
				p.catchUp(p.store)
				p.compare(p.store)
				// Between the rounds, sometimes run GC, restart, or send a snapshot in either direction.
				switch p.gen.rng.IntN(8) {
				case 6, 7:
					if _, err := p.store.GC(p.gen.rng.IntN(100)); err != nil {
						p.fatalf("GC: %v", err)
					}
					p.compare(p.store)
				case 0, 1:
					p.reopen()
				case 2:
					sendSnapshot(t, p.store, other)
					p.compare(other)
				case 3:
					p.catchUp(other)
					p.compare(other)
					sendSnapshot(t, other, p.store)
				}
			}

			p.catchUp(p.store)
			p.catchUp(other)
			p.compare(p.store)
			p.compare(other)
			if a, b := hashOf(t, p.store), hashOf(t, other); a != b {
				p.fatalf("the hashes of two members are %s and %s, want them equal", a, b)
			}

			if err := errors.Join(p.store.Close(), other.Close()); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// TestCheckWritesAgainstModel compares CheckWrites with a naive implementation, on random transactions.
func TestCheckWritesAgainstModel(t *testing.T) {
	for _, seed := range seeds.Of(t, 4) {
		g := newGenerator(seed)
		rejected, both := 0, 0
		for range 20_000 {
			x := g.txn(0, false)
			rewrites, err := x.CheckDuplicateWrites(t.Context())
			if want := modelWrites(x); sentinel(err) != sentinel(want) {
				t.Fatalf("seed %d: CheckDuplicateWrites(%+v): error = %v, want %v", seed, x, err, want)
			}
			if err != nil {
				rejected++
			} else if rewrites {
				both++
			}
		}

		if rejected < 1000 || both < 20 {
			t.Errorf("seed %d: coverage: %d were rejected and %d put and delete a key, want at least 1000 and 20",
				seed, rejected, both)
		}
	}
}
