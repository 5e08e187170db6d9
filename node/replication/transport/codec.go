package transport

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"raftsman.dev/node/raft"
)

// The body of a message's frame has three parts. msgpack encodes a struct as the array of its fields, in the order of
// their declaration, so the types of package raft are the format:
//
//	message    Term 3, FromIncarnation 1, ToIncarnation 2, Append{Prev: 7@2, Commit: 6, Entries: 8@3 9@3}
//
//	envelope   [3, 1, 2]
//	fields     [[7, 2], 6]
//	entries    8@3 9@3, encoded as in the log
//
// Entries bypass msgpack because they are most of the bytes. The library would copy each payload. raft.DecodeEntry
// leaves the payload in the frame, and verifies the checksum that the entry has had since the leader appended it.

// envelope holds the fields that all messages have. Sender and receiver are known from the handshake.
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
	// measure has checked all lengths, so each slice may be allocated at once. Growing in steps would take more memory.
	h.MaxInitLen = maxFrame
	return h
}

// encoder encodes messages as frames in one buffer.
type encoder struct {
	buf      bytes.Buffer
	enc      *codec.Encoder
	envelope envelope // a local variable would be allocated for each message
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

// split returns the parts of a message's frame. The kind is 0 if there is no such frame. decoder.join is the inverse.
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
	envelope envelope // as in encoder
}

func newDecoder() *decoder { return &decoder{dec: codec.NewDecoderBytes(nil, handle())} }

// reset drops the reference to the last frame. The library ignores a reset to nil.
func (d *decoder) reset() { d.dec.ResetBytes([]byte{}) }

// message decodes the body of a frame. known is false for a kind that is no message in this version. Errors match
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
	d.envelope = envelope{} // the library does not clear the fields that a short array lacks
	if err := d.dec.Decode(&d.envelope); err != nil {
		return raft.Message{}, err
	}

	m := raft.Message{Term: d.envelope.Term, FromIncarnation: d.envelope.FromIncarnation, ToIncarnation: d.envelope.ToIncarnation}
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

// decodeWithEntries decodes the fields, and then the entries in b. Their payloads alias b.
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

// countEntries returns the number of entries in b. It reads only the length of the payload, with which each begins.
func countEntries(b []byte) (n int) {
	for ; len(b) >= raft.EntryHeaderSize; n++ {
		size := uint64(raft.EntryHeaderSize) + uint64(binary.LittleEndian.Uint32(b))
		b = b[min(size, uint64(len(b))):]
	}
	return n
}
