package etcdfile

import (
	"bufio"
	"bytes"
	"iter"
	"reflect"
	"testing"

	"go.etcd.io/bbolt"

	"raftsman.dev/node/store/kv"
)

// These tests use the helpers in etcdfile_test.go: sample builds a store state, export writes it as a snapshot file,
// and read opens such a file.

func collect(versions iter.Seq2[kv.KeyValue, error]) (all []kv.KeyValue, err error) {
	for v, err := range versions {
		if err != nil {
			return all, err
		}
		all = append(all, v)
	}
	return all, nil
}

// history holds the events that follow sample(t, 1, 1), which is compacted at revision 6.
var history = []kv.KeyValue{
	{
		Key:            []byte("new"),
		Value:          []byte("v"),
		CreateRevision: 7,
		ModRevision:    7,
		Version:        1,
	},
	{Key: []byte("new"), ModRevision: 7},
	{Key: []byte("leased"), ModRevision: 8},
}

// OpenWithHistory returns the versions at the compacted revision, and the later events. The versions keep their lease
// IDs even if the lease has ended since.
func TestOpenWithHistory(t *testing.T) {
	// Append the history to the file, and remove the leases, as if the leased key's lease had ended.
	base := sample(t, 1, 1)
	file := edit(t, export(t, base), func(tx *bbolt.Tx) error {
		for i, event := range history {
			r := encodeVersion(new([]byte), event, uint64(i))
			must(t, tx.Bucket([]byte(bucketKeys)).Put(r.key, r.value))
		}
		return tx.DeleteBucket([]byte(bucketLeases))
	})

	f, err := OpenWithHistory(t.Context(), save(t, file), t.TempDir())
	must(t, err)
	defer f.Close()

	versions, err := collect(f.Contents.Versions)
	must(t, err)
	events, err := collect(f.Events())
	must(t, err)
	if f.Contents.Revision != 6 {
		t.Errorf("Contents.Revision = %d, want 6", f.Contents.Revision)
	}
	if f.Head != 8 {
		t.Errorf("Head = %d, want 8", f.Head)
	}
	if !reflect.DeepEqual(versions, base.versions) {
		t.Errorf("versions = %+v, want %+v", versions, base.versions)
	}
	if !reflect.DeepEqual(events, history) {
		t.Errorf("events = %+v, want %+v", events, history)
	}

	// Open returns the state after the last event instead.
	latest, _ := read(t, file)
	if latest.Contents.Revision != 8 {
		t.Errorf("without history: Contents.Revision = %d, want 8", latest.Contents.Revision)
	}
	if latest.Keys != 1 {
		t.Errorf("without history: Keys = %d, want 1", latest.Keys)
	}
}

// Input that ends between two events is valid, but input that ends within an event is an error.
func TestReadEventsRejectsATruncatedEvent(t *testing.T) {
	var encoded bytes.Buffer
	complete := map[int]int{} // maps each valid input length to its number of events
	for i, event := range history {
		must(t, WriteEvent(&encoded, event))
		complete[encoded.Len()] = i + 1
	}

	for length := 1; length <= encoded.Len(); length++ {
		events, err := collect(ReadEvents(bufio.NewReader(bytes.NewReader(encoded.Bytes()[:length]))))
		n, isComplete := complete[length]
		if !isComplete && err == nil {
			t.Errorf("%d bytes: error = nil, want an error for the truncated event", length)
		}
		if isComplete && (err != nil || !reflect.DeepEqual(events, history[:n])) {
			t.Errorf("%d bytes: events = %+v, %v, want %+v", length, events, err, history[:n])
		}
	}
}
