package kv

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/engine/lsm"
	"raftsman.dev/node/store/mvcc"
)

// After Close, which may be repeated, all operations fail with ErrClosed. The applied index and the revision stay
// available.
func TestClosedStore(t *testing.T) { onEachEngine(t, testClosedStore) }

func testClosedStore(t *testing.T, g testEngine) {
	s := mustOpen(t, "s", g.options("s"))
	mustApply(t, s, puts(1, 3, letter, "v"))
	mustClose(t, s)
	mustClose(t, s)
	_, applyErr := s.Apply(puts(4, 4, letter, "v"), 0, nil)
	_, oneErr := s.Read(t.Context(), get("a"))
	_, allErr := s.Read(t.Context(), readAllKeys())
	_, durableErr := s.DurableIndex()
	_, _, hashErr := s.Hash(t.Context())
	v := s.View()
	exportErr := v.Export(func([]byte) error { return nil })

	for call, err := range map[string]error{
		"Apply":            applyErr,
		"Read of one key":  oneErr,
		"Read of all keys": allErr,
		"DurableIndex":     durableErr,
		"Hash":             hashErr,
		"Export":           exportErr,
		"Flush":            s.Flush(),
		"Switch":           s.Switch(&Import{applied: 9}), // an import that is ahead of the store
	} {
		if !errors.Is(err, ErrClosed) {
			t.Errorf("%s on a closed store: error = %v, want ErrClosed", call, err)
		}
	}

	mustClose(t, v)
	if got := s.Applied().Index; got != 3 {
		t.Errorf("applied index of a closed store = %d, want 3", got)
	}
	// An empty store has revision 1, and each of the three puts has added one.
	if got := s.Revision(); got != 4 {
		t.Errorf("Revision of a closed store = %d, want 4", got)
	}
	if got := s.Size(); got != 0 {
		t.Errorf("Size of a closed store = %d, want 0", got)
	}
}

// A failed Apply changes neither the database nor the in-memory record of applied commands, so the entries can be
// applied again.
func TestFailedApplyChangesNothing(t *testing.T) { onEachEngine(t, testFailedApplyChangesNothing) }

func testFailedApplyChangesNothing(t *testing.T, g testEngine) {
	s := mustOpen(t, "s", g.options("s"))
	defer mustClose(t, s)

	mustApply(t, s, puts(1, 2, letter, "v"))
	before := hashOf(t, s)
	entries := puts(3, 5, letter, "w")
	for name, bad := range map[string][]Entry{
		"a gap":            {entries[0], entries[2]},
		"a repeated entry": {entries[0], entries[0]},
		"a broken command": {entries[0], {Index: 4, Term: 1, Command: []byte{2}}},
	} {
		if _, err := s.Apply(bad, 9, []byte("m")); !errors.Is(err, ErrMalformed) {
			t.Fatalf("%s: got %v, want ErrMalformed", name, err)
		}
		if got := hashOf(t, s); got != before || s.Applied().ConfigIndex != 0 {
			t.Fatalf("%s changed the state from %s to %s", name, before, got)
		}
	}

	for _, r := range mustApply(t, s, entries) {
		if r.Duplicate || r.Err != nil {
			t.Fatalf("result after the failed attempts = %+v, want no error and no duplicate", r)
		}
	}
}

// The membership and the flag OpenToClients survive both a restart and a snapshot.
func TestSnapshotContainsMembership(t *testing.T) {
	onEachEngine(t, testSnapshotContainsMembership)
}

func testSnapshotContainsMembership(t *testing.T, g testEngine) {
	s := mustOpen(t, "s", g.options("s"))
	open := Command{ID: CommandID{Origin: 1, Incarnation: 1, Seq: 1}, Open: true}
	_, err := s.Apply([]Entry{{Index: 1, Term: 1}, {Index: 2, Term: 3, Command: open.AppendTo(nil)}}, 1,
		[]byte("three members"))
	if err != nil {
		t.Fatal(err)
	}

	mustApply(t, s, []Entry{{Index: 3, Term: 3}})
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}

	other := mustOpen(t, "other", g.options("other"))
	sendSnapshot(t, s, other)
	mustClose(t, s)
	s = mustOpen(t, "s", g.options("s"))

	for _, s := range []*Store{s, other} {
		a := s.Applied()
		if a.Index != 3 || a.Term != 3 {
			t.Errorf("%s: applied index %d in term %d, want 3 in term 3", s.dir, a.Index, a.Term)
		}
		if a.ConfigIndex != 1 || string(a.Membership) != "three members" {
			t.Errorf("%s: membership = %q at %d, want \"three members\" at 1", s.dir, a.Membership, a.ConfigIndex)
		}
		if !s.OpenToClients() {
			t.Errorf("%s: OpenToClients = false, want true", s.dir)
		}
		if s.Revision() != 1 {
			t.Errorf("%s: Revision = %d, want 1", s.dir, s.Revision())
		}
		mustClose(t, s)
	}
}

// A view keeps its state when the store switches to a snapshot. The old database (generation) is removed when the view
// is closed.
func TestViewOutlivesSwitch(t *testing.T) { onEachEngine(t, testViewOutlivesSwitch) }

func testViewOutlivesSwitch(t *testing.T, g testEngine) {
	s, ahead := mustOpen(t, "s", g.options("s")), mustOpen(t, "ahead", g.options("ahead"))
	mustApply(t, s, puts(1, 5, letter, "old"))
	mustApply(t, ahead, puts(1, 50, letter, "new"))
	v := s.View()
	sendSnapshot(t, ahead, s)
	if a, err := s.DurableIndex(); err != nil || a != 50 {
		t.Fatalf("DurableIndex after the switch = %d, %v; want 50", a, err)
	}

	n := 0
	must(t, v.At(0).Scan([]byte{}, nil, func(kv KeyValue) error {
		n++
		if string(kv.Value) != "old" {
			t.Errorf("value of %s in the old view = %q, want \"old\"", kv.Key, kv.Value)
		}
		return nil
	}))
	if n != 5 || v.Applied().Index != 5 {
		t.Fatalf("the old view has %d keys at index %d, want 5 at 5", n, v.Applied().Index)
	}

	if n := g.generations("s"); n != 2 {
		t.Fatalf("%d generations while the old view is open, want 2", n)
	}

	mustClose(t, v)
	if n := g.generations("s"); n != 1 {
		t.Fatalf("%d generations after the old view was closed, want 1", n)
	}
	if a, b := hashOf(t, s), hashOf(t, ahead); a != b {
		t.Fatalf("hash after the switch = %s, want %s", a, b)
	}

	mustApply(t, s, puts(51, 52, letter, "newer"))
	mustClose(t, s)
	mustClose(t, ahead)
}

// Concurrent snapshot imports are independent, an older state cannot replace a newer one, and discarded imports leave
// no files.
func TestImports(t *testing.T) { onEachEngine(t, testImports) }

func testImports(t *testing.T, g testEngine) {
	s, source := mustOpen(t, "s", g.options("s")), mustOpen(t, "source", g.options("source"))
	defer mustClose(t, s)
	defer mustClose(t, source)

	// Finish two imports, of the states at the indexes 10 and 20, before switching to either.
	var images []*Import
	for _, last := range []uint64{10, 20} {
		mustApply(t, source, puts(source.Applied().Index+1, last, letter, "v"))
		in, err := s.BeginImport()
		if err != nil {
			t.Fatal(err)
		}

		v := source.View()
		if err := v.Export(in.Add); err != nil {
			t.Fatal(err)
		}

		mustClose(t, v)
		if _, err := in.Finish(); err != nil {
			t.Fatal(err)
		}

		images = append(images, in)
	}

	if err := s.Switch(images[1]); err != nil {
		t.Fatal(err)
	}
	if err := s.Switch(images[0]); err == nil || s.Applied().Index != 20 {
		t.Fatalf("Switch to an older import: error = %v, applied index = %d; want an error, 20", err, s.Applied().Index)
	}
	if err := images[0].Discard(); err != nil {
		t.Fatal(err)
	}

	empty, err := s.BeginImport()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := empty.Finish(); !errors.Is(err, ErrMalformed) {
		t.Fatalf("Finish of an empty import: error = %v, want ErrMalformed", err)
	}
	if err := empty.Discard(); err != nil {
		t.Fatal(err)
	}

	if n := g.generations("s"); n != 1 {
		t.Errorf("%d generations are left, want 1", n)
	}
	if got, want := hashOf(t, s), hashOf(t, source); got != want {
		t.Errorf("hash = %s, want %s", got, want)
	}
}

// Import.Add validates each row, and Finish requires the row with the applied index. A row's key starts with its kind:
//
//	V  the cluster version       h  a block of history events    k  a version of a key    v  a large value
//	s  a region's key counts     l  a lease                      ma the applied index     n  a deduplication window
func TestImportRejectsInvalidRows(t *testing.T) { onEachEngine(t, testImportRejectsInvalidRows) }

func testImportRejectsInvalidRows(t *testing.T, g testEngine) {
	s := mustOpen(t, "s", g.options("s"))
	defer mustClose(t, s)

	row := func(key, value string) []byte {
		return codec.AppendBytes(codec.AppendBytes(nil, []byte(key)), []byte(value))
	}
	in, err := s.BeginImport()
	if err != nil {
		t.Fatal(err)
	}

	// block returns the key of a history block whose last event is the first one in the given revision.
	block := func(revision uint64) string {
		return string(binary.BigEndian.AppendUint64([]byte("h"), revision)) + "\x00\x00\x00\x00"
	}
	// An event in a block consists of its revision, the length and bytes of its key, the revision and size of the
	// version that it replaced, and the length and bytes of the new version.
	const replacesLaterRevision = "\x02" + "\x01a" + "\x03\x00" + "\x00" // at revision 2, replaces revision 3
	eventAt2 := string(mvcc.AppendEvent(nil, 0, &Event{KV: KeyValue{Key: []byte("a"), ModRevision: 2}}))

	// A version consists of its create revision, mod revision, version number, lease and value. After a leading zero
	// byte, it has a reference to a large value instead of the value.
	const validVersion = "\x02\x02\x01\x00v"
	const versionAt3 = "\x03\x03\x01\x00v"
	version := string(mvcc.VersionRow(nil, []byte("a"), 2)) // the row key for validVersion

	for name, chunk := range map[string][]byte{
		"a truncated chunk":      row("ka", "123456")[:5],
		"an empty row key":       row("", ""),
		"the unknown row kind z": row("zz", ""),
		"the unknown row kind i": row("i\x00", ""),

		"the cluster version 0":          row("V", "\x00"),
		"an unsupported cluster version": row("V", "\xff\x7f"),

		"an event that ends before its key":           row(block(2), "\x02"),
		"an event that ends within its key":           row(block(2), "\x02\x01"),
		"an event that replaces a later revision":     row(block(2), replacesLaterRevision),
		"a block that ends before its row's revision": row(block(3), eventAt2),

		"a truncated version":                       row(version, "\x01"),
		"a value in place of a reference":           row(version, "\x00"+validVersion),
		"a version in the row of another revision":  row(version, versionAt3),
		"a version row without a revision":          row("ka", ""),
		"a version row with an unescaped zero byte": row(strings.Replace(version, "a", "a\x00a", 1), ""),

		"a large value with a revision but no key": row(string(mvcc.ValueRow(nil, 2, nil)), "v"),
		"a truncated region":                       row("s", "\x01"),
		"a lease without an ID":                    row("l", "\x00\x00\x00"),
		"a lease attachment without a key":         row(string(mvcc.AttachedRow(nil, 1, nil)), ""),
		"a truncated applied row":                  row("ma", "\x01"),
		"a window with a truncated bitmap":         row(string(rowWindow(1)), "\x01\x01\x01"),
		"a window without an origin":               row("n", "\x01\x01"),
	} {
		if err := in.Add(chunk); err == nil {
			t.Errorf("Add of %s succeeded, want an error", name)
		}
	}

	err = in.Add(row(version, validVersion))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := in.Finish(); !errors.Is(err, ErrMalformed) {
		t.Errorf("Finish without the applied row: error = %v, want ErrMalformed", err)
	}
	if err := in.Discard(); err != nil {
		t.Fatal(err)
	}
}

// readFile and writeFile access the files of a store directly.
func readFile(t testing.TB, fs *vfs.MemFS, name string) []byte {
	t.Helper()
	f, err := fs.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, f)
	b, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func writeFile(t testing.TB, fs *vfs.MemFS, name string, b []byte) {
	t.Helper()
	f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Write(bytes.Clone(b)); err != nil { // Pebble may modify the buffer
		t.Fatal(err)
	}
	mustClose(t, f)
}

// The file "current" identifies the store's database. If it is corrupt, missing, or refers to a missing database, Open
// reports corruption and removes no data.
func TestCurrentFileDamaged(t *testing.T) {
	fs := vfs.NewMem()
	s := mustOpen(t, "s", smallOptions(fs))
	mustApply(t, s, puts(1, 9, letter, "v"))
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}

	want := hashOf(t, s)
	mustClose(t, s)
	complete := readFile(t, fs, "s/current")
	if want := "gen-0000000000000001 cea6db56\n"; string(complete) != want {
		t.Fatalf("file current = %q, want %q (the format must not change)", complete, want)
	}

	// Besides these three, try every flipped low bit, every truncation, and trailing bytes. The second content is
	// well-formed, but refers to a missing database.
	damaged := [][]byte{nil, []byte("gen-0000000000000002 ddf628a2\n"), bytes.ToUpper(complete)}
	for i := range complete {
		bad := bytes.Clone(complete)
		bad[i] ^= 1
		damaged = append(damaged, bad, complete[:i], append(bytes.Clone(complete), complete[:i+1]...))
	}

	for _, bad := range damaged {
		writeFile(t, fs, "s/current", bad)
		_, err := Open("s", smallOptions(fs))
		if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), "s/current") {
			t.Fatalf("Open with the file current = %q: error = %v, want ErrCorrupt with the file name", bad, err)
		}
	}

	if err := fs.Remove("s/current"); err != nil {
		t.Fatal(err)
	}
	if _, err := Open("s", smallOptions(fs)); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("Open without the file current: error = %v, want ErrCorrupt", err)
	}

	writeFile(t, fs, "s/current", complete)
	s = mustOpen(t, "s", smallOptions(fs))
	defer mustClose(t, s)

	if got := hashOf(t, s); got != want {
		t.Fatalf("hash after the failed attempts = %s, want %s", got, want)
	}
}

// Errors from the operating system are not reported as corruption.
func TestSystemErrorsAreNotCorruption(t *testing.T) {
	fs := vfs.NewMem()
	s := mustOpen(t, "s", smallOptions(fs))
	if _, err := Open("s", smallOptions(fs)); err == nil || errors.Is(err, ErrCorrupt) {
		t.Fatalf("second Open: error = %v, want an error other than ErrCorrupt", err)
	}

	mustClose(t, s)
	for _, errno := range []syscall.Errno{syscall.EACCES, syscall.ENOSPC, syscall.EIO, syscall.EMFILE} {
		full := errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpLock {
				return errno
			}
			return nil
		}))
		if _, err := Open("s", smallOptions(full)); !errors.Is(err, errno) || errors.Is(err, ErrCorrupt) {
			t.Fatalf("Open returns %v, want %v and not ErrCorrupt", err, errno)
		}
	}
}

// TestFlippedBitsAreFound flips single bits in the files at rest. Each flip must either be reported with the name of
// the file or have no effect on what is read.
func TestFlippedBitsAreFound(t *testing.T) {
	fs := vfs.NewMem()
	s := mustOpen(t, "s", smallOptions(fs))
	mustApply(t, s, puts(1, 200, func(i uint64) string { return letter(i) + letter(i/26) }, strings.Repeat("v", 40)))
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}

	want := hashOf(t, s)
	mustClose(t, s)
	const dir = "s/gen-0000000000000001"
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}

	found := map[string]int{}
	for _, name := range names {
		kind, _, _ := strings.Cut(strings.TrimLeft(name, "0123456789"), "-")
		if kind != ".sst" && kind != "MANIFEST" {
			continue
		}

		// Flip one bit in every step-th byte, each time in a fresh copy of the disk.
		step := 7
		if kind == ".sst" { // thousands of bytes, unlike the manifest
			step = seeds.Step(step)
		}
		for at := range readFile(t, fs, dir+"/"+name) {
			if at%step != 0 {
				continue
			}

			disk := copyDisk(t, fs, "s", dir)
			b := readFile(t, disk, dir+"/"+name)
			b[at] ^= 1 << (at % 8)
			writeFile(t, disk, dir+"/"+name, b)
			if err := readDamaged(t, disk, want); err != nil {
				found[kind]++
				if kind == ".sst" && !strings.Contains(err.Error(), name[:len(name)-len(kind)]) {
					t.Errorf("flipped bit in %s at %d: error = %v, want it to include the file name", name, at, err)
				}
			}
		}
	}

	if found[".sst"] == 0 || found["MANIFEST"] == 0 {
		t.Fatalf("detected flips = %v, want some in both tables and the manifest", found)
	}

	t.Logf("flips found: %v", found)
}

// readDamaged opens the store on disk and reads the whole state. It checks that either the state has the hash want, or
// the store reports corruption, which it returns.
func readDamaged(t *testing.T, disk *vfs.MemFS, want string) error {
	t.Helper()
	var reported atomic.Pointer[error]
	o := smallOptions(disk)
	o.OnCorruption = func(err error) { reported.Store(&err) }
	s, err := Open("s", o)
	if err == nil {
		defer mustClose(t, s)
		_, _, err = s.Hash(t.Context())
		notified := reported.Load()
		if err != nil &&
			(notified == nil || !errors.Is(*notified, ErrCorrupt) || !strings.Contains((*notified).Error(), ".sst")) {
			t.Errorf("the read failed with %v, but OnCorruption got %v, want ErrCorrupt for a table", err, notified)
		}
	}

	if err != nil {
		if !errors.Is(err, ErrCorrupt) {
			t.Errorf("error = %v, want ErrCorrupt", err)
		}
		return err
	}

	if got := hashOf(t, s); got != want {
		t.Errorf("a flipped bit went unnoticed: state %s, want %s", got, want)
	}
	return nil
}

func copyDisk(t *testing.T, fs *vfs.MemFS, dirs ...string) *vfs.MemFS {
	t.Helper()
	disk := vfs.NewMem()
	for _, dir := range dirs {
		names, err := fs.List(dir)
		if err != nil {
			t.Fatal(err)
		}
		if err := disk.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}

		for _, name := range names {
			if info, err := fs.Stat(dir + "/" + name); err == nil && !info.IsDir() {
				writeFile(t, disk, dir+"/"+name, readFile(t, fs, dir+"/"+name))
			}
		}
	}

	return disk
}

// The store uses a fixed Pebble format, so that an upgrade of Pebble does not change its files.
func TestPebbleFormatIsPinned(t *testing.T) {
	if lsm.Format > pebble.FormatNewest || lsm.Format < pebble.FormatMinSupported {
		t.Fatalf("lsm.Format = %d, want %d to %d", lsm.Format, pebble.FormatMinSupported, pebble.FormatNewest)
	}
	db := mustOpen(t, "s", smallOptions(vfs.NewMem()))
	defer mustClose(t, db)
	pebbles := db.gen.db.(interface {
		FormatMajorVersion() pebble.FormatMajorVersion
	})
	if got := pebbles.FormatMajorVersion(); got != lsm.Format {
		t.Fatalf("Pebble format of the database = %d, want %d", got, lsm.Format)
	}
}
