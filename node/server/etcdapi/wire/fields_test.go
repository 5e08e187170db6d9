package wire

import (
	"math/rand/v2"

	"raftsman.dev/node/store/kv"
)

// randomFields generates the contents of messages, for comparing the encoders with the generated types.
type randomFields struct{ *rand.Rand }

func (r randomFields) flag() bool { return r.IntN(2) == 0 }

// number returns 0, which protobuf omits, for half of the calls. The other numbers have any sign and any varint length.
func (r randomFields) number() int64 { return int64(r.Uint64()) >> r.IntN(64) * r.Int64N(2) }

// content returns 0 to 32 KiB, so that length prefixes of one to three bytes occur.
func (r randomFields) content() []byte {
	b := make([]byte, r.IntN(1<<r.IntN(16)))
	for i := range b {
		b[i] = byte(len(b) + i)
	}
	return b
}

func (r randomFields) version() kv.KeyValue {
	return kv.KeyValue{
		Key:            r.content(),
		Value:          r.content(),
		CreateRevision: kv.Revision(r.number()),
		// A real key always has a nonzero mod revision, and the encoder relies on that.
		ModRevision: kv.Revision(r.number() | 1),
		Version:     r.number(),
		Lease:       r.number(),
	}
}
