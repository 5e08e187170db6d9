package grpclimit

import (
	"google.golang.org/grpc/codes"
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
	// levelBytes is the decoder's stack for one level of nesting.
	levelBytes = 1 << 10
)

// incoming is a request that is not decoded yet.
type incoming struct{ data mem.BufferSlice }

// Unmarshal implements encoding.CodecV2. It only keeps the bytes: gRPC would turn any error here into Internal.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	c.traffic.received.Add(uint64(data.Len()))
	data.Ref()
	v.(*incoming).data = data
	return nil
}

// receive reads the next request into m. It reserves the memory by which the request grows, before it decompresses and
// before it decodes it. The error comes from read, package admission or the context, or is a gRPC status.
func (c *call) receive(read func(any) error, m proto.Message) error {
	var in incoming
	if err := read(&in); status.Code(err) == codes.ResourceExhausted {
		return c.account.Refuse(err)
	} else if err != nil {
		return err
	}

	c.arrivedBytes = prefixBytes + in.data.Len()
	c.reservation.RequestBytes = int64(requestOverhead + in.data.Len())

	slot := c.account.MessageSlot(c)
	defer slot.Release()
	if in.data.Len() > admission.LargeMessageBytes {
		if err := slot.Step(); err != nil {
			return err
		}
	}

	encoded := in.data.MaterializeToBuffer(mem.NopBufferPool{}).ReadOnlyData()
	in.data = nil
	return c.decode(slot, encoded, m)
}

func (c *call) decode(slot *admission.Slot, encoded []byte, m proto.Message) (err error) {
	grow := func(bytes int64) error {
		slot.Release()
		if err := c.reserveDecoded(bytes); err != nil {
			return err
		}
		return slot.Step()
	}

	if isCompressed(encoded) {
		if encoded, err = c.decompress(encoded, grow); err != nil {
			return err
		}
	}

	c.requestBytes = len(encoded)
	if len(encoded) > smallRequestBytes {
		if growth := decodedGrowth(encoded, m.ProtoReflect().Descriptor()); growth > includedGrowth {
			if err := grow(growth); err != nil {
				return err
			}
		}
	}

	if err := proto.Unmarshal(encoded, m); err != nil {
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
