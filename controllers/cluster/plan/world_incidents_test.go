package plan

import (
	"fmt"
	"slices"
	"strings"

	api "raftsman.dev/api/v1beta1"
)

// brokenRegistry begins the name of an image that cannot be pulled.
const brokenRegistry = "broken/"

func isBroken(image string) bool { return strings.HasPrefix(image, brokenRegistry) }

// incidentFaults are the circumstances in which people restore a cluster.
func incidentFaults() []fault {
	return []fault{
		{"a node is cordoned", (*world).cordon},
		{"a bad image", (*world).breakImage},
		{"a restore during an incident", (*world).restoreDuringIncident},
	}
}

// obstacles may keep a restore from running, although the cluster serves.
func obstacles() []fault {
	return []fault{
		{"a node is cordoned", (*world).cordon},
		{"all nodes but the first are cordoned", (*world).cordonOthers},
		{"a node is powered off, or on again", (*world).togglePower},
		{"a bad image", (*world).breakImage},
		{"a bad template", func(w *world, _ int) bool { w.template(w.id("r"), true); return true }},
		{"new objects are refused, or accepted again", (*world).refuseCreation},
		{"a Pod is unreachable", func(w *world, n int) bool { w.unreachable[n] = true; return true }},
		{"a deleted Pod is refused", func(w *world, n int) bool { w.blocked[n] = true; return w.deletePod(n) }},
	}
}

// harmlessFaults resemble the obstacles, but one of them must not prevent a restore.
func harmlessFaults() []fault {
	return []fault{
		{"a node with a network volume is cordoned", func(w *world, n int) bool {
			w.claims[n].onNetwork = true
			return w.cordon(n)
		}},
		{"no node is left over", func(w *world, _ int) bool { w.room = int(w.want.Replicas); return true }},
		{"a bad image has stopped all members", func(w *world, n int) bool {
			w.breakImage(n)
			w.operate(false)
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
	for n := 1; n < slots; n++ {
		w.cordon(n)
	}
	return true
}

func (w *world) breakImage(int) bool {
	w.want.FollowsOperator = false
	w.want.Image = brokenRegistry + w.want.Image
	w.template(w.id("r"), false)
	return true
}

// healIncidents ends the faults of this file.
func (w *world) healIncidents() {
	w.room = 0
	clear(w.blocked[:])
	for _, c := range w.claims {
		if c != nil {
			c.cordoned = false
		}
	}

	if isBroken(w.want.Image) {
		w.setVersion(w.minor)
		w.template(w.id("r"), false)
	}
}

// isStranded reports whether only a cordoned node reaches a volume.
func (c *claimState) isStranded() bool { return c.cordoned && !c.onNetwork }

// canSchedule reports whether a new Pod with the claim of an ordinal gets a node.
func (w *world) canSchedule(n int) bool {
	return !w.claims[n].isStranded() && !w.claims[n].outOfService && (w.room == 0 || n < w.room)
}

// observePreflight adds to a snapshot what package observe finds out for a restore or a recovery.
func (w *world) observePreflight(s *snapshot) {
	if r, needed := s.seen.RestoreRecreation(s.want); needed {
		s.tryRecreation(r)
	}
	if !s.seen.NeedsVolumeNodes(s.want) {
		return
	}

	stranded := map[string]UnusableNode{}
	for n, c := range w.claims {
		if c != nil && c.nodeProblem() != NodeUsable {
			stranded[w.names[n]] = UnusableNode{Problem: c.nodeProblem(), Name: c.node()}
		}
	}
	s.seen.VolumeNodes.Stranded = stranded
}

// nodeProblem returns what Kubernetes reports about the node of a volume.
func (c *claimState) nodeProblem() NodeProblem {
	switch {
	case c.outOfService:
		return NodeOutOfService
	case c.beyondPartition, c.isLost() && !c.unnoticed:
		return NodeNotReady
	case c.isStranded():
		return NodeCordoned
	}
	return NodeUsable
}

// runUntil runs the world without new faults until a condition holds, and reports whether it did in time.
func (w *world) runUntil(iterations int, holds func() bool) bool {
	for range iterations {
		w.tick()
		if holds() {
			return true
		}
		w.operate(w.rng.IntN(8) == 0)
	}
	return false
}

func (w *world) acceptsWrites() bool { return w.serving.openToClients && w.serving.leader != "" }

// restoreDuringIncident requests a restore under faults that are permanent. Either the request is refused before its
// confirmation, or the cluster serves again.
func (w *world) restoreDuringIncident(int) bool {
	w.setRequest(api.RestoreInPlaceSpec{})
	w.heal()
	if err := w.runUntilDone(); err != nil {
		w.violation("before the incident: %v", err)
		return false
	}

	harmless := w.rng.IntN(2) == 0
	if harmless {
		w.injectFault(harmlessFaults())
	} else {
		w.injectFault(obstacles())
		w.injectFault(obstacles())
	}

	// What the incident does to a cluster by itself is no fault of the restore.
	w.want.ReplaceAfterNodeLoss = 0
	w.runUntil(12, func() bool { return false })
	w.tick()
	served := w.acceptsWrites()

	request := w.requestRestore()
	w.operate(true)
	answer := w.persisted.InPlace
	w.requests = append(w.requests, request)
	w.setRequest(request)
	begun := w.runUntil(12, func() bool { return w.persisted.InPlace.InProgress() })

	refused := answer.Phase == api.PhaseRefused
	isKnownDown := !served && !slices.Contains(w.unreachable[:], true)
	hasSilentNode := slices.ContainsFunc(w.claims[:], func(c *claimState) bool { return c != nil && c.isLost() })
	switch {
	case refused && (harmless || (isKnownDown && !hasSilentNode && w.refusedKind != kindPod)):
		w.violation("a restore is refused without need: %s", answer.Message)
	case refused == begun:
		w.violation("the unconfirmed restore was %s, but has begun: %v", answer.Phase, begun)
	case refused:
		w.tally.events["restore Refused"]++
	case served || harmless:
		w.finishRestore()
	}

	w.setRequest(api.RestoreInPlaceSpec{})
	clear(w.blocked[:])
	return true
}

// finishRestore completes or cancels a restore that has just begun, and checks that the cluster serves again.
func (w *world) finishRestore() {
	ended := func() bool { return !w.persisted.InPlace.InProgress() }
	switch w.rng.IntN(4) {
	case 0:
		w.jobsFail = true
		w.runUntil(w.rng.IntN(12), ended)
		if w.rng.IntN(2) == 0 {
			w.breakImage(0)
		}
		w.cancelRestore(0)
	case 1:
		// Only the status knows the image that has worked.
		if w.runUntil(maxIterations, ended) && !isBroken(w.want.Image) {
			w.persisted = PersistedState{}
			w.resourceVersion++
		}
	case 2:
		if w.runUntil(maxIterations, ended) {
			w.room = 1 + w.rng.IntN(int(w.want.Replicas))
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

// followScaleAdvice runs the kubectl scale command in the status of a cluster that is still closed.
func (w *world) followScaleAdvice() {
	w.runUntil(maxIterations, func() bool {
		_, advice, found := strings.Cut(w.next(w.observe()).Message, "--replicas=")
		if _, err := fmt.Sscan(advice, &w.want.Replicas); found && err == nil {
			w.resourceVersion++
		}
		return found || w.acceptsWrites()
	})
}

// checkRedundancy checks that the first write to a restored group would survive the loss of any one volume.
func (w *world) checkRedundancy(at *snapshot, g *group) {
	if g.openToClients || len(at.seen.Persisted.AbandonedClusters) == 0 || at.want.Replicas < 3 {
		return
	}

	voters := g.membership.Voters()
	if !hasQuorum(g.membership, voters[1:]) {
		w.violation("the restored cluster opens with %d voters, and would not survive a lost volume", len(voters))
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
