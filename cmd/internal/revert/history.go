package revert

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"raftsman.dev/cmd/internal/output"
)

// This file summarizes events as the changes to list. Normally each revision is one change. However, a script that
// deletes keys one by one would fill the whole list. Such a series of single-key deletions is called a "run", and is
// listed as one change (deletions.go).

// maxLargest is the number of older changes that are listed because they affected many keys.
const maxLargest = 10

// change summarizes the writes to the selected keys in one revision, or in a run.
type change struct {
	revision, lastRevision    int64 // they differ only for a run
	firstKey                  []byte
	created, changed, deleted int
	// interleaved counts the other changes during a run.
	interleaved int
	// prelude is nil unless the change is a run.
	prelude *prelude
}

func (c change) keys() int { return c.created + c.changed + c.deleted }

func (c change) String() string {
	if c.lastRevision > c.revision {
		return c.describeRun()
	}

	var parts []string
	verbs := []string{"created ", "changed ", "deleted "}
	for i, count := range []int{c.created, c.changed, c.deleted} {
		if count > 0 {
			parts = append(parts, verbs[i]+output.Count(count, "key"))
		}
	}

	text := fmt.Sprintf("revision %d %s: %q", c.revision, strings.Join(parts, ", "), c.firstKey)
	if c.keys() > 1 {
		text += ", ..."
	}
	return text
}

func (c change) describeRun() string {
	text := fmt.Sprintf("revisions %d to %d deleted %d keys one by one", c.revision, c.lastRevision, c.deleted)
	if c.interleaved > 0 {
		text += ", among " + output.Count(c.interleaved, "other change")
	}
	return fmt.Sprintf("%s: %q, ...", text, c.firstKey)
}

// history selects the changes to list. Under a busy prefix, a mistake drops out of the latest changes within seconds,
// so history also keeps the largest of the older changes.
type history struct {
	limit   int64
	latest  []change // sorted by lastRevision, at most limit entries
	largest []change // sorted by number of keys, descending; excludes single-key puts

	// These changes are not in the lists yet, because further events may extend them.
	current change
	run     deletionRun

	// recent holds the latest changes other than single-key deletions. It is only appended to, so runs can share it.
	recent []change
	// prelude belongs to the latest run, and still collects deletions.
	prelude *prelude
}

func (h *history) add(e *mvccpb.Event) {
	if revision := e.Kv.ModRevision; revision != h.current.revision {
		h.endRevision()
		h.current = change{revision: revision, lastRevision: revision, firstKey: e.Kv.Key}
	}

	switch {
	case e.Type == mvccpb.Event_DELETE:
		h.current.deleted++
		h.prelude.noteDeletion(e.Kv.Key)
	case e.Kv.Version == 1:
		h.current.created++
	default:
		h.current.changed++
	}
}

// endRevision files the current change. A single-key deletion is held back in h.run, and any other change goes into the
// lists. If the run has ended, it is listed first: as one change if it is long, and otherwise as its individual
// deletions.
func (h *history) endRevision() {
	c := h.current
	if h.run.endsBefore(c.revision) {
		h.keep(h.run.end()...)
	}

	switch {
	case c.keys() == 1 && c.deleted == 1:
		h.addDeletion(c)
	case c.keys() > 0:
		h.run.addOther(c)
		h.recent = append(h.recent[max(0, len(h.recent)-maxGapRevisions):], c)
		h.keep(c)
	}
}

// addDeletion adds a single-key deletion to h.run, and gives the run its prelude once it is long enough to be listed.
func (h *history) addDeletion(c change) {
	h.run.addDeletion(c, h.recent)
	if h.run.total.deleted != minRunKeys {
		return
	}

	h.prelude.finish()
	h.prelude = newPrelude(h.run.before, h.run.first)
	h.run.total.prelude = h.prelude
}

// finish completes the lists after the last event.
func (h *history) finish() {
	h.endRevision()
	h.keep(h.run.end()...)
	h.prelude.finish()
}

// keep inserts changes into h.latest. Entries that no longer fit become candidates for h.largest.
func (h *history) keep(changes ...change) {
	for _, c := range changes {
		// Insert in order, because a run is only known to have ended after later changes have been added.
		i := len(h.latest)
		for i > 0 && h.latest[i-1].lastRevision > c.lastRevision {
			i--
		}
		h.latest = slices.Insert(h.latest, i, c)

		if int64(len(h.latest)) > h.limit {
			h.keepIfLarge(h.latest[0])
			h.latest = h.latest[1:]
		}
	}
}

func (h *history) keepIfLarge(c change) {
	if c.keys() == 1 && c.deleted == 0 {
		return
	}

	h.largest = append(h.largest, c)
	slices.SortFunc(h.largest, func(a, b change) int {
		return cmp.Or(cmp.Compare(b.keys(), a.keys()), cmp.Compare(b.revision, a.revision))
	})
	h.largest = h.largest[:min(len(h.largest), maxLargest)]
}
