package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/wait"
)

// A requested promotion depends on what the source's owner has recorded, and on whether a person has confirmed it:
//
//	the owner                  without a confirmation                 with one
//	has released the location  at once, and nothing is lost           the same
//	has stopped for good       at once                                at once
//	is active                  after a quiet period and a challenge   after a challenge
//	hibernates                 never                                  at once
//	archives elsewhere         never                                  never, because it would not answer
//	cannot be read             never                                  after outageTime
//
// Except in the first row, the owner may have acknowledged more writes, so the promotion raises the revision like a
// restore. Without a confirmation, it also requires that the standby has everything that the location holds, and that
// it can write to the location. A request can also be limited to the first row.
//
// The ownership record is the point of no return. The leader first records in the log whether the store has every
// write (kv.Provenance), so that a new leader that finds its cluster in the record can finish the promotion.

const (
	// probeTimeout is how long a promotion waits for a location that it can do without. That location may have been
	// lost together with its owner.
	probeTimeout = 5 * time.Second
	// outageTime is how long the source's location must have been unreadable before a confirmed promotion does without
	// a challenge. A living owner repairs a lost record within that time.
	outageTime = catalog.ContestTime
)

// promote carries out the requested promotion if it may happen now, and otherwise records in l.obstacle why not.
// behind is the result of catchUp. l.source is nil if the location cannot be read.
func (l *leader) promote(ctx context.Context, s kv.Standby, behind error) error {
	src := l.source
	if !l.member.Store.Standby().IsComplete() {
		return l.refuse(s, "the standby has no data yet")
	}
	if err := l.member.Access.Check(); err != nil {
		l.obstacle = err.Error()
		return nil
	}
	if s.IsConfirmed() && s.Request.Detach {
		return l.detach(ctx, s)
	}

	if src != nil && src.owner.State == format.OwnerReleased && src.owner.Number == src.owner.LastNumber {
		err := l.succeed(ctx, s, behind)
		if !s.IsConfirmed() || !errors.As(err, &finalDeltaError{}) {
			return err
		}
	}

	switch {
	case src != nil && src.owner.Elsewhere:
		return l.refuse(s, src.elsewhereError().Error())
	case s.Request.AwaitsRelease:
		l.obstacle = "the source may be serving clients until you make it a standby"
	case s.IsConfirmed() && src == nil && time.Since(l.sourceRead) < outageTime:
		l.obstacle = fmt.Sprintf("the location must be unreadable for %v before it counts as lost", outageTime)
	case s.IsConfirmed() && src == nil:
		return l.takeOverUnrecorded(ctx, s, "the location cannot be read")
	case s.IsConfirmed():
		return l.takeOver(ctx, s)
	case behind != nil:
		l.obstacle = "the standby may lack writes that the location has, so the promotion needs a confirmation"
	case src.owner.State == format.OwnerHibernating || src.owner.Number != src.owner.LastNumber:
		l.obstacle = catalog.DescribeOwner(src.owner) + ", so the promotion needs a confirmation"
	case src.owner.State != format.OwnerStopped && !l.isOwnerSilent():
		l.obstacle = fmt.Sprintf("cluster %s has written to the location within the last %v, so it may be serving "+
			"clients: make it a standby, or confirm the promotion if it is lost", src.followed(), l.quietPeriod())
	default:
		return l.takeOver(ctx, s)
	}
	return nil
}

// finalDeltaError means that the standby cannot get the final state of an owner that has released the location.
type finalDeltaError struct{ error }

func (e finalDeltaError) Unwrap() error { return e.error }

// quietPeriod returns the longest pause between two uploads of a healthy owner. Until a delta has shown the owner's
// interval, the standby's own is the best estimate.
func (l *leader) quietPeriod() time.Duration {
	return admin.UploadGap(cmp.Or(l.sourceInterval, l.member.Archive.Interval))
}

func (l *leader) isOwnerSilent() bool { return time.Since(l.source.changed) >= l.quietPeriod() }

// refuse reports why the promotion does not happen. It uses up a confirmation, which would otherwise act at an
// unexpected later time.
func (l *leader) refuse(s kv.Standby, reason string) error {
	l.obstacle = reason
	if !s.IsConfirmed() {
		return nil
	}

	note := l.member.Store.Standby().Note
	note.Spent = s.Request.Confirmation
	note.Outcome = "the confirmed promotion was refused: " + reason
	l.member.Logger.Info("refused the confirmed promotion", "reason", reason)
	return l.writer.Apply(note)
}

// succeed promotes the standby of an owner that has released the location.
func (l *leader) succeed(ctx context.Context, s kv.Standby, behind error) error {
	header, err := l.readFinalDelta(ctx)
	if err != nil {
		return finalDeltaError{errors.Join(behind, err)}
	}
	leases, err := header.DecodeFinalLeases()
	if err != nil {
		return finalDeltaError{err}
	}
	if err := l.writer.SetFinalLeases(leases); err != nil {
		return err
	}

	if err := l.record(ctx, true); err != nil {
		return unrecordedError(err)
	}
	return l.finishIfRecorded(ctx, s)
}

// unrecordedError explains why an owner that has released the location is not replaced without a record.
func unrecordedError(cause error) error {
	return fmt.Errorf("the source could take the switchover back unless the location records the promotion: %w", cause)
}

// readFinalDelta returns the header of the delta with which the owner has released the location, provided that the
// store has the state of that delta.
func (l *leader) readFinalDelta(ctx context.Context) (format.DeltaHeader, error) {
	src := l.source
	final, ok := src.finalDelta()
	if !ok {
		return format.DeltaHeader{}, fmt.Errorf("the last delta of cluster %s, %.200q, is not trusted",
			src.owner.Cluster, src.owner.FinalDelta)
	}

	// A later delta would show that the record is not the owner's last word.
	end := src.end()
	isLast := end.End.Revision <= final.End.Revision && end.AuthVersion <= final.AuthVersion
	if l.position() != final.End || l.member.Store.Auth().Version() != final.AuthVersion || !isLast {
		return format.DeltaHeader{}, fmt.Errorf("the standby has not reached the last state of cluster %s, revision %d",
			src.owner.Cluster, final.End.Revision)
	}
	return src.ReadHeader(ctx, final)
}

// record makes this cluster the owner of the source's location, unless the record has changed since it was read.
func (l *leader) record(ctx context.Context, hasAllWrites bool) error {
	src := l.source
	successor := catalog.Successor{Cluster: l.member.Cluster(), HasAllWrites: hasAllWrites}
	if src.isShared {
		// The cluster's earlier branches end before the writes that it has followed since.
		last, err := src.LastBranch(ctx, successor.Cluster)
		if err != nil {
			return err
		}
		successor.FirstBranch = max(last, int(l.member.Store.Standby().Branch)) + 1
	}

	o, err := src.Succeed(ctx, src.owner, successor)
	if err == nil {
		src.owner = o
	}
	return err
}

// reclaimOwnLocation takes the location of the cluster's own archive back, if the source has got it in an earlier
// promotion. The archive does that too, but may not have had time if the cluster has only just begun to follow.
func (l *leader) reclaimOwnLocation(ctx context.Context) {
	if l.member.Archive.Location == "" || l.source == nil || l.source.isShared {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	err := l.readOwnOwner(ctx)
	predecessor := format.ClusterOfBranch(l.member.Store.Standby().Note.Branch)
	if err == nil && predecessor != "" && l.ownOwner.Cluster == predecessor {
		_, err = l.own.Resume(ctx, l.ownOwner, l.member.Cluster())
	}
	if err != nil { // the archive's status names the remedy if the cluster does not own its location
		l.member.Logger.Error(err, "cannot check the owner of this cluster's own location")
	}
}

// isRecorded reports whether this cluster is the owner in o. A later record that cannot be read may name a successor.
func (l *leader) isRecorded(o format.Ownership) bool {
	return o.Cluster == l.member.Cluster() && !o.IsChallenge && o.Number == o.LastNumber
}

// finishIfRecorded finishes the promotion if this cluster has got the location.
func (l *leader) finishIfRecorded(ctx context.Context, s kv.Standby) error {
	if !l.isRecorded(l.source.owner) {
		reason := "another cluster has just taken the location: " + catalog.DescribeOwner(l.source.owner)
		return errors.Join(l.writer.Apply(command.Doubt{}), l.refuse(s, reason))
	}
	return l.adoptAndServe(ctx, s, l.source.owner.FirstBranch, "")
}

// takeOver promotes the standby of an owner that has not released the location, unless the owner shows that it is
// alive.
func (l *leader) takeOver(ctx context.Context, s kv.Standby) error {
	src := l.source
	silentStates := []format.OwnerState{format.OwnerStopped, format.OwnerHibernating, format.OwnerReleased}
	mayBeAlive := !slices.Contains(silentStates, src.owner.State)

	var writeErr error
	if mayBeAlive {
		var isAlive bool
		isAlive, writeErr = l.challenge(ctx)
		// After an interrupted promotion, the new record may come from this cluster's own archive.
		if isAlive && l.isRecorded(src.owner) {
			return nil // the next round decides again
		}
		if isAlive {
			alive := src.owner.Cluster
			if alive == l.member.Cluster() {
				alive = src.followed()
			}
			return l.refuse(s, fmt.Sprintf("cluster %s is alive: make it a standby first", alive))
		}
	}
	if err := l.checkStillRequested(ctx, s); err != nil {
		return err
	}
	if err := l.writer.Apply(command.Doubt{}); err != nil {
		return err
	}

	if writeErr == nil {
		writeErr = l.record(ctx, false)
	}
	switch {
	case writeErr == nil:
		return l.finishIfRecorded(ctx, s)
	case src.owner.State == format.OwnerReleased:
		return unrecordedError(writeErr)
	case s.IsConfirmed() && ctx.Err() == nil:
		return l.takeOverUnrecorded(ctx, s, writeErr.Error())
	}
	return fmt.Errorf("record the promotion: %w; give this cluster write access, or confirm the promotion", writeErr)
}

// checkStillRequested returns an error if the request in s has been replaced.
func (l *leader) checkStillRequested(ctx context.Context, s kv.Standby) error {
	if err := l.member.Log.Barrier(ctx); err != nil {
		return err
	}
	if l.member.Store.Standby().Requests != s.Requests {
		return kv.ErrStaleReplay
	}
	return nil
}

// challenge finds out whether the owner is alive. It claims the location, which makes even an idle owner answer.
// writeErr is set if the claim could not be stored. Only the owner's next upload can then show that it is alive.
func (l *leader) challenge(ctx context.Context) (isAlive bool, writeErr error) {
	src, cluster := l.source, l.member.Cluster()
	l.obstacle = fmt.Sprintf("checking that cluster %s is lost", src.followed())
	l.report()

	patience := catalog.ChallengeTime
	o, writeErr := src.Challenge(ctx, src.owner, cluster)
	switch {
	case writeErr != nil:
		patience = l.quietPeriod() - time.Since(src.changed)
		l.obstacle += fmt.Sprintf(", which takes until %s without write access to the location: %v",
			format.Time(l.member.Clock().Add(patience)), outcome.OneLine(writeErr))
		l.report()
	case o.Cluster != cluster:
		src.owner = o
		src.changed = time.Now()
		return true, nil
	default:
		src.owner = o
	}

	// After an error, only what was seen until then counts. The person has confirmed that the owner is lost.
	changed := src.changed
	for end := time.Now().Add(patience); time.Now().Before(end) && src.changed == changed; {
		if wait.Sleep(ctx, min(promotionInterval, time.Until(end))) != nil {
			break
		}
		looking, cancel := context.WithTimeout(ctx, probeTimeout)
		_ = src.refreshOwner(looking)
		_ = src.list(looking, int64(l.member.Store.Revision()), "", false)
		cancel()
	}
	return src.changed != changed, writeErr
}

func (l *leader) takeOverUnrecorded(ctx context.Context, s kv.Standby, cause string) error {
	if err := l.writer.Apply(command.Doubt{}); err != nil {
		return err
	}
	return l.adoptAndServe(ctx, s, 0, "; the location does not record the promotion yet, because "+cause)
}

// detach promotes the standby to an independent copy, whatever the owner does.
func (l *leader) detach(ctx context.Context, s kv.Standby) error {
	hasArchive := l.member.Archive.Location != ""
	if hasArchive && (l.source == nil || l.source.isShared) {
		return l.refuse(s, "a detached cluster must not archive to its source's location: give it its own, or none")
	}
	if err := l.writer.Apply(command.Doubt{}); err != nil {
		return err
	}
	return l.adoptAndServe(ctx, s, 0, "; it was detached, so its source may still be serving")
}

// adoptAndServe makes the data the cluster's own, and opens the cluster if s is still the newest request. branch is as
// in command.Adopt, and remark ends the description of the outcome.
func (l *leader) adoptAndServe(ctx context.Context, s kv.Standby, branch int, remark string) error {
	l.reclaimOwnLocation(ctx)

	store := l.member.Store
	now := store.Standby()
	revision := int64(store.Revision())
	adopt := command.Adopt{Branch: uint64(branch), Ancestors: l.ancestors()}

	note := now.Note
	note.Outcome = fmt.Sprintf("promoted at %s after a switchover, at revision %d: no write was lost",
		format.Time(l.member.Clock()), revision)
	if now.Provenance != kv.HandedOver {
		known := revision
		if l.source != nil {
			known = max(known, l.source.revision())
		}
		raised, err := newcluster.BumpByClock.Raise(known, l.member.Clock())
		if err != nil {
			return err
		}

		adopt.RaiseTo = kv.Revision(raised)
		note.Outcome = fmt.Sprintf("promoted at %s without a switchover: %s, and the revision was raised to %d%s",
			format.Time(l.member.Clock()), admin.DescribeLoss(l.lastFollowedRevision(), untilOf(now)), raised, remark)
	}

	// The members must have marked the leases before the first client can renew one, so this takes two entries.
	if err := l.writer.Apply(adopt, note); err != nil {
		return err
	}
	return l.serve(s, note.Outcome)
}

// lastFollowedRevision returns the store's revision, without the raise of an interrupted promotion.
func (l *leader) lastFollowedRevision() int64 {
	view := l.member.Store.View()
	defer view.Close()

	if origin, err := view.Origin(); err == nil && view.Standby().Adopted == view.Revision() {
		return int64(origin.Inherited)
	}
	return int64(view.Revision())
}

// serve opens the cluster if s is still the newest request, and asks for a promotion.
func (l *leader) serve(s kv.Standby, description string) error {
	if !s.Request.Promote {
		return nil
	}

	actions, err := l.member.Access.Enforce(l.member.Store.Auth())
	if err != nil {
		return err
	}

	note := l.member.Store.Standby().Note
	note.Outcome = description
	if s.Request.Detach { // the cluster does not replace its source, so it has no claim to that cluster's location
		note.Branch = ""
	}
	if s.Request.Confirmation != "" {
		note.Spent = s.Request.Confirmation
	}
	err = l.writer.Apply(append(actions, note, command.Serve{Request: s.Requests})...)
	if l.member.Store.IsStandby() {
		return err
	}

	// The end of the standby may have canceled the wait for the step's result.
	l.member.Logger.Info("this cluster is no longer a standby", "outcome", description)
	return nil
}

// ancestors returns the clusters that the store's data comes from, nearest first.
func (l *leader) ancestors() (ancestors []uint64) {
	var ids []string
	if branch := l.member.Store.Standby().Note.Branch; branch != "" {
		ids = append(ids, format.ClusterOfBranch(branch))
	}
	src := l.source
	if src != nil && src.branch != nil && len(src.branch.Backups) > 0 && slices.Contains(ids, src.cluster) {
		ids = append(ids, src.branch.Backups[len(src.branch.Backups)-1].Ancestors...)
	}

	view := l.member.Store.View()
	defer view.Close()
	origin, _ := view.Origin() // the store reports its own failures

	for _, id := range ids {
		if number, err := strconv.ParseUint(id, 16, 64); err == nil && id != l.member.Cluster() {
			ancestors = append(ancestors, number)
		}
	}
	for _, number := range origin.Ancestors {
		if !slices.Contains(ancestors, number) {
			ancestors = append(ancestors, number)
		}
	}
	return ancestors[:min(len(ancestors), format.MaxAncestors)]
}

// isPromoting reports whether a cluster with its own data has adopted that data, but has not served it yet.
func isPromoting(s kv.Standby) bool { return s.Note.Branch != "" } // closing a cluster clears the branch

// takeBack reopens a cluster that has closed itself for a switchover, and still owns the location r as seen.
func (l *leader) takeBack(ctx context.Context, s kv.Standby, r catalog.Repository, seen format.Ownership) error {
	o, err := r.Resume(ctx, seen, l.member.Cluster())
	if err != nil {
		return fmt.Errorf("take the switchover back: %w", err)
	}
	if !l.isRecorded(o) || o.State != format.OwnerActive { // the next round decides again
		return nil
	}

	if isPromoting(s) {
		return l.serve(s, s.Note.Outcome)
	}
	now := format.Time(l.member.Clock())
	return l.serve(s, fmt.Sprintf("the switchover was taken back at %s: no write was lost", now))
}
