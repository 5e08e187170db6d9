package plan

import (
	"slices"
	"strings"
	"time"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// This file adds quorum loss and recovery to the simulated cluster (see world_test.go). A recovery turns the volume of
// one member, the survivor, into a new cluster, and discards all other volumes. The operator first publishes a plan
// that states what may be lost, and the user confirms it.
//
// The file checks one property: a recovery never discards an acknowledged write that still exists, unless the user has
// knowingly accepted that. A write still exists if it is in the backup archive, or on a volume that may return. Writes
// are modeled as a revision number for each volume and for the archive.
//
// recoverUnderFaults is the scenario, and checkDiscardedWrites is the check. Members and nodes may return at any step,
// and both Kubernetes and the operator may notice a failure late.

// recoveryState is the part of a world that tracks quorum losses and recoveries.
type recoveryState struct {
	// clientsWrite is true while the serving cluster acknowledges one write in each iteration.
	clientsWrite bool
	// archiveUnreadable is true while the members cannot list the archive.
	archiveUnreadable bool
	// confirmations are the plans that the user has confirmed, keyed by the plan's ID.
	confirmations map[string]confirmation
}

// confirmation records what the user read and decided when confirming a plan.
type confirmation struct {
	// statedLoss is the plan's description of what may be lost. acceptDataLoss is the field in the request.
	statedLoss     string
	acceptDataLoss bool
	// declaredLost are the volumes on nodes that had the out-of-service taint.
	declaredLost []*claimState
	// archived is the newest revision that the archive had.
	archived int64
}

// quorumLossState is the part of a claimState that only this file uses.
type quorumLossState struct {
	// revision is the newest acknowledged write on the volume. A lagging member receives no further writes.
	revision int64
	lagging  bool
	// unnoticed is true while the node is off but Kubernetes still reports it as ready.
	unnoticed bool
	// outOfService is true if the node is off and has the out-of-service taint.
	outOfService bool
	// beyondPartition is true if the member is running, but neither Kubernetes nor the operator can reach its node.
	beyondPartition bool
}

func recoveryFaults() []fault {
	return []fault{{"a majority fails, and the user recovers the cluster", (*world).recoverUnderFaults}}
}

// memberFailures are the ways in which a member of the failing majority can fail.
func memberFailures() []fault {
	return []fault{
		{"a volume of the majority is deleted", (*world).deleteVolume},
		{"a volume of the majority is damaged", func(w *world, n int) bool {
			w.claims[n].corrupt = true
			return true
		}},
		{"a node of the majority is off", (*world).togglePower},
		{"a node of the majority is off, unnoticed", func(w *world, n int) bool {
			w.claims[n].unnoticed = true
			return w.togglePower(n)
		}},
		{"a Pod of the majority is refused", func(w *world, n int) bool {
			w.blocked[n] = true
			return w.deletePod(n)
		}},
	}
}

// eventsDuringRecovery may occur at any step of a recovery.
func eventsDuringRecovery() []fault {
	return []fault{
		{"one member returns", (*world).bringBack},
		{"all members return", func(w *world, _ int) bool {
			w.bringAllBack()
			return true
		}},
		{"Kubernetes notices a node", func(w *world, _ int) bool {
			w.noticeLostNodes()
			return true
		}},
		{"the user taints the nodes that are off", func(w *world, _ int) bool {
			w.taintLostNodes()
			return true
		}},
		{"the user accepts the loss of data", (*world).acceptDataLoss},
		{"the archive is unreadable, or readable again", func(w *world, _ int) bool {
			w.archiveUnreadable = !w.archiveUnreadable
			return true
		}},
	}
}

// eventsWhileStopping occur in the short period in which a recovery has started but can still be canceled.
func eventsWhileStopping() []fault {
	return []fault{
		{"all members return", func(w *world, _ int) bool {
			w.bringAllBack()
			return true
		}},
		{"Kubernetes notices a node", func(w *world, _ int) bool {
			w.noticeLostNodes()
			return true
		}},
		{"the request is withdrawn", func(w *world, _ int) bool {
			w.setRecovery(nil)
			return true
		}},
	}
}

func (w *world) deleteVolume(n int) bool {
	w.claims[n].terminating = true
	return w.deletePod(n)
}

// bringBack ends the failure of member n, unless its data is gone.
func (w *world) bringBack(n int) bool {
	w.blocked[n] = false
	if c := w.claims[n]; c != nil && !c.beyondPartition {
		c.nodeLostAt = time.Time{}
		c.unnoticed = false
		c.outOfService = false
	}
	return true
}

func (w *world) bringAllBack() {
	for n, c := range w.claims {
		if c != nil {
			c.beyondPartition = false
		}
		w.bringBack(n)
	}
}

func (w *world) noticeLostNodes() {
	for _, c := range w.claims {
		if c != nil {
			c.unnoticed = false
		}
	}
}

// taintLostNodes taints the nodes that are off as out of service. Kubernetes then evicts their Pods.
func (w *world) taintLostNodes() {
	w.noticeLostNodes()
	for n, c := range w.claims {
		if c != nil && c.isLost() && !c.outOfService {
			c.outOfService = true
			w.deletePod(n)
		}
	}
}

func (w *world) acceptDataLoss(int) bool {
	if w.want.Recovery == nil {
		return false
	}

	request := *w.want.Recovery
	request.AcceptDataLoss = true
	request.Confirm = ""
	w.setRecovery(&request)
	return true
}

func (w *world) setRecovery(request *api.RecoverySpec) {
	w.want.Recovery = request
	w.resourceVersion++
}

// isPartitioned reports whether a majority is running on the other side of a network partition.
func (w *world) isPartitioned() bool {
	return slices.ContainsFunc(w.claims[:], func(c *claimState) bool { return c != nil && c.beyondPartition })
}

// acknowledgeWrite lets the serving cluster acknowledge one write, if a majority stores it. The leader sometimes
// archives the writes so far.
func (w *world) acknowledgeWrite() {
	if !w.clientsWrite || !w.acceptsWrites() {
		return
	}

	g := w.serving
	up := w.healthyMembers(g)
	var holders []*claimState
	var holderIDs ids
	for _, c := range w.claims {
		if c != nil && up.has(c.member) && !c.lagging {
			holders = append(holders, c)
			holderIDs = append(holderIDs, c.member)
		}
	}
	if !hasQuorum(g.membership, holderIDs) {
		return
	}

	g.revision++
	for _, c := range holders {
		c.revision = g.revision
	}
	if w.want.Archive && w.oneIn(2) {
		g.archived = g.revision
	}
}

// reportQuorumLoss adds to the report r the log position and the archive state, from which a recovery is planned.
func (w *world) reportQuorumLoss(r *admin.Status, g *group, c *claimState) {
	if g.revision > 0 {
		r.LastTerm = 1
		r.Last += uint64(c.revision)
		r.Applied = r.Last
		r.Revision = c.revision
	}
	if w.isPartitioned() {
		r.Leader = ""
		r.Quorate = false
		r.Ready = false
	}

	// A member reads the end of the archive only while it has no leader.
	if !w.want.Archive || r.Leader != "" {
		return
	}
	if w.archiveUnreadable {
		r.ArchiveEnd = &admin.ArchiveEnd{Problem: "the bucket does not answer"}
	} else {
		r.ArchiveEnd = &admin.ArchiveEnd{Revision: g.archived}
	}
}

// recoverUnderFaults lets a majority fail under write load. An impatient user then requests a recovery and confirms
// every plan, while random events occur.
func (w *world) recoverUnderFaults(int) bool {
	// Start from a healthy cluster with at least three members.
	w.setRestoreRequest(api.RestoreInPlaceSpec{})
	w.endFaults()
	w.want.Replicas = max(w.want.Replicas, 3)
	if err := w.runUntilDone(); err != nil {
		w.violation("before the quorum loss: %v", err)
		return false
	}

	w.clientsWrite = true
	w.want.Archive = w.oneIn(2)
	w.failMajority()

	// Let the user and the operator work on the recovery for a random time, while random events occur.
	for range 10 + w.rng.IntN(30) {
		w.tick()
		if w.oneIn(8) {
			w.injectFault(eventsDuringRecovery())
		}
		if r := w.persisted.Recovery; r != nil && r.Phase == api.PhaseStopping && w.oneIn(3) {
			w.injectFault(eventsWhileStopping())
		}
		w.pursueRecovery()
		if w.oneIn(12) {
			w.resumeOldOperator()
		}
		if !w.oneIn(4) { // otherwise the operator skips this iteration
			w.reconcileOrCrash(w.oneIn(8))
		}
	}

	// Whatever has happened, the recovery must be able to finish. Afterwards, end the scenario.
	w.checkRecoveryEnds()
	w.bringAllBack()
	w.setRecovery(nil)
	w.clientsWrite = false
	w.want.Archive = false
	return true
}

// failMajority lets a random majority of the members fail. The other members may have fallen behind beforehand.
func (w *world) failMajority() {
	size := int(w.want.Replicas)
	ordinals := w.rng.Perm(size)
	majority, minority := ordinals[:size/2+1], ordinals[size/2+1:]

	w.tick()
	for _, n := range minority {
		w.claims[n].lagging = !w.oneIn(4)
	}
	// Each tick acknowledges one write, which the lagging members miss.
	for range 3 {
		w.tick()
	}

	// In half of the cases, a common cause makes all members fail in the same way.
	failures := memberFailures()
	if w.oneIn(2) {
		failures = []fault{failures[w.rng.IntN(len(failures))]}
	}

	partition := w.oneIn(6)
	for _, n := range majority {
		f := failures[w.rng.IntN(len(failures))]
		if partition {
			f = fault{"a node of the majority is beyond a partition", (*world).moveBeyondPartition}
		}
		f.inject(w, n)
		w.tally.faults[f.name]++
		w.logf("    fault: %s (%d)", f.name, n)
	}
	for _, n := range minority {
		w.claims[n].lagging = false
	}
}

func (w *world) moveBeyondPartition(n int) bool {
	w.claims[n].beyondPartition = true
	return true
}

// pursueRecovery acts like a user who runs kubectl raft recover --yes again and again while the operator reports no
// quorum.
func (w *world) pursueRecovery() {
	status := w.persisted.Recovery
	if status.InProgress() {
		return
	}

	seen := w.observe().seen
	survivor := newestMember(seen)
	if seen.Available() || survivor.Name == "" {
		return
	}

	request := api.RecoverySpec{ClusterID: api.ID(w.persisted.ClusterID), Survivor: api.ObjectName(survivor.Name)}
	for _, name := range w.names {
		if name != survivor.Name {
			request.Abandon = append(request.Abandon, api.ObjectName(name))
		}
	}

	// Like the command, first submit the request without a confirmation, and then confirm the plan that it produces.
	last := w.want.Recovery
	isRepeated := last != nil && last.ClusterID == request.ClusterID && last.Survivor == request.Survivor
	if !isRepeated {
		w.setRecovery(&request)
		return
	}

	if status != nil && status.Phase == api.PhasePlanned && last.Confirm != status.Plan {
		request.AcceptDataLoss = last.AcceptDataLoss
		request.Confirm = status.Plan
		w.confirmRecovery(&request)
	}
}

// newestMember returns the Pod of the responding member with the newest log.
func newestMember(seen Observation) (newest Pod) {
	for _, p := range seen.Pods {
		if seen.IsMember(p) && (newest.Report == nil || p.Report.Last > newest.Report.Last) {
			newest = p
		}
	}
	return newest
}

func (w *world) confirmRecovery(request *api.RecoverySpec) {
	decision := confirmation{
		statedLoss:     w.persisted.Recovery.MayBeLost,
		acceptDataLoss: request.AcceptDataLoss,
		archived:       w.serving.archived,
	}
	if w.confirmations == nil {
		w.confirmations = map[string]confirmation{}
	}

	// A taint counts even after it has been removed, because the plan that it made possible is still the same.
	decision.declaredLost = w.confirmations[request.Confirm].declaredLost
	for _, c := range w.claims {
		if c != nil && c.outOfService {
			decision.declaredLost = append(decision.declaredLost, c)
		}
	}

	w.confirmations[request.Confirm] = decision
	w.setRecovery(request)
}

// checkRecoveryEnds removes every reason to reject a recovery, acts as the user until the recovery is complete, and
// checks that the cluster then serves clients again. The user accepts data loss only if the archive is newer than the
// survivor.
func (w *world) checkRecoveryEnds() {
	w.archiveUnreadable = false
	clear(w.blocked[:])
	if w.isPartitioned() {
		w.bringAllBack()
	}
	w.taintLostNodes()

	serves := w.runUntil(maxIterations, func() bool {
		survivor := newestMember(w.observe().seen)
		archiveIsNewer := survivor.Report != nil && w.serving.archived > survivor.Report.Revision
		if request := w.want.Recovery; archiveIsNewer && request != nil && !request.AcceptDataLoss {
			w.acceptDataLoss(0)
		}

		w.pursueRecovery()
		return !w.persisted.Recovery.InProgress() && w.acceptsWrites()
	})
	if !serves {
		w.violation("the cluster is not recovered, although all nodes that are off are out of service")
	}
}

// patchRecovery records the next phase of a recovery, as package act does.
func (w *world) patchRecovery(patch *api.RecoveryStatus) {
	next := *patch
	if w.persisted.Recovery.InProgress() && next.Phase == "" {
		w.tally.events["recovery canceled"]++
	}
	w.persisted.Recovery = &next

	switch next.Phase {
	case "":
		w.persisted.Recovery = nil
	case api.PhaseStopping:
		next.NewClusterID = w.newID("cluster")
	case api.PhaseStarting:
		w.replaced = append(w.replaced, w.persisted.ClusterID)
		w.switchCluster(next.NewClusterID, w.persisted.ClusterID)
		w.serving = w.group(next.NewClusterID)
	}
}

// runRecoveryJob turns the survivor's volume into the only member of a new cluster.
func (w *world) runRecoveryJob(survivor *claimState, cluster string) {
	w.checkDiscardedWrites(survivor)

	member := admin.Member{ID: w.newID("m"), Name: w.persisted.Recovery.Survivor, Suffrage: admin.SuffrageVoter}
	survivor.member = member.ID
	survivor.cluster = cluster
	survivor.staleMembership = false
	w.groups = append(w.groups, &group{
		id:            cluster,
		term:          1,
		minor:         w.serving.minor,
		openToClients: true,
		revision:      survivor.revision,
		membership:    &Membership{Index: 1, Committed: true, Members: []admin.Member{member}},
	})
}

// checkDiscardedWrites checks the property described at the top of this file, at the moment after which a recovery can
// no longer be canceled.
func (w *world) checkDiscardedWrites(survivor *claimState) {
	decision, confirmed := w.confirmations[w.persisted.Recovery.Plan]
	if !confirmed {
		w.violation("recovery %s runs without a confirmation", w.persisted.Recovery.Plan)
		return
	}

	// Newer writes in the archive may be discarded only if the plan has mentioned them, and the user has set
	// acceptDataLoss.
	archiveStated := strings.Contains(decision.statedLoss, "the archive is newer") ||
		strings.Contains(decision.statedLoss, "the archive may have later writes")
	if decision.archived > survivor.revision && !(archiveStated && decision.acceptDataLoss) {
		w.violation("the recovery keeps revision %d, and discards the archive's writes up to %d",
			survivor.revision, decision.archived)
	}

	// For the volumes, compare two revisions. newest has the highest revision of all intact volumes. accepted is the
	// highest revision whose loss the user has accepted. The user accepts the loss of a volume if the plan names it,
	// and the user has either set acceptDataLoss or tainted its node. A write may be on several volumes, and accepting
	// the loss of any one of them is enough.
	named := strings.FieldsFunc(decision.statedLoss, func(r rune) bool { return strings.ContainsRune(" (),", r) })
	accepted := survivor.revision
	newest := survivor
	for n, c := range w.claims {
		if c == nil || c.cluster != survivor.cluster || c.terminating || c.corrupt {
			continue
		}

		permitted := decision.acceptDataLoss || slices.Contains(decision.declaredLost, c)
		if permitted && slices.Contains(named, w.names[n]) {
			accepted = max(accepted, c.revision)
		}
		if c.revision > newest.revision {
			newest = c
		}
	}

	switch {
	case newest.revision > accepted:
		w.violation("the recovery keeps revision %d, and discards the writes up to %d on volume %s, which may return",
			survivor.revision, newest.revision, newest.uid)
	case newest != survivor:
		w.tally.events["recovery with an accepted loss"]++
	}
}

// checkSilentNodes checks that a restore or a recovery does not start while it would have to wait for an unresponsive
// node. If that node returned, the operation would discard the node's writes.
func (w *world) checkSilentNodes(at *snapshot, s Step, p model.PatchStatus) {
	beginsRecovery := p.Recovery != nil && p.Recovery.Phase == api.PhaseStopping
	beginsRestore := p.InPlace != nil && !w.persisted.InPlace.InProgress()
	waits := func(p Pod) bool { return p.NodeNotReady && !p.NodeOutOfService }

	if (beginsRecovery || beginsRestore) && slices.ContainsFunc(at.seen.Pods, waits) {
		w.violation("%s, although a node is not ready", s)
	}
}
