package observe

import (
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"raftsman.dev/controllers/cluster/plan"
)

// Absences remembers the plan.Absences of every RaftCluster. They are lost when the process ends, so the wait for a
// node begins again. It is safe for concurrent use.
type Absences struct {
	// Poll is the longest planned time between two observations.
	Poll time.Duration

	clusters sync.Map // plan.Absences by types.NamespacedName
}

// record sets plan.Pod.AwaitedFor.
func (a *Absences) record(key types.NamespacedName, seen plan.Observation, now time.Time) {
	if a == nil {
		return
	}

	stored, _ := a.clusters.Load(key)
	last, _ := stored.(plan.Absences)

	// An observation waits for the member without a node, and may wait for that node.
	a.clusters.Store(key, last.Record(seen, now, a.Poll+2*requestTimeout))
}

// Forget drops what is known of a deleted RaftCluster.
func (a *Absences) Forget(key types.NamespacedName) { a.clusters.Delete(key) }
