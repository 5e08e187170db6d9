package plan

import (
	"math/rand/v2"
	"testing"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// The user changes the version while all members of a 1.5 cluster are down. Only 1.5 and 1.6 may reach the template. In
// the second round, one member was already running 1.6.
func TestVersionDuringOutage(t *testing.T) {
	// The minor version in the spec, and the one that the template must get. 1.4 would be a downgrade below the cluster
	// version, and 1.7 would skip a version.
	appliedByWanted := map[int]int{4: 5, 5: 5, 6: 6, 7: 5}

	for _, first := range []int{5, 6} { // the minor version of db-0 before the outage
		for wanted, applied := range appliedByWanted {
			w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: 3})
			w.requireDone(t)
			w.pods[0].minor = first
			w.reconcile()

			for _, c := range w.claims[:3] {
				c.nodeLostAt = w.now
			}
			w.setVersion(wanted)
			for range 5 {
				w.tick()
				w.reconcile()
			}

			if got := w.statefulSet.Version; got != tagOf(applied) {
				t.Errorf("db-0 ran 1.%d and the spec has 1.%d: template version = %s, want 1.%d",
					first, wanted, got, applied)
			}
		}
	}
}

// The only member is upgraded to an image that does not start. The user can then go back to the previous version.
func TestVersionThatNeverRanIsReverted(t *testing.T) {
	w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: 1})
	w.requireDone(t)

	for _, minor := range []int{6, 5} {
		w.setVersion(minor)
		// The second argument makes the Pods of version 1.6 fail to start.
		w.template(w.newID("r"), minor == 6)
		for range 20 {
			w.tick()
			w.reconcile()
		}
		if got := w.pods[0].minor; got != minor {
			t.Fatalf("the Pod has version 1.%d, want 1.%d", got, minor)
		}
	}
}

// While the image in the spec is queued or rejected, the members keep the last working image from the status, and not
// an image that another client has put into the StatefulSet.
func TestEditedImageIsNotAdopted(t *testing.T) {
	seen := Observation{
		Persisted:   model.PersistedState{ClusterVersion: "1.2", Image: image("1.2.0")},
		StatefulSet: &model.StatefulSet{Image: image("edited")},
	}

	for name, tag := range map[string]string{"queued": "1.3.0", "refused": "1.1.0"} {
		want := Spec{Image: image(tag), Version: tag, FollowsOperator: true}
		if got := seen.Image(want); got != seen.Persisted.Image {
			t.Errorf("%s: Image = %s, want the last working image %s", name, got, seen.Persisted.Image)
		}
	}
}

// Clusters that use the operator's default image are upgraded one at a time, and Rollout.Blocking makes the others
// wait. If a cluster hibernates (scales to 0) during its rollout, the others keep waiting only if a member was down
// before the Pods stopped.
func TestHibernationDuringRollout(t *testing.T) {
	for _, failed := range []bool{false, true} {
		w := newWorld(rand.New(rand.NewPCG(1, 1)), Spec{Name: "db", Replicas: 3})
		w.requireDone(t)
		w.unreachable[0] = failed
		w.persisted.Rollout = &api.RolloutStatus{Image: w.want.Image, Blocking: true}
		w.want.FollowsOperator = true
		w.want.Replicas = 0

		for range 10 {
			w.tick()
			w.reconcile()
		}
		if blocks := w.persisted.Rollout.Blocking; blocks != failed {
			t.Errorf("member failed %t: Rollout.Blocking = %t, want %t", failed, blocks, failed)
		}
	}
}
