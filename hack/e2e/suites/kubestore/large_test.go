package kubestore

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc"

	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/e2e/lib/kube"
	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/hack/programs"
)

const (
	// envLarge names the Raftsman binary, and enables TestLargeCluster.
	envLarge = "RAFTSMAN_KUBESTORE_LARGE"

	// sampleEvery is longer than the seven seconds after which etcd fails a write that a dead leader has lost. So such
	// a write counts for the interval that began with the fault.
	sampleEvery = 10 * time.Second
)

// largeCluster is a Kubernetes control plane with simulated nodes, and its store.
type largeCluster struct {
	stage
	t      *testing.T
	result largeResult

	binary  string // of the store
	archive string // directory; "" for etcd
	group   *members.Limited
	conns   []*grpc.ClientConn // by member

	stopAPIServer func()
	components    map[string]*launch.Process // the other programs of Kubernetes, by name
}

// TestLargeCluster runs a large Kubernetes cluster for a long time, while members of its store fail.
func TestLargeCluster(t *testing.T) {
	binary := os.Getenv(envLarge)
	if binary == "" {
		t.Skip("NOT RUN: this test needs Linux and an hour: run `make kubestore SUITE=large`")
	}

	durations := map[string]time.Duration{"raftsman": 45 * time.Minute, "etcd": 10 * time.Minute}
	if *asked.system != "" && durations[*asked.system] == 0 {
		t.Fatalf("unknown SYSTEM=%s: choose raftsman or etcd", *asked.system)
	}
	if pods := *asked.pods; pods <= 0 || pods%replicas != 0 || pods > *asked.nodes*podsPerNode {
		t.Fatalf("PODS=%d: choose a multiple of %d, and at most %d for each node", pods, replicas, podsPerNode)
	}
	must(t, os.MkdirAll(*asked.out, 0o755))

	for _, system := range systems {
		if *asked.system != "" && *asked.system != system {
			continue
		}

		t.Run(system, func(t *testing.T) {
			c := &largeCluster{stage: stage{out: os.Stderr}, t: t, binary: binary}
			c.result = largeResult{
				System:   system,
				Nodes:    *asked.nodes,
				Pods:     *asked.pods,
				Duration: cmp.Or(*asked.lasts, durations[system]),
			}
			c.run()
		})
	}
}

func (c *largeCluster) run() {
	defer c.report() // also after t.Fatal

	c.startStore()
	c.startKubernetes()
	c.populate()

	stopRolling := c.startRolling()
	c.measure()
	stopRolling()

	// These failures do not end the test, so that a long run still yields the result of its restore.
	if err := c.result.checkGrowth(); err != nil {
		c.t.Error(err)
	}
	if err := c.awaitSettled("the last rollouts end", startTimeout); err != nil {
		c.t.Errorf("%v; if the machine was busy all the time, choose fewer PODS", err)
	}

	c.stopKubernetes()
	c.checkRestore()
	c.result.Passed = !c.t.Failed()
}

// startStore sets no memory limit. Near a limit the garbage collector works harder, which would hide a leak for a time.
func (c *largeCluster) startStore() {
	var system members.System
	if c.result.System == "etcd" {
		c.binary = c.program("etcd")
		system = members.Etcd(members.Size, []string{c.binary})
	} else {
		c.archive = c.t.TempDir()
		system = members.Raftsman([]string{c.binary}, "--archive="+c.archive)
	}

	c.group = startGroup(c.t, system, members.Limits{})
	for _, m := range c.group.Members {
		c.conns = append(c.conns, dial(c.t, m.Client, c.group.Credentials))
	}

	c.t.Cleanup(func() {
		for _, m := range c.group.Members {
			text, err := os.ReadFile(m.Log)
			must(c.t, err)
			must(c.t, os.WriteFile(c.logPath(m.Name), text, 0o600))
		}
	})
	c.say("three members of %s are ready", c.result.System)
}

// measure divides the run into intervals, and takes a sample after each. A fault begins with an interval, which lasts
// at least until the members have recovered. So each interval has one fault or none, and no sample meets a dead member.
func (c *largeCluster) measure() {
	faults := c.planFaults()
	// A short run has shorter intervals, so that half of them remain without a fault.
	interval := min(sampleEvery, c.result.Duration/time.Duration(2*len(faults)))

	began := time.Now()
	c.takeSample(began, noFault)
	for len(faults) > 0 || time.Since(began) < c.result.Duration {
		end := time.After(interval)

		name := noFault
		if len(faults) > 0 && faults[0].due <= time.Since(began) {
			name = faults[0].name
			faults[0].cause(faults[0].member)
			faults = faults[1:]
		}

		<-end
		c.requireRunning()
		c.takeSample(began, name)
		c.say("%s", c.result.progress())
		must(c.t, c.result.save(*asked.out)) // an interrupted run keeps its samples
	}
}

// requireRunning ends the test if a member or a component has exited by itself.
func (c *largeCluster) requireRunning() {
	must(c.t, c.group.Ended())
	for name, process := range c.components {
		if state, done := process.State(); done {
			c.t.Fatalf("%s has exited (%s): see %s", name, state, c.logPath(name))
		}
	}
}

func (c *largeCluster) report() {
	must(c.t, c.result.save(*asked.out))
	text, err := writeReport(*asked.out, c.result)
	must(c.t, err)
	c.say("the tables, plots, samples and logs are in %s\n\n%s", *asked.out, text)
}

func (c *largeCluster) program(name string) string {
	path, err := programs.Path(c.t.Context(), name)
	must(c.t, err)
	return path
}

func (c *largeCluster) logPath(name string) string {
	return filepath.Join(*asked.out, c.result.System+"-"+name+".log")
}

// await polls a condition. Each attempt has its own time limit, because a fault can leave a request without a response.
func (c *largeCluster) await(what string, check func(context.Context) error) {
	c.t.Helper()
	wait := kube.Wait(startTimeout, c.out)
	wait.Attempt = oneTry
	wait.Require(c.t, what, check)
}
