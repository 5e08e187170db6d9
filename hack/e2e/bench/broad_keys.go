package main

import (
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/hack/e2e/lib/members"
)

// This file has the steps of `bench broad` that read, write and watch keys. Their options are requests in which only
// the optional fields are set.

func expectCount(what string, got, want int) error {
	if got != want {
		return fmt.Errorf("got %d %s, want %d", got, what, want)
	}
	return nil
}

func prefixRange(prefix string) (key, end []byte) {
	return []byte(prefix), []byte(clientv3.GetPrefixRangeEnd(prefix))
}

func (s *session) randomKey() []byte { return []byte(s.keys[s.rng.IntN(len(s.keys))]) }

// read sends a range request, and checks the number of keys in its response.
func (s *session) read(ctx context.Context, request *pb.RangeRequest, want int) error {
	var p page
	if err := s.call(ctx, request, &p); err != nil {
		return err
	}
	return expectCount("keys", p.keys, want)
}

func getRandomKey(options *pb.RangeRequest) step {
	return func(ctx context.Context, s *session) error {
		return s.read(ctx, &pb.RangeRequest{Key: s.randomKey(), Serializable: options.Serializable}, 1)
	}
}

func getOp(key []byte) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}
}

func getInTxn(n int) step {
	return func(ctx context.Context, s *session) error {
		txn := &pb.TxnRequest{}
		for range n {
			txn.Success = append(txn.Success, getOp(s.randomKey()))
		}
		return s.call(ctx, txn, nil)
	}
}

// listAll lists the corpus at the session's revision, which is the current one unless updateSomeKeys has run.
func listAll(options *pb.RangeRequest) step {
	return func(ctx context.Context, s *session) error {
		request := proto.CloneOf(options)
		request.Key, request.RangeEnd = prefixRange(s.data.prefix)
		request.Revision = s.revision

		switch {
		case request.CountOnly:
			return s.read(ctx, request, 0)
		case request.Limit > 0:
			return s.read(ctx, request, int(request.Limit))
		}
		return s.read(ctx, request, s.data.keys)
	}
}

// makeHot lists the corpus until every member of Raftsman has cached it. Random gets would take several seconds for
// that, which is longer than a row lasts.
func makeHot(ctx context.Context, sessions []*session) error {
	const listsPerMember = 6
	return repeat(listsPerMember*members.Size, listAll(&pb.RangeRequest{}))(ctx, sessions[0])
}

func listAdjacent(n int) step {
	return func(ctx context.Context, s *session) error {
		first := s.rng.IntN(len(s.keys) - n)
		return s.read(ctx, &pb.RangeRequest{Key: []byte(s.keys[first]), RangeEnd: []byte(s.keys[first+n])}, n)
	}
}

func listPages(ctx context.Context, s *session) error {
	_, end := prefixRange(s.data.prefix)
	for first := 0; first < len(s.keys); first += pageKeys {
		request := &pb.RangeRequest{Key: []byte(s.keys[first]), RangeEnd: end, Limit: pageKeys, Revision: s.revision}
		if err := s.read(ctx, request, min(pageKeys, len(s.keys)-first)); err != nil {
			return err
		}
	}
	return nil
}

// streamedPages is the summary of RangeStreamResponses, whose only field is a RangeResponse.
type streamedPages struct{ page }

func (p *streamedPages) field(r *mem.Reader, _ protowire.Number, size int) error {
	return eachField(r, size, p.page.field)
}

func listAsStream(ctx context.Context, s *session) error {
	request := &pb.RangeRequest{}
	request.Key, request.RangeEnd = prefixRange(s.data.prefix)

	var pages streamedPages
	if err := s.stream(ctx, request, &pages, untilEnd); err != nil {
		return err
	}
	return expectCount("keys", pages.keys, s.data.keys)
}

func (s *session) randomUpdate() *pb.PutRequest {
	return &pb.PutRequest{Key: s.randomKey(), Value: s.data.value(s.rng)}
}

func updateRandomKey(ctx context.Context, s *session) error {
	return s.call(ctx, s.randomUpdate(), nil)
}

// updateSomeKeys lets each session remember the current revision, and then update 10 keys of the corpus.
func updateSomeKeys(ctx context.Context, sessions []*session) error {
	return each(putName, repeat(10, updateRandomKey))(ctx, sessions)
}

func updateAndList(ctx context.Context, s *session) error {
	return inOrder(updateRandomKey, listAll(&pb.RangeRequest{}))(ctx, s)
}

// ownPut returns a put of the session's key number i, with the session's lease if it has one.
func (s *session) ownPut(i, size int) *pb.PutRequest {
	request := &pb.PutRequest{Key: fmt.Appendf(nil, "%s/%d", s.name, i), Value: randomValue(size, s.rng)}
	if len(s.leases) > 0 {
		request.Lease = s.leases[0]
	}
	return request
}

func putOwnKey(size int, options *pb.PutRequest) step {
	return func(ctx context.Context, s *session) error {
		request := s.ownPut(s.rng.IntN(keysOfOne), size)
		request.PrevKv = options.PrevKv
		return s.call(ctx, request, nil)
	}
}

// putName puts the key s.name, and remembers the revision.
func putName(ctx context.Context, s *session) error {
	var response pb.PutResponse
	err := s.call(ctx, &pb.PutRequest{Key: []byte(s.name), Value: s.value}, &response)
	s.revision = response.GetHeader().GetRevision()
	return err
}

func touchName(ctx context.Context, s *session) error {
	return s.call(ctx, &pb.PutRequest{Key: []byte(s.name), IgnoreValue: true, IgnoreLease: true}, nil)
}

func (s *session) ownPutOp(i int) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: s.ownPut(i, valueBytes)}}
}

func putInTxn(n int) step {
	return func(ctx context.Context, s *session) error {
		txn := &pb.TxnRequest{}
		for i := range n {
			txn.Success = append(txn.Success, s.ownPutOp(i))
		}
		return s.call(ctx, txn, nil)
	}
}

func putNested(ctx context.Context, s *session) error {
	inner := &pb.TxnRequest{Success: []*pb.RequestOp{s.ownPutOp(0), getOp([]byte(s.name))}}
	nested := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: inner}}
	return s.call(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{nested, s.ownPutOp(1)}}, nil)
}

func putAndDelete(n int, previous bool) step {
	return inOrder(putInTxn(n), func(ctx context.Context, s *session) error {
		request := &pb.DeleteRangeRequest{Key: []byte(s.name + "/0"), PrevKv: previous}
		if n > 1 {
			request.Key, request.RangeEnd = prefixRange(s.name + "/")
		}

		var response pb.DeleteRangeResponse
		if err := s.call(ctx, request, &response); err != nil {
			return err
		}
		return expectCount("deleted keys", int(response.Deleted), n)
	})
}

// swap updates the key s.name if it has the given revision, and otherwise reads it.
func (s *session) swap(ctx context.Context, revision int64, wantSuccess bool) error {
	key := []byte(s.name)
	var response pb.TxnResponse
	if err := s.call(ctx, guardedTxn(key, pb.Compare_EQUAL, revision, putOp(key, s.value, 0)), &response); err != nil {
		return err
	}
	if response.Succeeded != wantSuccess {
		return fmt.Errorf("the comparison with revision %d gives %v, want %v", revision, !wantSuccess, wantSuccess)
	}

	s.revision = response.Header.Revision
	return nil
}

func swapName(ctx context.Context, s *session) error { return s.swap(ctx, s.revision, true) }

func compareAndGet(ctx context.Context, s *session) error { return s.swap(ctx, 1, false) }

func putAndCompact(physical bool) step {
	return inOrder(putName, func(ctx context.Context, s *session) error {
		return s.call(ctx, &pb.CompactionRequest{Revision: s.revision, Physical: physical}, nil)
	})
}

// putHistory creates n events for the key s.name, of which the last is a deletion. s.revision is that of the first.
func putHistory(n int) step {
	return inOrder(putName, repeat(n-2, touchName), func(ctx context.Context, s *session) error {
		return s.call(ctx, &pb.DeleteRangeRequest{Key: []byte(s.name)}, nil)
	})
}

// watch watches the key s.name from s.revision on, and returns when the watch is created and has delivered n events.
func (s *session) watch(ctx context.Context, n int, options *pb.WatchCreateRequest) error {
	create := proto.CloneOf(options)
	create.Key = []byte(s.name)
	create.StartRevision = s.revision
	request := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}

	var response pb.WatchResponse
	events := 0
	err := s.stream(ctx, request, &response, func() bool {
		events += len(response.Events)
		return events < n && !response.Canceled
	})
	switch {
	case err != nil:
		return err
	case response.Canceled || response.Header == nil:
		return fmt.Errorf("the watch has ended: %v", &response)
	}
	return expectCount("events", events, n)
}

func watchHistory(n int, options *pb.WatchCreateRequest) step {
	return func(ctx context.Context, s *session) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		return s.watch(ctx, n, options)
	}
}

// openIdleWatches opens n watch streams on each member, which stay open until the row ends.
func openIdleWatches(n int) preparation {
	open := func(ctx context.Context, s *session) error { return s.watch(ctx, 0, &pb.WatchCreateRequest{}) }
	return func(ctx context.Context, sessions []*session) error {
		return repeat(n*members.Size, open)(ctx, sessions[0])
	}
}
