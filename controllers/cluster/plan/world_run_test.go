package plan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// This file runs the simulated cluster (see world_test.go) without injecting faults, and checks liveness: the planner
// must bring the cluster to the state that its spec describes, within a limited number of iterations. One iteration is
// one simulated second and one reconcile.
//
// In a world, want is the spec, persisted is the RaftCluster's status, and minor is the minor version of the spec's
// image. A group is a simulated Raft cluster, and serving is the group that clients use. A violation is a broken safety
// property.

// maxIterations is the maximum number of iterations that a world without faults may take to reach its desired state.
const maxIterations = 400

// runUntilDone runs the world without new faults until the planner has nothing left to do. Where the status asks the
// user to intervene, it does what the user would do.
func (w *world) runUntilDone() error {
	for range maxIterations {
		w.tick()
		s := w.reconcile()
		if s.Done() && s.Stalled == "" && (s.Reason == api.ReasonQuorumHealthy || s.Reason == api.ReasonHibernated) {
			return nil
		}
		if len(w.violations) > 0 {
			break
		}

		// Act as the user, who restores destroyed data and fixes whatever the operator cannot.
		if r := w.persisted.InPlace; r != nil && r.Phase == api.PhaseRefused {
			w.want.Standby = false
		}
		w.restoreLostData()
		// Make the members that are slow because of their Pod template healthy again.
		if s.Waiting() && s.Operation == api.OperationScaleIn {
			w.slowRevision = ""
		}
		// Revert a version that the operator rejects, or that is older than the cluster version.
		if s.Refusal != "" || (w.serving != nil && w.minor < w.serving.minor) {
			w.revertVersion()
		}
		// Follow the status's advice to protect the retained volumes.
		if strings.Contains(s.Refusal, setReclaimPolicy) {
			w.volumesOutliveClaims = true
		}
		// Follow the status's advice to scale out.
		if s.Stalled != "" && strings.Contains(s.Message, "set replicas to 3") {
			w.want.Replicas = 3
			w.resourceVersion++
		}
	}
	return fmt.Errorf("the planner is not done after %d iterations; violations: %v", maxIterations, w.violations)
}

// requireDone runs the world without new faults, and fails the test unless it reaches its desired state.
func (w *world) requireDone(t *testing.T) {
	t.Helper()
	w.verbose = true
	err := w.runUntilDone()
	if err == nil {
		err = w.checkDone()
	}
	if err != nil {
		t.Fatalf("the cluster does not reach its spec: %v\n%s", err, w.recentLog())
	}
}

func (w *world) recentLog() string {
	return strings.Join(w.log[max(0, len(w.log)-80):], "\n")
}

// checkDone returns an error if the world differs from its spec. It looks at the true state instead of the planner's
// status: first at the cluster as a whole, and then at each member's Pod and volume.
func (w *world) checkDone() error {
	g := w.group(w.persisted.ClusterID)
	size := int(w.want.Replicas)
	if size == 0 {
		if n := countExisting(w.pods); n > 0 {
			return fmt.Errorf("hibernated with %d Pods", n)
		}
		return nil
	}

	voters := g.membership.Voters()
	switch {
	case w.want.FinalizeUpgrade == clusterVersionOf(w.minor) && g.minor != w.minor:
		return fmt.Errorf("the upgrade to %s was not finalized", w.want.FinalizeUpgrade)
	case w.persisted.Rollout != nil || w.persisted.Image != w.want.Image:
		return fmt.Errorf("the status has the image %s and the rollout %v", w.persisted.Image, w.persisted.Rollout)
	case len(voters) != size || len(g.membership.Members) != len(voters):
		return fmt.Errorf("%d voters of %d members, want %d", len(voters), len(g.membership.Members), size)
	case countExisting(w.pods) != size:
		return fmt.Errorf("%d Pods, want %d", countExisting(w.pods), size)
	case countExisting(w.claims) != size && !w.want.KeepVolumes:
		return fmt.Errorf("%d claims, want %d", countExisting(w.claims), size)
	case slices.Contains(voters, w.want.ReplaceMember) && len(voters) > 2:
		return fmt.Errorf("%s was not replaced", w.want.ReplaceMember)
	case w.statefulSet.Storage.Cmp(w.want.Storage) < 0:
		return fmt.Errorf("template volume size = %s, want at least %s", &w.statefulSet.Storage, &w.want.Storage)
	case w.templateClass != w.want.Class:
		return fmt.Errorf("template StorageClass = %q, want %q", w.templateClass, w.want.Class)
	case w.templateAttributes != w.want.AttributesClass:
		return fmt.Errorf("template VolumeAttributesClass = %q, want %q", w.templateAttributes, w.want.AttributesClass)
	case *w.minAvailable != requiredAvailable(g.membership):
		return fmt.Errorf("minAvailable = %d, want %d", *w.minAvailable, requiredAvailable(g.membership))
	case w.persisted.Operation != nil:
		return fmt.Errorf("operation = %s, want none", w.persisted.Operation.Type)
	case w.serving != g:
		return fmt.Errorf("cluster %s is in the status, but does not serve clients", g.id)
	case !w.persisted.Initialized:
		return fmt.Errorf("cluster %s is not initialized", g.id)
	}

	for n, p := range w.pods[:size] {
		if p.revision != w.revision {
			return fmt.Errorf("pod %d has revision %s, want %s", n, p.revision, w.revision)
		}
		if _, member := g.membership.Find(w.claims[n].member); !member {
			return fmt.Errorf("pod %d is not a member", n)
		}

		// The operator does not wait for an expansion to a size that the user has since removed from the spec.
		c := w.claims[n]
		awaited := c.size.Cmp(model.Larger(w.want.Storage, w.want.MaxStorage)) <= 0
		if c.capacity.Cmp(w.want.Storage) < 0 || (awaited && c.capacity.Cmp(c.size) < 0) {
			return fmt.Errorf("volume %d has capacity %s, but requests %s and the spec has %s",
				n, &c.capacity, &c.size, &w.want.Storage)
		}
		if class := w.claims[n].class; w.want.Class != "" && class != w.want.Class {
			return fmt.Errorf("volume %d has StorageClass %q, want %q", n, class, w.want.Class)
		}
		if class := c.attributes.Current; w.want.AttributesClass != "" && class != w.want.AttributesClass {
			return fmt.Errorf("volume %d has VolumeAttributesClass %q, want %q", n, class, w.want.AttributesClass)
		}
		if w.claims[n].wrongMetadata {
			return fmt.Errorf("claim %d has the wrong owner references or labels", n)
		}

		if w.claims[n].annotated != w.claims[n].member {
			return fmt.Errorf("claim %d is annotated with member %q, want %q", n, c.annotated, c.member)
		}
	}
	if err := w.checkRole(g); err != nil {
		return err
	}

	return nil
}

// runUntil runs the world without new faults until holds returns true, and reports whether that happened within the
// given number of iterations. The operator crashes in one of eight reconciles.
func (w *world) runUntil(iterations int, holds func() bool) bool {
	for range iterations {
		w.tick()
		if holds() {
			return true
		}
		w.reconcileOrCrash(w.oneIn(8))
	}
	return false
}

// runFor runs the world without new faults for the given number of iterations, in the same way as runUntil.
func (w *world) runFor(iterations int) { w.runUntil(iterations, func() bool { return false }) }

// acceptsWrites reports whether the serving group is open to clients and has a leader.
func (w *world) acceptsWrites() bool { return w.serving.openToClients && w.serving.leader != "" }

// readyWorld returns a simulated cluster (see world) with three healthy members.
func readyWorld(t *testing.T) *world {
	w := newWorld(rand.New(rand.NewPCG(8, 1)), Spec{Name: "db", Replicas: 3})
	w.requireDone(t)
	return w
}
