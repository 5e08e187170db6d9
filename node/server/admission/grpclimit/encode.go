package grpclimit

import (
	"bytes"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"raftsman.dev/node/server/admission"
)

// This file encodes gRPC responses within the member's memory limit. The memory for a response is reserved from
// ("charged to") the client's account before the response is sent, and is released once its bytes are written. The
// encoder therefore avoids memory beyond that reservation: it does not hold a large message and its whole encoding at
// the same time, and it leaves little unused capacity in its buffers.
//
// For example, proto.Marshal of a 100 MB range response would need 200 MB: the structs and their encoding. The encoder
// instead encodes one key-value pair at a time into a list of chunks, and removes each pair from the response, so that
// the garbage collector can free it. Encoding therefore destroys a large message.

// outgoing is a response together with the memory that is reserved for it.
type outgoing struct {
	call    *call
	message proto.Message   // nil once the message has been encoded
	encoded mem.BufferSlice // set by SendEncoded instead of message
	size    int             // size of the encoded message, or of its buffer
	// reserved is the number of bytes that are charged to the call's account for this response.
	reserved int64
	slot     *admission.Slot // the request's admission slot, held until the message has been encoded; may be nil
}

// codec is the server's gRPC codec. It encodes outgoing messages, passes incoming messages to their calls undecoded,
// and counts the bytes in both directions.
type codec struct{ traffic *Traffic }

// Name implements encoding.CodecV2.
func (codec) Name() string { return "proto" }

// Marshal implements encoding.CodecV2.
func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	out := v.(*outgoing)
	defer out.slot.Release() // gRPC may block on the client next

	chunks := out.encoded
	if message := out.message; message != nil {
		out.message = nil

		var err error
		if chunks, err = encode(message, out.size); err != nil {
			out.call.account.Release(out.reserved)
			return nil, fmt.Errorf("encode %T: %w", message, err)
		}
	}
	c.traffic.sent.Add(uint64(chunks.Len()))

	// From here on, only the encoding remains in memory. Keep its cost reserved, and release what was reserved for the
	// structs. The gRPC stream, or the HTTP call for a request through the JSON gateway, releases the rest once it is
	// written.
	kept := min(out.reserved, out.call.cost(out.size))
	out.call.account.Release(out.reserved - kept)
	if out.call.stream != nil {
		out.call.stream.addUnsent(chunks.Len(), kept)
	} else {
		out.call.httpCall.AddUnsent(kept)
	}
	return chunks, nil
}

// chunkBytes is the size of the buffers into which a large message is encoded.
const chunkBytes = 256 << 10

// encode encodes m, whose encoded size is size. If m is large, encode removes its parts as it encodes them, so that the
// message and its encoding together never take much more memory than either does alone.
func encode(m proto.Message, size int) (mem.BufferSlice, error) {
	e := encoder{chunks: make(mem.BufferSlice, 0, 1), left: size}
	err := e.message(m, size)
	e.endChunk()
	return e.chunks, err
}

// encoder encodes a message into a list of chunks instead of one contiguous buffer.
type encoder struct {
	chunks mem.BufferSlice
	buffer []byte // the chunk that is being written
	left   int    // bytes of the message that are not yet in chunks
}

// message appends the encoding of m, whose encoded size is size. Of a large message, it first encodes and removes the
// large parts one by one. The library then encodes what remains.
func (e *encoder) message(m proto.Message, size int) (err error) {
	if size > chunkBytes {
		if page, ok := m.(*pb.RangeResponse); ok && hasLargeValues(page, size) {
			if err := e.largeValues(page); err != nil {
				return err
			}
		}
		if err := e.nestedMessages(m.ProtoReflect()); err != nil {
			return err
		}
		size = proto.Size(m)
	}

	e.makeRoom(size)
	e.buffer, err = proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(e.buffer, m)
	return err
}

// largeValueBytes is the average value size from which the values in a range response are sent without copying. Each
// key then needs two chunks, whose bookkeeping takes about 100 uncharged bytes. That must be small compared with the
// value.
const largeValueBytes = 2 << 10

// hasLargeValues reports whether the pairs in page, whose encoded size is size, average at least largeValueBytes.
func hasLargeValues(page *pb.RangeResponse, size int) bool {
	return size >= len(page.Kvs)*largeValueBytes
}

// The protobuf field numbers of RangeResponse.Kvs and KeyValue.Value.
const (
	kvsField   = 2
	valueField = 5
)

// largeValues encodes the key-value pairs of a range response and removes them from it. The store has already copied
// each value for this response, so the value is used as a chunk directly. A small chunk with the rest of the pair
// precedes it:
//
//	[tag and size of the KeyValue, its other fields, tag and size of the value] [value]
//
// For lists of 10 KB values, this saves a tenth of the member's CPU time.
func (e *encoder) largeValues(page *pb.RangeResponse) (err error) {
	e.endChunk()

	var head []byte
	for i, kv := range page.Kvs {
		head = protowire.AppendTag(head[:0], kvsField, protowire.BytesType)
		head = protowire.AppendVarint(head, uint64(proto.Size(kv)))

		value := kv.Value
		kv.Value = nil
		head, err = proto.MarshalOptions{}.MarshalAppend(head, kv)
		if err != nil {
			return err
		}
		if len(value) > 0 {
			head = protowire.AppendTag(head, valueField, protowire.BytesType)
			head = protowire.AppendVarint(head, uint64(len(value)))
		}

		e.addChunk(bytes.Clone(head))
		e.addChunk(value)
		page.Kvs[i] = nil
	}

	page.Kvs = nil
	return nil
}

// nestedMessages encodes the message-typed fields of m and removes them from it. This changes the order of the fields,
// which protobuf allows.
func (e *encoder) nestedMessages(m protoreflect.Message) (err error) {
	m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		switch {
		case field.Message() == nil, field.IsMap():
			// Leave scalars and maps in m, for the library to encode.
			return true
		case field.IsList():
			list := value.List()
			// Overwrite each element as soon as it is encoded, so that it can be freed. A list cannot hold nil.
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

// field appends m as the field with the given number: its tag, its size and its content.
func (e *encoder) field(number protowire.Number, m proto.Message) error {
	size := proto.Size(m)
	e.makeRoom(protowire.SizeTag(number) + protowire.SizeVarint(uint64(size)))
	e.buffer = protowire.AppendTag(e.buffer, number, protowire.BytesType)
	e.buffer = protowire.AppendVarint(e.buffer, uint64(size))
	return e.message(m, size)
}

// makeRoom ensures that the buffer has room for a part of the given size.
//
// The next parts probably have a similar size, so a new buffer holds a whole number of such parts. For example, parts
// of 100 KiB get a buffer of about 200 KiB, because the last 56 KiB of a full chunk would stay unused. A buffer holds
// at least one part, and is never larger than the rest of the message.
func (e *encoder) makeRoom(bytes int) {
	if bytes <= cap(e.buffer)-len(e.buffer) {
		return
	}

	const tagBytes = 16 // enough for the tag and the size that precede each part
	e.endChunk()
	part := bytes + tagBytes
	partsPerChunk := max(1, chunkBytes/part)
	e.buffer = make([]byte, 0, min(partsPerChunk*part, max(e.left, bytes)))
}

// endChunk appends the buffer to the chunks. If more than 1/16 of the buffer is unused, it is copied first, because the
// unused capacity would otherwise stay in memory uncharged.
func (e *encoder) endChunk() {
	chunk := e.buffer
	if len(chunk) < cap(chunk)-cap(chunk)/16 {
		chunk = bytes.Clone(chunk)
	}
	e.addChunk(chunk)
	e.buffer = nil
}

func (e *encoder) addChunk(chunk []byte) {
	if len(chunk) > 0 {
		e.chunks = append(e.chunks, mem.SliceBuffer(chunk))
		e.left -= len(chunk)
	}
}
