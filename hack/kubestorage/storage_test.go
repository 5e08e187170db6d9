package kubestorage

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
)

// tooSlow matches the failures of tests that allow the server only 100 or 150 ms. They were written for one server
// without fsync. On busy cores three members can miss such a deadline.
var tooSlow = regexp.MustCompile(`: No waiters|: cannot receive enough events within specific time`)

// maxRepeats is how often a test that was too slow is repeated. No other failure is repeated.
const maxRepeats = 3

// skipped matches the name of a skipped test, without its parents.
var skipped = regexp.MustCompile(`--- SKIP: (?:\S*/)?(\S+)`)

// TestStorage runs each of Kubernetes' tests that uses a server. They mostly wait, but change global feature gates, so
// each needs its own process to run in parallel.
func TestStorage(t *testing.T) {
	r := &runner{dir: os.Getenv("RAFTSMAN_STORAGE_TESTS")}
	if r.dir == "" {
		t.Skip("run make test-storage")
	}

	for _, pkg := range packages {
		source := parse(t, pkg+"/*_test.go")
		for _, test := range source.serverTests() {
			if test != "TestWatch" {
				r.start(t, pkg, test)
				continue
			}

			// This test would take longest by far, and each of its subtests has its own server. The last process
			// runs the subtests whose names are computed.
			subtests := source.subtests(test).withPrefix("")
			for _, subtest := range subtests {
				r.start(t, pkg, test+"/"+subtest)
			}
			r.start(t, pkg, test, "-test.skip="+test+"/^("+strings.Join(subtests, "|")+")$")
		}
	}
}

// runner runs the compiled tests of Kubernetes.
type runner struct {
	dir   string       // has PACKAGE.test
	cores sync.RWMutex // shared by first attempts; a repeated test runs alone
}

// start runs a test of a package as a parallel subtest of t.
func (r *runner) start(t *testing.T, pkg, test string, flags ...string) {
	pattern := "^" + strings.ReplaceAll(test, "/", "$/^") + "$"
	flags = append(flags, "-test.v", "-test.timeout=5m", "-test.run="+pattern)

	t.Run(pkg+"/"+test, func(t *testing.T) {
		t.Parallel()

		output, err := r.run(t, r.cores.RLocker(), pkg, flags)
		for i := 0; i < maxRepeats && err != nil && tooSlow.MatchString(output); i++ {
			t.Logf("repeating the test alone after%s", tooSlow.FindString(output))
			output, err = r.run(t, &r.cores, pkg, flags)
		}
		if err != nil || !strings.Contains(output, "--- PASS: "+test+" ") {
			t.Fatalf("the test has not passed: %v\n%s", err, output)
		}

		for _, match := range skipped.FindAllStringSubmatch(output, -1) {
			requireListed(t, match[1])
		}
	})
}

func (r *runner) run(t *testing.T, cores sync.Locker, pkg string, flags []string) (string, error) {
	cores.Lock()
	defer cores.Unlock()

	output, err := exec.CommandContext(t.Context(), filepath.Join(r.dir, pkg+".test"), flags...).CombinedOutput()
	return string(output), err
}
