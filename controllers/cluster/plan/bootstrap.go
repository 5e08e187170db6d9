package plan

import (
	"fmt"
	"slices"
	"strings"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// This file has the rules that create a cluster, or find an existing cluster, while the status has no cluster ID. The
// danger is to bootstrap an empty cluster although the data still exists, for example after the status was lost. A new
// cluster is therefore created only in this order:
//
//  1. Every desired member reports an empty volume.
//  2. The operator stores a cluster ID in the status, derived from the first member's ID (bootstrap).
//  3. The operator asks exactly that member to bootstrap the cluster (requestBootstrap).
//
// The other members then join like in a scale-out. If members already belong to a cluster, the operator adopts its ID
// instead (adoptCluster). The file also has awaitQuorum, which explains why there is no leader.
//
// A rule is a function that returns the operator's next step and true, or false if it does not apply. The first rule
// that applies wins. want is the spec, seen is the observed state, and seen.Persisted is the stored status. A Pod's
// Report is its member's status, or nil if the member did not respond. A member with an empty volume reports
// StateUnjoined. A cluster is "initialized" once it has had all its voters, or has served clients.

// awaitGarbageCollection is the rule that waits until Kubernetes has deleted the objects of a deleted RaftCluster of
// the same name. The old members may still respond, but they and their volumes are about to disappear. Adopting them
// would persist the ID of a cluster that is being deleted.
func awaitGarbageCollection(_ Spec, seen Observation) (Step, bool) {
	return Step{
		Action:    model.Wait{},
		Reason:    api.ReasonWaitingForFirstMember,
		Operation: api.OperationBootstrap,
		Message: "waiting for Kubernetes to delete the objects of the previous RaftCluster of this name: " +
			strings.Join(seen.Garbage, ", "),
	}, len(seen.Garbage) > 0 && seen.Persisted.ClusterID == ""
}

// foreignMembers is the rule that stops all changes if a member belongs to a different cluster than the status
// specifies, or if two Pods report the same member ID. Only the user can decide which data to keep.
func foreignMembers(_ Spec, seen Observation) (Step, bool) {
	replacing := seen.Persisted.Recovery.InProgress() || seen.Persisted.InPlace.InProgress() // both stop all Pods
	if seen.Persisted.ClusterID == "" || replacing {
		return Step{}, false
	}

	podByMember := map[string]string{}
	for _, p := range seen.Pods {
		if !p.Joined() {
			continue
		}
		if other := podByMember[p.Report.MemberID]; other != "" {
			return mismatchStep("Pods %s and %s both run member %s: the volume of one of them is a copy; "+
				"delete the claim and the Pod of the copy", other, p.Name, p.Report.MemberID), true
		}
		podByMember[p.Report.MemberID] = p.Name
		if p.Report.ClusterID != seen.Persisted.ClusterID {
			return mismatchStep("%s", otherClusterMessage(seen, p)), true
		}
	}
	return Step{}, false
}

// mismatchStep returns a step that changes nothing and reports the cluster as stalled, because the members belong to
// different clusters or are copies of each other.
func mismatchStep(format string, args ...any) Step {
	reason := api.ReasonClusterIDMismatch
	return Step{Action: model.None{}, Reason: reason, Stalled: reason, Message: fmt.Sprintf(format, args...)}
}

// otherClusterMessage tells the user what to do about Pod p, whose member belongs to another cluster. It suggests
// deleting the member's volume only while a quorum of the RaftCluster's own members has the data. Otherwise the volume
// may hold the last copy, for example after "raftsman new-cluster".
func otherClusterMessage(seen Observation, p Pod) string {
	own, other := seen.Persisted.ClusterID, p.Report.ClusterID
	claim, _ := seen.Claim(p.Name)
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

// adoptCluster is the rule that persists the ID of an existing cluster, if the status has no cluster ID but the members
// already belong to a cluster.
func adoptCluster(want Spec, seen Observation) (Step, bool) {
	if seen.Persisted.ClusterID != "" {
		return Step{}, false
	}

	clusterID := "" // the cluster of the members that have been checked so far
	servedClients := false
	for _, p := range seen.Pods {
		if !p.Joined() {
			continue
		}
		if clusterID != "" && p.Report.ClusterID != clusterID {
			return mismatchStep("the members belong to different clusters, %s and %s: "+
				"delete the claims and Pods of the cluster that you do not need", clusterID, p.Report.ClusterID), true
		}
		clusterID = p.Report.ClusterID
		servedClients = servedClients || p.Report.Open
	}
	if clusterID == "" {
		return Step{}, false
	}

	s := Step{
		Action:    model.PatchStatus{AdoptCluster: clusterID, Initialized: servedClients},
		Reason:    api.ReasonForming,
		Operation: api.OperationBootstrap,
		Message:   fmt.Sprintf("adopting cluster %s, to which the members already belong", clusterID),
	}
	migrates := func(p Pod) bool { return p.Joined() && p.Report.Migration != nil }
	if want.Restore != nil || (want.Migration != nil && servedClients && !slices.ContainsFunc(seen.Pods, migrates)) {
		s.Message += "; spec.bootstrap is skipped, because it never replaces data"
	}
	return s, true
}

// scaleBeforeBootstrap is the rule that scales the StatefulSet to the size in the spec while the status has no cluster
// ID. The cluster may already exist and have lost only its status, so no data may be overlooked. With three replicas in
// the spec:
//
//	observed                                       result
//	the claim of Pod 4 holds a member's data       scale to 5, so that this member can report its cluster
//	Pods 3 and 4 report empty volumes              scale to 3
//	Pod 4 does not respond                         wait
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

	s.Action = model.ScaleStatefulSet{StatefulSet: seen.StatefulSet, Replicas: need}
	for _, p := range seen.Pods {
		if want.Ordinal(p.Name) >= need && (p.Report == nil || p.Report.State != admin.StateUnjoined) {
			s.Action = model.Wait{}
			s.Message = fmt.Sprintf("Pod %s is not needed, but its member does not report an empty volume", p.Name)
		}
	}
	return s, true
}

// abandonCluster is the rule that gives up a cluster that lost its first member before it ever served clients, so that
// a new cluster can be bootstrapped. It first deletes the volumes of the members that have joined, one at a time.
func abandonCluster(want Spec, seen Observation) (Step, bool) {
	if seen.Persisted.ClusterID == "" || seen.Persisted.Initialized || seen.Available() || !cannotRecover(want, seen) {
		return Step{}, false
	}

	s := Step{
		Reason:    api.ReasonForming,
		Operation: api.OperationBootstrap,
		Message:   "the first member was lost before the cluster served clients: bootstrapping a new cluster",
	}

	// Every Pod has a report, because cannotRecover has checked that.
	for _, p := range seen.Pods {
		if p.Report.State == admin.StateUnjoined {
			continue
		}
		s.Action = deleteVolumeThenPod(seen, p)
		return s, true
	}

	s.Action = model.PatchStatus{AbandonCluster: true}
	return s, true
}

// deleteVolumeThenPod returns the next action toward deleting the claim of Pod p and then the Pod itself, so that the
// member restarts with an empty volume.
func deleteVolumeThenPod(seen Observation, p Pod) model.Action {
	// The kubelet of a lost node never confirms a deletion, so force it. This is safe even if the process is still
	// running, because it is no longer a member, and the next Pod of this name gets a new volume.
	force := p.NodeLostFor > 0 && p.Report == nil && !p.ForceDeleted

	c, ok := seen.Claim(p.Name)
	switch {
	case p.Terminating && !force:
		return model.Wait{}
	case ok && !c.Terminating:
		return model.DeleteClaim{Claim: c, Pod: &p}
	}
	return model.DeletePod{Pod: p, StatefulSet: seen.StatefulSet, Force: force}
}

// cannotRecover reports whether the cluster can never form a quorum again. That is certain only if all Pods have
// responded. It is false while the first member still waits for the request to bootstrap, because nothing has been lost
// then.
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

	// m is nil if no member reports a membership. During a joint membership change, the old voters need a quorum too.
	m := seen.Membership()
	return m == nil || !haveQuorumOfData(seen, m.Voters()) || !haveQuorumOfData(seen, m.OldVoters())
}

// haveQuorumOfData reports whether a majority of voters respond and still have their data.
func haveQuorumOfData(seen Observation, voters []string) bool {
	var n int32
	for _, id := range voters {
		if p, ok := seen.PodOfMember(id); ok && p.Joined() {
			n++
		}
	}
	return n >= model.Quorum(len(voters))
}

// bootstrap is the rule that waits until every desired member reports an empty volume. It then persists the ID of a new
// cluster, derived from the first member's ID.
func bootstrap(want Spec, seen Observation) (Step, bool) {
	if seen.Persisted.ClusterID != "" {
		return Step{}, false
	}
	s := Step{Reason: api.ReasonWaitingForFirstMember, Operation: api.OperationBootstrap}
	// The cluster has existed, but neither the status nor any member knows its ID. A new, empty cluster would hide that
	// loss from the clients.
	if seen.Persisted.Initialized {
		s.Action = model.None{}
		s.Operation = ""
		s.Stalled = api.ReasonAllMembersLost
		s.Reason = api.ReasonAllMembersLost
		s.Message = "the cluster has served clients, but status.clusterID is missing and no member reports the ID: " +
			"make sure that the Pods can start with their old volumes; if the volumes are lost, " +
			"delete and recreate the RaftCluster"
		return s, true
	}

	// Wait for each volume that is known to have held a member's data. Its member may yet report an existing cluster,
	// which adoptCluster would then adopt.
	for _, c := range seen.Claims {
		p, _ := seen.Pod(c.Pod)
		switch {
		case c.MemberID == "": // no member is known to have used this volume
		case p.Report == nil:
			return s.Wait("volume %s holds the data of member %s, which does not answer", c.Name, c.MemberID)
		case p.Report.MemberID != c.MemberID:
			return s.Wait("volume %s should hold the data of member %s, but %s reports member %s in state %s%s",
				c.Name, c.MemberID, p.Name, p.Report.MemberID, p.Report.State, model.WithReason(p.Report.Problem))
		}
	}

	for n := range want.Replicas {
		p, ok := seen.Pod(want.Pod(n))
		switch {
		case !ok || p.Report == nil:
			return s.Wait("waiting for %s to answer%s", want.Pod(n), model.WithReason(p.UnreachableReason))
		case p.Report.State != admin.StateUnjoined:
			return s.Wait("%s must have an empty volume, but reports state %s%s",
				p.Name, p.Report.State, model.WithReason(p.Report.Problem))
		}
	}

	first, _ := seen.Pod(want.Pod(0))
	s.Action, s.Reason = model.PatchStatus{BootstrapMember: first.Report.MemberID}, api.ReasonForming
	s.Message = fmt.Sprintf("all members have empty volumes: bootstrapping the cluster on %s", first.Name)
	return s, true
}

// requestBootstrap is the rule that asks the member from which the cluster ID was derived to bootstrap the cluster. If
// the spec requests a restore, it starts that instead. It never applies once the cluster has been initialized.
func requestBootstrap(want Spec, seen Observation) (Step, bool) {
	if seen.Persisted.Initialized || seen.Persisted.BootstrapMember == "" {
		return Step{}, false
	}

	p, ok := seen.PodOfMember(seen.Persisted.BootstrapMember)
	switch {
	case !ok || p.Report.State != admin.StateUnjoined:
		return Step{}, false
	case want.Restore != nil:
		return beginRestore(want), true
	}

	return Step{
		Action:    model.BootstrapCluster{Pod: p},
		Reason:    api.ReasonForming,
		Operation: api.OperationBootstrap,
		Event:     api.EventMemberAdded,
		Message:   fmt.Sprintf("%s bootstraps cluster %s", p.Name, seen.Persisted.ClusterID),
	}, true
}

// awaitQuorum returns the step for a cluster in which no leader with a quorum responds. It repairs nothing, because
// Kubernetes restarts Pods by itself, and the user must decide what to do about lost data.
func awaitQuorum(want Spec, seen Observation) Step {
	s := Step{Action: model.Wait{}}
	s.Reason, s.Message = model.DescribeNoLeader(seen)
	if !seen.Persisted.Initialized {
		s.Reason = api.ReasonForming
		s.Operation = api.OperationBootstrap
		s.Message = "waiting for the first member to become leader" +
			model.WithReason(model.DescribeUnhealthy(seen.Pods...))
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
		s.Action = model.None{}
		s.Reason = api.ReasonAllMembersLost
		s.Stalled = api.ReasonAllMembersLost
		s.Message = fmt.Sprintf("no Pod holds data of cluster %s: restore the volumes, "+
			"restore a backup with kubectl raft restore -n %s %s, or delete and recreate the RaftCluster; members: %s",
			seen.Persisted.ClusterID, want.Namespace, want.Name, describeVolumes(want, seen))
		if p, found := model.Find(seen.Pods, model.IsCorrupt); found {
			s.Message = fmt.Sprintf("the data of %s is damaged, and no other member has data: keep the volumes, "+
				"and restore a backup or export the readable data with "+
				"raftsman backup create --salvage --data-dir DIR --to LOCATION; members: %s",
				p.Name, describeVolumes(want, seen))
		}
	case !haveQuorumOfData(seen, m.Voters()) || !haveQuorumOfData(seen, m.OldVoters()):
		s.Action, s.Stalled = model.None{}, api.ReasonQuorumLost
		s.Message = fmt.Sprintf("a majority of the voters has lost its data: restore their volumes, "+
			"or continue with one member by running kubectl raft recover -n %s %s; members: %s",
			want.Namespace, want.Name, describeVolumes(want, seen))
	default:
		s.Message += ": " + describeVolumes(want, seen)
	}
	return s
}

// allAnswered reports whether every Pod of the StatefulSet exists and its member has responded.
func allAnswered(want Spec, seen Observation) bool { return len(silentMembers(want, seen)) == 0 }

// silentMembers returns the names of the StatefulSet's Pods that are missing, or whose member has not responded.
func silentMembers(want Spec, seen Observation) (names []string) {
	for n := range seen.StatefulSet.Replicas {
		if p, ok := seen.Pod(want.Pod(n)); !ok || p.Report == nil {
			names = append(names, want.Pod(n))
		}
	}
	return names
}
