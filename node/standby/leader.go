package standby

import (
	"context"
	"errors"
	"fmt"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/store/kv"
)

const (
	// followInterval is the time between two looks at the source. Each costs two requests, and adds to the lag.
	followInterval = 2 * time.Second
	// promotionInterval replaces it for the first urgentTime of a request, because clients may be waiting.
	promotionInterval = 250 * time.Millisecond
	urgentTime        = 10 * time.Minute
	// retryInterval is the pause after a failure that a retry would make worse, such as loading a backup without room.
	retryInterval = 30 * time.Second
)

// leader is the state of the leader of a standby. It lasts for one term, or until the promotion.
type leader struct {
	*Service
	term   uint64
	writer *Writer
	source *source // nil while the location cannot be read
	// sourceRead is when the location was last read, or when the term began.
	sourceRead time.Time
	// own is the location of the cluster's archive, and ownOwner is its owner. They are read only when roles change.
	own      catalog.Repository
	ownOwner format.Ownership
	// requested is when this leader saw the kv.Standby.Requests that requests holds.
	requested time.Time
	requests  uint64
	// applied is the last delta that this leader has applied, and sourceInterval is the archive interval in its header.
	applied        format.Delta
	sourceInterval time.Duration
	// isWaiting is set if the last listing has not let the store reach the source's end.
	isWaiting bool

	// The remaining fields are for the status.
	loading  *format.Manifest
	handover admin.StandbyPhase // set while the cluster owns its archive's location, and has not followed anyone
	problem  error
	obstacle string // why the requested promotion has not happened
}

// lead follows the source until the cluster is promoted, the term ends or ctx is done.
func (s *Service) lead(ctx context.Context, term uint64) {
	l := &leader{Service: s, term: term, sourceRead: time.Now()}
	isOver := func() bool { return s.member.Log.LeaderTerm() != term || !s.member.Store.IsStandby() }

	for ctx.Err() == nil && !isOver() {
		// A confirmation interrupts the round, which may be waiting for a location that is gone.
		began := s.member.Store.Standby()
		round, stop := s.Until(ctx, func() bool {
			now := s.member.Store.Standby()
			return isOver() || (now.Requests != began.Requests && now.IsConfirmed())
		})
		started := time.Now()
		err := l.round(round, began)
		interrupted := round.Err() != nil
		stop()

		MakeRoom(ctx, s.member.Log, s.member.Store, err)
		if !interrupted && !errors.Is(err, kv.ErrStaleReplay) {
			l.setProblem(err)
		}
		l.report()

		pause, cancel := context.WithTimeout(ctx, l.pause(began, time.Since(started)))
		waiting, stop := s.Until(pause, func() bool {
			return isOver() || s.member.Store.Standby().Requests != began.Requests
		})
		<-waiting.Done()
		stop()
		cancel()
	}
}

// pause returns the time until the next round. s is the cluster's state at the start of the last round, which has taken
// the time worked.
func (l *leader) pause(s kv.Standby, worked time.Duration) time.Duration {
	if s.Requests != l.requests {
		l.requests = s.Requests
		l.requested = time.Now()
	}
	mayPromote := s.Request.Promote && (l.problem == nil || isRoutine(l.problem))
	isUrgent := mayPromote || l.handover == admin.StandbyHandingOver

	switch {
	case errors.Is(l.problem, outcome.ErrNoSpace) && !s.Request.Promote:
		return retryInterval
	case isUrgent && time.Since(l.requested) < urgentTime:
		return promotionInterval
	case l.problem != nil:
		return followInterval
	}
	// The source has stored more during the replay. A full pause after it would make the next replay longer still, so
	// the lag would grow with the load long before the standby is busy all the time.
	return max(followInterval-worked, 0)
}

func (l *leader) setProblem(err error) {
	switch {
	case err != nil && !isRoutine(err) && (l.problem == nil || isRoutine(l.problem)):
		l.member.Logger.Error(outcome.OneLine(err), "the standby cannot follow its source, retrying")
	case err == nil && l.problem != nil && !isRoutine(l.problem):
		l.member.Logger.Info("the standby follows its source again", "revision", int64(l.member.Store.Revision()))
	}
	l.problem = err
}

// isRoutine reports whether err describes a wait that normally ends by itself.
func isRoutine(err error) bool {
	return errors.Is(err, errNothingStored) || errors.Is(err, errAwaitsBackup) || errors.Is(err, errAwaitsSuccessor)
}

func (l *leader) resetWriter(ctx context.Context) (err error) {
	l.writer, err = NewWriter(ctx, l.member.Log, l.member.Store)
	return err
}

// round does all that can be done now. s is the cluster's state at its start.
func (l *leader) round(ctx context.Context, s kv.Standby) error {
	l.obstacle = ""
	if err := l.resetWriter(ctx); err != nil {
		return err
	}
	if l.member.Store.Standby().Requests != s.Requests {
		return kv.ErrStaleReplay
	}

	reading := ctx
	if s.IsConfirmed() {
		var cancel context.CancelFunc
		reading, cancel = context.WithTimeout(ctx, probeTimeout)
		defer cancel()
	}

	isDone, err := l.handOver(ctx, reading, s)
	if isDone || (err != nil && !s.IsConfirmed()) {
		return err
	}

	behind := l.readOwner(reading)
	if behind == nil {
		if isDone, err := l.settleOwnClaim(ctx, s); isDone || err != nil {
			return err
		}
		behind = l.catchUp(ctx)
	}
	if !s.Request.Promote || ctx.Err() != nil || errors.Is(behind, kv.ErrStaleReplay) {
		return behind
	}

	if behind != nil { // the Writer may have stopped halfway
		if err := l.resetWriter(ctx); err != nil {
			return err
		}
	}
	if err := l.promote(ctx, s, behind); err != nil {
		return err
	}
	return behind
}

// readOwner opens the source or refreshes its owner. After an error, l.source is nil.
func (l *leader) readOwner(ctx context.Context) (err error) {
	// Reopen the location after a problem, so that corrected credentials and keys take effect.
	if l.source != nil && l.problem != nil && !isRoutine(l.problem) {
		err = l.reopen(l.source)
	}

	switch {
	case l.source == nil:
		l.applied = format.Delta{}
		l.source, err = l.openSource(ctx)
	case err == nil:
		err = l.source.refreshOwner(ctx)
	}
	if err != nil {
		l.source = nil
		return err
	}
	l.sourceRead = time.Now()
	return nil
}

// readOwnOwner opens the location of the cluster's own archive if necessary, and refreshes its owner.
func (l *leader) readOwnOwner(ctx context.Context) (err error) {
	if l.own.Store == nil {
		l.own, err = l.open(l.member.Archive.Location)
		l.ownOwner = format.Ownership{}
	}
	if err == nil {
		l.ownOwner, err = l.own.RefreshOwner(ctx, l.ownOwner)
	}
	if err != nil {
		l.own.Store = nil
	}
	return err
}

// handOver looks after a cluster that has closed itself, and has not followed anyone since. isDone is set if there is
// nothing to follow yet. The location is read until reading is done.
func (l *leader) handOver(ctx, reading context.Context, s kv.Standby) (isDone bool, _ error) {
	l.handover = ""
	if s.Provenance != kv.Own || l.member.Archive.Location == "" {
		return false, nil
	}

	if err := l.readOwnOwner(reading); err != nil {
		return false, err
	}
	o := l.ownOwner
	if !l.isRecorded(o) {
		return false, nil
	}

	l.handover = admin.StandbyHandingOver
	if o.State != format.OwnerReleased && !s.Request.Promote { // package archive does the work
		return true, l.archiveProblem()
	}
	if o.State == format.OwnerReleased {
		l.handover = admin.StandbyHandedOver
	}

	// A successor without write access here shows only in its own location. That may be down, which is a common reason
	// for taking a switchover back.
	probing, cancel := context.WithTimeout(reading, probeTimeout)
	defer cancel()
	err := l.readOwner(probing)
	switch {
	case err == nil && !isPromoting(s) && l.source.isServedByOther(l.member.Cluster()):
		l.handover = ""
		return false, nil
	case s.Request.Promote:
		return true, l.takeBack(ctx, s, l.own, o)
	}
	return true, err
}

func (l *leader) archiveProblem() error {
	if a := l.member.Archiver.Status(); a != nil && a.Problem != "" {
		return fmt.Errorf("the last changes are not archived yet: %s", a.Problem)
	}
	return nil
}

// settleOwnClaim finishes or undoes what an interrupted promotion has recorded in the source's location. isDone is set
// if this cluster owns the location, so that there is nothing to follow.
func (l *leader) settleOwnClaim(ctx context.Context, s kv.Standby) (isDone bool, err error) {
	src := l.source
	switch {
	case src.owner.Cluster != l.member.Cluster() || src.owner.Number != src.owner.LastNumber:
		return false, nil
	case !l.isRecorded(src.owner):
		o, err := src.Withdraw(ctx, src.owner)
		if err == nil {
			src.owner = o
		}
		return false, err
	// The record is from an earlier promotion. A cluster with its own location has given that to a successor since.
	case s.Provenance == kv.Own && !isPromoting(s) && !src.isShared && l.member.Archive.Location != "":
		return false, nil
	case !l.member.Store.Standby().IsComplete():
		return true, fmt.Errorf("this standby has no data, but %s: take the location over for the cluster that has "+
			"the data", catalog.DescribeOwner(src.owner))
	case s.Provenance != kv.Own:
		return true, l.adoptAndServe(ctx, s, src.owner.FirstBranch, "")
	case s.Request.Promote:
		return true, l.takeBack(ctx, s, src.Repository, src.owner)
	}
	return true, fmt.Errorf("this cluster owns %s, so there is nothing to follow: follow another location", src.Store)
}

// report publishes the leader's part of the status.
func (l *leader) report() {
	r := leaderReport{term: l.term, obstacle: l.obstacle, phase: l.phase()}
	if l.problem != nil && l.loading == nil {
		r.problem = outcome.OneLine(l.problem).Error()
	}

	if src := l.source; src != nil {
		r.location = src.Store.String()
		r.owner = src.followed()
		r.isReleased = src.owner.State == format.OwnerReleased && src.owner.Cluster != l.member.Cluster()
		r.isVerified = src.Keys.Verifies()
		r.sourceRevision = src.revision()
		isOverdue := r.phase == admin.StandbyFollowing && l.isOwnerSilent()
		switch {
		case isOverdue && src.owner.Cluster != r.owner && !src.owner.IsChallenge:
			r.phase = admin.StandbyWaiting
			r.problem = catalog.DescribeOwner(src.owner)
		case isOverdue && (src.owner.State == format.OwnerActive || src.owner.State == format.OwnerClaiming):
			r.phase = admin.StandbyStalled
			r.problem = fmt.Sprintf("cluster %s has stored nothing for more than %v: check it and its archive, "+
				"or promote the standby if it is lost", r.owner, l.quietPeriod())
		}
	}
	l.leaderReport.Store(&r)
}

func (l *leader) phase() admin.StandbyPhase {
	switch {
	case l.handover != "":
		return l.handover
	case l.loading != nil:
		return admin.StandbyLoading
	case errors.Is(l.problem, errOwnWrites):
		return admin.StandbyDiverged
	case isRoutine(l.problem):
		return admin.StandbyWaiting
	case l.problem != nil:
		return admin.StandbyStalled
	case l.source == nil || l.source.branch == nil || l.applied.Path == "":
		return admin.StandbyWaiting
	}
	return admin.StandbyFollowing
}
