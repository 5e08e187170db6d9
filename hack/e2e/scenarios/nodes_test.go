package scenarios

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/kube"
)

// nodes is the number of nodes in the development cluster. Node 0 runs the control plane and the clients, and is never
// stopped.
const nodes = 3

func nodeName(n int) string { return fmt.Sprintf("node-%d", n) }

// node returns the number of the node on which a Pod runs.
func (s *suite) node(t *testing.T, p kube.Pod) int {
	t.Helper()
	name := s.kubectl(t, "get", "pod", "-n", p.Namespace, p.Name, "-o", "jsonpath={.spec.nodeName}")
	for n := range nodes {
		if nodeName(n) == name {
			return n
		}
	}
	t.Fatalf("%s runs on %q", p.Name, name)
	return 0
}

// ordinalOnNode returns the ordinal of the only member on a node. The scenarios need every member on its own node.
func (c cluster) ordinalOnNode(t *testing.T, node int) int {
	t.Helper()
	var here []int
	for i := range 3 {
		if c.node(t, c.pod(i)) == node {
			here = append(here, i)
		}
	}
	if len(here) != 1 {
		t.Fatalf("%s runs the members %v, want one", nodeName(node), here)
	}
	return here[0]
}

// spareNode returns a node without control plane, clients and operator.
func (s *suite) spareNode(t *testing.T) int {
	t.Helper()
	pods, err := s.k.Pods(t.Context(), system, api.LabelComponent+"=operator")
	if err != nil {
		t.Fatal(err)
	}

	for n := nodes - 1; n > 0; n-- {
		if !slices.ContainsFunc(pods, func(p corev1.Pod) bool { return p.Spec.NodeName == nodeName(n) }) {
			return n
		}
	}

	t.Fatal("no node without an operator")
	return 0
}

// drain starts kubectl drain for the cluster's Pods on a node. The returned function waits until it has finished.
func (c cluster) drain(t *testing.T, node int) func() {
	t.Helper()
	done := make(chan error, 1)
	c.say("  draining %s", nodeName(node))

	go func() {
		_, err := c.k.Run(t.Context(), c.k.Kubectl, "drain", nodeName(node),
			"--pod-selector="+api.LabelCluster+"="+c.name, "--ignore-daemonsets", "--timeout=3m")
		done <- err
	}()

	t.Cleanup(func() { // even if the scenario fails
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		defer cancel()
		_, _ = c.k.Run(ctx, c.k.Kubectl, "uncordon", nodeName(node))
	})

	return sync.OnceFunc(func() {
		t.Helper()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		c.say("  %s is drained", nodeName(node))
	})
}

// drained drains the leader's node and uncordons it.
func (s *suite) drained(t *testing.T) {
	c := s.demo()
	kept := c.rememberIDs(t, 3)
	r := c.load(t)

	r.during(planned, "drain of the leader's node", func() {
		node := c.node(t, c.podNamed(c.leader(t)))
		c.drain(t, node)()
		r.awaitWrites(300)
		s.kubectl(t, "uncordon", nodeName(node))
		c.awaitReady(t, 3)
	})

	r.requireSteadyWrites(r.stop())
	kept()
}

// drainedTwice drains two nodes at once. Volumes are local to a node, so a drained member can return only after its
// node is uncordoned. The disruption budget must delay the second eviction until then.
func (s *suite) drainedTwice(t *testing.T) {
	c := s.demo()
	kept := c.rememberIDs(t, 3)
	from := len(s.seen.Of(home, name, 0))
	r := c.load(t)

	r.during(planned, "drain of two nodes at once", func() {
		pair := [2]int{1, 2}
		waits := [2]func(){c.drain(t, pair[0]), c.drain(t, pair[1])}
		first := -1

		c.until(t, "one of two drained members is evicted", func(ctx context.Context) error {
			pods, err := c.k.Pods(ctx, home, api.LabelCluster+"="+name)
			if err != nil {
				return err
			}
			for i, node := range pair {
				if !slices.ContainsFunc(pods, func(p corev1.Pod) bool { return p.Spec.NodeName == nodeName(node) }) {
					first = i
					return nil
				}
			}
			return errors.New("both still run")
		})

		waits[first]()
		r.awaitWrites(1000) // longer than the interval at which kubectl retries an eviction
		pods, err := c.k.Pods(t.Context(), home, api.LabelCluster+"="+name)
		if err != nil ||
			!slices.ContainsFunc(pods, func(p corev1.Pod) bool { return p.Spec.NodeName == nodeName(pair[1-first]) }) {
			t.Errorf("both members are evicted at once: %v", err)
		}

		s.kubectl(t, "uncordon", nodeName(pair[first]))
		waits[1-first]()
		s.kubectl(t, "uncordon", nodeName(pair[1-first]))
		c.awaitReady(t, 3)
	})

	r.requireSteadyWrites(r.stop())
	for _, live := range s.seen.Of(home, name, from) {
		if live.Status.ReadyReplicas < 2 {
			t.Errorf("only %d members were ready while draining", live.Status.ReadyReplicas)
		}
	}

	kept()
}

func (s *suite) nodeOff(t *testing.T) { s.off(t, false) }

func (s *suite) leaderNodeOff(t *testing.T) { s.off(t, true) }

// off powers off the node of the leader or of a follower until Kubernetes has noticed, and starts it again.
func (s *suite) off(t *testing.T, leads bool) {
	c := s.demo()
	kept := c.rememberIDs(t, 3)
	node := s.spareNode(t)
	victim := c.ordinalOnNode(t, node)
	what := "follower's node powered off"
	if leads {
		what = "leader's node powered off"
		c.makeLeader(t, victim)
	} else {
		c.makeLeader(t, c.ordinalOnNode(t, 0))
	}

	r := c.load(t)
	back := undo(t, func() error { return s.dev.StartNode(context.Background(), node) })
	defer back()

	r.during(lost, what, func() {
		if err := s.dev.StopNode(t.Context(), node); err != nil {
			t.Fatal(err)
		}
		r.awaitWrites(600)
		c.awaitCause(t, nodeName(node)+".* not ready")
		r.awaitWrites(600)
	})

	back()
	c.awaitReady(t, 3)
	r.awaitWrites(300)
	r.stop()
	kept()
}

// whilePartitioned partitions a node from others while during runs.
func (s *suite) whilePartitioned(t *testing.T, node int, others []int, during func()) {
	t.Helper()
	s.say("  partitioning %s from %v", nodeName(node), others)
	heal := undo(t, func() error { return s.dev.Heal(context.Background()) })
	defer heal()
	if err := s.dev.Partition(t.Context(), node, others...); err != nil {
		t.Fatal(err)
	}
	during()
}

// partition separates the leader's node from the node of one follower. Both still reach the third node, so the leader
// keeps its quorum, and the follower must not depose it although it receives no heartbeats.
func (s *suite) partition(t *testing.T) {
	const long = 20 * time.Second
	c := s.demo()
	kept := c.rememberIDs(t, 3)
	leads := c.ordinalOnNode(t, 1)
	c.makeLeader(t, leads)
	r := c.load(t)
	r.during(lost, "partition between leader and follower", func() {
		s.whilePartitioned(t, 1, []int{2}, func() { letTimePass(t, long) })
	})
	r.during(lost, "partition healed", func() {
		c.awaitReady(t, 3)
		r.awaitWrites(300)
	})
	r.stop()
	kept()
}

// leaderNodeCutOff partitions the leader's node from all others and the control plane, until Kubernetes reports it as
// not ready.
func (s *suite) leaderNodeCutOff(t *testing.T) {
	c := s.demo()
	kept := c.rememberIDs(t, 3)
	node := s.spareNode(t)
	c.makeLeader(t, c.ordinalOnNode(t, node))
	var others []int

	for n := range nodes {
		if n != node {
			others = append(others, n)
		}
	}

	r := c.load(t)
	r.during(lost, "leader's node partitioned", func() {
		s.whilePartitioned(t, node, others, func() {
			r.awaitWrites(600)
			c.until(t, "the node is not ready", func(ctx context.Context) error {
				text, err := s.k.Run(ctx, s.k.Kubectl, "get", "node", nodeName(node), "-o",
					`jsonpath={.status.conditions[?(@.type=="Ready")].status}`)
				if err == nil && text == "True" {
					err = errors.New("it is still ready")
				}
				return err
			})
		})
	})

	c.awaitReady(t, 3)
	r.awaitWrites(300)
	r.stop()
	kept()
}

// withoutDNS stops the cluster's DNS for a minute.
func (s *suite) withoutDNS(t *testing.T) {
	c := s.demo()
	kept := c.rememberIDs(t, 3)
	r := c.load(t)

	scale := func(n int) error {
		_, err := s.k.Run(context.Background(), s.k.Kubectl, "scale", "-n", "kube-system", "deployment/coredns",
			fmt.Sprintf("--replicas=%d", n))
		return err
	}

	back := undo(t, func() error { return scale(1) })
	defer back()

	r.during(lost, "DNS down for a minute, then a follower killed", func() {
		if err := scale(0); err != nil {
			t.Fatal(err)
		}
		s.awaitNoPods(t, "no DNS Pod is left", "kube-system", "k8s-app=kube-dns")
		letTimePass(t, time.Minute)
		c.kill(t, c.pod(c.follower(t)).Name) // it must find the others, and they must find it, without DNS names
		r.awaitWrites(600)
	})

	// New Pods have new addresses, so only DNS can bring their members together.
	r.during(outage, "all Pods deleted while DNS is down", func() {
		c.kubectl(t, "delete", "pods", "-n", c.namespace, "-l", api.LabelCluster+"="+c.name)
		c.awaitCause(t, "DNS lookups fail")

		back()
		s.kubectl(t, "rollout", "status", "-n", "kube-system", "deployment/coredns", "--timeout=2m")
		c.awaitReady(t, 3)
		r.awaitWrites(300)
	})
	r.stop()
	kept()
}

// withoutAPI suspends the API server for a minute. The clients' Pod cannot be controlled during that time, but its load
// continues.
func (s *suite) withoutAPI(t *testing.T) {
	const server = "kube-apiserver"
	c := s.demo()
	kept, pods := c.rememberIDs(t, 3), c.uids(t)
	r := c.load(t)
	thaw := undo(t, func() error { return s.dev.Thaw(context.Background(), server) })
	defer thaw()

	r.during(lost, "API server down for a minute", func() {
		s.say("  %s is suspended", server)
		if err := s.dev.Freeze(t.Context(), server); err != nil {
			t.Fatal(err)
		}

		letTimePass(t, time.Minute)
		thaw()

		s.until(t, "the API server responds", func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
			defer cancel()
			_, err := s.k.Run(ctx, s.k.Kubectl, "get", "--raw", "/readyz")
			var gone *exec.ExitError
			if errors.As(err, &gone) {
				err = fmt.Errorf("kubectl get --raw /readyz: %s", strings.TrimSpace(gone.Error()))
			}
			return err
		})

		c.awaitReady(t, 3)
		r.awaitWrites(300)
	})

	r.requireSteadyWrites(r.stop())
	kept()
	c.samePods(t, pods)
}
