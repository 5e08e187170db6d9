package wal

import (
	"bytes"
	"errors"
	"runtime/metrics"
	"testing"

	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// allocated returns the number of bytes that do allocates. It may miss small allocations.
func allocated(do func()) uint64 {
	count := func() uint64 {
		samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
		metrics.Read(samples)
		return samples[0].Value.Uint64()
	}
	before := count()
	do()
	return count() - before
}

// checkAllocation fails the test if the function that prepare returns allocates more than a fixed multiple of the input
// size. The measurement includes the rest of the process, so the test fails only if the limit is exceeded four times in
// a row.
func checkAllocation(t *testing.T, size int, prepare func() func()) {
	t.Helper()
	var n uint64
	for range 4 {
		if n = allocated(prepare()); n <= 64<<10+uint64(60*size) {
			return
		}
	}
	t.Fatalf("%d bytes allocated for an input of %d bytes, want at most %d", n, size, 64<<10+60*size)
}

// corpus returns the segment files of several logs that together contain every kind of record.
func corpus(f *testing.F) [][]byte {
	f.Helper()
	var all [][]byte
	for seed := range uint64(3) {
		t := &testing.T{}
		o, disk := newWorkload(t, seed)
		if err := o.session(t, disk, Options{SegmentBytes: 2048, Create: true, Salt: testSalt}, 30); err != nil {
			f.Fatal(err)
		}
		for _, b := range imageOf(t, disk) {
			all = append(all, b)
		}
	}

	return all
}

// FuzzOpen opens arbitrary bytes as two consecutive segments of a log. Open must not allocate more than a fixed
// multiple of the input size. It must either return a log that accepts a write, or an error. If it reports corruption,
// it must leave the disk unchanged.
//
// number selects the first segment's number (1 to 3) and Options.Create. fixSums corrects the checksums in the input.
func FuzzOpen(f *testing.F) {
	for _, b := range corpus(f) {
		f.Add(b, byte(1), false)
		f.Add(b, byte(2), true)
	}
	f.Fuzz(func(t *testing.T, b []byte, number byte, fixSums bool) {
		first := uint64(number%3) + 1
		before := image{}
		for i, part := range [][]byte{bytes.Clone(b[:len(b)/2]), bytes.Clone(b[len(b)/2:])} {
			if fixSums {
				fixChecksums(part, first+uint64(i))
			}
			before[segmentName(first+uint64(i))] = part
		}

		var disk *vfstest.Mem
		var l *Log
		var err error
		opts := Options{SegmentBytes: 1024, Create: number%2 == 0, Salt: testSalt}
		checkAllocation(t, len(b), func() func() {
			disk = before.disk(t)
			return func() { l, _, err = Open(disk, "log", opts) }
		})
		if err != nil {
			if errors.Is(err, ErrCorrupt) && !imageOf(t, disk).equal(before) {
				t.Fatalf("Open reported corruption, but also changed the disk: %v", err)
			}
			return
		}

		must(t, l.Append([]raft.Batch{{Hard: &raft.HardState{Term: 9}}}), l.Close())
		if _, got, err := Open(disk, "log", opts); err != nil || got.Hard.Term != 9 {
			t.Fatalf("Open after an append = %+v, %v; want term 9 and no error", got.Hard, err)
		}
	})
}

// fixChecksums corrects the salts and checksums of a segment header and of the records after it, so that the fuzzer
// gets past them to the decoders.
func fixChecksums(b []byte, number uint64) {
	if len(b) < segmentHeaderSize {
		return
	}

	// Take the first write's number from the low byte of its field in the input, so that the fuzzer can vary it.
	h := header{number: number, firstWrite: uint64(b[16]), size: uint64(len(b)), salt: testSalt}
	copy(b, appendSegmentHeader(nil, h))
	for at := segmentHeaderSize; at+recordHeaderSize <= len(b); {
		// Use only the low two bytes of the record's length, so that most records fit into the input.
		n := int(b[at]) | int(b[at+1])<<8
		if at+recordHeaderSize+n > len(b) {
			return
		}
		copy(b[at:], openRecord(nil, b[at+kindOffset], testSalt))
		closeRecord(b[:at+recordHeaderSize+n:at+recordHeaderSize+n], at, location{number, int64(at)})
		at += (recordHeaderSize + n + align - 1) / align * align
	}
}

// FuzzDecoders passes arbitrary bytes to every decoder in the package. Whatever a decoder accepts must encode back to
// the same bytes.
func FuzzDecoders(f *testing.F) {
	f.Add(appendHead(nil, head{number: 3, size: 80, durable: 2, lastIndex: 7}))
	f.Add(appendItem(appendHead(nil, head{number: 3}), itemFill, raft.Position{Index: 9, Term: 2}, 5))
	f.Add(appendHard(nil, raft.HardState{Term: 1, Vote: 2, Commit: 3}))
	f.Add(appendLogStart(nil, startAt(raft.Position{Index: 9, Term: 2})))
	f.Add(appendSegmentHeader(nil, header{number: 1, firstWrite: 1, size: 4096, salt: testSalt}))
	e := entry(1, 1, "put")
	f.Add(e.AppendTo(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		checkAllocation(t, len(b), func() func() { return func() { decodeAll(t, b) } })
	})
}

// decodeAll passes b to each decoder, and checks the result if the decoder accepts b.
func decodeAll(t *testing.T, b []byte) {
	t.Helper()
	same := func(what string, again []byte) {
		if string(again) != string(b) {
			t.Fatalf("%s was encoded back as %x, want the input %x", what, again, b)
		}
	}

	if h, ok := readHead(b); ok {
		var again []byte
		for rest := h.summary; len(rest) > 0; rest = rest[itemSize:] {
			x := readItem(rest)
			again = appendItem(again, x.kind, x.at, x.sum)
		}
		h.summary = again
		same("head", appendHead(nil, h))
	}

	if h, err := readHard(b); err == nil {
		same("hard state", appendHard(nil, h))
	}
	if start, err := readLogStart(b); err == nil && len(appendLogStart(nil, start)) > len(b) {
		t.Fatalf("log start was encoded back as %x, want at most %d bytes", appendLogStart(nil, start), len(b))
	}

	h, ok, _ := readSegmentHeader(b, 1)
	if ok && !bytes.HasPrefix(b, appendSegmentHeader(nil, h)[:checkedHeaderBytes]) {
		t.Fatalf("segment header was encoded back as %x, want a prefix of the input %x", appendSegmentHeader(nil, h), b)
	}

	if entries, _, err := decodeEntries(b); err == nil {
		var again []byte
		for i := range entries {
			again = entries[i].AppendTo(again)
		}
		same("entries", again)
	}

	kind, body, size, ok := readRecord(b, location{1, segmentHeaderSize}, testSalt)
	if ok && (len(body) > len(b) || size > len(b) || kind > kindNext) {
		t.Fatalf("readRecord returned kind %d and %d bytes, want a valid kind and at most %d bytes", kind, size, len(b))
	}

	_, _ = parseSegmentName(string(b))
}
