package observe

import (
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"raftsman.dev/controllers/cluster/model"
)

// Absences measures, for every RaftCluster, how long each member has been waiting for its lost node (see
// model.Absences). The measurements are kept only in memory, so the wait starts again when the operator restarts.
// Absences is safe for concurrent use.
type Absences struct {
	// Poll is the longest planned interval between two observations of a cluster.
	Poll time.Duration

	clusters sync.Map // model.Absences by types.NamespacedName
}

// record updates the cluster's measurements from seen, and sets AwaitedFor in the Pods of seen.
func (a *Absences) record(key types.NamespacedName, seen model.Observation, now time.Time) {
	if a == nil {
		return
	}

	stored, _ := a.clusters.Load(key)
	last, _ := stored.(model.Absences)

	// The gap between two observations can exceed Poll by two request timeouts: one for the member whose node is lost,
	// and one for reading that node.
	a.clusters.Store(key, last.Record(seen, now, a.Poll+2*requestTimeout))
}

// Forget drops the measurements of a deleted RaftCluster.
func (a *Absences) Forget(key types.NamespacedName) { a.clusters.Delete(key) }
