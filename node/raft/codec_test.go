package raft

import (
	"bytes"
	"encoding/hex"
	"errors"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"unsafe"
)

// sampleMembership returns a membership with one member of each suffrage, with and without names and URLs.
func sampleMembership() Membership {
	return Membership{Members: []Member{
		{
			ID:          1,
			Name:        "db-0",
			PeerAddress: "db-0.db:2380",
			ClientURLs:  []string{"http://db-0:2379"},
			Suffrage:    SuffrageVoter,
		},
		{ID: 2, Name: "db-1", Suffrage: SuffrageOutgoing},
		{ID: 0x0102030405060708, Suffrage: SuffrageIncoming},
		{ID: 1<<64 - 1, ClientURLs: []string{"", "http://x"}, Suffrage: SuffrageLearner},
	}}
}

// samples returns one entry of each kind.
func samples() map[string]Entry {
	return map[string]Entry{
		"no-op":      sealed(1, 2, EntryNoop, nil),
		"command":    sealed(0x1122334455667788, 0x0102030405060708, EntryCommand, []byte("hello")),
		"membership": sealed(3, 3, EntryMembership, voters(1).AppendTo(nil)),
	}
}

// TestEntryFormatIsFrozen pins the entry encoding. Changing it would break existing logs and mixed-version clusters.
func TestEntryFormatIsFrozen(t *testing.T) {
	golden := map[string]string{
		"no-op":      "00000000d426f39a0100000000000000020000000000000001",
		"command":    "05000000e9f83ba5887766554433221108070605040302010268656c6c6f",
		"membership": "0e00000005501e4b03000000000000000300000000000000030101010000000000000002000000",
	}
	for name, e := range samples() {
		if got := hex.EncodeToString(e.AppendTo(nil)); got != golden[name] {
			t.Errorf("%s: encoding =\n%s, want the frozen encoding\n%s", name, got, golden[name])
		}
		if e.Size() != len(e.AppendTo(nil)) {
			t.Errorf("%s: Size = %d, want the encoded length %d", name, e.Size(), len(e.AppendTo(nil)))
		}
	}
}

func TestMembershipFormatIsFrozen(t *testing.T) {
	// Each member is encoded as its ID, its suffrage, its length-prefixed name and peer address, the number of client
	// URLs, and each length-prefixed URL. The members are those of sampleMembership.
	const golden = "01" + "04" + // version 1, four members
		"0100000000000000" + "02" + "04" + "64622d30" + "0c" + "64622d302e64623a32333830" + "01" + "10" +
		"687474703a2f2f64622d303a32333739" +
		"0200000000000000" + "04" + "04" + "64622d31" + "00" + "00" +
		"0807060504030201" + "03" + "00" + "00" + "00" +
		"ffffffffffffffff" + "01" + "00" + "00" + "02" + "00" + "08" + "687474703a2f2f78"
	if got := hex.EncodeToString(sampleMembership().AppendTo(nil)); got != golden {
		t.Errorf("version %d: encoding =\n%s, want the frozen encoding\n%s", membershipVersion, got, golden)
	}
}

// TestFrozenNumbers pins the constants that are part of the encoding.
func TestFrozenNumbers(t *testing.T) {
	got := []int{
		int(EntryNoop), int(EntryCommand), int(EntryMembership), int(SuffrageLearner), int(SuffrageVoter),
		int(SuffrageIncoming), int(SuffrageOutgoing), EntryHeaderSize, MaxPayload, membershipVersion,
	}
	want := []int{1, 2, 3, 1, 2, 3, 4, 25, 16 << 20, 1}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("format constants = %v, want the frozen values %v", got, want)
	}
}

// TestEveryDamagedBitIsSeen flips every bit of every sample, and truncates the samples at every length.
func TestEveryDamagedBitIsSeen(t *testing.T) {
	for name, e := range samples() {
		encoded := e.AppendTo(nil)
		for bit := range len(encoded) * 8 {
			b := bytes.Clone(encoded)
			b[bit/8] ^= 1 << (bit % 8)
			if _, _, err := DecodeEntry(b); !errors.Is(err, ErrMalformed) {
				t.Errorf("%s with bit %d flipped: error %v, want %v", name, bit, err, ErrMalformed)
			}
		}
		for n := range encoded {
			if _, _, err := DecodeEntry(encoded[:n]); !errors.Is(err, ErrMalformed) {
				t.Errorf("%s cut to %d bytes: error %v, want %v", name, n, err, ErrMalformed)
			}
		}
	}
	encoded := sampleMembership().AppendTo(nil)
	for n := range encoded {
		if _, err := DecodeMembership(encoded[:n]); !errors.Is(err, ErrMalformed) {
			t.Errorf("membership cut to %d bytes: error %v, want %v", n, err, ErrMalformed)
		}
	}
}

// TestEntriesFollowEachOther decodes a run of entries one by one.
func TestEntriesFollowEachOther(t *testing.T) {
	var b []byte
	entries := append([]Entry{sealed(1, 1, EntryNoop, nil)}, commands(1, 1, 2, 3)...)
	for _, e := range entries {
		b = e.AppendTo(b)
	}

	for _, want := range entries {
		got, rest, err := DecodeEntry(b)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("DecodeEntry = %+v, %v; want %+v", got, err, want)
		}
		b = rest
	}

	if len(b) != 0 {
		t.Fatalf("%d bytes are left after the last entry, want 0", len(b))
	}
}

func TestInvalidEntriesAreRejected(t *testing.T) {
	for name, e := range map[string]Entry{
		"no kind":           sealed(1, 1, 0, nil),
		"unknown kind":      sealed(1, 1, 4, nil),
		"payload too large": sealed(1, 1, EntryCommand, make([]byte, MaxPayload+1)),
		"wrong checksum":    {Index: 1, Term: 1, Kind: EntryNoop, Sum: 1},
	} {
		if err := e.Check(); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: error %v, want %v", name, err, ErrMalformed)
		}
	}
}

func TestInvalidMembershipsAreRejected(t *testing.T) {
	long := strings.Repeat("x", maxString+1)
	for name, m := range map[string]Membership{
		"no ID":            {Members: []Member{{Suffrage: SuffrageVoter}}},
		"no suffrage":      {Members: []Member{{ID: 1}}},
		"unknown suffrage": {Members: []Member{{ID: 1, Suffrage: 5}}},
		"duplicate ID":     {Members: []Member{{ID: 1, Suffrage: SuffrageVoter}, {ID: 1, Suffrage: SuffrageVoter}}},
		"unsorted IDs":     {Members: []Member{{ID: 2, Suffrage: SuffrageVoter}, {ID: 1, Suffrage: SuffrageVoter}}},
		"name too long":    {Members: []Member{{ID: 1, Suffrage: SuffrageVoter, Name: long}}},
		"address too long": {Members: []Member{{ID: 1, Suffrage: SuffrageVoter, PeerAddress: long}}},
		"URL too long":     {Members: []Member{{ID: 1, Suffrage: SuffrageVoter, ClientURLs: []string{long}}}},
		"too many URLs": {
			Members: []Member{{ID: 1, Suffrage: SuffrageVoter, ClientURLs: make([]string, maxClientURLs+1)}},
		},
		"too many members": voters(maxMembers + 1),
	} {
		if err := m.Check(); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: error %v, want %v", name, err, ErrMalformed)
		}
		if _, err := DecodeMembership(m.AppendTo(nil)); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: decoded with error %v, want %v", name, err, ErrMalformed)
		}
	}
}

func TestNewerMembershipFormatIsRejected(t *testing.T) {
	newer := append([]byte{membershipVersion + 1}, sampleMembership().AppendTo(nil)[1:]...)
	if _, err := DecodeMembership(newer); !errors.Is(err, ErrMalformed) || !strings.Contains(err.Error(), "version 2") {
		t.Errorf("newer format version: error = %v, want ErrMalformed that mentions version 2", err)
	}
}

// FuzzDecodeEntry checks that decoding never panics and does not copy the payload, and that re-encoding a decoded entry
// reproduces the input.
func FuzzDecodeEntry(f *testing.F) {
	for _, e := range samples() {
		encoded := e.AppendTo(nil)
		f.Add(encoded)
		f.Add(encoded[:len(encoded)-1])
		f.Add(append(bytes.Clone(encoded), encoded...))
	}

	// Two headers that announce a huge payload: one is truncated, the other is complete.
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Add(append([]byte{0xff, 0xff, 0xff, 0x00}, make([]byte, 60)...))

	f.Fuzz(func(t *testing.T, b []byte) {
		if n := allocated(func() { _, _, _ = DecodeEntry(b) }); n > 16<<10 { // leaves room for an error message
			t.Fatalf("decoding %d bytes allocated %d bytes, want at most 16 KiB", len(b), n)
		}

		e, rest, err := DecodeEntry(b)
		if err != nil {
			if !errors.Is(err, ErrMalformed) {
				t.Fatalf("error %v does not match %v", err, ErrMalformed)
			}
			return
		}

		if cap(e.Payload) != len(e.Payload) || (len(e.Payload) > 0 && &e.Payload[0] != &b[EntryHeaderSize]) {
			t.Fatal("the payload must alias the input and have no spare capacity")
		}
		if again := e.AppendTo(nil); !bytes.Equal(again, b[:len(b)-len(rest)]) {
			t.Fatalf("re-encoded entry = %x, want the input %x", again, b[:len(b)-len(rest)])
		}
	})
}

// FuzzDecodeMembership checks that decoding never panics, that its memory use is proportional to the input's size, and
// that a decoded membership survives a round trip.
func FuzzDecodeMembership(f *testing.F) {
	f.Add(Membership{}.AppendTo(nil))
	f.Add(voters(5).AppendTo(nil))
	f.Add(sampleMembership().AppendTo(nil))
	f.Add(sampleMembership().AppendTo(nil)[:20])
	// A membership that announces 1023 members, and a member that announces a name of 1023 bytes.
	f.Add([]byte{membershipVersion, 0xff, 0x07})
	f.Add([]byte{membershipVersion, 1, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0xff, 0x07, 'x'})

	f.Fuzz(func(t *testing.T, b []byte) {
		// The generous factor allows for slices that grow by doubling.
		limit := uint64(64*len(b) + 16<<10)
		if n := allocated(func() { _, _ = DecodeMembership(b) }); n > limit {
			t.Fatalf("decoding %d bytes allocated %d bytes, want at most %d", len(b), n, limit)
		}

		m, err := DecodeMembership(b)
		if got, limit := retainedBytes(m), 32*len(b)+1024; got > limit {
			t.Fatalf("decoding %d bytes retains %d bytes, want at most %d", len(b), got, limit)
		}

		if err != nil {
			if !errors.Is(err, ErrMalformed) {
				t.Fatalf("error %v does not match %v", err, ErrMalformed)
			}
			return
		}

		again, err := DecodeMembership(m.AppendTo(nil))
		if err != nil || !reflect.DeepEqual(again, m) {
			t.Fatalf("round trip = %+v, %v; want %+v", again, err, m)
		}
	})
}

// retainedBytes returns the number of bytes that a decoded membership retains.
func retainedBytes(m Membership) int {
	n := cap(m.Members) * int(unsafe.Sizeof(Member{}))
	for _, x := range m.Members {
		n += len(x.Name) + len(x.PeerAddress) + cap(x.ClientURLs)*int(unsafe.Sizeof(""))
		for _, u := range x.ClientURLs {
			n += len(u)
		}
	}
	return n
}

// TestHostileSizesAllocateNothing checks that a header that announces more data than the input contains is rejected
// before memory is allocated for that data.
func TestHostileSizesAllocateNothing(t *testing.T) {
	big := append([]byte{0, 0, 0, 1}, make([]byte, EntryHeaderSize)...) // a payload of 16 MiB
	many := []byte{membershipVersion, 0xff, 0x07}                       // 1023 members
	for name, decode := range map[string]func(){
		"entry":      func() { _, _, _ = DecodeEntry(big) },
		"membership": func() { _, _ = DecodeMembership(many) },
	} {
		const runs = 1000
		total := allocated(func() {
			for range runs {
				decode()
			}
		})
		if each := total / runs; each > 4096 {
			t.Errorf("%s: decoding allocated %d bytes, want at most 4096", name, each)
		}
	}
}

// allocated returns the number of bytes that f allocates. Other goroutines may allocate at the same time, so it returns
// the minimum of up to three runs. A result below 4096 bytes passes every check, and needs no further run.
func allocated(f func()) uint64 {
	least := uint64(1 << 62)
	for range 3 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		f()
		runtime.ReadMemStats(&after)
		if least = min(least, after.TotalAlloc-before.TotalAlloc); least < 4096 {
			break
		}
	}
	return least
}

// TestMembershipIsReadToItsEnd checks that an encoded membership with trailing bytes is rejected.
func TestMembershipIsReadToItsEnd(t *testing.T) {
	if _, err := DecodeMembership(append(sampleMembership().AppendTo(nil), 0)); !errors.Is(err, ErrMalformed) {
		t.Errorf("a byte too many: error %v, want %v", err, ErrMalformed)
	}
}

// TestEncodingRoundTrip checks that entries and memberships survive encoding and decoding, up to the format's size
// limits.
func TestEncodingRoundTrip(t *testing.T) {
	wide := Membership{}
	for i := range maxMembers {
		wide.Members = append(wide.Members, Member{ID: MemberID(i + 1), Suffrage: SuffrageLearner})
	}

	long := strings.Repeat("x", maxString)
	full := Membership{Members: []Member{{
		ID:          1,
		Name:        long,
		PeerAddress: long,
		ClientURLs:  slices.Repeat([]string{long}, maxClientURLs),
		Suffrage:    SuffrageVoter,
	}}}

	for name, m := range map[string]Membership{
		"sample":         sampleMembership(),
		"empty":          {},
		"most members":   wide,
		"longest fields": full,
	} {
		got, err := DecodeMembership(m.AppendTo(nil))
		checkEqual(t, name+": DecodeMembership error", err, nil)
		checkEqual(t, name+": Check error", m.Check(), nil)
		if !reflect.DeepEqual(got, m) {
			t.Errorf("%s: the decoded membership differs from the original", name)
		}
	}

	for name, e := range map[string]Entry{
		"empty":   sealed(1, 1, EntryNoop, nil),
		"largest": sealed(9, 2, EntryCommand, make([]byte, MaxPayload)),
	} {
		got, rest, err := DecodeEntry(e.AppendTo(nil))
		checkEqual(t, name+": DecodeEntry error", err, nil)
		checkEqual(t, name+": bytes left over", len(rest), 0)
		checkEqual(t, name+": Check error", e.Check(), nil)
		if !reflect.DeepEqual(got, e) {
			t.Errorf("%s: the decoded entry differs from the original", name)
		}
	}
}
