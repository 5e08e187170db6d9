package plan

import (
	"fmt"
	"slices"
	"strings"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// This file simulates in-place restores during an incident, such as cordoned nodes or a bad image (see world_test.go
// for the simulated cluster).
//
// A restore stops all Pods. During an incident, running Pods may keep serving although new Pods could not start, so the
// restore could turn a working cluster into a dead one. The operator must therefore reject it. It must not be too
// cautious either, because incidents are when users need a restore. restoreDuringIncident checks both.
//
// The user first requests a restore without a confirmation. The operator answers with a plan or a rejection, and the
// user then confirms the plan.
//
// A fault's function receives the ordinal n of a Pod to affect, and reports whether the fault was possible. Each Pod
// has a node of its own, whose state is kept in the Pod's claim. w.violation records a broken property, which fails
// the test.

// brokenRegistry is the name prefix of images that cannot be pulled.
const brokenRegistry = "broken/"

func isBroken(image string) bool { return strings.HasPrefix(image, brokenRegistry) }

// incidentFaults are the circumstances in which users typically restore a cluster.
func incidentFaults() []fault {
	return []fault{
		{"a node is cordoned", (*world).cordon},
		{"a bad image", (*world).breakImage},
		{"a restore during an incident", (*world).restoreDuringIncident},
	}
}

// obstacles are faults that may keep a restore from running, even though the cluster still serves clients.
func obstacles() []fault {
	return []fault{
		{"a node is cordoned", (*world).cordon},
		{"all nodes but the first are cordoned", (*world).cordonOthers},
		{"a node is powered off, or on again", (*world).togglePower},
		{"a bad image", (*world).breakImage},
		{"a bad template", func(w *world, _ int) bool {
			w.setBadTemplate()
			return true
		}},
		{"new objects are refused, or accepted again", (*world).toggleRefusedKind},
		{"a Pod is unreachable", func(w *world, n int) bool {
			w.unreachable[n] = true
			return true
		}},
		{"a deleted Pod is refused", func(w *world, n int) bool {
			w.blocked[n] = true
			return w.deletePod(n)
		}},
	}
}

// harmlessFaults resemble the obstacles, but none of them alone may prevent a restore.
func harmlessFaults() []fault {
	return []fault{
		{"a node with a network volume is cordoned", func(w *world, n int) bool {
			w.claims[n].onNetwork = true
			return w.cordon(n)
		}},
		{"no node is left over", func(w *world, _ int) bool {
			w.schedulablePods = int(w.want.Replicas)
			return true
		}},
		{"a bad image has stopped all members", func(w *world, n int) bool {
			w.breakImage(n)
			w.reconcile()
			for n := range w.pods {
				w.deletePod(n)
			}
			return true
		}},
	}
}

func (w *world) cordon(n int) bool {
	if w.pods[n] == nil {
		return false
	}
	w.claims[n].cordoned = true
	return true
}

func (w *world) cordonOthers(int) bool {
	for n := 1; n < maxPods; n++ {
		w.cordon(n)
	}
	return true
}

func (w *world) breakImage(int) bool {
	w.want.FollowsOperator = false
	w.want.Image = brokenRegistry + w.want.Image
	w.setGoodTemplate()
	return true
}

// endIncidents ends the faults that this file injects.
func (w *world) endIncidents() {
	w.schedulablePods = 0
	clear(w.blocked[:])
	for _, c := range w.claims {
		if c != nil {
			c.cordoned = false
		}
	}

	if isBroken(w.want.Image) {
		w.setVersion(w.minor)
		w.setGoodTemplate()
	}
}

// isStranded reports whether only a cordoned node can reach the volume.
func (c *claimState) isStranded() bool { return c.cordoned && !c.onNetwork }

// canSchedule reports whether a new Pod with ordinal n would get a node.
func (w *world) canSchedule(n int) bool {
	return !w.claims[n].isStranded() && !w.claims[n].outOfService && (w.schedulablePods == 0 || n < w.schedulablePods)
}

// observePreflight adds the results of package observe's preflight checks for a restore or a recovery to s.
func (w *world) observePreflight(s *snapshot) {
	if r, needed := s.seen.RestoreRecreation(s.want); needed {
		s.tryRecreation(r)
	}
	if !s.seen.NeedsVolumeNodes(s.want) {
		return
	}

	stranded := map[string]model.UnusableNode{}
	for n, c := range w.claims {
		if c != nil && c.nodeProblem() != model.NodeUsable {
			stranded[w.names[n]] = model.UnusableNode{Problem: c.nodeProblem(), Name: c.node()}
		}
	}
	s.seen.VolumeNodes.Stranded = stranded
}

// nodeProblem returns what Kubernetes reports about the volume's node.
func (c *claimState) nodeProblem() model.NodeProblem {
	switch {
	case c.outOfService:
		return model.NodeOutOfService
	case c.beyondPartition, c.isLost() && !c.unnoticed:
		return model.NodeNotReady
	case c.isStranded():
		return model.NodeCordoned
	}
	return model.NodeUsable
}

// restoreDuringIncident requests an in-place restore under faults that do not heal. The operator must either reject the
// request before it is confirmed, or get the cluster serving again.
func (w *world) restoreDuringIncident(int) bool {
	w.setRestoreRequest(api.RestoreInPlaceSpec{})
	w.endFaults()
	if err := w.runUntilDone(); err != nil {
		w.violation("before the incident: %v", err)
		return false
	}

	// Start the incident in a healthy cluster.
	harmless := w.oneIn(2)
	if harmless {
		w.injectFault(harmlessFaults())
	} else {
		w.injectFault(obstacles())
		w.injectFault(obstacles())
	}

	// Let the incident take effect first, so that an outage that it causes by itself is not blamed on the restore.
	// Automatic replacement is turned off, so that the operator does not end the incident.
	w.want.ReplaceAfterNodeLoss = 0
	const reactionTime = 12 // iterations in which the operator takes a few steps, despite its crashes
	w.runFor(reactionTime)
	w.tick()
	served := w.acceptsWrites()

	// Get the operator's answer to the unconfirmed request, and then confirm the request.
	request := w.requestRestore()
	const crashBeforeStep = true // only the status is written
	w.reconcileOrCrash(crashBeforeStep)
	answer := w.persisted.InPlace
	w.requests = append(w.requests, request)
	w.setRestoreRequest(request)
	begun := w.runUntil(reactionTime, func() bool { return w.persisted.InPlace.InProgress() })

	// Check the answer. A rejection is needless if the incident is harmless. It is also needless if there is nothing to
	// protect, because the operator can see that the cluster is down anyway. A powered-off node, or an API server that
	// rejects Pods, justifies a rejection even then.
	refused := answer.Phase == api.PhaseRefused
	isKnownDown := !served && !slices.Contains(w.unreachable[:], true)
	hasSilentNode := slices.ContainsFunc(w.claims[:], func(c *claimState) bool { return c != nil && c.isLost() })
	nothingToProtect := isKnownDown && !hasSilentNode && w.refusedKind != kindPod
	switch {
	case refused && (harmless || nothingToProtect) && !w.want.Standby:
		w.violation("a restore is rejected needlessly: %s", answer.Message)
	// The first answer must predict the outcome: a rejected restore must not start, and a planned one must.
	case refused == begun:
		w.violation("the unconfirmed request had phase %s, but after confirmation started = %t", answer.Phase, begun)
	case refused:
		w.tally.events["restore Refused"]++
	case served || harmless:
		// The operator has accepted the restore, so it must get the cluster serving again.
		w.checkRestoreEnds()
	}

	w.setRestoreRequest(api.RestoreInPlaceSpec{})
	clear(w.blocked[:])
	return true
}

// checkRestoreEnds completes or cancels a restore that has just started, with one of four random complications, and
// checks that the cluster serves clients again.
func (w *world) checkRestoreEnds() {
	ended := func() bool { return !w.persisted.InPlace.InProgress() }
	switch w.rng.IntN(4) {
	case 0:
		// The Job fails, and the user cancels the restore.
		w.jobsFail = true
		w.runUntil(w.rng.IntN(12), ended)
		if w.oneIn(2) {
			w.breakImage(0)
		}
		w.cancelRestore(0)
	case 1:
		// The status is lost after the restore. Skip that if the image is broken, because only the status records the
		// last working image.
		if w.runUntil(maxIterations, ended) && !isBroken(w.want.Image) {
			w.persisted = model.PersistedState{}
			w.resourceVersion++
		}
	case 2:
		// There may be too few nodes for all members, so that the user has to scale down.
		if w.runUntil(maxIterations, ended) {
			w.schedulablePods = 1 + w.rng.IntN(int(w.want.Replicas))
			w.runUntil(30, w.acceptsWrites)
			w.followScaleAdvice()
		}
	case 3:
		// The restored volume is lost right after the first write.
		opened := w.runUntil(maxIterations, func() bool { return ended() && w.acceptsWrites() })
		if opened && w.want.Replicas >= 3 {
			w.claims[0].terminating = true
			w.deletePod(0)
		}
	}

	if !w.runUntil(maxIterations, func() bool { return ended() && w.acceptsWrites() }) {
		w.violation("the cluster stays down after it was stopped for a restore")
	}
}

// followScaleAdvice runs the kubectl scale command that the status suggests for a cluster that is still closed to
// clients.
func (w *world) followScaleAdvice() {
	w.runUntil(maxIterations, func() bool {
		_, advice, found := strings.Cut(w.next(w.observe()).Message, "--replicas=")
		if _, err := fmt.Sscan(advice, &w.want.Replicas); found && err == nil {
			w.resourceVersion++
		}
		return found || w.acceptsWrites()
	})
}

// checkRedundancy checks, when a restored cluster is opened, that its first write would survive the loss of any one
// volume.
func (w *world) checkRedundancy(at *snapshot, g *group) {
	// The check applies only to the first opening of a cluster that has at least three replicas.
	if g.openToClients || at.want.Replicas < 3 {
		return
	}

	voters := g.membership.Voters()

	// All voters count the same, so it is enough to try the loss of the first.
	if !hasQuorum(g.membership, voters[1:]) {
		w.violation("the cluster opens with %d voters, and would not survive a lost volume", len(voters))
	}
}

// checkAdvice checks that the message for a blocked Job does not suggest deleting a volume on a running node.
func (w *world) checkAdvice(s Step) {
	if w.job == nil || w.job.Blocked == "" || w.claims[0] == nil || w.claims[0].isLost() {
		return
	}
	if strings.Contains(s.Message, "delete the claim") || strings.Contains(s.Message, "delete pvc") {
		w.violation("%s advises to delete a volume that is not lost", s)
	}
}
