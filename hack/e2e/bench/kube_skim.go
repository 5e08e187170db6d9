package main

import (
	"encoding/binary"
	"fmt"
	"io"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
)

// skimCodec is a codec of gRPC that skips the values in responses. To decode and copy them would take the load
// generator a good part of the cores that it shares with the members. A response must be a *page or a *notification.
type skimCodec struct{ encoding.CodecV2 }

func newSkimCodec() skimCodec { return skimCodec{encoding.GetCodecV2(proto.Name)} }

// Unmarshal implements encoding.CodecV2.
func (skimCodec) Unmarshal(data mem.BufferSlice, response any) error {
	r := data.Reader()
	defer r.Close()

	return eachField(r, r.Remaining(), response.(skimmer).field)
}

// skimmer is a summary of a message.
type skimmer interface {
	// field takes what it needs of a field. value is an integer, or else the number of bytes that follow in r.
	field(r *mem.Reader, number protowire.Number, value int) error
}

// eachField calls visit for each field of the message in the next size bytes, and skips what visit does not read.
func eachField(r *mem.Reader, size int, visit func(r *mem.Reader, number protowire.Number, value int) error) error {
	for end := r.Remaining() - size; r.Remaining() > end; {
		tag, err := binary.ReadUvarint(r)
		if err != nil {
			return err
		}
		value, err := binary.ReadUvarint(r)
		if err != nil {
			return err
		}

		number, kind := protowire.DecodeTag(tag)
		next := r.Remaining()
		if kind == protowire.BytesType && value <= uint64(next-end) {
			next -= int(value)
		} else if kind != protowire.VarintType {
			return fmt.Errorf("field %d has the wire type %d, or is longer than its message", number, kind)
		}

		if err := visit(r, number, int(value)); err != nil {
			return err
		}
		if _, err := r.Discard(r.Remaining() - next); err != nil {
			return err
		}
	}
	return nil
}

// The numbers of fields in etcd's API.
const (
	rangeKvs  = 2 // RangeResponse
	rangeMore = 3

	watchCanceled  = 4 // WatchResponse
	watchCompacted = 5
	watchEvents    = 11
	eventKv        = 2 // Event

	kvKey         = 1 // KeyValue
	kvModRevision = 3
	kvValue       = 5
)

// page is the summary of a RangeResponse.
type page struct {
	keys       int
	valueBytes int
	newest     int64 // highest revision at which one of the keys was modified
	lastKey    []byte
	more       bool
}

func (p *page) field(r *mem.Reader, number protowire.Number, value int) error {
	switch number {
	case rangeMore:
		p.more = value != 0
	case rangeKvs:
		p.keys++
		return eachField(r, value, p.keyValueField)
	}
	return nil
}

func (p *page) keyValueField(r *mem.Reader, number protowire.Number, value int) (err error) {
	switch number {
	case kvKey:
		p.lastKey = append(p.lastKey[:0], make([]byte, value)...)
		_, err = io.ReadFull(r, p.lastKey)
	case kvModRevision:
		p.newest = max(p.newest, int64(value))
	case kvValue:
		p.valueBytes += value
	}
	return err
}

// notification is the summary of a WatchResponse.
type notification struct {
	canceled  bool
	compacted int64   // revision of the compaction that has canceled the watch, or 0
	revisions []int64 // of the events
}

func (n *notification) field(r *mem.Reader, number protowire.Number, value int) error {
	switch number {
	case watchCanceled:
		n.canceled = value != 0
	case watchCompacted:
		n.compacted = int64(value)
	case watchEvents:
		return eachField(r, value, n.eventField)
	}
	return nil
}

func (n *notification) eventField(r *mem.Reader, number protowire.Number, value int) error {
	if number != eventKv {
		return nil
	}

	return eachField(r, value, func(_ *mem.Reader, number protowire.Number, value int) error {
		if number == kvModRevision {
			n.revisions = append(n.revisions, int64(value))
		}
		return nil
	})
}
