package wire

import (
	"math/rand/v2"
	"runtime"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/watch"
)

// TestWatchEncoding checks the hand-written encoder with random responses. Each must decode to the equivalent generated
// message, have the same encoded size, and fit exactly in the bytes that were reserved for it.
func TestWatchEncoding(t *testing.T) {
	rng := randomFields{rand.New(rand.NewPCG(1, 2))}
	flag, number := rng.flag, rng.number

	for i := range 1000 {
		h := Header{ClusterID: uint64(number()), MemberID: uint64(number()), Term: uint64(number())}
		r := &watch.Response{
			ID:              number(),
			Revision:        kv.Revision(number()),
			Created:         flag(),
			Canceled:        flag(),
			CompactRevision: kv.Revision(number()),
			Request:         &watch.Request{PrevKV: flag()},
		}
		if flag() {
			r.Err = watch.ErrTooLarge
		}
		for range rng.IntN(4) {
			e := &watch.Event{Event: kv.Event{KV: rng.version()}}
			if flag() {
				e.Prev = new(rng.version())
			}
			r.Events = append(r.Events, e)
		}

		want := generatedResponse(h, r)
		want.Fragment = flag()

		// Encode the response as watchServer.send does.
		head := AppendHead(nil, h, r)
		f := NextFragment(r.Events, r.Request, 1<<30)
		chunks, err := f.Encode(head, nil, want.Fragment)
		if err != nil {
			t.Fatalf("response %d: encode: %v", i, err)
		}
		encoded := chunks.Materialize()
		if got := len(encoded) - len(head) - len(AppendMore(nil, want.Fragment)); got != f.bytes {
			t.Fatalf("response %d: the events take %d bytes, want the reserved %d", i, got, f.bytes)
		}

		got := &pb.WatchResponse{}
		if err := proto.Unmarshal(encoded, got); err != nil {
			t.Fatalf("response %d: Unmarshal: %v", i, err)
		}
		if !proto.Equal(got, want) {
			t.Fatalf("response %d:\n got %.500v\nwant %.500v", i, got, want)
		}
		if len(encoded) != proto.Size(want) {
			t.Fatalf("response %d: encoded size = %d, want %d", i, len(encoded), proto.Size(want))
		}
	}
}

// Large values and previous values are sent without a copy, and the charge covers what they keep alive.
func TestWatchEncodingSharesLargeValues(t *testing.T) {
	const count = 2000
	for _, c := range []struct{ keyBytes, valueBytes, sharedBytes int }{
		{10, sharedValueBytes - 1, 0},
		{10, 10_000, 10 + 10_000},
		{8 << 10, sharedValueBytes, 8<<10 + sharedValueBytes},
	} {
		var events []*watch.Event
		for _, pair := range pageOf(c.keyBytes, c.valueBytes).Range.KVs[:count] {
			events = append(events, &watch.Event{Event: kv.Event{KV: pair}, Prev: &pair})
		}
		f := NextFragment(events, &watch.Request{PrevKV: true}, 1<<30)

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := f.Encode(nil, nil, false)
		runtime.ReadMemStats(&after)
		if err != nil {
			t.Fatal(err)
		}

		held := int(after.TotalAlloc-before.TotalAlloc) + 2*count*c.sharedBytes
		if charged := f.MemoryBytes(); held > charged+charged/16 {
			t.Errorf("%+v: the encoding holds %d bytes, want about the charged %d", c, held, charged)
		}
	}
}

// generatedResponse converts a response to the generated protobuf type, as the reference for the hand-written encoder.
func generatedResponse(h Header, r *watch.Response) *pb.WatchResponse {
	out := &pb.WatchResponse{
		Header:          &pb.ResponseHeader{ClusterId: h.ClusterID, MemberId: h.MemberID, RaftTerm: h.Term},
		WatchId:         r.ID,
		Created:         r.Created,
		Canceled:        r.Canceled,
		CompactRevision: int64(r.CompactRevision),
	}
	if r.CompactRevision == 0 {
		out.Header.Revision = int64(r.Revision)
	}
	if r.Err != nil {
		out.CancelReason = cancelReason(r.Err)
	}

	for _, e := range r.Events {
		event := ToEvent(&e.Event)
		if r.Request.PrevKV {
			event.PrevKv = ToKeyValue(e.Prev)
		}
		out.Events = append(out.Events, event)
	}
	return out
}
