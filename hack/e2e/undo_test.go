package e2e

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// undoneKey is below the prefix of the examples in docs/guides/undo.md.
const undoneKey = "/shop/prices/1"

// revertByDocs runs a section of docs/guides/undo.md, whose output must contain a text.
func (c cluster) revertByDocs(t *testing.T, s section, want string, replace ...string) string {
	t.Helper()

	// kubectl accepts no namespace before the name of a plugin.
	command := fmt.Sprintf("echo y | %q revert -n %s", c.plugin(t).path+"/kubectl-raft", c.namespace)
	out := c.runDocs(t, s, append(replace, "kubectl raft revert", command)...)
	c.say("%s", out)
	if !strings.Contains(out, want) {
		t.Fatalf("the output of %q lacks %q", s.heading, want)
	}
	return out
}

// makeMistake deletes undoneKey, and returns the revision that the guide finds for that.
func (c cluster) makeMistake(t *testing.T) (revision int) {
	t.Helper()
	if _, err := c.etcdctl(t.Context(), c.service(), "del", "--prefix", "/shop/"); err != nil {
		t.Fatal(err)
	}
	listed := c.revertByDocs(t, docUndoFind, "deleted 1 key")
	revision, _ = strconv.Atoi(regexp.MustCompile(`revision (\d+) deleted`).FindStringSubmatch(listed)[1])
	return revision
}

// undoFromHistory follows docs/guides/undo.md: it deletes undoneKey, and brings it back from the history.
func (c cluster) undoFromHistory(t *testing.T) {
	before := strconv.Itoa(c.makeMistake(t) - 1)
	c.revertByDocs(t, docUndo, "Reverted 1 key", "8811", before)
	c.revertByDocs(t, docUndoCheck, "There is nothing to revert.", "8811", before)
}

// undoFromCopy follows docs/guides/undo.md: it deletes undoneKey, and brings it back from a restored copy.
func (c cluster) undoFromCopy(t *testing.T, publicKey string) {
	c.putArchived(t, undoneKey)
	second := time.Now()
	c.archivedUntil(t, second)

	if _, err := c.etcdctl(t.Context(), c.service(), "compaction", strconv.Itoa(c.makeMistake(t))); err != nil {
		t.Fatal(err)
	}
	c.runDocs(t, docUndoCopy,
		exampleTime, second.UTC().Format(time.RFC3339), "PUBLIC-KEY", publicKey, "default/demo", c.namespace+"/"+c.name)
	if out := c.revertByDocs(t, docUndoFromCopy, "Reverted 1 key"); strings.Contains(out, "not an earlier state") {
		t.Error("the copy was taken for an unrelated cluster")
	}
	c.runDocs(t, docUndoCleanUp)

	if !c.keys(t, "/shop/")[undoneKey] {
		t.Errorf("%s is not back", undoneKey)
	}
}
