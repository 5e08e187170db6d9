// Package worlds gives the planner's random worlds to the tests of the commands.
//
// The worlds are part of the tests of controllers/cluster/plan, which no package can import, and which cannot import
// cmd/internal. So TestPrintMoments runs there in a process of its own, and prints one Moment on each line.
package worlds

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"iter"
	"os"
	"os/exec"
	"testing"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// Moment is the state of a world at one time. All worlds have the name db, and admit clients without TLS.
type Moment struct {
	Seed      uint64
	Iteration int

	// Status is written by an operator that may have missed some members.
	Status api.RaftClusterStatus
	Pods   []Pod

	// The remaining fields are the truth, which the world computes without the code under test.
	Deleting, HasPasswords bool
	// Leader is the name of the leader; empty without a quorum.
	Leader string
	// Serves says that some member serves clients, and Writes that a majority can also write its log.
	Serves, Writes bool
	// SurvivesAtLeast is the number of failures that the cluster survives if slow members count as failed, and
	// SurvivesAtMost if they do not.
	SurvivesAtLeast, SurvivesAtMost int
	// Down and Unhealthy are the names of such voters. A voter that is down is also unhealthy.
	Down, Unhealthy []string
}

// Pod is a Pod with the report that its member would give; nil if the member does not run.
type Pod struct {
	Name            string
	Ready, NodeLost bool
	Report          *admin.Status
}

// Moments returns the moments of n worlds in order, beginning with a seed. root is the root of the repository.
func Moments(t *testing.T, root string, seed uint64, n int) iter.Seq[Moment] {
	return func(yield func(Moment) bool) {
		cmd := exec.Command("go", "test", "-vet=off", "-timeout=0", "-run=^TestPrintMoments$",
			"-plan.print", fmt.Sprint("-plan.seed=", seed), fmt.Sprint("-plan.worlds=", n))
		cmd.Dir = root + "/controllers/cluster/plan" // with a package as its argument, go test would buffer the output
		cmd.Stderr = os.Stderr

		out, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			_ = out.Close() // the next write ends the process
			if err := cmd.Wait(); err != nil && !t.Failed() {
				t.Errorf("run the worlds: %v", err)
			}
		}()

		lines := bufio.NewScanner(out)
		lines.Buffer(nil, 1<<20)
		for lines.Scan() {
			if !bytes.HasPrefix(lines.Bytes(), []byte("{")) {
				t.Log(lines.Text())
				continue
			}

			var m Moment
			if err := json.Unmarshal(lines.Bytes(), &m); err != nil {
				t.Fatal(err)
			}
			if !yield(m) {
				return
			}
		}
	}
}
