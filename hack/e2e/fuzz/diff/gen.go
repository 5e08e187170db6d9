package main

import (
	"bytes"
	"iter"
	"math"
	"math/rand/v2"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/hack/e2e/lib/members"
)

// generator draws random requests. It derives the current state from etcd's responses.
type generator struct {
	*rand.Rand
	oracle *side
	// opened is the number of streams opened so far. Their numbers are not reused.
	opened int
	// bulk adds the bulkChoices.
	bulk bool
}

// bulkEvery is which of the sequences have many keys and slow readers.
const bulkEvery = 5

func newGenerator(seed uint64, oracle *side) *generator {
	return &generator{Rand: rand.New(rand.NewPCG(seed, 0)), oracle: oracle, bulk: seed%bulkEvery == 0}
}

// choice is a kind of request with its weight.
type choice struct {
	weight int
	draw   func() op
}

// draw returns the next n requests of the sequence.
func (g *generator) draw(n int) iter.Seq[op] {
	return func(yield func(op) bool) {
		for range n {
			if !yield(g.next()) {
				return
			}
		}
	}
}

// next returns the next request of the sequence.
func (g *generator) next() op {
	if len(g.oracle.alarms) > 0 {
		o := g.duringAlarm()
		o.Member = g.IntN(members.Size)
		return o
	}

	all := []choice{
		{180, g.rangeOp}, {80, g.rangeStreamOp}, {220, g.putOp}, {70, g.deleteOp}, {190, g.txnOp}, {20, g.compactOp},
		{45, g.createWatch}, {20, g.cancelWatch}, {15, g.progressWatch}, {6, g.closeWatch},
		{40, g.grantOp}, {20, g.revokeOp}, {15, g.keepAliveOp}, {20, g.timeToLiveOp}, {10, g.leasesOp},
		{16, g.hashKVOp}, {1, fixed("Defragment", &pb.DefragmentRequest{})}, {12, g.alarmOp},
		{2, fixed("Hash", &pb.HashRequest{})},
		{2, fixed("Status", &pb.StatusRequest{})}, {2, fixed("MemberList", &pb.MemberListRequest{})},
		{4, fixed("MemberPromote", &pb.MemberPromoteRequest{ID: 1})}, // no member has this ID
	}

	all = slices.Concat(all, g.authChoices(), g.queueChoices())
	if g.bulk {
		all = append(all, g.bulkChoices()...)
	}

	sum := 0
	for _, c := range all {
		sum += c.weight
	}

	n := g.IntN(sum)
	for _, c := range all {
		n -= c.weight
		if n < 0 {
			o := g.withCaller(c.draw())
			o.Member = g.IntN(members.Size)
			return o
		}
	}

	panic("unreachable: n is below the sum of all weights")
}

// rarely returns true with probability 1/n.
func (g *generator) rarely(n int) bool { return g.IntN(n) == 0 }

// pick returns a random element of all.
func pick[T any](g *generator, all ...T) T { return all[g.IntN(len(all))] }

// key returns one of a few keys, so that requests affect the same keys. Rarely it is unusual: an empty key is usually
// an error.
func (g *generator) key() []byte {
	if g.rarely(40) {
		return pick(g, nil, []byte{0}, []byte("\xff"), []byte("b\x00"), bytes.Repeat([]byte("k"), 300))
	}
	return []byte(pick(g, "a", "b", "c", "d", "aa", "ab", "b1", "b2", "b3", "b4"))
}

// end returns the end of a range. It is non-empty with probability 1/ranged, and then after the key, open, or invalid.
func (g *generator) end(key []byte, ranged int) []byte {
	if !g.rarely(ranged) {
		return nil
	}

	switch g.IntN(8) {
	case 0:
		return []byte{0}
	case 1:
		return slices.Clone(key)
	case 2:
		return g.key()
	case 3:
		return []byte("\xff\xff")
	case 4:
		return append(slices.Clone(key), 0)
	}

	end := slices.Clone(key)
	if len(end) > 0 && end[len(end)-1] < 0xff {
		end[len(end)-1]++
	}
	return end
}

func (g *generator) value() []byte {
	switch g.IntN(20) {
	case 0:
		return nil
	case 1:
		return bytes.Repeat([]byte{byte('a' + g.IntN(26))}, g.IntN(5000))
	case 2:
		return []byte{0, 0xff}
	}
	return []byte(pick(g, "1", "2", "3", "22", "x"))
}

// revision returns a revision near the limits of what can be read. It is non-zero with probability 1/often.
func (g *generator) revision(often int) int64 {
	if !g.rarely(often) {
		return 0
	}

	head, compacted := g.oracle.head, g.oracle.compacted
	switch g.IntN(16) {
	case 0:
		return compacted - 1
	case 1:
		return compacted
	case 2:
		return compacted + 1
	case 3:
		return head
	case 4:
		return head - 1
	case 5:
		return head + 1
	case 6:
		return pick(g, 1, -1, math.MaxInt64, math.MinInt64, head+1000, math.MaxInt32)
	}

	return compacted + g.Int64N(max(head-compacted, 1))
}

// number returns a revision, version or similar, for comparisons and filters.
func (g *generator) number() int64 {
	switch g.IntN(6) {
	case 0:
		return g.oracle.head - g.Int64N(5)
	case 1:
		return g.revision(1)
	}
	return g.Int64N(4)
}

func (g *generator) limit() int64 {
	switch g.IntN(30) {
	case 0:
		return pick[int64](g, -1, math.MaxInt64, math.MinInt64, math.MaxInt64-1, math.MaxInt32)
	case 1, 2, 3, 4, 5, 6, 7, 8:
		return 1 + g.Int64N(4)
	}
	return 0
}

func (g *generator) rangeRequest() *pb.RangeRequest {
	r := &pb.RangeRequest{
		Key:          g.key(),
		Limit:        g.limit(),
		Revision:     g.revision(4),
		Serializable: g.rarely(4),
		KeysOnly:     g.rarely(8),
		CountOnly:    g.rarely(10),
	}
	r.RangeEnd = g.end(r.Key, 2)
	return r
}

// sorted adds a sort order and filters, rarely with invalid values.
func (g *generator) sorted(r *pb.RangeRequest) *pb.RangeRequest {
	if g.rarely(3) {
		r.SortOrder, r.SortTarget = pb.RangeRequest_SortOrder(g.IntN(3)), pb.RangeRequest_SortTarget(g.IntN(5))
	}
	if g.rarely(60) {
		r.SortOrder = pick(g, pb.RangeRequest_SortOrder(3), -1)
	}
	if g.rarely(60) {
		r.SortTarget = pick(g, pb.RangeRequest_SortTarget(5), -1)
	}

	for _, f := range []*int64{&r.MinModRevision, &r.MaxModRevision, &r.MinCreateRevision, &r.MaxCreateRevision} {
		if g.rarely(20) {
			*f = g.number()
		}
	}

	return r
}

func (g *generator) rangeOp() op { return op{Kind: "Range", Req: g.sorted(g.rangeRequest())} }

func (g *generator) rangeStreamOp() op {
	r := g.rangeRequest()
	if g.rarely(4) {
		g.sorted(r)
	}
	if r.GetSortOrder() == pb.RangeRequest_NONE && r.GetSortTarget() <= pb.RangeRequest_VALUE {
		r.SortTarget = pb.RangeRequest_KEY // see docs/reference/differences.md
	}
	return op{Kind: "RangeStream", Req: r}
}

func (g *generator) put() *pb.PutRequest {
	r := &pb.PutRequest{Key: g.key(), Value: g.value(), PrevKv: g.rarely(4)}
	if g.rarely(5) {
		r.Lease = g.lease()
	}

	if g.rarely(12) {
		r.IgnoreValue = true
		if !g.rarely(4) {
			r.Value = nil
		}
	}

	if g.rarely(12) {
		r.IgnoreLease = true
		if !g.rarely(4) {
			r.Lease = 0
		}
	}

	return r
}

// large is the maximum size of a request in bytes, and frame the maximum size of a gRPC message. A put with a value of
// nearlyLarge bytes just fits.
const (
	large       = 3 << 19
	nearlyLarge = large - 50
	frame       = large + 512<<10
)

func (g *generator) putOp() op {
	o := op{Kind: "Put", Req: g.put()}
	if g.rarely(150) {
		o.Pad = pick(g, large/2, nearlyLarge, large-16, large, large+1, frame-100, frame, frame+1)
	}
	return o
}

func (g *generator) deleteRequest() *pb.DeleteRangeRequest {
	r := &pb.DeleteRangeRequest{Key: g.key(), PrevKv: g.rarely(3)}
	r.RangeEnd = g.end(r.Key, 3)
	return r
}

func (g *generator) deleteOp() op {
	o := op{Kind: "DeleteRange", Req: g.deleteRequest()}
	if g.rarely(150) {
		o.Pad = large + 1
	}
	return o
}

func (g *generator) compactOp() op {
	at := g.revision(1)
	if g.rarely(2) {
		at = g.oracle.compacted + 1 + g.Int64N(max(g.oracle.head-g.oracle.compacted, 1))
	}
	if g.rarely(40) {
		at = 0
	}
	return op{Kind: "Compact", Req: &pb.CompactionRequest{Revision: at, Physical: g.rarely(3)}}
}

// hashKVOp omits revisions at which etcd computed a checksum during a compaction: see
// docs/reference/differences.md.
func (g *generator) hashKVOp() op {
	for {
		if at := g.revision(2); !g.oracle.compactions[at] {
			return op{Kind: "HashKV", Req: &pb.HashKVRequest{Revision: at}}
		}
	}
}
