package seeds

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// envEnding makes the test binary a search, and says how its second seed ends.
const envEnding = "RAFTSMAN_TEST_ENDING"

// TestSearchReport: however a search fails, its output is in a file, and ends with that file and the failed seed.
func TestSearchReport(t *testing.T) {
	if ending := os.Getenv(envEnding); ending != "" {
		search(t, ending)
		return
	}

	if out, reports, err := runSearch(t, "pass"); err != nil || len(reports) > 0 {
		t.Errorf("a search that passes returns %v and leaves %q:\n%s", err, reports, out)
	}

	for ending, replay := range map[string]string{
		"fail":           "seed 2",
		"panic":          "seed 2",
		"kill":           "seed 2",
		"interrupt":      "seed 2",
		"fail elsewhere": "all seeds",
	} {
		out, reports, err := runSearch(t, ending)
		if err == nil || len(reports) != 1 {
			t.Fatalf("%s: error %v and files %q, want an error and one file:\n%s", ending, err, reports, out)
		}

		end := fmt.Sprintf("report: %s\nreplay: %s\n", reports[0], replay)
		if !strings.HasPrefix(out, "searching\n") || !strings.HasSuffix(out, end) {
			t.Errorf("%s: want the search's output and then %q:\n%s", ending, end, out)
		}
		if report, err := os.ReadFile(reports[0]); string(report) != out {
			t.Errorf("%s: the report differs from the output (error: %v):\n%s", ending, err, report)
		}
	}
}

// runSearch runs search under the script. It returns the output, the files that are left, and the script's error.
func runSearch(t *testing.T, ending string) (string, []string, error) {
	prefix := filepath.Join(t.TempDir(), "reports", "search")
	cmd := exec.CommandContext(t.Context(), "../scripts/search.sh", prefix, "all seeds",
		os.Args[0], "-test.run=^TestSearchReport$", "-test.timeout=1m")
	cmd.Env = append(os.Environ(), envEnding+"="+ending)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // an interrupt goes to the whole group, as from a terminal
	out, failure := cmd.Output()

	files, err := filepath.Glob(prefix + "*")
	if err != nil {
		t.Fatal(err)
	}
	return string(out), files, failure
}

func search(t *testing.T, ending string) {
	fmt.Fprintln(os.Stderr, "searching")
	Try(t, "seed 1", func() bool { return true })

	Try(t, "seed 2", func() bool {
		switch ending {
		case "fail":
			t.Error("a check has failed")
		case "panic":
			go panic("in another goroutine")
			select {}
		case "kill":
			t.Fatalf("alive after a kill: %v", syscall.Kill(os.Getpid(), syscall.SIGKILL))
		case "interrupt":
			t.Fatalf("interrupted: %v", syscall.Kill(0, syscall.SIGINT))
		}
		return !t.Failed()
	})

	Try(t, "seed 3", func() bool { return true })
	if ending == "fail elsewhere" {
		t.Error("a check of all seeds together has failed")
	}
}
