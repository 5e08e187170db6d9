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

// undoMistakes follows docs/guides/undo.md: it deletes undoneKey twice, and brings it back from the history and from a
// restored copy. The archive must have the key at the given second.
func (c cluster) undoMistakes(t *testing.T, publicKey string, second time.Time) {
	// kubectl accepts no namespace before the name of a plugin.
	command := fmt.Sprintf("echo y | %q revert -n %s", c.plugin(t).path+"/kubectl-raft", c.namespace)
	revert := func(s section, want string, replace ...string) string {
		out := c.runDocs(t, s, append(replace, "kubectl raft revert", command)...)
		c.say("%s", out)
		if !strings.Contains(out, want) {
			t.Fatalf("the output of %q lacks %q", s.heading, want)
		}
		return out
	}
	etcdctl := func(args ...string) {
		if _, err := c.etcdctl(t.Context(), c.service(), args...); err != nil {
			t.Fatal(err)
		}
	}
	makeMistake := func() (revision int) {
		etcdctl("del", "--prefix", "/shop/")
		listed := revert(docUndoFind, "deleted 1 key")
		revision, _ = strconv.Atoi(regexp.MustCompile(`revision (\d+) deleted`).FindStringSubmatch(listed)[1])
		return revision
	}

	before := strconv.Itoa(makeMistake() - 1)
	revert(docUndo, "Reverted 1 key", "8811", before)
	revert(docUndoCheck, "There is nothing to revert.", "8811", before)

	etcdctl("compaction", strconv.Itoa(makeMistake()))
	c.runDocs(t, docUndoCopy,
		exampleTime, second.UTC().Format(time.RFC3339), "PUBLIC-KEY", publicKey, "default/demo", c.namespace+"/"+c.name)
	if out := revert(docUndoFromCopy, "Reverted 1 key"); strings.Contains(out, "not an earlier state") {
		t.Error("the copy was taken for an unrelated cluster")
	}
	c.runDocs(t, docUndoCleanUp)

	if !c.keys(t, "/shop/")[undoneKey] {
		t.Errorf("%s is not back", undoneKey)
	}
}
