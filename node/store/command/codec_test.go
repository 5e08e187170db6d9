package command

import (
	"bytes"
	"encoding/hex"
	"errors"
	"reflect"
	"testing"

	"raftsman.dev/node/store/limit"
	"raftsman.dev/node/version"
)

// sample returns a command in which every field of every kind of operation is set.
func sample() Command {
	return Command{
		Version: version.First,
		ID:      ID{Origin: 300, Incarnation: 2, Seq: 9},
		Floor:   7,
		Txn: Txn{
			Compares: []Compare{
				{
					Key:    []byte("c"),
					End:    []byte("d"),
					Target: CompareMod,
					Result: CompareGreater,
					Number: -5,
				},
				{Key: []byte("c"), Target: CompareValue, Result: CompareNotEqual, Value: []byte("x")},
			},
			Success: []Op{
				{Put: &PutRequest{Key: []byte("k"), Value: []byte("v"), Lease: 64, PrevKV: true}},
				{Put: &PutRequest{Key: []byte("k2"), IgnoreValue: true, IgnoreLease: true}},
				{Delete: &DeleteRequest{Key: []byte("a"), End: []byte{0}, PrevKV: true}},
			},
			Failure: []Op{
				{Range: &RangeRequest{
					Key:       []byte("r"),
					End:       []byte("s"),
					Limit:     1,
					Revision:  2,
					Order:     SortDescend,
					Target:    SortByValue,
					KeysOnly:  true,
					CountOnly: true,
					MinMod:    3,
					MaxMod:    4,
					MinCreate: 5,
					MaxCreate: 6,
				}},
				{Txn: &Txn{Success: []Op{{Range: &RangeRequest{Key: []byte("n")}}}}},
			},
		},
	}
}

func commandOf(ops ...Op) Command { return Command{Txn: Txn{Success: ops}} }

func TestEveryFieldIsDecoded(t *testing.T) {
	all := sample()
	if got, err := Decode(all.AppendTo(nil)); err != nil || !reflect.DeepEqual(got, all) {
		t.Fatalf("Decode = %+v, %v; want %+v", got, err, all)
	}
}

// TestGoldenForms pins the encoding, which must not change.
func TestGoldenForms(t *testing.T) {
	put := Command{
		ID:    ID{Origin: 1 << 63, Incarnation: 1, Seq: 1},
		Floor: 1,
		Txn:   Txn{Success: []Op{{Put: &PutRequest{Key: []byte("key"), Value: []byte("value")}}}},
	}

	open := Command{ID: ID{Origin: 1, Incarnation: 2, Seq: 3}, Floor: 4, Open: true}
	open.Limits = Limits{Work: 5, FreePass: true, ResponseBytes: 6, Leases: 7}
	all := sample()

	id := ID{Origin: 1, Incarnation: 2, Seq: 3}
	compact := Command{ID: id, Floor: 4, Compact: &Compaction{Revision: 300}}
	grant := Command{ID: id, Floor: 4, Grant: &Lease{ID: -2, TTL: 60}}
	revoke := Command{ID: id, Floor: 4, Revoke: &Revocation{Term: 7, AppliedIndex: 8, Leases: []int64{5, -6}}}
	checkpoint := Command{
		ID:         id,
		Floor:      4,
		Checkpoint: &Checkpoint{Term: 7, AppliedIndex: 8, Leases: []Lease{{ID: 5, RemainingTTL: 30}}},
	}
	compressed := commandOf(Op{Put: &PutRequest{Key: []byte("k"), compressed: []byte("\x01\x00v")}})

	for name, form := range map[string]struct {
		bytes []byte
		want  string
	}{
		"put command": {
			put.AppendTo(nil),
			"02808080808080808080010101010000000000000000010200036b65790576616c75650000",
		},
		"open command": {open.AppendTo(nil), "020102030400000501060701"},
		"full command": {
			all.AppendTo(nil),
			"02ac02020907000000000000000202010163016409000303016300000178030201016b017680010206026b320000030101610100" +
				"020103020401720173020406080a0c04000101000000016e0000000000000000",
		},
		"compact command":    {compact.AppendTo(nil), "020102030400000000000002d804"},
		"grant command":      {grant.AppendTo(nil), "0201020304000000000000030378"},
		"revoke command":     {revoke.AppendTo(nil), "0201020304000000000000040708020a0b"},
		"checkpoint command": {checkpoint.AppendTo(nil), "0201020304000000000000050708010a3c"},
		"compressed put":     {compressed.AppendTo(nil), "02000000000000000000000000010208016b030100760000"},
	} {
		if got := hex.EncodeToString(form.bytes); got != form.want {
			t.Errorf("%s is encoded as %s, want %s (the format must not change)", name, got, form.want)
		}
	}
}

// A command has a time only from version.RevisionTimes on, because release 0.2.0 could not decode it.
func TestGoldenTime(t *testing.T) {
	revoke := Command{Version: version.RevisionTimes, Time: 1_800_000_000, Revoke: &Revocation{Leases: []int64{5}}}
	encoded := revoke.AppendTo(nil)
	if got, want := hex.EncodeToString(encoded), "03000000000000000000008480a4a7da060000010a"; got != want {
		t.Errorf("the command is encoded as %s, want %s (the format must not change)", got, want)
	}
	if got, err := Decode(encoded); err != nil || !reflect.DeepEqual(got, revoke) {
		t.Errorf("Decode = %+v, %v; want %+v", got, err, revoke)
	}
	if got := LeasesRevokedBy(encoded); !reflect.DeepEqual(got, revoke.Revoke.Leases) {
		t.Errorf("LeasesRevokedBy = %v, want %v", got, revoke.Revoke.Leases)
	}

	encoded[0] = byte(version.First)
	if _, err := Decode(encoded); !errors.Is(err, ErrMalformed) {
		t.Errorf("Decode of a time at version %v: error = %v, want ErrMalformed", version.First, err)
	}
	revoke.Version = version.First
	if got, err := Decode(revoke.AppendTo(nil)); err != nil || got.Time != 0 {
		t.Errorf("Decode at version %v: time = %d, error = %v; want 0 and nil", version.First, got.Time, err)
	}
}

// Decode rejects every proper prefix of a command, and a command with trailing bytes.
func TestTruncatedCommandIsMalformed(t *testing.T) {
	c := sample()
	b := c.AppendTo(nil)
	for n := range b {
		if _, err := Decode(b[:n]); !errors.Is(err, ErrMalformed) {
			t.Fatalf("Decode of the first %d of %d bytes: error = %v, want ErrMalformed", n, len(b), err)
		}
	}

	if _, err := Decode(append(b, 0)); !errors.Is(err, ErrMalformed) {
		t.Fatalf("Decode with a trailing byte: error = %v, want ErrMalformed", err)
	}
}

// IDOf returns the ID of an encoded command, or the zero ID if the command ends before its ID does.
func TestIDOf(t *testing.T) {
	c := sample()
	b := c.AppendTo(nil)
	if got := IDOf(b); got != c.ID {
		t.Errorf("IDOf = %+v, want %+v", got, c.ID)
	}
	for _, truncated := range [][]byte{b[:2], nil} {
		if got := IDOf(truncated); got != (ID{}) {
			t.Errorf("IDOf(%x) = %+v, want the zero ID", truncated, got)
		}
	}
}

// nested returns a put that is wrapped in depth levels of nested transactions.
func nested(depth int) Txn {
	t := Txn{Success: []Op{{Put: &PutRequest{Key: []byte("deep")}}}}
	for range depth {
		inner := t
		t = Txn{Success: []Op{{Txn: &inner}}}
	}
	return t
}

// Commands that pass Check can be decoded, and commands that fail it cannot.
func TestCheckAgreesWithDecoder(t *testing.T) {
	for name, ok := range map[string]Txn{
		"the deepest":      nested(maxNesting),
		"the longest":      {Failure: emptyPuts(maxListed)},
		"an empty one":     {},
		"an empty put":     {Success: []Op{{Put: &PutRequest{}}}},
		"a negative limit": {Success: []Op{{Range: &RangeRequest{Limit: -1}}}},
	} {
		c := Command{Txn: ok}
		if err := c.Check(); err != nil {
			t.Errorf("%s: Check error = %v, want nil", name, err)
		}
		if _, err := Decode(c.AppendTo(nil)); err != nil {
			t.Errorf("%s: Decode error = %v, want nil", name, err)
		}
	}

	for name, bad := range map[string]Txn{
		"too deep":           nested(maxNesting + 1),
		"too long":           {Success: emptyPuts(maxListed + 1)},
		"too many compares":  {Compares: make([]Compare, maxListed+1)},
		"an empty operation": {Success: []Op{{}}},
		"an unknown target":  {Compares: []Compare{{Target: 5}}},
		"an unknown result":  {Compares: []Compare{{Result: 4}}},
		"an unknown order":   {Success: []Op{{Range: &RangeRequest{Order: 3}}}},
		"an unknown sort":    {Failure: []Op{{Txn: &Txn{Failure: []Op{{Range: &RangeRequest{Target: 5}}}}}}},
	} {
		c := Command{Txn: bad}
		if err := c.Check(); !errors.Is(err, ErrMalformed) && !errors.Is(err, limit.ErrOperations) {
			t.Errorf("%s: got %v, want ErrMalformed or ErrOperations", name, err)
		}
		if _, err := Decode(c.AppendTo(nil)); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: Decode error = %v, want ErrMalformed", name, err)
		}
	}

	two := Command{Txn: Txn{Success: []Op{{Put: &PutRequest{}, Range: &RangeRequest{}}}}}
	if err := two.Check(); !errors.Is(err, ErrMalformed) {
		t.Errorf("Check of an operation with two kinds: error = %v, want ErrMalformed", err)
	}
}

func TestReadOnly(t *testing.T) {
	read := Op{Range: &RangeRequest{}}
	put := Op{Put: &PutRequest{}}
	del := Op{Delete: &DeleteRequest{}}
	for want, txns := range map[bool][]Txn{
		true:  {{}, {Success: []Op{read}, Failure: []Op{read, {Txn: &Txn{Failure: []Op{read}}}}}},
		false: {{Success: []Op{put}}, {Failure: []Op{read, del}}, {Success: []Op{{Txn: &Txn{Failure: []Op{put}}}}}},
	} {
		for _, x := range txns {
			if x.ReadOnly() != want {
				t.Errorf("ReadOnly of %+v = %v, want %v", x, !want, want)
			}
		}
	}
}

func emptyPuts(n int) []Op {
	ops := make([]Op, n)
	for i := range ops {
		ops[i].Put = &PutRequest{}
	}
	return ops
}

// A command is malformed if one of its compressed values is invalid, or would take too much memory.
func TestInvalidCompressedValues(t *testing.T) {
	valid := compress(bytes.Repeat([]byte("0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"), 10))
	for name, block := range map[string][]byte{
		"cut":       valid[:len(valid)-1],
		"too large": compress(make([]byte, 1<<20)),
		"empty":     {},
	} {
		c := commandOf(Op{Put: &PutRequest{Key: []byte("a"), compressed: block}})
		if _, err := new(Checker).Check(c.AppendTo(nil), version.Supported()); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: Check error = %v, want ErrMalformed", name, err)
		}
		if _, err := Decode(c.AppendTo(nil)); !errors.Is(err, ErrMalformed) {
			t.Errorf("decode %s: got %v, want ErrMalformed", name, err)
		}
	}
}

// A command from a later cluster version is reported as unsupported rather than malformed, because its format is
// unknown.
func TestLaterVersionIsNotMalformed(t *testing.T) {
	_, err := new(Checker).Check(AppendVersion(nil, version.Highest+1), version.Supported())
	if !version.IsUnsupported(err) || errors.Is(err, ErrMalformed) {
		t.Errorf("Check: error = %v, want an unsupported version and not ErrMalformed", err)
	}
}
