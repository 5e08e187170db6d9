package grpclimit

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"raftsman.dev/node/server/admission"
)

// A request can be far larger in memory than on the wire: two bytes encode an empty nested message, which decodes to a
// struct of about 150 bytes. This file therefore postpones decoding. It first estimates the decoded size from the wire
// format, reserves that memory, and only then unmarshals the request.

const (
	// includedGrowth is how many bytes a request may grow during decoding without an additional charge.
	includedGrowth = 8 << 10
	// smallRequestBytes is the encoded size up to which the growth is not estimated, because it can exceed
	// includedGrowth only slightly.
	smallRequestBytes = 128
	// levelBytes is the stack memory that the decoder needs for each level of nesting.
	levelBytes = 1 << 10
)

// incoming is a request that has not been decoded yet.
type incoming struct{ data mem.BufferSlice }

// Unmarshal implements encoding.CodecV2. It only retains the bytes for call.receive to decode, because gRPC would
// report any error from here, including a rejection, with the code Internal.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	c.traffic.received.Add(uint64(data.Len()))
	data.Ref()
	v.(*incoming).data = data
	return nil
}

// receive reads the next request into m. Before it decompresses the request, and again before it decodes it, it
// reserves the additional memory that the step needs. The error comes from read, package admission or the context, or
// is a gRPC status.
func (c *call) receive(read func(any) error, m proto.Message) error {
	var in incoming
	if err := read(&in); status.Code(err) == codes.ResourceExhausted {
		return c.account.LogRejection(err)
	} else if err != nil {
		return err
	}

	c.arrivedBytes = prefixBytes + in.data.Len()
	c.response.RequestBytes = int64(requestOverhead + in.data.Len())

	d := decoding{call: c}
	defer func() { d.slot.Release() }()
	if in.data.Len() > admission.LargeMessageBytes {
		if err := d.awaitProcessor(); err != nil {
			return err
		}
	}

	encoded := in.data.MaterializeToBuffer(mem.NopBufferPool{}).ReadOnlyData()
	in.data = nil
	return c.decode(encoded, m, d.grow)
}

// decoding holds the slot, which is a permit to use a CPU, that a large request needs while it is decoded.
type decoding struct {
	call *call
	slot *admission.Slot // nil until the request has turned out to be large
}

func (d *decoding) awaitProcessor() error {
	if d.slot == nil {
		d.slot = d.call.account.MessageSlot(d.call)
	}
	return d.slot.Step()
}

// grow reserves more memory. That may block, so it gives up the CPU permit meanwhile.
func (d *decoding) grow(bytes int64) error {
	d.slot.Release()
	if err := d.call.reserveDecoded(bytes); err != nil {
		return err
	}
	return d.awaitProcessor()
}

// decode decompresses encoded if necessary, and unmarshals it into m. It calls grow before it needs more memory.
func (c *call) decode(encoded []byte, m proto.Message, grow func(bytes int64) error) (err error) {
	if isCompressed(encoded) {
		if encoded, err = c.decompress(encoded, grow); err != nil {
			return err
		}
	}

	c.requestBytes = len(encoded)
	if len(encoded) > smallRequestBytes {
		if growth := decodedGrowth(encoded, m.ProtoReflect().Descriptor()); growth > includedGrowth {
			if err := grow(growth); err != nil {
				return c.explainRejection(err, encoded, m)
			}
		}
	}

	if err := proto.Unmarshal(encoded, m); err != nil {
		return status.Errorf(codes.Internal, "decode the request: %v", err) // the same code that gRPC uses
	}
	return nil
}

// explainRejection returns the error for a request that got no memory to be decoded. If it is a transaction that the
// handler would reject anyway, it gets the handler's error, because neither a retry nor more memory would help.
func (c *call) explainRejection(err error, encoded []byte, m proto.Message) error {
	if _, isTxn := m.(*pb.TxnRequest); !isTxn || c.txnOps == 0 {
		return err
	}

	// Each field of a transaction is a list, and the limit applies to each list.
	lengths := map[protoreflect.FieldNumber]int{}
	fields := encodedFields{encoded, m.ProtoReflect().Descriptor().Fields()}
	for len(fields.rest) > 0 {
		field, _, _ := fields.next()
		if field == nil {
			continue
		}

		lengths[field.Number()]++
		if lengths[field.Number()] > c.txnOps {
			return rpctypes.ErrGRPCTooManyOps
		}
	}
	return err
}

// decodedGrowth estimates how many bytes a message grows by when it is decoded. It is iterative, because recursing into
// a deeply nested message would use stack memory that has not been reserved yet.
func decodedGrowth(encoded []byte, of protoreflect.MessageDescriptor) int64 {
	// levels is the stack of the messages that are being examined, with the innermost message last.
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
		// The decoder keeps an unknown field as raw bytes, so it does not grow.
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

// encodedFields holds the fields of an encoded message that have not been examined yet.
type encodedFields struct {
	rest  []byte
	known protoreflect.FieldDescriptors
}

// next consumes one field. If the field is malformed, it consumes all remaining bytes. The returned descriptor is nil
// for an unknown or malformed field.
func (e *encodedFields) next() (field protoreflect.FieldDescriptor, kind protowire.Type, content []byte) {
	number, kind, tagBytes := protowire.ConsumeTag(e.rest)
	valueBytes := 0
	switch {
	// A malformed tag is handled below. A group's start and end are only tags, without a value.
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
