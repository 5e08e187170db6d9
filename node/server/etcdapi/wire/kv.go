package wire

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/store/kv"
)

// This file encodes the responses of the KV service that contain key-value pairs. A handler builds the generated
// message without its pairs, which is all that interceptors need. The pairs are encoded directly from the store's
// result, so they cost no allocation of their own, and large values are not even copied (see chunks.go).

// The field numbers from etcd's rpc.proto.
const (
	rangeKVs       = 2
	putPrevKV      = 2
	deletePrevKVs  = 3
	txnResponses   = 3
	streamResponse = 1

	opRange  = 1
	opPut    = 2
	opDelete = 3
	opTxn    = 4
)

// Response is a response with its pairs. It implements grpclimit.Encoder.
type Response struct {
	parts  []responsePart
	size   int // encoded size of the parts
	shared sharedValues
}

// responsePart is a section of an encoded response. It consists of the following, each of which is optional.
type responsePart struct {
	// The tag and length of a nested message, which may continue in later parts.
	field  protowire.Number
	length int

	// The fields of a generated message, and their encoded size.
	message      proto.Message
	messageBytes int

	// The pairs, and their field number.
	pairs     []kv.KeyValue
	pairField protowire.Number
}

// RespondWithPairs makes the unary RPC of ctx respond with m and the pairs of result, from which m was converted.
func RespondWithPairs(ctx context.Context, m proto.Message, result kv.OpResult) {
	if HasPairs(result) {
		grpclimit.RespondWith(ctx, NewResponse(m, result))
	}
}

// HasPairs reports whether a result contains any key-value pairs.
func HasPairs(r kv.OpResult) bool {
	switch {
	case r.Range != nil:
		return len(r.Range.KVs) > 0
	case r.Put != nil:
		return r.Put.Prev != nil
	case r.Delete != nil:
		return len(r.Delete.Prev) > 0
	}
	return slices.ContainsFunc(r.Txn.Responses, HasPairs)
}

// NewResponse returns m with the pairs of result, from which m was converted. It takes ownership of result.
func NewResponse(m proto.Message, result kv.OpResult) *Response {
	r := &Response{}
	r.addResult(m, result)
	return r
}

// NewStreamResponse returns the RangeStreamResponse that contains m with the given pairs. It takes ownership of them.
func NewStreamResponse(m *pb.RangeResponse, pairs []kv.KeyValue) *Response {
	r := &Response{}
	r.nest(streamResponse, func() { r.add(m, rangeKVs, pairs) })
	return r
}

func (r *Response) addResult(m proto.Message, result kv.OpResult) {
	switch {
	case !HasPairs(result):
		r.add(m, 0, nil)
	case result.Range != nil:
		r.add(m, rangeKVs, result.Range.KVs)
	case result.Put != nil:
		r.add(m, putPrevKV, []kv.KeyValue{*result.Put.Prev})
	case result.Delete != nil:
		r.add(m, deletePrevKVs, result.Delete.Prev)
	default:
		r.addTxn(m.(*pb.TxnResponse), result.Txn)
	}
}

func (r *Response) addTxn(m *pb.TxnResponse, result *kv.Result) {
	r.add(&pb.TxnResponse{Header: m.GetHeader(), Succeeded: m.GetSucceeded()}, 0, nil)
	for i, op := range m.GetResponses() {
		field, content := contentOf(op)
		r.nest(txnResponses, func() {
			r.nest(field, func() { r.addResult(content, result.Responses[i]) })
		})
	}
}

// contentOf returns the one field that is set in op.
func contentOf(op *pb.ResponseOp) (protowire.Number, proto.Message) {
	switch x := op.GetResponse().(type) {
	case *pb.ResponseOp_ResponseRange:
		return opRange, x.ResponseRange
	case *pb.ResponseOp_ResponsePut:
		return opPut, x.ResponsePut
	case *pb.ResponseOp_ResponseDeleteRange:
		return opDelete, x.ResponseDeleteRange
	}
	return opTxn, op.GetResponseTxn()
}

// nest adds a nested message, which consists of all that addContent adds.
func (r *Response) nest(field protowire.Number, addContent func()) {
	at, before := len(r.parts), r.size
	r.parts = append(r.parts, responsePart{field: field})
	addContent()

	length := r.size - before
	r.parts[at].length = length
	r.size += tagBytes + protowire.SizeVarint(uint64(length))
}

// add adds the fields of m, followed by pairs as the repeated field pairField.
func (r *Response) add(m proto.Message, pairField protowire.Number, pairs []kv.KeyValue) {
	size := proto.Size(m)
	r.parts = append(r.parts, responsePart{message: m, messageBytes: size, pairs: pairs, pairField: pairField})
	r.size += size

	for i := range pairs {
		r.size += fieldBytes(versionLength(&pairs[i]))
		r.shared.add(len(pairs[i].Value), 0)
	}
}

// MemoryBytes implements grpclimit.Encoder.
func (r *Response) MemoryBytes() int { return r.size + r.shared.overhead }

// Encode implements grpclimit.Encoder. It clears each pair that it has encoded, so that the garbage collector can free
// the pair while the next pairs are encoded.
func (r *Response) Encode() (_ mem.BufferSlice, err error) {
	w := newChunkWriter(r.size, r.shared)
	for _, p := range r.parts {
		if p.field != 0 {
			w.makeRoom(tagBytes + protowire.SizeVarint(uint64(p.length)))
			w.buffer = appendLength(w.buffer, p.field, p.length)
		}
		if p.message != nil {
			w.makeRoom(p.messageBytes)
			w.buffer, err = proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(w.buffer, p.message)
			if err != nil {
				return nil, err
			}
		}
		for i := range p.pairs {
			w.addPair(p.pairField, &p.pairs[i])
			p.pairs[i] = kv.KeyValue{}
		}
	}

	w.endChunk()
	return w.chunks, nil
}
