package grpclimit

import (
	"bytes"
	"context"
	"fmt"
	"runtime"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"raftsman.dev/node/server/admission/grpcmeter"
)

// outgoing is a response with the memory that is reserved for it. It is a buffer pool, because that is how gRPC reports
// that it has written or discarded a message.
type outgoing struct {
	mem.NopBufferPool // gRPC gets no buffers from it

	payer    payer
	stream   *grpcmeter.Stream
	message  proto.Message // nil once it is encoded
	size     int           // of the encoded message
	reserved int64
	dropped  runtime.Cleanup
}

func newOutgoing(ctx context.Context, p payer, m proto.Message, reserved int64) *outgoing {
	return &outgoing{
		payer:    p,
		stream:   grpcmeter.StreamOf(ctx),
		message:  m,
		size:     proto.Size(m),
		reserved: reserved,
	}
}

// minPooledBytes is the capacity of the smallest buffer that gRPC returns to its pool.
const minPooledBytes = 1<<10 + 1

// marker returns an empty buffer that ends the charge when gRPC frees it. empty must have a capacity of
// minPooledBytes.
func (o *outgoing) marker(empty []byte) mem.Buffer {
	o.stream.AddUnsent(1)

	// When a client resets a stream while gRPC takes over a response, gRPC drops the response without freeing it
	// (grpc-go 1.85, loopyWriter.preprocessData).
	o.dropped = runtime.AddCleanup(&empty, (*outgoing).release, o)
	return mem.NewBuffer(&empty, o)
}

// Put implements mem.BufferPool.
func (o *outgoing) Put(marker *[]byte) {
	o.dropped.Stop()
	runtime.KeepAlive(marker) // otherwise the cleanup might run, too
	o.release()
}

func (o *outgoing) release() {
	o.stream.AddUnsent(-1)
	if o.payer.relay != nil {
		o.payer.relay.TakeOver(o.reserved)
		return
	}
	o.payer.account.Release(o.reserved)
}

// codec is gRPC's codec for protocol buffers. It also encodes outgoing messages, and counts all bytes.
type codec struct {
	encoding.CodecV2
	traffic *Traffic
	empty   []byte // shared by all markers, and never written
}

func newCodec(inner encoding.CodecV2, traffic *Traffic) codec {
	return codec{CodecV2: inner, traffic: traffic, empty: make([]byte, 0, minPooledBytes)}
}

// Unmarshal implements encoding.CodecV2.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	c.traffic.received.Add(uint64(data.Len()))
	return c.CodecV2.Unmarshal(data, v)
}

// Marshal implements encoding.CodecV2.
func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	out, ok := v.(*outgoing)
	if !ok {
		return c.CodecV2.Marshal(v)
	}

	message := out.message
	out.message = nil
	pieces, err := encode(message, out.size)
	if err != nil {
		out.payer.account.Release(out.reserved)
		return nil, fmt.Errorf("encode %T: %w", message, err)
	}
	c.traffic.sent.Add(uint64(out.size))

	if out.reserved == 0 {
		return pieces, nil
	}

	// The encoded form is smaller than the structures from which it was made.
	excess := max(0, out.reserved-out.payer.cost(out.size))
	out.payer.account.Release(excess)
	out.reserved -= excess
	return append(pieces, out.marker(c.empty)), nil
}

// pieceBytes is the size of the buffers into which a larger message is encoded.
const pieceBytes = 256 << 10

// encode encodes a message of the given size. It removes the parts of a large message as it encodes them, so that the
// message and its encoded form together never take much more memory than one of them.
func encode(m proto.Message, size int) (mem.BufferSlice, error) {
	e := encoder{pieces: make(mem.BufferSlice, 0, 2), buffer: make([]byte, 0, min(size, pieceBytes))}
	err := e.message(m, size)
	e.endPiece()
	return e.pieces, err
}

type encoder struct {
	pieces mem.BufferSlice
	buffer []byte // the piece that is being written
}

func (e *encoder) message(m proto.Message, size int) (err error) {
	if size > pieceBytes {
		if err := e.nestedMessages(m.ProtoReflect()); err != nil {
			return err
		}
		e.unknownFields(m.ProtoReflect())
		size = proto.Size(m)
	}

	e.makeRoom(size)
	e.buffer, err = proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(e.buffer, m)
	return err
}

// nestedMessages encodes and removes the fields that hold messages. Protocol buffers allow fields in any order.
func (e *encoder) nestedMessages(m protoreflect.Message) (err error) {
	m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		switch {
		case field.Message() == nil, field.IsMap():
			return true
		case field.IsList():
			list := value.List()
			empty := list.NewElement()
			for i := 0; i < list.Len() && err == nil; i++ {
				err = e.field(field.Number(), list.Get(i).Message().Interface())
				list.Set(i, empty)
			}
		default:
			err = e.field(field.Number(), value.Message().Interface())
		}

		m.Clear(field)
		return err == nil
	})
	return err
}

// unknownFields removes the fields that are encoded already, and makes them a piece without copying them.
func (e *encoder) unknownFields(m protoreflect.Message) {
	if encoded := m.GetUnknown(); len(encoded) > 0 {
		e.endPiece()
		e.pieces = append(e.pieces, mem.SliceBuffer(encoded))
		m.SetUnknown(nil)
	}
}

func (e *encoder) field(number protowire.Number, m proto.Message) error {
	size := proto.Size(m)
	e.makeRoom(protowire.SizeTag(number) + protowire.SizeVarint(uint64(size)))
	e.buffer = protowire.AppendTag(e.buffer, number, protowire.BytesType)
	e.buffer = protowire.AppendVarint(e.buffer, uint64(size))
	return e.message(m, size)
}

// makeRoom makes the buffer large enough for more bytes. It gets room for a whole number of such parts and their tags,
// because the next parts probably have a similar size.
func (e *encoder) makeRoom(bytes int) {
	if bytes <= cap(e.buffer)-len(e.buffer) {
		return
	}

	const tagBytes = 16
	e.endPiece()
	part := bytes + tagBytes
	e.buffer = make([]byte, 0, max(1, pieceBytes/part)*part)
}

// endPiece adds the buffer to the pieces. A buffer that is not nearly full is copied: its whole capacity would stay in
// memory without a charge.
func (e *encoder) endPiece() {
	piece := e.buffer
	if len(piece) < cap(piece)-cap(piece)/16 {
		piece = bytes.Clone(piece)
	}
	e.pieces = append(e.pieces, mem.SliceBuffer(piece))
	e.buffer = nil
}
