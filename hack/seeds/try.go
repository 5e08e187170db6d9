package seeds

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// envOpenCases names the directory in which hack/scripts/search.sh expects a file for each case that has not passed.
const envOpenCases = "RAFTSMAN_OPEN_CASES"

// Try runs one case of a search. Unless the case passes, hack/scripts/search.sh ends with the command replay.
//
// The command is written to a file before the case begins, because no deferred function runs after a panic in another
// goroutine, a stack overflow or a lack of memory. Cases that run at the same time need different commands. Try fails
// the test if it cannot write or remove the file. Outside that script it only runs the case.
func Try(t testing.TB, replay string, passes func() bool) {
	dir := os.Getenv(envOpenCases)
	if dir == "" {
		passes()
		return
	}

	file := filepath.Join(dir, fmt.Sprintf("%x", sha256.Sum256([]byte(replay))))
	if err := os.WriteFile(file, []byte(replay+"\n"), 0o644); err != nil {
		t.Errorf("record the case %q: %v", replay, err)
	}

	if !passes() {
		return
	}
	if err := os.Remove(file); err != nil {
		t.Errorf("record that the case %q has passed: %v", replay, err)
	}
}
