package backup_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/store/kv"
)

// This file is part of TestModel (model_test.go), a randomized test that runs simulated clusters against an in-memory
// bucket. A world is one run with one seed.
//
// It promotes the standby of model_standby_test.go, while leaders change and the bucket fails. It checks that:
//
//   - A switchover keeps the revision, the keys, the roles and the leases, and never leaves both clusters open, even if
//     it is taken back at the same time. The former owner then follows its successor.
//   - A failover keeps everything that was archived, raises the revision, and lets no lease be renewed.
//   - The recorded outcome states what was lost, even if the promotion was interrupted.
//   - A standby is not promoted beside a healthy owner.
//
// The promoted cluster becomes the cluster under test, so all checks of restores apply to its archive.

// promoteStandbys runs one or two incidents, each followed by more steps.
func (w *world) promoteStandbys() {
	if !w.hasStandby {
		return
	}
	if w.standby == nil {
		w.createStandby()
	}

	for range 1 + w.rand.IntN(2) {
		w.stopOthers()
		isSound := w.isSoundForPromotion()
		pick(w, []func(bool){w.switchOver, w.switchOver, w.failOver})(isSound)
		w.takeSteps(5 + w.rand.IntN(15))
	}
}

// isSoundForPromotion lets the standby catch up, and reports whether a promotion must succeed. After a fault, the
// standby gets little time, so that promotions also meet a standby that is stuck.
func (w *world) isSoundForPromotion() bool {
	limit := settleTime
	if w.faults.injected {
		limit = maxStandbyLag
	}
	isCurrent := w.standbyCatchesUp(limit)
	w.require(isCurrent, "the standby has not reached %v: %+v", w.cluster.last(), w.standby.standbyStatus())

	status, healthy := w.healthyStatus()
	return !w.faults.injected || (isCurrent && healthy && status.Ownership.Problem == "")
}

// switchOver closes the cluster under test, and promotes the standby. Sometimes a person changes their mind meanwhile.
func (w *world) switchOver(isSound bool) {
	if isSound && w.chance(3) {
		w.checkEarlyPromotion()
	}
	w.writeSome()
	saved := w.cluster.save()
	w.request(w.cluster, admin.RoleRequest{Standby: true})
	pause(w.between(0, time.Second))
	w.request(w.standby, admin.RoleRequest{})

	isTakenBack := w.chance(3)
	if isTakenBack {
		pause(w.between(0, time.Second))
		w.request(w.cluster, admin.RoleRequest{})
	}
	w.disturbPromotion(&w.cluster, &w.standby)
	await(settleTime, func() bool { return !w.cluster.isStandby() || !w.standby.isStandby() })
	if isTakenBack {
		pause(maxStandbyLag) // both requests are still in force, so the loser gets time to open too
	}
	w.checkSightings()

	isOldOpen := !w.cluster.isStandby()
	isNewOpen := !w.standby.isStandby()
	switch {
	case isOldOpen && (isNewOpen || !isTakenBack):
		w.t.Fatalf("the owner is open after a switchover; the standby is open: %t", isNewOpen)
	case isOldOpen:
		w.totals.countStandbyEvent("a switchover was taken back")
		w.faults.happened = true // a restart may have lost seconds
		w.checkNothingIsLost(w.cluster.completeState(), saved.history.last())
		w.request(w.standby, admin.RoleRequest{Standby: true})
		w.waitForArchive()
		w.standby.onlyFollows.Store(true)
	case isNewOpen:
		w.finishSwitchover(isSound)
	default:
		w.giveUpPromotion(isSound, saved)
	}
}

// checkEarlyPromotion asks for a promotion while the owner is healthy, and checks that the standby stays closed.
func (w *world) checkEarlyPromotion() {
	w.request(w.standby, admin.RoleRequest{Confirmation: pick(w, []string{"", w.newConfirmation()})})
	if await(maxStandbyLag, func() bool { return !w.standby.isStandby() }) {
		w.t.Fatal("the standby was promoted beside a healthy owner")
	}
	w.totals.countStandbyEvent("a promotion beside a healthy owner did not happen")
}

func (w *world) newConfirmation() string { return fmt.Sprint("confirmation", w.unique()) }

// writeSome commits up to three commands, which the archive lacks at first.
func (w *world) writeSome() {
	for range w.rand.IntN(4) {
		w.write(w.cluster)
	}
}

// disturbPromotion sometimes disturbs the given clusters or the bucket, within the seconds that a promotion takes.
func (w *world) disturbPromotion(clusters ...**modelCluster) {
	for range w.rand.IntN(3) {
		pause(w.between(0, time.Second))
		if len(w.faults.enabled) > 0 && w.chance(3) {
			w.logf("fault during a promotion")
			w.faults.happened = true
			w.faults.injected = true
			pick(w, []func(){w.outage, w.repeatWrite})()
		} else {
			c := pick(w, clusters)
			*c = w.disturb(*c)
		}
	}
}

// finishSwitchover checks the promoted standby, and makes the former owner its standby.
func (w *world) finishSwitchover(isSound bool) {
	old, first := w.cluster, w.standby.last()
	// If a fault keeps the owner from releasing the location, it counts as lost after the quiet period.
	isLossless := first.revision <= old.last().revision
	switch {
	case isLossless:
		w.totals.countStandbyEvent("a switchover lost nothing")
		w.checkNothingIsLost(first, old.last())
	case isSound:
		w.t.Fatalf("the switchover has raised the revision: %v", first)
	default:
		w.totals.countStandbyEvent("a fault turned a switchover into a failover")
	}

	w.request(old, admin.RoleRequest{Standby: true})
	w.continueWithStandby()
	w.standby = old
	old.followed = 0
	if isLossless && w.standbyCatchesUp(maxStandbyLag) {
		w.totals.countStandbyEvent("a former owner followed its successor")
		old.onlyFollows.Store(true)
		return
	}
	w.require(false, "the former owner does not follow its successor: %+v", old.standbyStatus())
	w.createStandby()
}

func (w *world) checkNothingIsLost(got, want *state) {
	hasLeases := maps.Equal(got.leases, want.leases)
	for id := range want.leases {
		hasLeases = hasLeases && slices.Contains(got.nonRenewable, id) == slices.Contains(want.nonRenewable, id)
	}
	if !got.hasDataOf(want) || !hasLeases {
		w.t.Fatalf("after a switchover, the state is %v with the non-renewable leases %v, want %v with %v",
			got, got.nonRenewable, want, want.nonRenewable)
	}
}

// failOver kills the cluster under test, promotes the standby with or without a confirmation, and creates another one.
func (w *world) failOver(isSound bool) {
	w.writeSome()
	pause(w.between(0, archiveInterval))
	w.writeSome()
	var archived int64
	if status, _ := w.healthyStatus(); status != nil { // a new leader has not reported yet
		archived = status.Revision
	}
	saved := w.cluster.save()
	w.logf("the owner is lost")
	w.cluster.shutDown(abruptly)

	var request admin.RoleRequest
	isConfirmed := w.chance(2)
	if isConfirmed {
		request.Confirmation = w.newConfirmation()
	}
	w.request(w.standby, request)
	w.disturbPromotion(&w.standby)
	isOpen := w.standby.awaitFailover()
	w.checkSightings()
	if !isOpen {
		w.giveUpPromotion(isSound, saved)
		return
	}

	// A confirmation accepts the loss of whatever cannot be read.
	if isSound && (!isConfirmed || !w.faults.injected) {
		hasKeys := func(s *state) bool {
			return s.revision >= archived && maps.Equal(s.keys, w.standby.last().keys)
		}
		if !slices.ContainsFunc(w.cluster.states, hasKeys) {
			w.t.Fatalf("the failover has %v, but revision %d was archived", w.standby.last(), archived)
		}
	}
	w.totals.countStandbyEvent(fmt.Sprintf("a failover happened (confirmed: %t)", isConfirmed))
	w.continueWithStandby()
	w.createStandby()
}

// awaitFailover reports whether c is promoted in time. That time applies to each term, because every new leader watches
// the owner for a whole quiet period.
func (c *modelCluster) awaitFailover() bool {
	term := func() uint64 {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.term
	}
	for last := uint64(0); term() != last && c.isStandby(); {
		last = term()
		await(settleTime, func() bool { return !c.isStandby() || term() != last })
	}
	return !c.isStandby()
}

// beginPromotedHistory starts the history of c, which has adopted its data in s. Unless the source has handed over, the
// revision and the leases must follow the rules for a restore.
func (w *world) beginPromotedHistory(c *modelCluster, s sighting) {
	if s.before.Provenance != kv.HandedOver {
		w.checkRevisionIsNew(s.state.revision)
		if len(s.state.nonRenewable) != len(s.state.leases) {
			w.t.Errorf("after a failover, a lease can be renewed: %v", s.state)
		}
	}

	c.history = &history{cluster: c.cluster, states: []*state{s.state}}
	w.genuine = append(w.genuine, c.history)
}

// checkOutcome checks what c, which is open in s, tells its users about the promotion.
func (w *world) checkOutcome(c *modelCluster, s sighting) {
	var want string
	switch {
	case c == w.cluster:
		want = "the switchover was taken back"
	case s.state.revision > c.followed:
		want = fmt.Sprintf("any writes after revision %d are lost", c.followed)
	default:
		want = fmt.Sprintf("after a switchover, at revision %d: no write was lost", c.followed)
	}
	if s.before.Active && !strings.Contains(s.after.Note.Outcome, want) {
		w.t.Errorf("cluster %s reports %q, want %q", c.cluster, s.after.Note.Outcome, want)
	}
}

// continueWithStandby makes the promoted standby the cluster under test.
func (w *world) continueWithStandby() {
	w.cluster, w.standby = w.standby, nil
	w.standbyBegan = time.Now()
	w.abandoned = slices.Clone(w.cluster.abandoned)
	w.saved = nil
	w.backups = nil
	w.logf("cluster %s continues with %v", w.cluster.cluster, w.cluster.last())

	// The checks without faults expect one branch, whose first backup has the cluster's first state.
	writesAtOnce := w.chance(3)
	if writesAtOnce {
		w.writeSome()
	}
	if writesAtOnce || w.cluster.members[0].store.Standby().Branch > 1 {
		w.faults.happened = true
	}
	w.waitForArchive()
	w.waitForArchive() // the first backup takes longer, because it lists all earlier clusters
	w.requireDefault()
}

// giveUpPromotion handles a promotion that a fault has prevented. The owner restarts from saved, with a new standby.
func (w *world) giveUpPromotion(isSound bool, saved volume) {
	status := w.standby.standbyStatus()
	if isSound {
		w.t.Fatalf("the standby was not promoted: %+v", status)
	}
	w.logf("the promotion is given up: %+v", status)
	w.totals.countStandbyEvent("a fault prevented a promotion")

	w.cluster.shutDown(abruptly)
	w.createStandby()
	w.runCluster(saved)
	pause(claimTime)
}
