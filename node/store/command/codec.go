package command

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/version"
)

// This file encodes and decodes commands in the format that the package doc describes. The constants below are part of
// that format, and must not change.
//
// A codec.Decoder remembers its first failure, including a failed Require, and returns zero values from then on, so it
// is checked only once, at the end. codec.Flags packs its arguments into one byte, starting at the lowest bit, and
// Decoder.Flags reads such a byte and takes the mask of the valid bits.

// Limits of the encoding.
const (
	maxNesting = 256
	maxListed  = 1 << 16
	// maxExpansion is the maximum compression ratio of a value in the log. The log's queues are limited by entry size,
	// so an entry's size must bound the memory and work needed to apply it.
	maxExpansion = 16
)

// flagTime is added to the kind of a command if a time follows the kind.
const flagTime = 128

// The kinds of operations in a transaction.
const (
	opRange  = 1
	opPut    = 2
	opDelete = 3
	opTxn    = 4
)

// The flags of a put or delete, followed by the flags of a range.
const (
	flagPrevKV      = 1
	flagIgnoreValue = 2
	flagIgnoreLease = 4
	flagCompressed  = 8

	flagKeysOnly  = 1
	flagCountOnly = 2
)

// encodedValue returns the value as it appears in the log, which may be compressed.
func (p *PutRequest) encodedValue() []byte {
	if p.compressed != nil {
		return p.compressed
	}
	return p.Value
}

// AppendTo appends the encoded command to dst. The command must pass Check.
func (c *Command) AppendTo(dst []byte) []byte {
	if dst == nil {
		dst = make([]byte, 0, 64+len(c.Caller.Name)+c.Txn.size())
	}

	dst = AppendVersion(dst, max(c.Version, version.First))
	dst = binary.AppendUvarint(dst, c.ID.Origin)
	dst = binary.AppendUvarint(dst, c.ID.Incarnation)
	dst = binary.AppendUvarint(dst, c.ID.Seq)
	dst = binary.AppendUvarint(dst, c.Floor)
	dst = codec.AppendText(dst, c.Caller.Name)
	dst = binary.AppendUvarint(dst, c.Caller.Number)
	dst = c.Limits.append(dst)

	kind := c.Kind()
	if c.Time > 0 && c.Version >= version.RevisionTimes {
		dst = binary.AppendUvarint(append(dst, byte(kind)|flagTime), uint64(c.Time))
	} else {
		dst = append(dst, byte(kind))
	}

	switch kind {
	case KindTxn:
		dst = appendTxn(dst, &c.Txn)
	case KindOpen: // has no fields
	case KindCompact:
		dst = binary.AppendVarint(dst, int64(c.Compact.Revision))
	case KindGrant:
		dst = binary.AppendVarint(dst, c.Grant.ID)
		dst = binary.AppendVarint(dst, c.Grant.TTL)
	case KindRevoke:
		dst = appendRevocation(dst, c.Revoke)
	case KindCheckpoint:
		dst = appendCheckpoint(dst, c.Checkpoint)
	case KindAuth:
		dst = c.Auth.AppendTo(dst)
	case KindAlarm:
		dst = append(c.Alarm.append(dst), codec.Flags(c.Alarm.Active))
	case KindVersions:
		dst = AppendMemberVersions(dst, c.Versions.Members)
		dst = append(dst, codec.Flags(c.Versions.Raise))
	case KindRole:
		dst = c.Role.AppendTo(dst)
	case KindReplay:
		dst = c.Replay.append(dst)
	}
	return dst
}

func (l *Limits) append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(l.Work))
	b = append(b, codec.Flags(l.FreePass))
	b = binary.AppendUvarint(b, uint64(l.ResponseBytes))
	return binary.AppendUvarint(b, uint64(l.Leases))
}

func decodeLimits(d *codec.Decoder) Limits {
	number := func() int {
		n := d.Uvarint()
		d.Require(n <= math.MaxInt)
		return int(n)
	}
	return Limits{
		Work:          number(),
		FreePass:      d.Flags(1) != 0,
		ResponseBytes: number(),
		Leases:        number(),
	}
}

func appendRevocation(b []byte, r *Revocation) []byte {
	b = binary.AppendUvarint(b, r.Term)
	b = binary.AppendUvarint(b, r.AppliedIndex)
	b = binary.AppendUvarint(b, uint64(len(r.Leases)))
	for _, id := range r.Leases {
		b = binary.AppendVarint(b, id)
	}
	return b
}

func appendCheckpoint(b []byte, c *Checkpoint) []byte {
	b = binary.AppendUvarint(b, c.Term)
	b = binary.AppendUvarint(b, c.AppliedIndex)
	b = binary.AppendUvarint(b, uint64(len(c.Leases)))
	for _, l := range c.Leases {
		b = binary.AppendVarint(b, l.ID)
		b = binary.AppendVarint(b, l.RemainingTTL)
	}
	return b
}

// size estimates the bytes of keys and values, so that most commands are encoded in one allocation.
func (t *Txn) size() int {
	const overhead = 24
	n := 0
	for i := range t.Compares {
		n += len(t.Compares[i].Key) + overhead
	}

	t.All(func(op *Op) bool {
		switch {
		case op.Put != nil:
			n += len(op.Put.Key) + len(op.Put.encodedValue()) + overhead
		case op.Range != nil:
			n += len(op.Range.Key) + overhead
		}
		return true
	})
	return n
}

func appendTxn(b []byte, t *Txn) []byte {
	b = binary.AppendUvarint(b, uint64(len(t.Compares)))
	for i := range t.Compares {
		c := &t.Compares[i]
		b = append(b, byte(c.Target), byte(c.Result))
		b = codec.AppendBytes(b, c.Key)
		b = codec.AppendBytes(b, c.End)
		b = binary.AppendVarint(b, c.Number)
		b = codec.AppendBytes(b, c.Value)
	}
	b = appendOps(b, t.Success)
	return appendOps(b, t.Failure)
}

func appendOps(b []byte, ops []Op) []byte {
	b = binary.AppendUvarint(b, uint64(len(ops)))
	for i := range ops {
		op := &ops[i]
		switch {
		case op.Range != nil:
			b = appendRange(append(b, opRange), op.Range)
		case op.Put != nil:
			p := op.Put
			b = append(b, opPut, codec.Flags(p.PrevKV, p.IgnoreValue, p.IgnoreLease, p.compressed != nil))
			b = codec.AppendBytes(b, p.Key)
			b = codec.AppendBytes(b, p.encodedValue())
			b = binary.AppendVarint(b, p.Lease)
		case op.Delete != nil:
			b = append(b, opDelete, codec.Flags(op.Delete.PrevKV))
			b = codec.AppendBytes(b, op.Delete.Key)
			b = codec.AppendBytes(b, op.Delete.End)
		case op.Txn != nil:
			b = appendTxn(append(b, opTxn), op.Txn)
		}
	}
	return b
}

func appendRange(b []byte, r *RangeRequest) []byte {
	b = append(b, codec.Flags(r.KeysOnly, r.CountOnly), byte(r.Order), byte(r.Target))
	b = codec.AppendBytes(b, r.Key)
	b = codec.AppendBytes(b, r.End)
	b = binary.AppendVarint(b, r.Limit)
	for _, v := range []Revision{r.Revision, r.MinMod, r.MaxMod, r.MinCreate, r.MaxCreate} {
		b = binary.AppendVarint(b, int64(v))
	}
	return b
}

// IDOf returns the ID of an encoded command, or the zero ID if b is not a command.
func IDOf(b []byte) ID {
	d := codec.NewDecoder(b)
	DecodeVersion(&d)
	id := decodeID(&d)
	if d.Failed() {
		return ID{}
	}
	return id
}

// LeasesRevokedBy returns the leases that an encoded command revokes, or nil. It decodes only the header of any other
// command.
func LeasesRevokedBy(b []byte) []int64 {
	d := codec.NewDecoder(b)
	DecodeVersion(&d)
	decodeID(&d)
	d.Uvarint() // the floor
	d.Bytes()   // the caller's name
	d.Uvarint() // the caller's number
	decodeLimits(&d)
	if Kind(d.Byte()&^flagTime) != KindRevoke {
		return nil
	}

	c, err := Decode(b)
	if err != nil {
		return nil
	}
	return c.Revoke.Leases
}

func decodeID(d *codec.Decoder) ID {
	return ID{Origin: d.Uvarint(), Incarnation: d.Uvarint(), Seq: d.Uvarint()}
}

// Decode decodes a command that AppendTo encoded. Keys and uncompressed values alias b. Errors match
// ErrMalformed.
func Decode(b []byte) (Command, error) { return new(Decoder).Decode(b) }

// Decoder decodes a series of commands, and reuses the memory of their decompressed values for the next series. The
// zero value is ready for use.
type Decoder struct {
	values []byte
	used   int // size of the values since Reset; those that did not fit were allocated separately
}

// maxDecoderBytes limits the memory that a Decoder keeps.
const maxDecoderBytes = 1 << 20

// Decode is like the function Decode, but the values of the result are valid only until Reset.
func (d *Decoder) Decode(b []byte) (Command, error) {
	return decodeCommand(b, func(p *PutRequest) bool {
		free := d.values[min(d.used, len(d.values)):]
		value, ok := DecompressValue(free, p.compressed, maxExpansion*len(p.compressed))
		p.Value = slices.Clip(value)
		d.used += len(value)
		return ok
	})
}

// Reset ends a series.
func (d *Decoder) Reset() {
	if len(d.values) < min(d.used, maxDecoderBytes) {
		d.values = make([]byte, min(2*d.used, maxDecoderBytes))
	}
	d.used = 0
}

// Checker validates encoded commands, and needs memory for only one decompressed value. The zero value is ready for
// use.
type Checker struct{ value []byte }

// Check returns the ID of the encoded command b, or the error that CheckVersion or Decode would return.
func (k *Checker) Check(b []byte, supported version.Range) (ID, error) {
	if err := CheckVersion(b, supported); err != nil {
		return ID{}, err
	}

	c, err := decodeCommand(b, func(p *PutRequest) (ok bool) {
		k.value, ok = DecompressValue(k.value, p.compressed, maxExpansion*len(p.compressed))
		return ok
	})
	return c.ID, err
}

// decodeCommand decodes b, and calls expand for each put with a compressed value. expand reports whether the value is
// valid.
func decodeCommand(b []byte, expand func(*PutRequest) bool) (Command, error) {
	d := codec.NewDecoder(b)
	c := Command{
		Version: DecodeVersion(&d),
		ID:      decodeID(&d),
		Floor:   d.Uvarint(),
		Caller:  auth.Caller{Name: d.Text(), Number: d.Uvarint()},
		Limits:  decodeLimits(&d),
	}
	c.decodeBody(&d)

	valid := func(op *Op) bool { return op.Put == nil || op.Put.compressed == nil || expand(op.Put) }
	if !d.Done() || !c.Txn.All(valid) {
		return Command{}, fmt.Errorf("command of %d bytes: %w", len(b), ErrMalformed)
	}
	return c, nil
}

// decodeBody decodes the kind of a command, its time, and the part that depends on the kind.
func (c *Command) decodeBody(d *codec.Decoder) {
	flaggedKind := d.Byte()
	if flaggedKind&flagTime != 0 {
		c.Time = int64(d.Uvarint())
		d.Require(c.Time > 0 && c.Version >= version.RevisionTimes)
	}

	kind := Kind(flaggedKind &^ flagTime)
	if !kind.existsAt(c.Version) {
		d.Fail()
		return
	}

	switch kind {
	case KindTxn:
		c.Txn = decodeTxn(d, 0)
	case KindOpen:
		c.Open = true
	case KindCompact:
		c.Compact = &Compaction{Revision: Revision(d.Varint())}
	case KindGrant:
		c.Grant = &Lease{ID: d.Varint(), TTL: d.Varint()}
	case KindRevoke:
		c.Revoke = decodeRevocation(d)
	case KindCheckpoint:
		c.Checkpoint = decodeCheckpoint(d)
	case KindAuth:
		change, ok := auth.DecodeChange(d.Rest())
		d.Require(ok)
		c.Auth = change
	case KindAlarm:
		c.Alarm = &AlarmChange{Alarm: decodeAlarm(d), Active: d.Flags(1) != 0}
	case KindVersions:
		c.Versions = &VersionChange{Members: DecodeMemberVersions(d), Raise: d.Flags(1) != 0}
	case KindRole:
		c.Role = new(DecodeRoleRequest(d))
	case KindReplay:
		c.Replay = decodeReplay(d)
	}
}

func decodeRevocation(d *codec.Decoder) *Revocation {
	r := &Revocation{Term: d.Uvarint(), AppliedIndex: d.Uvarint()}
	for n := d.Count(maxListed); n > 0 && !d.Failed(); n-- {
		r.Leases = append(r.Leases, d.Varint())
	}
	return r
}

func decodeCheckpoint(d *codec.Decoder) *Checkpoint {
	c := &Checkpoint{Term: d.Uvarint(), AppliedIndex: d.Uvarint()}
	for n := d.Count(maxListed); n > 0 && !d.Failed(); n-- {
		c.Leases = append(c.Leases, Lease{ID: d.Varint(), RemainingTTL: d.Varint()})
	}
	return c
}

func decodeTxn(d *codec.Decoder, depth int) Txn {
	var t Txn
	if depth > maxNesting {
		d.Fail()
		return t
	}

	for n := d.Count(maxListed); n > 0 && !d.Failed(); n-- {
		t.Compares = append(t.Compares, decodeCompare(d))
	}
	t.Success = decodeOps(d, depth)
	t.Failure = decodeOps(d, depth)
	return t
}

func decodeCompare(d *codec.Decoder) Compare {
	c := Compare{
		Target: CompareTarget(d.Byte()),
		Result: CompareResult(d.Byte()),
		Key:    d.Bytes(),
		End:    d.Bytes(),
		Number: d.Varint(),
		Value:  d.Bytes(),
	}
	d.Require(c.known())
	return c
}

func decodeOps(d *codec.Decoder, depth int) []Op {
	n := d.Count(maxListed)
	if n == 0 {
		return nil
	}

	ops := make([]Op, 0, min(n, 128))
	for ; n > 0 && !d.Failed(); n-- {
		switch d.Byte() {
		case opRange:
			ops = append(ops, Op{Range: decodeRange(d)})
		case opPut:
			ops = append(ops, Op{Put: decodePut(d)})
		case opDelete:
			ops = append(ops, Op{Delete: decodeDelete(d)})
		case opTxn:
			t := decodeTxn(d, depth+1)
			ops = append(ops, Op{Txn: &t})
		default:
			d.Fail()
		}
	}
	return ops
}

func decodePut(d *codec.Decoder) *PutRequest {
	f := d.Flags(flagPrevKV | flagIgnoreValue | flagIgnoreLease | flagCompressed)
	p := &PutRequest{
		PrevKV:      f&flagPrevKV != 0,
		IgnoreValue: f&flagIgnoreValue != 0,
		IgnoreLease: f&flagIgnoreLease != 0,
		Key:         d.Bytes(),
		Value:       d.Bytes(),
		Lease:       d.Varint(),
	}

	if f&flagCompressed != 0 {
		d.Require(len(p.Value) > 0)
		p.compressed, p.Value = p.Value, nil
	}
	return p
}

func decodeDelete(d *codec.Decoder) *DeleteRequest {
	return &DeleteRequest{PrevKV: d.Flags(flagPrevKV) != 0, Key: d.Bytes(), End: d.Bytes()}
}

func decodeRange(d *codec.Decoder) *RangeRequest {
	f := d.Flags(flagKeysOnly | flagCountOnly)
	r := &RangeRequest{
		KeysOnly:  f&flagKeysOnly != 0,
		CountOnly: f&flagCountOnly != 0,
		Order:     SortOrder(d.Byte()),
		Target:    SortTarget(d.Byte()),
		Key:       d.Bytes(),
		End:       d.Bytes(),
		Limit:     d.Varint(),
		Revision:  Revision(d.Varint()),
		MinMod:    Revision(d.Varint()),
		MaxMod:    Revision(d.Varint()),
		MinCreate: Revision(d.Varint()),
		MaxCreate: Revision(d.Varint()),
	}

	d.Require(r.known())
	return r
}
