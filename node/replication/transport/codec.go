package transport

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"raftsman.dev/node/raft"
)

// This file encodes Raft messages as frame bodies. A body has three parts: the envelope, the message's fields, and any
// log entries. msgpack encodes a struct as an array of its fields in declaration order, so the types in package raft
// define the wire format. For example, where 7@2 means index 7 in term 2:
//
//	message    Term 3, FromIncarnation 1, ToIncarnation 2, Append{Prev: 7@2, Commit: 6, Entries: 8@3 9@3}
//
//	envelope   [3, 1, 2]
//	fields     [[7, 2], 6]
//	entries    8@3 9@3, encoded as in the log
//
// Entries bypass msgpack because they make up most of the bytes, and the msgpack library would copy each payload.
// raft.DecodeEntry leaves the payload in the frame, and verifies the checksum that the leader computed when it appended
// the entry.

// envelope holds the fields that are common to all messages. The sender and receiver are known from the handshake.
type envelope struct {
	Term            raft.Term
	FromIncarnation raft.Incarnation
	ToIncarnation   raft.Incarnation
}

// appendFields is a raft.Append without its entries.
type appendFields struct {
	Prev   raft.Position
	Commit raft.Index
}

// repairReplyFields is a raft.RepairReply without its entries.
type repairReplyFields struct {
	First raft.Index
}

func handle() *codec.MsgpackHandle {
	h := &codec.MsgpackHandle{}
	h.StructToArray = true
	h.WriteExt = true // byte strings have the type bin, not str
	// measure has already checked all lengths, so each slice may be allocated at its full size. Growing it in steps
	// would take more memory.
	h.MaxInitLen = maxFrame
	return h
}

// encoder appends the frames of successive messages to one buffer.
type encoder struct {
	buf      bytes.Buffer
	enc      *codec.Encoder
	envelope envelope // a field, because a local variable would be heap-allocated for each message
}

func newEncoder() *encoder {
	e := &encoder{}
	e.enc = codec.NewEncoder(&e.buf, handle())
	return e
}

// add appends the frame of a message. If the message cannot be encoded, it returns an error and appends nothing.
func (e *encoder) add(m raft.Message) error {
	start := e.buf.Len()
	e.buf.Write(make([]byte, frameHeader))
	kind, err := e.writeBody(m)
	if err != nil {
		e.buf.Truncate(start)
		return fmt.Errorf("encode %T: %w", m.Body, err)
	}

	frame := e.buf.Bytes()[start:]
	if len(frame) > frameHeader+maxFrame {
		e.buf.Truncate(start)
		return fmt.Errorf("%T of %d bytes exceeds the maximum of %d: %w", m.Body, len(frame), maxFrame, ErrFrame)
	}

	sealFrame(frame, kind)
	return nil
}

func (e *encoder) writeBody(m raft.Message) (kind uint8, err error) {
	kind, fields, entries := split(m.Body)
	if kind == 0 {
		return 0, fmt.Errorf("it cannot be sent to another member: %w", ErrFrame)
	}

	e.envelope = envelope{Term: m.Term, FromIncarnation: m.FromIncarnation, ToIncarnation: m.ToIncarnation}
	if err := e.enc.Encode(&e.envelope); err != nil {
		return 0, err
	}
	if err := e.enc.Encode(fields); err != nil {
		return 0, err
	}

	e.buf.Grow(entrySizes(entries))
	for i := range entries {
		e.buf.Write(entries[i].AppendTo(e.buf.AvailableBuffer()))
	}
	return kind, nil
}

// split returns the frame kind, the msgpack fields and the entries for a message body. The kind is 0 if the body has no
// wire format. decoder.join is the inverse.
func split(body raft.Body) (kind uint8, fields any, entries []raft.Entry) {
	switch b := body.(type) {
	case raft.Append:
		return frameAppend, appendFields{Prev: b.Prev, Commit: b.Commit}, b.Entries
	case raft.RepairReply:
		return frameRepairReply, repairReplyFields{First: b.First}, b.Entries
	case raft.VoteRequest:
		kind = frameVoteRequest
	case raft.VoteReply:
		kind = frameVoteReply
	case raft.AppendReply:
		kind = frameAppendReply
	case raft.Heartbeat:
		kind = frameHeartbeat
	case raft.HeartbeatReply:
		kind = frameHeartbeatReply
	case raft.TimeoutNow:
		kind = frameTimeoutNow
	case raft.Forward:
		kind = frameForward
	case raft.ForwardRefused:
		kind = frameForwardRefused
	case raft.ReadRequest:
		kind = frameReadRequest
	case raft.ReadReply:
		kind = frameReadReply
	case raft.NotMember:
		kind = frameNotMember
	case raft.RepairRequest:
		kind = frameRepairRequest
	case raft.SnapshotRequest:
		kind = frameSnapshotRequest
	}
	return kind, body, nil
}

// decoder decodes frames as messages.
type decoder struct {
	dec      *codec.Decoder
	envelope envelope // a field, to avoid an allocation for each message
}

func newDecoder() *decoder { return &decoder{dec: codec.NewDecoderBytes(nil, handle())} }

// reset drops the decoder's reference to the last frame. It passes an empty slice because the library ignores nil.
func (d *decoder) reset() { d.dec.ResetBytes([]byte{}) }

// message decodes the body of a frame. known is false if this version has no Raft message of that kind. Errors match
// ErrFrame.
func (d *decoder) message(kind uint8, body []byte) (m raft.Message, known bool, err error) {
	if kind < frameVoteRequest || kind > frameSnapshotRequest {
		return raft.Message{}, false, nil
	}
	m, err = d.decode(kind, body)
	if err != nil {
		return raft.Message{}, false, fmt.Errorf("%w of kind %d: %w", ErrFrame, kind, err)
	}
	return m, true, nil
}

func (d *decoder) decode(kind uint8, body []byte) (raft.Message, error) {
	packed, entries, err := measure(kind, body)
	if err != nil {
		return raft.Message{}, err
	}

	d.dec.ResetBytes(packed)
	d.envelope = envelope{} // the library does not clear fields that are missing from a short array
	if err := d.dec.Decode(&d.envelope); err != nil {
		return raft.Message{}, err
	}

	m := raft.Message{
		Term:            d.envelope.Term,
		FromIncarnation: d.envelope.FromIncarnation,
		ToIncarnation:   d.envelope.ToIncarnation,
	}
	m.Body, err = d.join(kind, entries)
	return m, err
}

// join decodes the fields that follow the envelope, and adds the entries if the kind has any.
func (d *decoder) join(kind uint8, entries []byte) (raft.Body, error) {
	switch kind {
	case frameAppend:
		fields, all, err := decodeWithEntries[appendFields](d, entries)
		return raft.Append{Prev: fields.Prev, Commit: fields.Commit, Entries: all}, err
	case frameRepairReply:
		fields, all, err := decodeWithEntries[repairReplyFields](d, entries)
		return raft.RepairReply{First: fields.First, Entries: all}, err
	case frameVoteRequest:
		return decodeFields[raft.VoteRequest](d)
	case frameVoteReply:
		return decodeFields[raft.VoteReply](d)
	case frameAppendReply:
		return decodeFields[raft.AppendReply](d)
	case frameHeartbeat:
		return decodeFields[raft.Heartbeat](d)
	case frameHeartbeatReply:
		return decodeFields[raft.HeartbeatReply](d)
	case frameTimeoutNow:
		return decodeFields[raft.TimeoutNow](d)
	case frameForward:
		return decodeFields[raft.Forward](d)
	case frameForwardRefused:
		return decodeFields[raft.ForwardRefused](d)
	case frameReadRequest:
		return decodeFields[raft.ReadRequest](d)
	case frameReadReply:
		return decodeFields[raft.ReadReply](d)
	case frameNotMember:
		return decodeFields[raft.NotMember](d)
	case frameRepairRequest:
		return decodeFields[raft.RepairRequest](d)
	}
	return decodeFields[raft.SnapshotRequest](d)
}

func decodeFields[T any](d *decoder) (fields T, err error) {
	err = d.dec.Decode(&fields)
	return fields, err
}

// decodeWithEntries decodes the message's fields from d, and its entries from b. The entries' payloads alias b.
func decodeWithEntries[T any](d *decoder, b []byte) (fields T, entries []raft.Entry, err error) {
	fields, err = decodeFields[T](d)
	if err != nil || len(b) == 0 {
		return fields, nil, err
	}

	entries = make([]raft.Entry, 0, countEntries(b))
	for len(b) > 0 {
		e, rest, err := raft.DecodeEntry(b)
		if err != nil {
			return fields, nil, err
		}
		entries = append(entries, e)
		b = rest
	}
	return fields, entries, nil
}

// countEntries returns the number of entries in b. It reads only the payload length at the start of each entry.
func countEntries(b []byte) (n int) {
	for ; len(b) >= raft.EntryHeaderSize; n++ {
		size := uint64(raft.EntryHeaderSize) + uint64(binary.LittleEndian.Uint32(b))
		b = b[min(size, uint64(len(b))):]
	}
	return n
}
