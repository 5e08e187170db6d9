package plan

import (
	"fmt"
	"slices"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// onlyCopies is the rule for a cluster whose only data is on copies of another cluster's volumes, for example after a
// namespace was restored under another name. A copied volume must never act as the member that it was copied from, and
// only the user can decide to turn it into a new cluster.
//
// The step changes nothing. Its message identifies the copy with the newest log, and gives the commands that turn it
// into a new cluster. Those commands delete no volume. Once the new cluster runs, checkCopiedVolumes asks the user to
// delete the remaining copies.
func onlyCopies(want Spec, seen Observation) (Step, bool) {
	if !allAnswered(want, seen) || slices.ContainsFunc(seen.Pods, Pod.Joined) {
		return Step{}, false
	}

	copies := slices.DeleteFunc(slices.Clone(seen.Pods), func(p Pod) bool {
		return p.Report == nil || p.Report.State != admin.StateCopied || p.Report.LastTerm == 0
	})
	if len(copies) == 0 {
		return Step{}, false
	}
	newest := slices.MaxFunc(copies, func(a, b Pod) int { return compareLogs(a.Report, b.Report) })

	message := fmt.Sprintf("the volumes are copies of another cluster's volumes, for example from another namespace, "+
		"and cannot run as its members; %s has the newest log; to make a new cluster with its data, run: "+
		"kubectl -n %[2]s exec %[1]s -c member -- /raftsman new-cluster --data-dir %[3]s "+
		"--initial-advertise-peer-urls https://%[4]s && kubectl -n %[2]s delete pod %[1]s",
		newest.Name, want.Namespace, newest.DataDir, newest.PeerAddress)
	if seen.Persisted.ClusterID != "" {
		message = "status.clusterID refers to a cluster that has no member here: " +
			"delete the RaftCluster with --cascade=orphan and apply it again without its status; " + message
	}

	reason := api.ReasonVolumesCopied
	return Step{Action: model.None{}, Reason: reason, Stalled: reason, Message: message}, true
}
