package kv

import (
	"bytes"
	"math/rand/v2"
)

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
	// Choose the ID. A command is a duplicate if its origin has used the ID before, or if the ID is below the floor.
	case 0, 1: // repeated or late
		c.ID.Seq -= min(c.ID.Seq, uint64(g.rng.IntN(90)))
	case 2: // ahead of its predecessors
		c.ID.Seq += uint64(g.rng.IntN(100))
	case 3: // at the edge of the deduplication window
		c.ID.Seq += MaxInFlight - uint64(g.rng.IntN(3))
	case 4: // possibly from an earlier incarnation
		c.ID.Incarnation -= uint64(g.rng.IntN(2))
	case 5: // the origin may restart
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
