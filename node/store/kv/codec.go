package kv

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/limit"
)

// Limits and constants of the encoded command (see the package doc). Frozen.
const (
	commandVersion = 6
	maxNesting     = 256
	maxListed      = 1 << 16
	// maxExpansion is how many times as large as in the log a value may be. The queues of the log are limited by the
	// size of their entries, which must therefore bound the memory and the work of applying them.
	maxExpansion = 16
)

// The kinds of commands. Frozen.
const (
	kindTxn        = 0
	kindOpen       = 1
	kindCompact    = 2
	kindGrant      = 3
	kindRevoke     = 4
	kindCheckpoint = 5
	kindAuth       = 6
	kindAlarm      = 7
)

// The kinds of operations in a transaction. Frozen.
const (
	opRange  = 1
	opPut    = 2
	opDelete = 3
	opTxn    = 4
)

// The flags of a put and a delete, and those of a range. Frozen.
const (
	flagPrevKV      = 1
	flagIgnoreValue = 2
	flagIgnoreLease = 4
	flagCompressed  = 8

	flagKeysOnly  = 1
	flagCountOnly = 2
)

// Check returns an error that matches ErrMalformed if the command must not be proposed, because members could not
// decode it. For a transaction it may also return the other errors of Txn.Check.
func (c *Command) Check() error {
	kinds := countTrue(c.Open, c.Compact != nil, c.Grant != nil, c.Revoke != nil, c.Checkpoint != nil, c.Auth != nil,
		c.Alarm != nil)
	if kinds > 1 {
		return fmt.Errorf("command of %d kinds at once: %w", kinds, ErrMalformed)
	}
	if min(c.Limits.Work, c.Limits.ResponseBytes, c.Limits.Leases) < 0 {
		return fmt.Errorf("command with a negative limit: %w", ErrMalformed)
	}

	switch c.kind() {
	case kindTxn:
		return c.Txn.Check()
	case kindRevoke:
		return checkLeaseCount(len(c.Revoke.Leases))
	case kindCheckpoint:
		return checkLeaseCount(len(c.Checkpoint.Leases))
	case kindAuth:
		if _, ok := auth.DecodeChange(c.Auth.AppendTo(nil)); !ok {
			return fmt.Errorf("%w: %w", auth.ErrInvalidChange, ErrMalformed)
		}
	case kindAlarm:
		if !c.Alarm.Type.known() {
			return fmt.Errorf("alarm of the unknown type %d: %w", c.Alarm.Type, ErrMalformed)
		}
	}
	return nil
}

func checkLeaseCount(n int) error {
	if n > maxListed {
		return fmt.Errorf("command with more than %d leases: %w", maxListed, ErrMalformed)
	}
	return nil
}

// countTrue returns how many of at most eight conditions hold.
func countTrue(conditions ...bool) int { return bits.OnesCount8(flags(conditions...)) }

// Check returns an error if the transaction is invalid on every state. It matches ErrMalformed, limit.ErrOperations or
// limit.ErrKeyBytes.
func (t *Txn) Check() error {
	_, err := t.shape()
	return err
}

// shape describes a transaction with both branches, at all depths.
type shape struct {
	operations int // and compares
	unbounded  int // those of them whose work depends on the state
}

// shape is Check, and returns the shape of a valid transaction.
func (t *Txn) shape() (s shape, err error) {
	err = t.check(0, &s)
	return s, err
}

// check is Check for a transaction at a depth, which it adds to a shape. The limit of operations also keeps every list
// within maxListed.
func (t *Txn) check(depth int, s *shape) error {
	if depth > maxNesting {
		return fmt.Errorf("transactions are nested more than %d deep: %w", maxNesting, ErrMalformed)
	}

	s.operations += len(t.Compares) + len(t.Success) + len(t.Failure)
	if s.operations > limit.Operations {
		return limit.ErrOperations
	}

	for i := range t.Compares {
		c := &t.Compares[i]
		if !c.known() {
			return fmt.Errorf("compare %d has an unknown target or result: %w", i, ErrMalformed)
		}
		if err := checkKeys(c.Key, c.End); err != nil {
			return err
		}
		s.unbounded += countTrue(len(c.End) > 0 || c.Target == CompareValue)
	}

	for _, ops := range [][]Op{t.Success, t.Failure} {
		for i := range ops {
			if err := ops[i].check(depth, s); err != nil {
				return err
			}
		}
	}

	return nil
}

func (o *Op) check(depth int, s *shape) error {
	fields := countTrue(o.Range != nil, o.Put != nil, o.Delete != nil, o.Txn != nil)
	switch {
	case fields != 1:
		return fmt.Errorf("operation with %d fields set instead of one: %w", fields, ErrMalformed)
	case o.Range != nil && !o.Range.known():
		return fmt.Errorf("range has an unknown sort order or target: %w", ErrMalformed)
	case o.Range != nil:
		s.unbounded += countTrue(!o.Range.isPointRead())
		return checkKeys(o.Range.Key, o.Range.End)
	case o.Put != nil:
		s.unbounded += countTrue(o.Put.IgnoreValue)
		return checkStoredKey(o.Put.Key)
	case o.Delete != nil:
		s.unbounded += countTrue(len(o.Delete.End) > 0)
		return checkKeys(o.Delete.Key, o.Delete.End)
	}
	return o.Txn.check(depth+1, s)
}

func (c *Compare) known() bool { return c.Target <= CompareLease && c.Result <= CompareNotEqual }

func (r *RangeRequest) known() bool { return r.Order <= SortDescend && r.Target <= SortByValue }

// Compress compresses the large values of the command, which AppendTo then encodes in that form. All members store them
// as they are, so each value is compressed only once. The values must not change afterwards.
func (c *Command) Compress() {
	c.Txn.all(func(op *Op) bool {
		if op.Put == nil {
			return true
		}
		if block := compress(op.Put.Value); block != nil && len(op.Put.Value) <= maxExpansion*len(block) {
			op.Put.compressed = block
		}
		return true
	})
}

// encodedValue returns the value as it is in the log.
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

	dst = append(dst, commandVersion)
	dst = binary.AppendUvarint(dst, c.ID.Origin)
	dst = binary.AppendUvarint(dst, c.ID.Boot)
	dst = binary.AppendUvarint(dst, c.ID.Seq)
	dst = binary.AppendUvarint(dst, c.Floor)
	dst = codec.AppendText(dst, c.Caller.Name)
	dst = binary.AppendUvarint(dst, c.Caller.Number)
	dst = c.Limits.append(dst)

	kind := c.kind()
	dst = append(dst, kind)
	switch kind {
	case kindTxn:
		dst = appendTxn(dst, &c.Txn)
	case kindCompact:
		dst = binary.AppendVarint(dst, int64(c.Compact.Revision))
	case kindGrant:
		dst = binary.AppendVarint(dst, c.Grant.ID)
		dst = binary.AppendVarint(dst, c.Grant.TTL)
	case kindRevoke:
		dst = appendRevocation(dst, c.Revoke)
	case kindCheckpoint:
		dst = appendCheckpoint(dst, c.Checkpoint)
	case kindAuth:
		dst = c.Auth.AppendTo(dst)
	case kindAlarm:
		dst = append(c.Alarm.append(dst), flags(c.Alarm.Active))
	}
	return dst
}

func (l *Limits) append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(l.Work))
	b = append(b, flags(l.FreePass))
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

func (c *Command) kind() byte {
	switch {
	case c.Open:
		return kindOpen
	case c.Compact != nil:
		return kindCompact
	case c.Grant != nil:
		return kindGrant
	case c.Revoke != nil:
		return kindRevoke
	case c.Checkpoint != nil:
		return kindCheckpoint
	case c.Auth != nil:
		return kindAuth
	case c.Alarm != nil:
		return kindAlarm
	}
	return kindTxn
}

// size estimates the bytes of keys and values, so that most commands are encoded in one allocation.
func (t *Txn) size() int {
	const overhead = 24
	n := 0
	for i := range t.Compares {
		n += len(t.Compares[i].Key) + overhead
	}

	t.all(func(op *Op) bool {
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
			b = append(b, opPut, flags(p.PrevKV, p.IgnoreValue, p.IgnoreLease, p.compressed != nil))
			b = codec.AppendBytes(b, p.Key)
			b = codec.AppendBytes(b, p.encodedValue())
			b = binary.AppendVarint(b, p.Lease)
		case op.Delete != nil:
			b = append(b, opDelete, flags(op.Delete.PrevKV))
			b = codec.AppendBytes(b, op.Delete.Key)
			b = codec.AppendBytes(b, op.Delete.End)
		case op.Txn != nil:
			b = appendTxn(append(b, opTxn), op.Txn)
		}
	}
	return b
}

func appendRange(b []byte, r *RangeRequest) []byte {
	b = append(b, flags(r.KeysOnly, r.CountOnly), byte(r.Order), byte(r.Target))
	b = codec.AppendBytes(b, r.Key)
	b = codec.AppendBytes(b, r.End)
	b = binary.AppendVarint(b, r.Limit)
	for _, v := range []Revision{r.Revision, r.MinMod, r.MaxMod, r.MinCreate, r.MaxCreate} {
		b = binary.AppendVarint(b, int64(v))
	}
	return b
}

// flags returns a byte whose bit i is set if argument i is true.
func flags(bits ...bool) byte {
	var f byte
	for i, set := range bits {
		if set {
			f |= 1 << i
		}
	}
	return f
}

// IDOf returns the ID of an encoded command, or the zero ID if b is not a command.
func IDOf(b []byte) CommandID {
	d := codec.NewDecoder(b)
	d.Byte() // the version
	id := decodeID(&d)
	if d.Failed() {
		return CommandID{}
	}
	return id
}

// LeasesRevokedBy returns the leases that an encoded command revokes, or nil. It decodes only the header of any other
// command.
func LeasesRevokedBy(b []byte) []int64 {
	d := codec.NewDecoder(b)
	d.Byte() // the version
	decodeID(&d)
	d.Uvarint() // the floor
	d.Bytes()   // the caller's name
	d.Uvarint() // and number
	decodeLimits(&d)
	if d.Byte() != kindRevoke {
		return nil
	}

	c, err := DecodeCommand(b)
	if err != nil {
		return nil
	}
	return c.Revoke.Leases
}

func decodeID(d *codec.Decoder) CommandID {
	return CommandID{Origin: d.Uvarint(), Boot: d.Uvarint(), Seq: d.Uvarint()}
}

// DecodeCommand decodes a command that AppendTo encoded. Keys and uncompressed values alias b. Errors match
// ErrMalformed.
func DecodeCommand(b []byte) (Command, error) {
	return decodeCommand(b, func(p *PutRequest) (ok bool) {
		p.Value, ok = decompress(nil, p.compressed, maxExpansion*len(p.compressed))
		return ok
	})
}

// CommandChecker validates encoded commands. It decompresses all their values into one buffer. The zero value is ready
// for use.
type CommandChecker struct{ value []byte }

// Check returns the ID of a command, or the error of DecodeCommand.
func (k *CommandChecker) Check(b []byte) (CommandID, error) {
	c, err := decodeCommand(b, func(p *PutRequest) (ok bool) {
		k.value, ok = decompress(k.value, p.compressed, maxExpansion*len(p.compressed))
		return ok
	})
	return c.ID, err
}

// decodeCommand calls expand for each put with a compressed value. expand reports whether the value is valid.
func decodeCommand(b []byte, expand func(*PutRequest) bool) (Command, error) {
	d := codec.NewDecoder(b)
	if version := d.Byte(); version != commandVersion && !d.Failed() {
		return Command{}, fmt.Errorf("command has version %d, this program supports %d: %w",
			version, commandVersion, ErrMalformed)
	}

	c := Command{
		ID:     decodeID(&d),
		Floor:  d.Uvarint(),
		Caller: auth.Caller{Name: d.Text(), Number: d.Uvarint()},
		Limits: decodeLimits(&d),
	}
	c.decodeBody(&d)

	valid := func(op *Op) bool { return op.Put == nil || op.Put.compressed == nil || expand(op.Put) }
	if !d.Done() || !c.Txn.all(valid) {
		return Command{}, fmt.Errorf("command of %d bytes: %w", len(b), ErrMalformed)
	}
	return c, nil
}

// decodeBody decodes the kind of a command and the part that depends on it.
func (c *Command) decodeBody(d *codec.Decoder) {
	switch d.Byte() {
	case kindTxn:
		c.Txn = decodeTxn(d, 0)
	case kindOpen:
		c.Open = true
	case kindCompact:
		c.Compact = &Compaction{Revision: Revision(d.Varint())}
	case kindGrant:
		c.Grant = &Lease{ID: d.Varint(), TTL: d.Varint()}
	case kindRevoke:
		c.Revoke = decodeRevocation(d)
	case kindCheckpoint:
		c.Checkpoint = decodeCheckpoint(d)
	case kindAuth:
		change, ok := auth.DecodeChange(d.Rest())
		d.Require(ok)
		c.Auth = change
	case kindAlarm:
		c.Alarm = &AlarmChange{Alarm: decodeAlarm(d), Active: d.Flags(1) != 0}
	default:
		d.Fail()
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
