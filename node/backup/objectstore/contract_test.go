package objectstore_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/nodetest/errtest"
)

var noError = errtest.Must

// partBytes is the size at which a stream is uploaded in several parts.
const partBytes = 8 << 20

func TestDirectoryContract(t *testing.T) {
	t.Parallel()
	testContract(t, func(t *testing.T) objectstore.Store {
		return open(t, filepath.Join(t.TempDir(), "not", "created", "yet"))
	})
}

// An object with the longest possible file name can be written, even though its temporary file needs a suffix.
func TestLongestFileName(t *testing.T) {
	t.Parallel()
	noError(t, open(t, t.TempDir()).PutIfAbsent(t.Context(), strings.Repeat("n", 255), nil))
}

// testContract checks the behavior that the Store interface documents. newStore must return an empty store.
func testContract(t *testing.T, newStore func(*testing.T) objectstore.Store) {
	checks := map[string]func(*testing.T, objectstore.Store){
		"streams":                checkStreams,
		"failed streams":         checkFailedStreams,
		"incomplete object":      checkIncompleteObject,
		"PutIfAbsent":            checkPutIfAbsent,
		"concurrent PutIfAbsent": checkConcurrentPutIfAbsent,
		"IsExclusive":            checkIsExclusive,
		"missing objects":        checkMissingObjects,
		"no earlier versions":    checkNoEarlierVersions,
		"List":                   checkList,
		"EachAfter":              checkEachAfter,
		"Delete":                 checkDelete,
	}
	for name, check := range checks {
		t.Run(name, func(t *testing.T) { check(t, newStore(t)) })
	}
}

// checkStreams checks that Put stores streams of one part or of several parts unchanged.
func checkStreams(t *testing.T, store objectstore.Store) {
	for _, test := range []struct{ size, announced int }{
		{0, 0},
		{1000, 1000},
		{1000, 10}, // incompressible data can exceed the announced size
		{partBytes, partBytes},
		{2*partBytes + 1, 3 * partBytes},
	} {
		name := fmt.Sprintf("data/%d-of-%d", test.size, test.announced)
		content := randomBytes(test.size)
		noError(t, store.Put(t.Context(), name, bytes.NewReader(content), int64(test.announced)))

		if got := get(t, store, name); !bytes.Equal(got, content) {
			t.Errorf("Get(%s) returned %d bytes that differ from the %d uploaded bytes", name, len(got), len(content))
		}
	}
}

// checkFailedStreams checks that a failed stream leaves no object. It uses io.ErrUnexpectedEOF, which is easily
// mistaken for the end of a stream.
func checkFailedStreams(t *testing.T, store objectstore.Store) {
	for _, size := range []int{10, partBytes + 10} {
		stream := io.MultiReader(bytes.NewReader(randomBytes(size)), iotest.ErrReader(io.ErrUnexpectedEOF))
		if err := store.Put(t.Context(), "cut", stream, 2*partBytes); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("Put of a stream that fails after %d bytes: error = %v, want ErrUnexpectedEOF", size, err)
		}
		wantListing(t, store, "")
	}
}

// readerFunc adapts a function to io.Reader.
type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// checkIncompleteObject checks that an object is invisible while it is being uploaded.
func checkIncompleteObject(t *testing.T, store objectstore.Store) {
	var duringUpload error
	probe := readerFunc(func([]byte) (int, error) {
		_, duringUpload = store.Get(t.Context(), "slow")
		return 0, io.EOF
	})

	stream := io.MultiReader(bytes.NewReader(randomBytes(partBytes+10)), probe)
	noError(t, store.Put(t.Context(), "slow", stream, 2*partBytes))
	if !errors.Is(duringUpload, objectstore.ErrNotFound) {
		t.Errorf("Get during the upload: error = %v, want ErrNotFound", duringUpload)
	}
}

// checkPutIfAbsent includes a size at which minio-go would by default use a multipart upload, which drops the
// condition.
func checkPutIfAbsent(t *testing.T, store objectstore.Store) {
	put(t, store, "name", "first")

	for _, content := range [][]byte{[]byte("first"), []byte("second"), randomBytes(17 << 20)} {
		if err := store.PutIfAbsent(t.Context(), "name", content); !errors.Is(err, objectstore.ErrExists) {
			t.Errorf("PutIfAbsent of %d bytes under an existing name: error = %v, want ErrExists", len(content), err)
		}
	}

	if got := get(t, store, "name"); string(got) != "first" {
		t.Errorf("content = %.20q, want %q", got, "first")
	}
	wantListing(t, store, "", "name:5")
}

// checkConcurrentPutIfAbsent checks that exactly one of many concurrent writers succeeds. It takes several rounds,
// because the writers of one round may happen not to overlap, for example while they open their connections.
func checkConcurrentPutIfAbsent(t *testing.T, store objectstore.Store) {
	for round := range 20 {
		name := fmt.Sprint("claims/", round)
		results := make([]error, 16)
		start := make(chan struct{})
		var writers sync.WaitGroup
		for i := range results {
			writers.Go(func() {
				<-start
				results[i] = store.PutIfAbsent(t.Context(), name, []byte{byte(i)})
			})
		}
		close(start)
		writers.Wait()

		winner := int(get(t, store, name)[0])
		for i, err := range results {
			want := objectstore.ErrExists
			if i == winner {
				want = nil
			}
			if !errors.Is(err, want) {
				t.Fatalf("%s: writer %d: error = %v, want %v, because writer %d won", name, i, err, want, winner)
			}
		}
	}
}

// checkIsExclusive asks twice, because the second call finds the object that the first call may have left.
func checkIsExclusive(t *testing.T, store objectstore.Store) {
	wantExclusive(t, store, true)
	wantExclusive(t, store, true)
}

func wantExclusive(t *testing.T, store objectstore.Store, want bool) {
	t.Helper()
	if got, err := store.IsExclusive(t.Context(), "probe"); got != want || err != nil {
		t.Errorf("IsExclusive = %t, %v, want %t", got, err, want)
	}
}

func checkMissingObjects(t *testing.T, store objectstore.Store) {
	wantMissing(t, store, "dir/name")
	wantListing(t, store, "")
	wantListing(t, store, "dir")
	noError(t, store.Delete(t.Context(), "dir/name"))
}

func checkNoEarlierVersions(t *testing.T, store objectstore.Store) {
	wantNoOriginal(t, store, "name")
	put(t, store, "name", "v")
	wantNoOriginal(t, store, "name")
}

func checkList(t *testing.T, store objectstore.Store) {
	// A store's times may be whole seconds, and a file system's clock may lag.
	earliest := time.Now().Add(-2 * time.Second)
	for _, name := range []string{"z", "a/y", "a/x/deep", "a/w", "ab/other", "a.json"} {
		put(t, store, name, name)
	}

	wantListing(t, store, "", "a/", "a.json:6", "ab/", "z:1")
	wantListing(t, store, "a", "w:3", "x/", "y:3")

	above, err := store.List(t.Context(), "..")
	isLocation := func(o objectstore.Object) bool { return o.IsDir && o.Name == filepath.Base(store.String()) }
	if err != nil || !slices.ContainsFunc(above, isLocation) {
		t.Errorf(`List("..") = %+v, %v, want it to include the location`, above, err)
	}

	objects, err := store.List(t.Context(), "a/x")
	noError(t, err)
	if len(objects) != 1 {
		t.Fatalf(`List("a/x") = %+v, want 1 object`, objects)
	}
	if modified := objects[0].Modified; modified.Before(earliest) || modified.After(time.Now()) {
		t.Errorf("Modified = %v, want a time between %v and now", modified, earliest)
	}
}

func checkEachAfter(t *testing.T, store objectstore.Store) {
	for _, name := range []string{"d/a", "d/b", "d/b2", "d/c", "e/z"} {
		put(t, store, name, "content")
	}

	for after, want := range map[string]string{"": "a b b2 c", "b": "b2 c", "b1": "b2 c", "c": ""} {
		var names []string
		err := store.EachAfter(t.Context(), "d", after, func(o objectstore.Object) { names = append(names, o.Name) })
		slices.Sort(names)
		if got := strings.Join(names, " "); err != nil || got != want {
			t.Errorf("EachAfter(%q) visited %q, %v; want %q", after, got, err, want)
		}
	}
}

func checkDelete(t *testing.T, store objectstore.Store) {
	put(t, store, "dir/name", "old")
	put(t, store, "dir/name2", "kept")

	noError(t, store.Delete(t.Context(), "dir/name"))
	wantMissing(t, store, "dir/name")
	wantListing(t, store, "dir", "name2:4")

	put(t, store, "dir/name", "the name is free again")
}

func open(t *testing.T, location string) objectstore.Store {
	t.Helper()
	store, err := objectstore.Open(location)
	noError(t, err)
	return store
}

func put(t *testing.T, store objectstore.Store, name, content string) {
	t.Helper()
	noError(t, store.PutIfAbsent(t.Context(), name, []byte(content)))
}

func get(t *testing.T, store objectstore.Store, name string) []byte {
	t.Helper()
	object, err := store.Get(t.Context(), name)
	noError(t, err)
	defer object.Close()

	content, err := io.ReadAll(object)
	noError(t, err)
	return content
}

func wantMissing(t *testing.T, store objectstore.Store, name string) {
	t.Helper()
	if _, err := store.Get(t.Context(), name); !errors.Is(err, objectstore.ErrNotFound) {
		t.Errorf("Get(%s): error = %v, want ErrNotFound", name, err)
	}
}

func wantNoOriginal(t *testing.T, store objectstore.Store, name string) {
	t.Helper()
	if _, err := store.GetOriginal(t.Context(), name); !errors.Is(err, objectstore.ErrNotFound) {
		t.Errorf("GetOriginal(%s): error = %v, want ErrNotFound", name, err)
	}
}

// wantListing checks the entries in dir, which are written as "object:size" or "directory/".
func wantListing(t *testing.T, store objectstore.Store, dir string, want ...string) {
	t.Helper()
	objects, err := store.List(t.Context(), dir)
	noError(t, err)

	var got []string
	for _, o := range objects {
		if o.IsDir {
			got = append(got, o.Name+"/")
		} else {
			got = append(got, fmt.Sprintf("%s:%d", o.Name, o.Bytes))
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("List(%q) = %q, want %q", dir, got, want)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("error = %v, want it to contain %q", err, text)
	}
}

// wantAllToFail checks that every method of a misconfigured store fails with an error that contains the location and
// remedy. No error may look like a missing, existing or inaccessible object, because callers would then carry on. It
// returns the errors.
func wantAllToFail(t *testing.T, store objectstore.Store, remedy string) []error {
	t.Helper()
	_, getErr := store.Get(t.Context(), "name")
	_, originalErr := store.GetOriginal(t.Context(), "name")
	_, listErr := store.List(t.Context(), "")
	_, deletedErr := store.FindDeleted(t.Context(), func(string) bool { return true })
	_, exclusiveErr := store.IsExclusive(t.Context(), "name")
	all := []error{
		exclusiveErr,
		getErr,
		originalErr,
		listErr,
		deletedErr,
		store.Put(t.Context(), "name", bytes.NewReader([]byte("v")), 1),
		store.PutIfAbsent(t.Context(), "name", []byte("v")),
		store.Delete(t.Context(), "name"),
	}

	for _, err := range all {
		wantError(t, err, remedy)
		wantError(t, err, store.String())
		for _, other := range []error{objectstore.ErrNotFound, objectstore.ErrExists, objectstore.ErrInaccessible} {
			if errors.Is(err, other) {
				t.Errorf("error = %v, want it not to match %q", err, other)
			}
		}
	}
	return all
}

// randomBytes returns deterministic pseudo-random content, so that misplaced parts are detected.
func randomBytes(size int) []byte {
	content := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content) // never fails
	return content
}
