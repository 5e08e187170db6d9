package grpclimit

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"raftsman.dev/node/server/admission"
)

const (
	// includedGrowth is by how many bytes a request may grow without a further charge.
	includedGrowth = 8 << 10
	// smallRequestBytes is the encoded size up to which a request grows by little more than includedGrowth.
	smallRequestBytes = 128
	// largeRequestBytes is the encoded size above which decoding may take milliseconds, so that it waits for a turn.
	largeRequestBytes = 32 << 10
	// levelBytes is the decoder's stack for one level of nesting.
	levelBytes = 1 << 10
)

// deferringCodec does not decode requests that are large, or would grow by more than includedGrowth: two bytes can
// encode a message that takes 150 bytes. A codec does not know the connection, so it can neither reserve memory nor
// wait for a turn. It stores such a request as the unknown fields of an empty message, and the interceptors of this
// package decode it. It does the same with a compressed request.
type deferringCodec struct{ encoding.CodecV2 }

// Unmarshal implements encoding.CodecV2.
func (c deferringCodec) Unmarshal(data mem.BufferSlice, v any) error {
	compressed := len(data) == 1 && isCompressed(data[0].ReadOnlyData()) // deferringDecompressor returns one buffer
	if !compressed && data.Len() <= smallRequestBytes {
		return c.CodecV2.Unmarshal(data, v)
	}

	m := v.(proto.Message)
	if !compressed && data.Len() <= largeRequestBytes {
		buffer := data.MaterializeToBuffer(mem.DefaultBufferPool())
		defer buffer.Free()

		if encoded := buffer.ReadOnlyData(); decodedGrowth(encoded, m.ProtoReflect().Descriptor()) <= includedGrowth {
			return proto.Unmarshal(encoded, m)
		}
	}

	proto.Reset(m)
	m.ProtoReflect().SetUnknown(data.Materialize())
	return nil
}

// decodeDeferred decodes what deferringCodec has stored in m. Fields that are really unknown stay so.
func decodeDeferred(m proto.Message) error {
	encoded := m.ProtoReflect().GetUnknown()
	m.ProtoReflect().SetUnknown(nil)
	if err := (proto.UnmarshalOptions{Merge: true}).Unmarshal(encoded, m); err != nil {
		return status.Errorf(codes.Internal, "decode the request: %v", err) // gRPC uses this code, too
	}
	return nil
}

// decodedGrowth estimates by how many bytes a message grows when it is decoded. It does not recurse, because the stack
// for a deeply nested message is part of the memory that is not reserved yet.
func decodedGrowth(encoded []byte, of protoreflect.MessageDescriptor) int64 {
	levels := append(make([]encodedFields, 0, 8), encodedFields{encoded, of.Fields()})
	growth, depth := int64(0), 0
	for len(levels) > 0 {
		top := &levels[len(levels)-1]
		if len(top.rest) == 0 || len(levels) > protowire.DefaultRecursionLimit {
			levels = levels[:len(levels)-1]
			continue
		}

		field, kind, content := top.next()
		switch {
		case kind == protowire.StartGroupType: // the API has no groups, but the decoder recurses to skip them
			growth += levelBytes
		case field == nil:
		case field.Message() != nil:
			growth, depth = growth+admission.MessageBytes, max(depth, len(levels))
			levels = append(levels, encodedFields{content, field.Message().Fields()})
		case field.IsList():
			growth += admission.ElementBytes + 8*int64(len(content)) // each byte of a packed list may be a number
		}
	}

	return growth + int64(depth)*levelBytes
}

// encodedFields are the fields of a message that have not been examined yet.
type encodedFields struct {
	rest  []byte
	known protoreflect.FieldDescriptors
}

// next consumes one field, or all if that is malformed. The field is nil if it is unknown or malformed.
func (e *encodedFields) next() (field protoreflect.FieldDescriptor, kind protowire.Type, content []byte) {
	number, kind, tagBytes := protowire.ConsumeTag(e.rest)
	valueBytes := 0
	switch {
	case tagBytes < 0, kind == protowire.StartGroupType, kind == protowire.EndGroupType:
	case kind == protowire.BytesType:
		content, valueBytes = protowire.ConsumeBytes(e.rest[tagBytes:])
	default:
		valueBytes = protowire.ConsumeFieldValue(number, kind, e.rest[tagBytes:])
	}

	if tagBytes < 0 || valueBytes < 0 {
		e.rest = nil
		return nil, kind, nil
	}

	e.rest = e.rest[tagBytes+valueBytes:]
	return e.known.ByNumber(number), kind, content
}
