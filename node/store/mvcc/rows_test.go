package mvcc

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"testing"
)

// sampleEvents returns two puts: one with an inline value, and one whose value is stored in a separate row.
func sampleEvents() (small, large Event) {
	small.replaced = versionLocation{revision: 2, valueBytes: 3}
	small.KV = KeyValue{
		Key:            []byte("k"),
		CreateRevision: 2,
		ModRevision:    300,
		Version:        4,
		Lease:          -1,
		Value:          []byte("v"),
	}

	large = small
	large.KV.Value = nil
	large.KV.ref = valueRef{bytes: 600, stored: 200, sum: 0x0102030405060708}
	return small, large
}

// TestGoldenForms pins the on-disk encoding of all rows, which must not change.
func TestGoldenForms(t *testing.T) {
	small, large := sampleEvents()
	deletion := Event{
		KV:       KeyValue{Key: []byte("k"), ModRevision: 301},
		replaced: versionLocation{revision: 300, valueBytes: 200, separated: true},
	}
	state := State{
		Revision:   77,
		Compacted:  9,
		HistorySum: 0x1112131415161718,
		Local:      Local{Purged: 7, UsedBytes: 99, swept: eventPosition{8, 1}, dropped: eventPosition{6, 2}},
	}

	// A "bare" row or block has only a reference to its value, which is stored in a separate row. The expected strings
	// are the recorded output of the encoders.
	for name, form := range map[string]struct {
		bytes []byte
		want  string
	}{
		"state":         {state.AppendTo(nil), "4d0a0808010602c6011817161514131211"},
		"key row's key": {VersionRow(nil, []byte("a\x00"), 300), "6b6100ff0001fffffffffffffed3"},
		"key row": {AppendVersion(nil, &KeyValue{
			CreateRevision: 2,
			ModRevision:    300,
			Version:        4,
			Lease:          -1,
			Value:          []byte("v"),
		}), "02ac02040176"},
		"history's key": {rowHistory(eventPosition{300, 2}), "68000000000000012c00000002"},
		"history block": {
			AppendEvent(AppendEvent(nil, 0, &small), 300, &deletion),
			"ac02016b02060602ac0204017601016bac02910300",
		},
		"bare key row": {AppendStored(nil, &large.KV), "0002ac020401d804c8010807060504030201"},
		"value's key":  {ValueRow(nil, 300, []byte("k")), "76000000000000012c6b"},
		"bare block":   {AppendEvent(nil, 0, &large), "ac02016b0206120002ac020401d804c8010807060504030201"},
		"attached key": {AttachedRow(nil, 258, []byte("k")), "6100000000000001026b"},
	} {
		if got := hex.EncodeToString(form.bytes); got != form.want {
			t.Errorf("%s is encoded as %s, want %s (the format must not change)", name, got, form.want)
		}
	}
}

// No input makes a row decoder panic, and a decoded version survives another round trip unchanged.
func FuzzDecodeRows(f *testing.F) {
	f.Add(AppendVersion(nil, &KeyValue{
		CreateRevision: 2,
		ModRevision:    300,
		Version:        4,
		Lease:          -1,
		Value:          []byte("v"),
	}))

	small, large := sampleEvents()
	f.Add(AppendStored(nil, &large.KV))
	f.Add(AppendEvent(AppendEvent(nil, 0, &small), 300, &large))

	f.Fuzz(func(t *testing.T, b []byte) {
		_ = EachEvent(b, func(Event) bool { return true })
		_, _, _ = decodeAttached(b)
		for keyBytes := 1; keyBytes <= min(len(b), 16); keyBytes++ {
			_ = CheckRow(b[:keyBytes], b[keyBytes:])
		}

		if kv, err := decodeStored(nil, b); err == nil {
			again, err := decodeStored(nil, AppendStored(nil, &kv))
			if err != nil || fmt.Sprint(again) != fmt.Sprint(kv) {
				t.Fatalf("%+v is encoded and decoded as %+v with error %v, want the same version", kv, again, err)
			}
		}
	})
}

// Version rows sort by key and then by descending revision, whatever bytes the keys contain. rowBound sorts between the
// rows of different keys.
func TestRowsAreInOrder(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	random := func() ([]byte, Revision) {
		key := make([]byte, rng.IntN(5))
		for i := range key {
			key[i] = "\x00\x01\x02\xff"[rng.IntN(4)]
		}
		// Spread the revisions over all eight bytes of their encoding.
		return key, Revision(1 + rng.IntN(3)<<(8*rng.IntN(8)))
	}

	for range 20_000 {
		a, aAt := random()
		b, bAt := random()
		row := VersionRow(nil, a, aAt)

		want := cmp.Or(bytes.Compare(a, b), cmp.Compare(bAt, aAt))
		if got := bytes.Compare(row, VersionRow(nil, b, bAt)); got != want {
			t.Fatalf("the row of %q at %d compares to the row of %q at %d as %d, want %d", a, aAt, b, bAt, got, want)
		}
		if below := bytes.Compare(row, rowBound(nil, b)) < 0; below != (bytes.Compare(a, b) < 0) {
			t.Fatalf("the row of %q at %d is below the bound of %q: %t, want %t", a, aAt, b, below, !below)
		}
		if at, err := RevisionOf(row); err != nil || at != aAt || !bytes.Equal(KeyOf(row), a) {
			t.Fatalf("decoded row = %q at %d (error %v), want %q at %d", KeyOf(row), at, err, a, aAt)
		}
	}
}
