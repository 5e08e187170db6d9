package observe

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"raftsman.dev/api/admin"
	"raftsman.dev/controllers/cluster/model"
)

// Reports remembers the last status report of every member, which a recovery from quorum loss uses as evidence. The
// reports are kept in memory, because storing them in the status would change the status with every client write. The
// zero value is ready to use, and Reports is safe for concurrent use.
type Reports struct {
	mu       sync.Mutex
	clusters map[types.NamespacedName]map[string]model.LastReport
}

// record stores the reports in seen, and returns the last report of each of the cluster's members, keyed by member
// name. A nil Reports stores nothing.
func (r *Reports) record(key types.NamespacedName, seen model.Observation, now time.Time) map[string]model.LastReport {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()

	all := map[string]model.LastReport{}
	maps.Copy(all, r.clusters[key])
	for _, p := range seen.Pods {
		if p.Report != nil && p.Report.State == admin.StateJoined {
			all[p.Name] = model.LastReport{Status: logOf(p.Report), At: now}
		}
	}
	maps.DeleteFunc(all, func(_ string, last model.LastReport) bool {
		return last.ClusterID != seen.Persisted.ClusterID
	})

	if r.clusters == nil {
		r.clusters = map[types.NamespacedName]map[string]model.LastReport{}
	}
	r.clusters[key] = all
	return all
}

// logOf returns a copy of r with only the IDs and the log position. The copy has a bounded size, even if the report
// came from another program.
func logOf(r *admin.Status) *admin.Status {
	return &admin.Status{
		MemberID:    fmt.Sprintf("%.16s", r.MemberID),
		ClusterID:   fmt.Sprintf("%.16s", r.ClusterID),
		Incarnation: r.Incarnation,
		Term:        r.Term,
		LastTerm:    r.LastTerm,
		Last:        r.Last,
		Commit:      r.Commit,
		Revision:    r.Revision,
	}
}

// Forget drops the reports of a deleted RaftCluster.
func (r *Reports) Forget(key types.NamespacedName) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.clusters, key)
}
