package plan

import (
	"slices"

	"k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// This file does for the simulated cluster (see world_test.go) what package observe does for a real cluster: it turns
// the world's true state into the planner's input. That input hides what a real operator could not know. For example,
// an unreachable member has no report, and a follower may report an old membership.
//
// The world's arrays are indexed by the Pod's ordinal, n. w.claims[n] holds the state of that Pod's volume, including
// the member on it and the volume's node. A group is a simulated Raft cluster, and minor is the minor version of a
// release.

// snapshot is an observation of the world at one moment. It is a copy, because a suspended operator may act on it after
// the world has changed. The arrays are the storage for the slices and pointers in seen.
type snapshot struct {
	want Spec
	seen Observation
	// version is the RaftCluster's resource version at the time of the observation.
	version int
	// revision and image describe the Pod template that the operator would apply. While the version in the spec is
	// rejected, that is the current template.
	revision, image string
	statefulSet     model.StatefulSet
	minAvailable    int32
	pods            [maxPods]Pod
	reports         [maxPods]admin.Status
	claims          [maxPods]Claim
	// specifiedStorage is storage.size from the spec, before NeededStorage raised want.Storage.
	specifiedStorage resource.Quantity
	// The remaining fields are copied from the world for the invariant checks.
	missedIterations [maxPods]int
	refusedKind      string
}

// observe returns what the operator sees now. It also advances the operator's timers for lost nodes (see observeNodes).
// The snapshots in w.snapshots are reused in turn, so a later call overwrites the result.
func (w *world) observe() *snapshot {
	at := &w.snapshots[w.snapshotCount%len(w.snapshots)]
	w.snapshotCount++
	if *at == nil {
		*at = &snapshot{}
	}

	s := *at
	s.want, s.version = w.want, w.resourceVersion

	// The real digest covers all spec fields that affect the restore Job. Here, only the image does.
	s.want.InPlace.Restore.Digest = w.want.Image
	s.refusedKind = w.refusedKind
	s.seen = Observation{Persisted: w.persisted, Pods: s.pods[:0], Claims: s.claims[:0]}
	// The worlds do not simulate users. See observeAccess for a cluster with authentication.
	s.seen.TLS = model.TLS{Authentication: model.AuthenticationOff, PublishedClients: api.TLSAllow}
	if w.persisted.Operation != nil {
		op := *w.persisted.Operation
		s.seen.Persisted.Operation = &op
	}
	if w.minAvailable != nil {
		s.minAvailable = *w.minAvailable
		s.seen.MinAvailable = &s.minAvailable
	}

	if w.statefulSet != nil {
		s.statefulSet = *w.statefulSet
		s.statefulSet.OtherClass = w.templateClass != w.want.Class
		s.statefulSet.OtherAttributesClass = w.templateAttributes != w.want.AttributesClass
		s.seen.StatefulSet = &s.statefulSet
	}

	s.seen.Blocking = w.blocking
	s.revision = w.revision
	for n, p := range w.pods {
		if p != nil {
			s.seen.Pods = append(s.seen.Pods, w.observePod(s, n))
		}
	}

	w.observeTemplate(s)

	if w.job != nil && w.persisted.StoppedForJob() {
		s.seen.Job = new(w.job.Job)
	}
	w.observeUpgradeBackup(s)
	w.observeVolumes(s)
	w.observeNodes(s)

	if w.garbageIterations > 0 {
		s.seen.Garbage = []string{"StatefulSet db"}
	}

	// Report the Pods that Kubernetes cannot create or cannot schedule.
	for n, refused := range w.blocked {
		if refused && w.pods[n] == nil && w.statefulSet != nil && n < int(w.statefulSet.Replicas) {
			blocked := model.BlockedPod{Name: w.names[n], Reason: "exceeded quota: pods=2"}
			s.seen.Blocked = append(s.seen.Blocked, blocked)
		}
		if p := w.pods[n]; p != nil && p.unscheduled && w.statefulSet != nil {
			s.seen.Blocked = append(s.seen.Blocked, model.BlockedPod{Name: w.names[n], Reason: "Unschedulable"})
		}
	}
	w.observePreflight(s)

	return s
}

// observeTemplate determines the Pod template that the operator would apply, and records in s whether the objects
// differ from it. A revision is any string that changes whenever the template changes.
func (w *world) observeTemplate(s *snapshot) {
	// While the image in the spec is rejected or has to wait, the operator applies an earlier image. If the
	// StatefulSet already has that image, its template stays as it is, unless the spec repairs it.
	s.image = s.seen.Image(w.want)
	if s.image != w.want.Image {
		s.revision = "with " + s.image
		if w.statefulSet != nil && w.statefulSet.Image == s.image && !w.repairsQueuedTemplate(s) {
			s.revision = w.statefulSet.Revision
		}
	}

	// The abandoned cluster IDs are part of the template, too.
	if set := w.statefulSet; set != nil && set.Revision == s.revision &&
		!slices.Equal(set.AbandonedClusters, w.persisted.AbandonedClusters) {
		s.revision += " with other abandoned clusters"
	}

	missing := w.statefulSet == nil || w.minAvailable == nil
	if w.objectsOutdated || missing || w.statefulSet.Revision != s.revision || w.statefulSet.Image != s.image {
		s.seen.Outdated = []model.OutdatedObject{{Kind: "StatefulSet", Name: "db", Reason: "outdated"}}
	}
}

// observePod returns the observation of Pod n, including its member's report.
func (w *world) observePod(s *snapshot, n int) Pod {
	p, c := w.pods[n], w.claims[n]
	seen := Pod{
		Name:        w.names[n],
		UID:         p.uid,
		Node:        c.node(),
		Revision:    p.revision,
		Image:       image(tagOf(p.minor)),
		Version:     tagOf(p.minor),
		Terminating: p.terminating,
		Running:     p.running,
		Unscheduled: p.unscheduled,
		Ready:       w.ready(n),
		ReadyFor:    w.readyFor(n),
		CrashedAt:   p.crashedAt,
		CreatedAt:   p.createdAt,
	}
	seen.HasBeenReady = seen.Ready || p.lastReadyAt.After(p.createdAt)
	if !seen.Ready {
		seen.UnreadySince = p.lastReadyAt
	}
	if !p.running && !c.isLost() {
		seen.FailingFor = w.now.Sub(p.lastRunningAt)
	}
	if p.untagged {
		seen.Image = "raftsman@" + seen.Version
		seen.Version = ""
	}

	switch {
	// The node is running, but neither Kubernetes nor the operator can reach it.
	case c.beyondPartition:
		seen.NodeNotReady = true
		return seen
	// The node is off, but Kubernetes still shows the Pod's last state.
	case c.unnoticed:
		seen.Running = !p.unscheduled
	case c.isLost():
		seen.NodeNotReady = true
		seen.NodeOutOfService = c.outOfService
		seen.NodeLostFor = w.now.Sub(c.nodeLostAt)
		seen.ForceDeleted = p.forceDeleted
	}

	g := w.group(c.cluster)
	if !p.running || w.unreachable[n] {
		return seen
	}

	// The member responds. It counts as unjoined, unless one of the cases below applies.
	r := &s.reports[n]
	*r = admin.Status{
		MemberID:    c.member,
		State:       admin.StateUnjoined,
		Version:     tagOf(p.minor),
		Supports:    admin.VersionRange{Highest: clusterVersionOf(p.minor)},
		Incarnation: c.incarnation,
		Progress:    r.Progress[:0],
	}
	if c.disk.LowBytes > 0 {
		r.Disk = &c.disk
	}

	seen.Report = r
	switch {
	case c.corrupt:
		r.State = admin.StateCorrupt
	case c.copied:
		r.State = admin.StateCopied
		r.Problem = "the directory belongs to the member at " + w.names[n] + ".db-peer.elsewhere"
	case c.removed:
		r.State, r.ClusterID = admin.StateRemoved, c.cluster
	case g != nil:
		r.State = admin.StateJoined
		r.ClusterID = g.id
		r.ClusterVersion = clusterVersionOf(g.minor)
		r.Term = g.term
		r.Leader = g.leader
		r.Open = g.openToClients
		r.Ready = w.serves(n)

		// There is no log, so the membership's index stands in for the log position.
		r.Last = g.membership.Index
		r.Commit = g.membership.Index
		r.NoSpace = c.disk.Low && g.leader == c.member
		r.Membership, r.Quorate = (*admin.Membership)(g.membership), g.leader != ""
		w.reportHealth(r, n)
		w.reportStandby(r, g, p)
		w.reportQuorumLoss(r, g, c)
		if e, _ := g.membership.Find(c.member); e.Suffrage == admin.SuffrageLearner {
			r.Role = admin.RoleLearner
		}

		switch {
		case g.leader == c.member:
			r.Role = admin.RoleLeader
			r.Progress = w.progress(g, r.Progress)
		case c.staleMembership && g.previousMembership != nil:
			r.Membership = (*admin.Membership)(g.previousMembership)
		}
	}

	return seen
}

// progress appends the replication progress that the leader of g reports for each member to peers.
func (w *world) progress(g *group, peers []admin.Progress) []admin.Progress {
	up := w.healthyMembers(g)
	for _, e := range g.membership.Members {
		caught := w.hasCaughtUp(e.ID)
		mode := "probe"
		if caught {
			mode = "stream"
		}
		peers = append(peers, admin.Progress{ID: e.ID, Active: up.has(e.ID), Caught: caught, Mode: mode})
	}
	return peers
}

// hashStatus returns a hash of the parts of seen that the status shows. The simulation uses it to detect when the
// operator would write the status.
func hashStatus(seen Observation) uint64 {
	hash := uint64(len(seen.Pods))
	const fnvPrime = 1099511628211
	mix := func(v uint64) { hash = hash*fnvPrime ^ v }

	bit := func(is bool) {
		if is {
			mix(1)
		} else {
			mix(2)
		}
	}

	for _, p := range seen.Pods {
		bit(p.Ready && !p.Terminating)
		bit(seen.IsOutdated(p))
		bit(p.Report != nil)
		bit(p.Unhealthy() != nil)
		if p.Report != nil {
			leads := p.Report.Role == admin.RoleLeader
			bit(leads)
			mix(uint64(len(p.Report.State)))
			if leads && p.Report.Membership != nil {
				mix(p.Report.Membership.Index)
			}
		}
	}

	return hash
}
