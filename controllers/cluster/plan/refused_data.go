package plan

import (
	"fmt"
	"slices"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// A member exits if it cannot open its data, for example because another release has written it. Unlike a corrupt
// member, it is never replaced automatically: the data may be intact, and the right image can open it. To the rules it
// is a member that does not respond. This file only makes the status show the cause.

// refusesData reports whether the Pod's member is down because it cannot open its data.
func refusesData(p Pod) bool { return p.DataRefused != "" && p.Report == nil && !p.Terminating }

// checkRefusedData reports the first member that cannot open its data as the cause of a wait.
//
// Its reason replaces QuorumLost, whose runbook leads to a recovery that discards data. However, QuorumLost stays if
// the quorum would be missing even with the members that refuse their data.
//
// A Pod on a foreign claim is reported as blocked instead. Its member asks for an empty volume, whereas the right
// remedy is another name for the cluster, which leaves the other program's data alone.
func checkRefusedData(s *situation) finding {
	p, found := model.Find(s.seen.Pods, func(p Pod) bool {
		claim, _ := s.seen.Claim(p.Name)
		return refusesData(p) && !claim.Foreign
	})
	if !found || !s.step.Waiting() {
		return finding{}
	}

	f := finding{cause: fmt.Sprintf("%s cannot open its data: %s", p.Name, p.DataRefused)}
	isAbsent := func(other Pod) bool { return !refusesData(other) && !s.seen.IsMember(other) }
	present := slices.DeleteFunc(slices.Clone(s.seen.Pods), isAbsent)
	if s.step.Reason != api.ReasonQuorumLost || len(present) >= int(model.Quorum(int(s.seen.StatefulSet.Replicas))) {
		f.reason = api.ReasonDataRefused
	}
	return f
}
