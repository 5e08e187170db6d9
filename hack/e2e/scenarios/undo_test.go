package scenarios

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// undoneKeys are below the prefix of the examples in docs/guides/undo.md.
var undoneKeys = []string{"/shop/prices/1", "/shop/prices/2"}

// revertByDocs runs a section of docs/guides/undo.md, whose output must contain a text.
func (c cluster) revertByDocs(t *testing.T, s section, want string, replace ...string) string {
	t.Helper()
	out := c.runDocs(t, s, replace...)
	c.say("%s", out)
	if !strings.Contains(out, want) {
		t.Fatalf("the output of %q lacks %q", s.heading, want)
	}
	return out
}

// makeMistake deletes undoneKeys, and returns the revision that the guide finds for that.
func (c cluster) makeMistake(t *testing.T) (revision int) {
	t.Helper()
	if _, err := c.etcdctl(t.Context(), c.service(), "del", "--prefix", "/shop/"); err != nil {
		t.Fatal(err)
	}
	listed := c.revertByDocs(t, docUndoFind, "deleted 2 keys")
	revision, _ = strconv.Atoi(regexp.MustCompile(`revision (\d+) deleted`).FindStringSubmatch(listed)[1])

	c.findCallerByDocs(t, revision)
	return revision
}

// findCallerByDocs requires that the guide's command finds the audit line of the deletion at a revision.
func (c cluster) findCallerByDocs(t *testing.T, revision int) {
	t.Helper()
	out := c.runDocs(t, docUndoWho)
	c.say("%s", out)

	want := fmt.Sprintf(`"target":"delete \"/shop/\" to \"/shop0\"","deleted":2,"revision":%d}`, revision)
	if !strings.Contains(out, want) {
		t.Errorf("the output of %q lacks %s", docUndoWho.heading, want)
	}
}

// undoFromHistory follows docs/guides/undo.md: it deletes undoneKeys, and brings them back from the history.
func (c cluster) undoFromHistory(t *testing.T) {
	before := strconv.Itoa(c.makeMistake(t) - 1)
	c.revertByDocs(t, docUndo, "Reverted 2 keys", "8811", before)
	c.revertByDocs(t, docUndoCheck, "There is nothing to revert.", "8811", before)
}

// undoByTime follows docs/guides/undo.md: it deletes undoneKeys, kills the leader, and reverts to the listed time.
func (s *suite) undoByTime(t *testing.T) {
	c := s.newCluster(t, "undo", name, "{replicas: 3}")
	c.awaitReady(t, 3)
	s.client(t)
	for _, key := range undoneKeys {
		c.put(t, key, "1")
	}

	// A revert undoes a whole second, so the puts must be in an earlier second than the delete.
	<-time.After(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
	revision := c.makeMistake(t)
	c.killLeader(t)
	c.awaitReady(t, 3)

	listed := c.revertByDocs(t, docUndoFind, " ago) ")
	deleted := regexp.MustCompile(`(\S+Z) \(\w+ ago\) +revision \d+ deleted`).FindStringSubmatch(listed)[1]
	c.revertByDocs(t, docUndoByTime, fmt.Sprint("was at revision ", revision-1), "2026-12-24T14:05:41Z", deleted)
	c.requireUndone(t)
}

// undoFromCopy follows docs/guides/undo.md: it deletes undoneKeys, and brings them back from a restored copy.
func (c cluster) undoFromCopy(t *testing.T) {
	c.putArchived(t, undoneKeys...)
	second := time.Now()
	c.archivedUntil(t, second)

	if _, err := c.etcdctl(t.Context(), c.service(), "compaction", strconv.Itoa(c.makeMistake(t))); err != nil {
		t.Fatal(err)
	}
	c.runDocs(t, docUndoCopy, exampleTime, second.UTC().Format(time.RFC3339))
	if out := c.revertByDocs(t, docUndoFromCopy, "Reverted 2 keys"); strings.Contains(out, "not an earlier state") {
		t.Error("the copy was taken for an unrelated cluster")
	}
	c.runDocs(t, docUndoCleanUp)
	c.requireUndone(t)
}

func (c cluster) requireUndone(t *testing.T) {
	t.Helper()
	present := c.keys(t, "/shop/")
	for _, key := range undoneKeys {
		if !present[key] {
			t.Errorf("%s is not back", key)
		}
	}
}
