package plan

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// awaitGarbageCollection waits until Kubernetes has deleted the objects of a deleted RaftCluster of the same name.
// Its members may still answer, but they and their volumes are about to disappear. Adopting them would persist the ID
// of a cluster that is being deleted.
func awaitGarbageCollection(_ Spec, seen Observation) (Step, bool) {
	return Step{
		Action:    Wait{},
		Reason:    api.ReasonWaitingForFirstMember,
		Operation: api.OperationBootstrap,
		Message: "waiting for Kubernetes to delete the objects of the previous RaftCluster of this name: " +
			strings.Join(seen.Garbage, ", "),
	}, len(seen.Garbage) > 0 && seen.Persisted.ClusterID == ""
}

// foreignMembers stops all changes if a member belongs to another cluster than the one in status, or if two Pods
// report the same member. Only a person can decide which data is the right one.
func foreignMembers(_ Spec, seen Observation) (Step, bool) {
	replacing := seen.Persisted.Recovery.InProgress() || seen.Persisted.InPlace.InProgress() // they stop all Pods
	if seen.Persisted.ClusterID == "" || replacing {
		return Step{}, false
	}

	first := map[string]string{}
	for _, p := range seen.Pods {
		if !p.joined() {
			continue
		}
		if other := first[p.Report.MemberID]; other != "" {
			return mismatch("Pods %s and %s both run member %s: the volume of one of them is a copy; "+
				"delete the claim and the Pod of the copy", other, p.Name, p.Report.MemberID), true
		}
		first[p.Report.MemberID] = p.Name
		if p.Report.ClusterID != seen.Persisted.ClusterID {
			return mismatch("%s", otherClusterMessage(seen, p)), true
		}
	}
	return Step{}, false
}

// mismatch returns a step that changes nothing, because the members belong to different clusters or are copies.
func mismatch(format string, args ...any) Step {
	reason := api.ReasonClusterIDMismatch
	return Step{Action: None{}, Reason: reason, Stalled: reason, Message: fmt.Sprintf(format, args...)}
}

// otherClusterMessage returns what to do about a member of another cluster. The message suggests deleting its volume
// only while a quorum of the RaftCluster's own members has the data. Otherwise this may be the last copy, for example
// after raftsman new-cluster.
func otherClusterMessage(seen Observation, p Pod) string {
	own, other := seen.Persisted.ClusterID, p.Report.ClusterID
	claim, _ := seen.claim(p.Name)
	text := fmt.Sprintf("%s is a member of cluster %s, but this RaftCluster is cluster %s", p.Name, other, own)
	if _, hasLeader := seen.Leader(); hasLeader {
		return fmt.Sprintf("%s: restore its own volume; or, if you do not need the data of cluster %s, "+
			"delete the claim %s and then the Pod, and the member joins with an empty volume", text, other, claim.Name)
	}
	return fmt.Sprintf("%s, and no leader answers: do not delete any volume, because this one may hold "+
		"the last copy of the data; to continue with cluster %s, delete the RaftCluster with --cascade=orphan and "+
		"apply it again; to continue with cluster %s, restore the volumes of its members",
		text, other, own)
}

// joined reports whether the member in a Pod answers, belongs to a cluster and has usable data.
func (p Pod) joined() bool { return p.Report != nil && p.Report.State == admin.StateJoined }

// adoptCluster persists the ID of an existing cluster if status has none and the members already belong to one.
func adoptCluster(want Spec, seen Observation) (Step, bool) {
	if seen.Persisted.ClusterID != "" {
		return Step{}, false
	}

	shared, served := "", false
	for _, p := range seen.Pods {
		if !p.joined() {
			continue
		}
		if shared != "" && p.Report.ClusterID != shared {
			return mismatch("the members belong to different clusters, %s and %s: "+
				"delete the claims and Pods of the cluster that you do not need", shared, p.Report.ClusterID), true
		}
		shared, served = p.Report.ClusterID, served || p.Report.Open
	}
	if shared == "" {
		return Step{}, false
	}

	s := Step{
		Action:    PatchStatus{AdoptCluster: shared, Initialized: served},
		Reason:    api.ReasonForming,
		Operation: api.OperationBootstrap,
		Message:   fmt.Sprintf("adopting cluster %s, to which the members already belong", shared),
	}
	if want.Restore != nil || want.Migration != nil {
		s.Message += "; spec.bootstrap is skipped, because it never replaces data"
	}
	return s, true
}

// scaleBeforeBootstrap scales the StatefulSet to the size in the spec while status has no cluster ID. It removes a
// Pod only if its member reports an empty volume. It also starts the Pods whose volumes hold the data of a member:
// the cluster may exist already, and only its status was lost.
func scaleBeforeBootstrap(want Spec, seen Observation) (Step, bool) {
	if seen.Persisted.ClusterID != "" {
		return Step{}, false
	}

	need := want.Replicas
	s := Step{
		Reason:    api.ReasonWaitingForFirstMember,
		Operation: api.OperationBootstrap,
		Message:   "scaling to the desired number of Pods",
	}
	for _, c := range seen.Claims {
		if o := want.Ordinal(c.Pod); c.MemberID != "" && o >= need {
			need = o + 1
			s.Message = fmt.Sprintf("volume %s holds the data of member %s: starting its Pod", c.Name, c.MemberID)
		}
	}
	if seen.StatefulSet.Replicas == need {
		return Step{}, false
	}

	s.Action = ScaleStatefulSet{StatefulSet: seen.StatefulSet, Replicas: need}
	for _, p := range seen.Pods {
		if want.Ordinal(p.Name) >= need && (p.Report == nil || p.Report.State != admin.StateUnjoined) {
			s.Action = Wait{}
			s.Message = fmt.Sprintf("Pod %s is not needed, but its member does not report an empty volume", p.Name)
		}
	}
	return s, true
}

// abandonCluster gives up a cluster that has lost its first member before it ever served clients. It first deletes the
// volumes of the members that joined it, one by one.
func abandonCluster(want Spec, seen Observation) (Step, bool) {
	if seen.Persisted.ClusterID == "" || seen.Persisted.Initialized || seen.Available() || !cannotRecover(want, seen) {
		return Step{}, false
	}

	s := Step{
		Reason:    api.ReasonForming,
		Operation: api.OperationBootstrap,
		Message:   "the first member was lost before the cluster served clients: bootstrapping a new cluster",
	}

	for _, p := range seen.Pods {
		if p.Report.State == admin.StateUnjoined {
			continue
		}
		s.Action = deleteVolumeThenPod(seen, p)
		return s, true
	}

	s.Action = PatchStatus{AbandonCluster: true}
	return s, true
}

// deleteVolumeThenPod returns the next action that deletes the volume claim of a Pod and then the Pod, so that the
// member restarts with an empty volume.
func deleteVolumeThenPod(seen Observation, p Pod) Action {
	// The kubelet of a lost node never confirms a deletion. The process may still run, but it is no member any more,
	// and the next Pod of this name gets another volume.
	force := p.NodeLostFor > 0 && p.Report == nil && !p.ForceDeleted

	c, ok := seen.claim(p.Name)
	switch {
	case p.Terminating && !force:
		return Wait{}
	case ok && !c.Terminating:
		return DeleteClaim{Claim: c, Pod: &p}
	}
	return DeletePod{Pod: p, StatefulSet: seen.StatefulSet, Force: force}
}

// cannotRecover reports whether every Pod has answered and the members of the cluster among them can never form a
// quorum again.
func cannotRecover(want Spec, seen Observation) bool {
	if seen.StatefulSet.Replicas == 0 || !allAnswered(want, seen) {
		return false
	}
	for _, p := range seen.Pods {
		if p.Report == nil {
			return false
		}
		awaitsBootstrap := p.Report.MemberID == seen.Persisted.BootstrapMember && p.Report.State == admin.StateUnjoined
		if awaitsBootstrap {
			return false
		}
	}

	m := seen.Membership()
	return m == nil || !haveQuorumOfData(seen, m.Voters()) || !haveQuorumOfData(seen, m.OldVoters())
}

// haveQuorumOfData reports whether the voters that still have their data are a quorum.
func haveQuorumOfData(seen Observation, voters []string) bool {
	var n int32
	for _, id := range voters {
		if p, ok := seen.podOfMember(id); ok && p.joined() {
			n++
		}
	}
	return n >= quorum(len(voters))
}

// ClusterIDFor returns the ID of the cluster that a member bootstraps for the RaftCluster with a UID. Both inputs are
// random, and a member ID is never reused. The ID in status therefore names the only disk that may bootstrap it: if
// that disk is lost, its successor cannot create a second cluster with the same ID.
func ClusterIDFor(uid, member string) string {
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(uid+"/"+member)))
}

// bootstrap waits until every desired Pod reports an empty volume. It then persists the ID of a new cluster, which is
// bound to the first member.
func bootstrap(want Spec, seen Observation) (Step, bool) {
	if seen.Persisted.ClusterID != "" {
		return Step{}, false
	}
	s := Step{Reason: api.ReasonWaitingForFirstMember, Operation: api.OperationBootstrap}
	if seen.Persisted.Initialized {
		s.Action = None{}
		s.Operation = ""
		s.Stalled = api.ReasonAllMembersLost
		s.Reason = api.ReasonAllMembersLost
		s.Message = "the cluster has served clients, but status.clusterID is missing and no member reports the ID: " +
			"make sure that the Pods can start with their old volumes; if the volumes are lost, " +
			"delete and recreate the RaftCluster"
		return s, true
	}

	for _, c := range seen.Claims {
		p, _ := seen.pod(c.Pod)
		switch {
		case c.MemberID == "":
		case p.Report == nil:
			return s.wait("volume %s holds the data of member %s, which does not answer", c.Name, c.MemberID)
		case p.Report.MemberID != c.MemberID:
			return s.wait("volume %s should hold the data of member %s, but %s reports member %s in state %s%s",
				c.Name, c.MemberID, p.Name, p.Report.MemberID, p.Report.State, withReason(p.Report.Problem))
		}
	}

	for n := range want.Replicas {
		p, ok := seen.pod(want.Pod(n))
		switch {
		case !ok || p.Report == nil:
			return s.wait("waiting for %s to answer%s", want.Pod(n), withReason(p.UnreachableReason))
		case p.Report.State != admin.StateUnjoined:
			return s.wait("%s must have an empty volume, but reports state %s%s",
				p.Name, p.Report.State, withReason(p.Report.Problem))
		}
	}

	first, _ := seen.pod(want.Pod(0))
	s.Action, s.Reason = PatchStatus{BootstrapMember: first.Report.MemberID}, api.ReasonForming
	s.Message = fmt.Sprintf("all members have empty volumes: bootstrapping the cluster on %s", first.Name)
	return s, true
}

func withReason(reason string) string {
	if reason == "" {
		return ""
	}
	return ": " + reason
}

// requestBootstrap requests the member to which the cluster ID is bound to bootstrap the cluster, or begins a restore
// or a migration on it. It never does so after the cluster has been initialized.
func requestBootstrap(want Spec, seen Observation) (Step, bool) {
	if seen.Persisted.Initialized || seen.Persisted.BootstrapMember == "" {
		return Step{}, false
	}

	p, ok := seen.podOfMember(seen.Persisted.BootstrapMember)
	switch {
	case !ok || p.Report.State != admin.StateUnjoined:
		return Step{}, false
	case want.Migration != nil || p.Report.Migration != nil:
		return migrate(want, seen, p), true
	case want.Restore != nil:
		return beginRestore(want), true
	}

	return Step{
		Action:    BootstrapCluster{Pod: p},
		Reason:    api.ReasonForming,
		Operation: api.OperationBootstrap,
		Event:     api.EventMemberAdded,
		Message:   fmt.Sprintf("%s bootstraps cluster %s", p.Name, seen.Persisted.ClusterID),
	}, true
}

// awaitQuorum applies while no leader with a quorum answers. It repairs nothing: Pods come back by themselves, and lost
// data needs the decision of a person.
func awaitQuorum(want Spec, seen Observation) Step {
	s := Step{Action: Wait{}}
	s.Reason, s.Message = leaderless(seen)
	if !seen.Persisted.Initialized {
		s.Reason = api.ReasonForming
		s.Operation = api.OperationBootstrap
		s.Message = "waiting for the first member to become leader" + withReason(describeUnhealthy(seen.Pods...))
		if want.Migration != nil && want.Migration.CutOver {
			s.Message += "; the source may be frozen: if that member does not return, " +
				"delete the RaftCluster and its claims, and run etcdctl alarm disarm on the source"
		}
		return s
	}
	if !allAnswered(want, seen) {
		s.Message += fmt.Sprintf(", and not all members answer (%s): %s",
			strings.Join(silentMembers(want, seen), ", "), describeVolumes(want, seen))
		return s
	}

	m := seen.Membership()
	switch {
	case m == nil:
		s.Action = None{}
		s.Reason = api.ReasonAllMembersLost
		s.Stalled = api.ReasonAllMembersLost
		s.Message = fmt.Sprintf("no Pod holds data of cluster %s: restore the volumes, "+
			"restore a backup with kubectl raft restore -n %s %s, or delete and recreate the RaftCluster; members: %s",
			seen.Persisted.ClusterID, want.Namespace, want.Name, describeVolumes(want, seen))
		if p, found := find(seen.Pods, isCorrupt); found {
			s.Message = fmt.Sprintf("the data of %s is damaged, and no other member has data: keep the volumes, "+
				"and restore a backup or export the readable data with "+
				"raftsman backup create --salvage --data-dir DIR --to LOCATION; members: %s",
				p.Name, describeVolumes(want, seen))
		}
	case !haveQuorumOfData(seen, m.Voters()) || !haveQuorumOfData(seen, m.OldVoters()):
		s.Action, s.Stalled = None{}, api.ReasonQuorumLost
		s.Message = fmt.Sprintf("a majority of the voters has lost its data: restore their volumes, "+
			"or continue with one member by running kubectl raft recover -n %s %s; members: %s",
			want.Namespace, want.Name, describeVolumes(want, seen))
	default:
		s.Message += ": " + describeVolumes(want, seen)
	}
	return s
}

// isCorrupt reports whether the member of a Pod cannot use its data.
func isCorrupt(p Pod) bool { return p.Report != nil && p.Report.State == admin.StateCorrupt }

// leaderless returns the reason and the message while no leader answers the operator. Other members may still serve
// clients.
func leaderless(seen Observation) (reason, why string) {
	switch seen.verdict().Quorum {
	case admin.QuorumPresent:
		return api.ReasonMemberUnreachable, "the leader does not answer the operator, but a quorum serves clients"
	case admin.QuorumUnknown:
		return api.ReasonMemberUnreachable, "no leader answers the operator, " +
			"so it is unknown whether a quorum is serving clients"
	}
	return api.ReasonQuorumLost, "no leader with a quorum answers"
}

// allAnswered reports whether the member of every Pod of the StatefulSet has answered.
func allAnswered(want Spec, seen Observation) bool { return len(silentMembers(want, seen)) == 0 }

// silentMembers returns the names of the StatefulSet's Pods that are missing, or whose member has not answered.
func silentMembers(want Spec, seen Observation) (names []string) {
	for n := range seen.StatefulSet.Replicas {
		if p, ok := seen.pod(want.Pod(n)); !ok || p.Report == nil {
			names = append(names, want.Pod(n))
		}
	}
	return names
}
