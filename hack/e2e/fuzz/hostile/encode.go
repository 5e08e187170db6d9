package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// damage is a change of an encoded request.
type damage string

const (
	truncated damage = "cut in half"
	scrambled damage = "with changed bytes"
	// bloated requests take far more memory when they are decoded than on the wire.
	bloated damage = "bloated with empty fields"
	// misframed requests announce a wrong length in gRPC, and nest without end in JSON.
	misframed damage = "misframed"
)

// streamBytes is the size of a body after which it gets no further message.
const streamBytes = 2 << 20

// body returns the body of a call. It is never empty.
func (v *volley) body(call int) (body []byte) {
	for i := 0; i < v.messages && len(body) < streamBytes; i++ {
		n := call*v.messages + i
		if v.protocol.isJSON() {
			body = append(body, v.damageJSON(encodeJSON(v.request(n)), n)...)
		} else {
			body = append(body, v.frame(encode(v.request(n)), n)...)
		}
	}
	return body
}

func encode(m proto.Message) []byte {
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		panic(fmt.Sprintf("the generator made a request that cannot be encoded: %v", err))
	}
	return encoded
}

func encodeJSON(m proto.Message) []byte {
	encoded, err := protojson.Marshal(m)
	if err != nil {
		panic(fmt.Sprintf("the generator made a request that has no JSON: %v", err))
	}
	return encoded
}

// frame damages message number n, and puts gRPC's header before it.
func (v *volley) frame(message []byte, n int) []byte {
	message = v.damageBytes(message, n)
	if v.damage == bloated {
		empty := protowire.AppendBytes(protowire.AppendTag(nil, v.bloatedField(), protowire.BytesType), nil)
		message = append(message, bytes.Repeat(empty, max(0, hugeBytes-len(message))/len(empty))...)
	}

	message, compressed := v.compression.apply(message)
	length := uint32(len(message))
	if v.damage == misframed {
		d := newDraw(uint64(len(message)), n)
		compressed = pick[byte](d, 0, 0, 1)
		length = pick(d, length/2, hugeBytes, math.MaxInt32, math.MaxUint32)
	}
	return slices.Concat([]byte{compressed}, binary.BigEndian.AppendUint32(nil, length), message)
}

func (v *volley) damageJSON(message []byte, n int) []byte {
	switch v.damage {
	case bloated:
		name := "unknown"
		if field := v.method.input.Fields().ByNumber(v.bloatedField()); field != nil {
			name = string(field.Name())
		}
		return fmt.Appendf(nil, `{%q:[%s{}]}`, name, bytes.Repeat([]byte("{},"), hugeBytes/3))
	case misframed:
		return bytes.Repeat([]byte(`{"a":[`), hugeBytes/6)
	}
	return v.damageBytes(message, n)
}

func (v *volley) damageBytes(message []byte, n int) []byte {
	if v.damage == truncated {
		return message[:(len(message)+1)/2]
	}

	if v.damage == scrambled && len(message) > 0 {
		d := newDraw(uint64(len(message)), n)
		for range 3 {
			message[d.IntN(min(len(message), 200))] = byte(d.Uint32())
		}
	}
	return message
}

// bloatedField returns the number of the request's first list, or one that it does not know.
func (v *volley) bloatedField() protoreflect.FieldNumber {
	fields := v.method.input.Fields()
	for i := range fields.Len() {
		if fields.Get(i).IsList() {
			return fields.Get(i).Number()
		}
	}
	return 15
}
