package transport

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"raftsman.dev/node/raft"
)

const (
	frameHeader = 12
	maxFrame    = 64 << 20
	// bodyStepBytes is how much of a body is allocated before it has arrived, and so what a wrong length can cost. A
	// frame with a request of the default maximum size fits, so it is not copied while it grows.
	bodyStepBytes = 2 << 20
)

// The kinds of frames, frozen.
const (
	frameVoteRequest uint8 = iota + 1
	frameVoteReply
	frameAppend
	frameAppendReply
	frameHeartbeat
	frameHeartbeatReply
	frameTimeoutNow
	frameForward
	frameForwardRefused
	frameReadRequest
	frameReadReply
	frameNotMember
	frameRepairRequest
	frameRepairReply
	frameSnapshotRequest
	framePing
	framePong
)

// ErrFrame: the bytes are not a valid frame.
var ErrFrame = errors.New("malformed frame")

// envelope is the body of every frame: a msgpack array of these fields. The package documentation lists their content
// for each kind.
type envelope struct {
	//lint:ignore U1000 the library reads this tag: it makes the body an array
	_struct  bool `codec:",toarray"`
	Term     uint64
	FromBoot uint64
	ToBoot   uint64
	A, B, C  uint64 // integers, depending on the kind
	Flags    uint8
	Raw      rawBytes // encoded entries, or one flag byte for each proposal
	Refs     []uint64 // references of proposals, or index and checksum of the state
	Payloads [][]byte
}

// rawBytes is a byte string that aliases the body from which it is decoded. The library would copy a plain []byte.
type rawBytes []byte

// MarshalBinary implements encoding.BinaryMarshaler, without which the library does not call UnmarshalBinary.
func (r *rawBytes) MarshalBinary() ([]byte, error) { return *r, nil }

// UnmarshalBinary keeps its argument, which is a part of the body. No body is reused.
func (r *rawBytes) UnmarshalBinary(b []byte) error {
	*r = b
	return nil
}

// encoder encodes messages as frames in one buffer.
type encoder struct {
	buf      bytes.Buffer
	enc      *codec.Encoder
	env      envelope
	raw      []byte
	refs     []uint64
	payloads [][]byte
}

func newEncoder() *encoder {
	e := &encoder{}
	e.enc = codec.NewEncoder(&e.buf, handle())
	return e
}

func handle() *codec.MsgpackHandle {
	h := &codec.MsgpackHandle{}
	h.WriteExt = true
	return h
}

// add appends the frame of a message. If the message cannot be encoded, it returns an error and appends nothing.
func (e *encoder) add(m raft.Message) error {
	start := e.buf.Len()
	kind, err := e.fill(m)
	if err != nil {
		return err
	}

	e.buf.Write(make([]byte, frameHeader))
	if err := e.enc.Encode(&e.env); err != nil {
		e.buf.Truncate(start)
		return fmt.Errorf("encode %T: %w", m.Body, err)
	}

	b := e.buf.Bytes()[start:]
	if len(b)-frameHeader > maxFrame {
		e.buf.Truncate(start)
		return fmt.Errorf("%T of %d bytes exceeds the maximum of %d: %w", m.Body, len(b), maxFrame, ErrFrame)
	}

	binary.LittleEndian.PutUint32(b, uint32(len(b)-frameHeader))
	b[4] = kind
	binary.LittleEndian.PutUint32(b[8:], frameSum(b[:8], b[frameHeader:]))
	return nil
}

func frameSum(head, body []byte) uint32 {
	return crc32.Update(crc32.Checksum(head, castagnoli()), castagnoli(), body)
}

func packFlags(flags ...bool) uint8 {
	var f uint8
	for i, set := range flags {
		if set {
			f |= 1 << i
		}
	}
	return f
}

func (e *encoder) fill(m raft.Message) (kind uint8, err error) {
	v := &e.env
	*v = envelope{Term: uint64(m.Term), FromBoot: uint64(m.FromBoot), ToBoot: uint64(m.ToBoot)}
	switch b := m.Body.(type) {
	case raft.VoteRequest:
		v.Flags = packFlags(b.Pre, b.Transfer)
		v.A = b.Campaign
		v.B = uint64(b.Last.Index)
		v.C = uint64(b.Last.Term)
		return frameVoteRequest, nil
	case raft.VoteReply:
		v.Flags, v.A = packFlags(b.Pre, b.Granted), b.Campaign
		return frameVoteReply, nil
	case raft.Append:
		v.A = uint64(b.Prev.Index)
		v.B = uint64(b.Prev.Term)
		v.C = uint64(b.Commit)
		v.Raw = e.entries(b.Entries)
		return frameAppend, nil
	case raft.AppendReply:
		v.Flags = packFlags(b.Rejected)
		v.A = uint64(b.Match)
		v.B = uint64(b.Hint.Index)
		v.C = uint64(b.Hint.Term)
		return frameAppendReply, nil
	case raft.Heartbeat:
		v.Flags = packFlags(b.Space.Low, b.Space.Out, b.Diverged, b.NoReply)
		v.A = uint64(b.Commit)
		v.B = b.Read
		v.C = uint64(b.Replicated)
		e.fillStateHash(b.StateHash)
		return frameHeartbeat, nil
	case raft.HeartbeatReply:
		v.Flags, v.A = packFlags(b.Space.Low, b.Space.Out), b.Read
		v.B = uint64(b.Delay)
		e.fillStateHash(b.StateHash)
		return frameHeartbeatReply, nil
	case raft.TimeoutNow:
		return frameTimeoutNow, nil
	}

	if kind := e.fillRepair(m.Body); kind != 0 {
		return kind, nil
	}
	return e.fillRequest(m.Body)
}

// entries encodes entries one after another.
func (e *encoder) entries(entries []raft.Entry) []byte {
	e.raw = e.raw[:0]
	for i := range entries {
		e.raw = entries[i].AppendTo(e.raw)
	}
	return e.raw
}

// fillStateHash sets the index and checksum of the state, if there is one.
func (e *encoder) fillStateHash(p raft.StateHash) {
	if p.Index != 0 {
		e.refs = append(e.refs[:0], uint64(p.Index), uint64(p.Sum))
		e.env.Refs = e.refs
	}
}

// fillRequest encodes messages that carry requests of clients, and their answers.
func (e *encoder) fillRequest(body raft.Body) (kind uint8, err error) {
	v := &e.env
	switch b := body.(type) {
	case raft.Forward:
		e.refs = e.refs[:0]
		e.payloads = e.payloads[:0]
		e.raw = e.raw[:0]
		for _, p := range b.Proposals {
			e.refs = append(e.refs, p.Ref)
			e.payloads = append(e.payloads, p.Payload)
			e.raw = append(e.raw, packFlags(p.Grows, p.Repairs))
		}
		v.Refs = e.refs
		v.Payloads = e.payloads
		v.Raw = e.raw
		return frameForward, nil
	case raft.ForwardRefused:
		v.A, v.Refs = uint64(b.Reason), b.Refs
		return frameForwardRefused, nil
	case raft.ReadRequest:
		v.A = b.Ref
		return frameReadRequest, nil
	case raft.ReadReply:
		v.A = b.Ref
		v.B = uint64(b.Index)
		v.C = uint64(b.Reason)
		return frameReadReply, nil
	case raft.NotMember:
		v.A = uint64(b.Config)
		return frameNotMember, nil
	}
	return 0, fmt.Errorf("%T cannot be sent to another member: %w", body, ErrFrame)
}

// readFrame reads one frame. The body is newly allocated, and the message may keep it.
func readFrame(r io.Reader) (kind uint8, body []byte, err error) {
	var head [frameHeader]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, nil, err
	}

	n := binary.LittleEndian.Uint32(head[:])
	if n > maxFrame {
		return 0, nil, fmt.Errorf("frame has a length of %d bytes, the maximum is %d: %w", n, maxFrame, ErrFrame)
	}

	for len(body) < int(n) {
		at := len(body)
		body = append(body, make([]byte, min(int(n)-at, bodyStepBytes))...)
		if _, err := io.ReadFull(r, body[at:]); err != nil {
			return 0, nil, err
		}
	}

	if binary.LittleEndian.Uint32(head[8:]) != frameSum(head[:8], body) {
		return 0, nil, fmt.Errorf("checksum of a frame of kind %d does not match: %w", head[4], ErrFrame)
	}
	return head[4], body, nil
}

// decoder decodes frames as messages.
type decoder struct {
	dec    *codec.Decoder
	handle *codec.MsgpackHandle
	env    envelope
}

func newDecoder() *decoder {
	h := handle()
	return &decoder{dec: codec.NewDecoderBytes(nil, h), handle: h}
}

// reset drops the references to the last frame.
func (d *decoder) reset() {
	d.env = envelope{}
	d.dec.ResetBytes([]byte{})
}

// message decodes the body of a frame. known is false for a kind that this version does not support.
func (d *decoder) message(kind uint8, body []byte) (m raft.Message, known bool, err error) {
	if kind < frameVoteRequest || kind > frameSnapshotRequest {
		return raft.Message{}, false, nil
	}
	if err := measure(body); err != nil {
		return raft.Message{}, false, fmt.Errorf("frame of kind %d: %w", kind, err)
	}

	d.env = envelope{}
	// Limits what the codec allocates for a list before it has read the elements.
	d.handle.MaxInitLen = max(1, len(body))
	d.dec.ResetBytes(body)
	if err := d.decode(); err != nil {
		return raft.Message{}, false, fmt.Errorf("frame of kind %d: %w: %w", kind, ErrFrame, err)
	}

	v := &d.env
	m = raft.Message{Term: raft.Term(v.Term), FromBoot: raft.Boot(v.FromBoot), ToBoot: raft.Boot(v.ToBoot)}
	m.Body, err = d.body(kind)
	return m, true, err
}

// decode decodes the body. The codec panics on some invalid bodies, and decode returns these panics as errors.
func (d *decoder) decode() (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("invalid msgpack: %v", r)
		}
	}()
	return d.dec.Decode(&d.env)
}

func (d *decoder) body(kind uint8) (raft.Body, error) {
	v := &d.env
	first, second := v.Flags&1 != 0, v.Flags&2 != 0
	switch kind {
	case frameVoteRequest:
		return raft.VoteRequest{
			Pre:      first,
			Transfer: second,
			Campaign: v.A,
			Last:     raft.Position{Index: raft.Index(v.B), Term: raft.Term(v.C)},
		}, nil
	case frameVoteReply:
		return raft.VoteReply{Pre: first, Granted: second, Campaign: v.A}, nil
	case frameAppend:
		return d.append()
	case frameAppendReply:
		return raft.AppendReply{
			Rejected: first,
			Match:    raft.Index(v.A),
			Hint:     raft.Position{Index: raft.Index(v.B), Term: raft.Term(v.C)},
		}, nil
	case frameHeartbeat:
		p, err := d.stateHash()
		return raft.Heartbeat{
			Commit:     raft.Index(v.A),
			Read:       v.B,
			Space:      raft.Space{Low: first, Out: second},
			StateHash:  p,
			Diverged:   v.Flags&4 != 0,
			NoReply:    v.Flags&8 != 0,
			Replicated: raft.Index(v.C),
		}, err
	case frameHeartbeatReply:
		p, err := d.stateHash()
		return raft.HeartbeatReply{
			Read:      v.A,
			Space:     raft.Space{Low: first, Out: second},
			StateHash: p,
			Delay:     int(v.B),
		}, err
	case frameTimeoutNow:
		return raft.TimeoutNow{}, nil
	case frameForward:
		return d.forward()
	case frameForwardRefused:
		return raft.ForwardRefused{Refs: v.Refs, Reason: raft.Refusal(v.A)}, nil
	case frameReadRequest:
		return raft.ReadRequest{Ref: v.A}, nil
	case frameReadReply:
		return raft.ReadReply{Ref: v.A, Index: raft.Index(v.B), Reason: raft.Refusal(v.C)}, nil
	case frameNotMember:
		return raft.NotMember{Config: raft.Index(v.A)}, nil
	}

	return d.repair(kind)
}

func (d *decoder) stateHash() (raft.StateHash, error) {
	refs := d.env.Refs
	switch {
	case len(refs) == 0:
		return raft.StateHash{}, nil
	case len(refs) == 2 && refs[1] <= math.MaxUint32:
		return raft.StateHash{Index: raft.Index(refs[0]), Sum: uint32(refs[1])}, nil
	}
	return raft.StateHash{}, fmt.Errorf("state checksum with %d integers: %w", len(d.env.Refs), ErrFrame)
}

func (d *decoder) append() (raft.Body, error) {
	v := &d.env
	entries, err := d.entries()
	if err != nil {
		return nil, fmt.Errorf("append: %w: %w", ErrFrame, err)
	}
	return raft.Append{
		Prev:    raft.Position{Index: raft.Index(v.A), Term: raft.Term(v.B)},
		Commit:  raft.Index(v.C),
		Entries: entries,
	}, nil
}

// entries decodes the entries in Raw and verifies the checksum of each.
func (d *decoder) entries() (entries []raft.Entry, err error) {
	if n := countEntries(d.env.Raw); n > 0 {
		entries = make([]raft.Entry, 0, n)
	}
	for b := d.env.Raw; len(b) > 0; {
		e, rest, err := raft.DecodeEntry(b)
		if err != nil {
			return nil, err
		}
		entries, b = append(entries, e), rest
	}
	return entries, nil
}

func (d *decoder) forward() (raft.Body, error) {
	v := &d.env
	if len(v.Refs) != len(v.Payloads) || len(v.Refs) != len(v.Raw) {
		return nil, fmt.Errorf("forward with %d references, %d payloads and %d flags: %w",
			len(v.Refs), len(v.Payloads), len(v.Raw), ErrFrame)
	}
	f := raft.Forward{Proposals: make([]raft.Proposal, len(v.Refs))}
	for i := range v.Refs {
		f.Proposals[i] = raft.Proposal{
			Ref:     v.Refs[i],
			Grows:   v.Raw[i]&1 != 0,
			Repairs: v.Raw[i]&2 != 0,
			Payload: v.Payloads[i],
		}
	}
	return f, nil
}
