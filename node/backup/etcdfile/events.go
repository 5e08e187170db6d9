package etcdfile

import (
	"bufio"
	"errors"
	"io"
	"iter"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protodelim"

	"raftsman.dev/node/store/kv"
)

// maxEventBytes is the largest event that a reader accepts. It exceeds the largest request size in both etcd and
// Raftsman.
const maxEventBytes = 128 << 20

// ToMessage converts a key version or a deletion to etcd's protobuf message. The key and the value are not copied.
func ToMessage(v kv.KeyValue) *mvccpb.KeyValue {
	return &mvccpb.KeyValue{
		Key:            v.Key,
		Value:          v.Value,
		CreateRevision: int64(v.CreateRevision),
		ModRevision:    int64(v.ModRevision),
		Version:        v.Version,
		Lease:          v.Lease,
	}
}

// FromMessage is the inverse of ToMessage.
func FromMessage(m *mvccpb.KeyValue) kv.KeyValue {
	return kv.KeyValue{
		Key:            m.GetKey(),
		Value:          m.GetValue(),
		CreateRevision: kv.Revision(m.GetCreateRevision()),
		ModRevision:    kv.Revision(m.GetModRevision()),
		Version:        m.GetVersion(),
		Lease:          m.GetLease(),
	}
}

// WriteEvent writes an event as an mvccpb.KeyValue, prefixed with its length as an unsigned varint. A deletion has
// version 0. WriteEvent only fails if out fails.
func WriteEvent(out io.Writer, event kv.KeyValue) error {
	_, err := protodelim.MarshalTo(out, ToMessage(event))
	return err
}

// ReadEvents yields the events that WriteEvent wrote, until the input ends. The caller may keep the events. The
// sequence ends with an error if the input fails, ends within an event, or cannot be decoded.
func ReadEvents(in *bufio.Reader) iter.Seq2[kv.KeyValue, error] {
	options := protodelim.UnmarshalOptions{MaxSize: maxEventBytes}
	return func(yield func(kv.KeyValue, error) bool) {
		for {
			m := &mvccpb.KeyValue{}
			err := options.UnmarshalFrom(in, m)
			if errors.Is(err, io.EOF) {
				return
			}

			more := yield(FromMessage(m), err)
			if !more || err != nil {
				return
			}
		}
	}
}
