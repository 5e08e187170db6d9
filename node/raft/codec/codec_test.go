package codec

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"math"
	"reflect"
	"testing"
)

// readers returns a decoding function for each kind of value, keyed by name.
func readers() map[string]func(*Decoder) any {
	return map[string]func(*Decoder) any{
		"byte":    func(d *Decoder) any { return d.Byte() },
		"flags":   func(d *Decoder) any { return d.Flags(0b101) },
		"uint32":  func(d *Decoder) any { return d.Uint32() },
		"uint64":  func(d *Decoder) any { return d.Uint64() },
		"uvarint": func(d *Decoder) any { return d.Uvarint() },
		"varint":  func(d *Decoder) any { return d.Varint() },
		"bool":    func(d *Decoder) any { return d.Bool() },
		"count":   func(d *Decoder) any { return d.Count(2) },
		"bytes":   func(d *Decoder) any { return d.Bytes() },
		"text":    func(d *Decoder) any { return d.Text() },
	}
}

func fromHex(t *testing.T, s string) []byte {
	t.Helper()
	b, err := hex.DecodeString(s)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestValues pins the encoding of each kind of value, and checks that truncated input is rejected.
func TestValues(t *testing.T) {
	for _, c := range []struct {
		kind  string
		input string
		want  any
	}{
		{"byte", "ff", byte(0xff)},
		{"flags", "05", byte(5)},
		{"uint32", "01020304", uint32(0x04030201)},
		{"uint64", "0102030405060708", uint64(0x0807060504030201)},
		{"uvarint", "ac02", uint64(300)},
		{"uvarint", "ffffffffffffffffff01", uint64(math.MaxUint64)},
		{"varint", "03", int64(-2)},
		{"varint", "ffffffffffffffffff01", int64(math.MinInt64)},
		{"bool", "00", false},
		{"bool", "01", true},
		{"bytes", "00", []byte(nil)},
		{"bytes", "026162", []byte("ab")},
		{"text", "026162", "ab"},
	} {
		read, input := readers()[c.kind], fromHex(t, c.input)
		d := NewDecoder(input)
		if got := read(&d); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s %s: decoded %#v, want %#v", c.kind, c.input, got, c.want)
		}
		if !d.Done() {
			t.Errorf("%s %s: Done = false, want true", c.kind, c.input)
		}

		for n := range input {
			d := NewDecoder(input[:n])
			got := read(&d)
			if !d.Failed() {
				t.Errorf("%s %x (truncated): decoded %#v, want a failure", c.kind, input[:n], got)
			}
		}
	}
}

// TestFailureIsFinal checks that after an invalid value, every read returns a zero value even though input remains.
func TestFailureIsFinal(t *testing.T) {
	for _, c := range []struct{ kind, input string }{
		{"flags", "02"},                     // a bit outside the mask 0b101
		{"uvarint", "ffffffffffffffffff02"}, // overflows 64 bits
		{"bool", "02"},                      // neither 0 nor 1
		{"count", "03"},                     // above the limit of 2
		{"bytes", "7f"},                     // longer than the input
		{"bytes", "ffffffffffffffffff01"},   // the largest possible length
		{"text", "7f"},                      // longer than the input
	} {
		for next, read := range readers() {
			d := NewDecoder(append(fromHex(t, c.input), bytes.Repeat([]byte{1}, 16)...))
			invalid := readers()[c.kind](&d)
			later := read(&d)
			if !reflect.ValueOf(invalid).IsZero() || !reflect.ValueOf(later).IsZero() {
				t.Errorf("%s %s, then %s: decoded %#v and %#v, want zero values", c.kind, c.input, next, invalid, later)
			}
			if !d.Failed() || d.Done() {
				t.Errorf("%s %s, then %s: Failed = %t, Done = %t; want true, false",
					c.kind, c.input, next, d.Failed(), d.Done())
			}
			if rest := d.Rest(); len(rest) > 0 {
				t.Errorf("%s %s, then %s: Rest = %x, want nothing", c.kind, c.input, next, rest)
			}
		}
	}
}

func TestCountIsBoundedByInput(t *testing.T) {
	fits := NewDecoder([]byte{2, 0, 0})
	if n := fits.Count(2); n != 2 || fits.Failed() || fits.Done() {
		t.Errorf("two elements in two bytes: Count = %d, decoder = %+v; want 2 and unread input", n, fits)
	}
	short := NewDecoder([]byte{2, 0})
	if n := short.Count(2); n != 0 || !short.Failed() {
		t.Errorf("two elements in one byte: Count = %d, Failed = %t; want 0, true", n, short.Failed())
	}
}

func TestBytesAreNotCopied(t *testing.T) {
	input := []byte("\x02abc")
	var got []byte
	allocations := testing.AllocsPerRun(10, func() {
		d := NewDecoder(input)
		got = d.Bytes()
	})
	if allocations != 0 || &got[0] != &input[1] {
		t.Errorf("Bytes made %v allocations, want none and a result that aliases the input", allocations)
	}
	if cap(got) != len(got) {
		t.Errorf("capacity of the result = %d, want its length %d", cap(got), len(got))
	}
}

// FuzzDecoder checks that reads in any order never panic, consume input when they succeed, and return zero values after
// a failure.
func FuzzDecoder(f *testing.F) {
	kinds := []string{"byte", "flags", "uint32", "uint64", "uvarint", "varint", "bool", "count", "bytes", "text"}
	all := readers()
	f.Add([]byte{8, 4, 3, 9}, []byte("\x02ab\xac\x02abcdefgh\x01a"))
	f.Add([]byte{7, 8, 0}, []byte("\x01\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"))

	f.Fuzz(func(t *testing.T, order, input []byte) {
		d := NewDecoder(input)
		for _, i := range order {
			kind := kinds[int(i)%len(kinds)]
			before := d
			got := all[kind](&d)
			if d.Failed() && !reflect.ValueOf(got).IsZero() {
				t.Fatalf("%s: failed read of %x returned %#v, want the zero value", kind, before.rest, got)
			}
			if !d.Failed() && (before.Failed() || d.Len() >= before.Len()) {
				t.Fatalf("%s: decoder went from %+v to %+v, want it to fail or consume input", kind, before, d)
			}
		}
	})
}

// FuzzRoundTrip checks that appended values decode to the same values.
func FuzzRoundTrip(f *testing.F) {
	f.Add([]byte("key"), "name", true, int64(-300))
	f.Add([]byte{}, "", false, int64(math.MaxInt64))
	f.Fuzz(func(t *testing.T, value []byte, text string, flag bool, number int64) {
		b := AppendBytes(nil, value)
		b = AppendText(b, text)
		b = AppendBool(b, flag)
		b = binary.AppendVarint(b, number)

		d := NewDecoder(b)
		same := bytes.Equal(d.Bytes(), value) && d.Text() == text && d.Bool() == flag && d.Varint() == number
		if !same || !d.Done() {
			t.Fatalf("%x did not decode to %q, %q, %t, %d", b, value, text, flag, number)
		}
	})
}
