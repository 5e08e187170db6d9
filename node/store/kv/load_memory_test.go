package kv_test

import (
	"fmt"
	"testing"

	"raftsman.dev/node/store/engine/memory"
	"raftsman.dev/node/store/kv"
)

// A restore loads a backup before it can verify the checksum. A forged backup with all its keys in one revision must
// not exhaust the memory, or the restore would never get to try an intact backup.
func TestLoadWritesALargeRevisionInParts(t *testing.T) {
	const (
		keys       = 200
		valueBytes = 100 << 10
		revision   = 2
		maxBatch   = 2 << 20
	)

	// The store calls MakeRoom with the size of each batch before it writes it. The values take about 20 MiB in total.
	largestBatch := 0
	noteBatch := func(bytes int) error {
		largestBatch = max(largestBatch, bytes)
		return nil
	}
	store, err := kv.Open("s", kv.Options{Engine: memory.New(), MakeRoom: noteBatch})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()

	versions := func(yield func(kv.KeyValue, error) bool) {
		for i := range keys {
			v := kv.KeyValue{
				Key:            fmt.Appendf(nil, "%03d", i),
				Value:          make([]byte, valueBytes),
				CreateRevision: revision,
				ModRevision:    revision,
				Version:        1,
			}
			if !yield(v, nil) {
				return
			}
		}
	}
	loader, err := store.Load(kv.Contents{Revision: revision, Versions: versions}, kv.Applied{Index: 1, Term: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer loader.Close()
	if err := loader.Commit(); err != nil {
		t.Fatal(err)
	}

	if largestBatch > maxBatch {
		t.Errorf("the largest batch has %d bytes, want at most %d", largestBatch, maxBatch)
	}

	view := store.View()
	defer view.Close()
	events := 0
	err = view.StoredEvents(revision, func(kv.Event) bool {
		events++
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	if events != keys {
		t.Errorf("the revision has %d events, want %d", events, keys)
	}
}
