package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/wait"
)

// What the archive of a standby does depends on whose data the store has:
//
//	data                              the leader
//	its own, from before it closed    uploads the rest, and releases the location to a successor
//	the source's                      archives it, if the location is not the source's (command.Note.Archives)

// archives reports whether the store currently has a state that belongs into the archive.
func (a *Archiver) archives() bool {
	s := a.member.Store.Standby()
	switch {
	case !a.member.Store.OpenToClients(): // for example during an import
		return false
	case !s.Active:
		return true
	case s.Provenance == kv.Own:
		return a.handedOver.Load() != s.Requests
	}
	return s.Note.Archives && s.IsComplete()
}

// isHandingOver reports whether the cluster has closed itself to clients, and its data has not changed since.
func isHandingOver(s kv.Standby) bool { return s.Active && s.Provenance == kv.Own }

// Wake makes the leader act at once on a change of the cluster's role. It does not block, and a may be nil.
func (a *Archiver) Wake() {
	if a != nil {
		a.retention.requestUpload()
	}
}

// AddSourceMark records a mark of the source on a standby that has reached the mark's revision. A standby takes no
// marks of its own, because its store lags. It does nothing if a is nil.
func (a *Archiver) AddSourceMark(m format.Mark, users *auth.State) {
	if a != nil {
		a.marks.add(mark{time: m.Time, revision: kv.Revision(m.Revision), auth: users})
	}
}

// ForgetMarks drops the marks of a history that a standby's store no longer has. It does nothing if a is nil.
func (a *Archiver) ForgetMarks() {
	if a != nil {
		a.marks.clear()
	}
}

// releaseUnarchivedHistory lets a standby purge the history that it follows without archiving it.
func (a *Archiver) releaseUnarchivedHistory() {
	view := a.member.Store.View()
	defer view.Close()

	if s := view.Standby(); s.Active && s.Provenance != kv.Own && !s.Note.Archives {
		a.retention.setArchived(view.Revision())
	}
}

// handOver releases the location, or ends the uploads if another cluster has it. s is the cluster's state from before
// the last delta was cut, which has reached the store's revision.
func (u *uploader) handOver(ctx context.Context, s kv.Standby) error {
	cluster := u.member.Cluster()
	if u.owner.Cluster != cluster || u.owner.IsChallenge {
		// A backup that ended after the successor's first one would make both histories appear to be current.
		u.base.abort()
		u.handedOver.Store(s.Requests)
		return nil
	}
	if u.owner.State == format.OwnerReleased || s.Request.Promote {
		return nil
	}

	final, err := u.uploadFinalDelta(ctx)
	if err != nil {
		return err
	}
	owner, err := u.repository.Release(ctx, cluster, final, func() error {
		if err := u.member.Barrier(ctx); err != nil {
			return err
		}
		if now := u.member.Store.Standby(); !isHandingOver(now) || now.Requests != s.Requests {
			return errTakenBack
		}
		return nil
	})
	if errors.Is(err, errTakenBack) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("release the location: %w", err)
	}

	u.owner = owner
	if !u.base.missing { // otherwise the successor may need the backup
		u.base.abort()
	}
	u.member.Log.Info("archived the last revision, and released the location", "revision", final.End.Revision)
	return nil
}

var errTakenBack = errors.New("the switchover was taken back")

// uploadFinalDelta uploads a delta without events that lists all leases.
func (u *uploader) uploadFinalDelta(ctx context.Context) (format.Delta, error) {
	d, err := u.cut()
	if err != nil {
		return format.Delta{}, err
	}

	var leases []kv.Lease
	view := u.member.Store.View()
	err = view.Leases(func(l kv.Lease) bool {
		leases = append(leases, l)
		return true
	})
	if err := errors.Join(err, view.Close()); err != nil {
		return format.Delta{}, err
	}

	d.SetFinalLeases(leases)
	if err := u.upload(ctx, d); err != nil {
		return format.Delta{}, err
	}
	return *u.previous, nil
}

// watchOwner answers another cluster's claim on the location, until ctx is done. It signals changed if the uploader
// does not know the newest record. It runs beside the uploads, so that a long listing cannot make this cluster appear
// lost.
func (a *Archiver) watchOwner(ctx context.Context, changed chan<- struct{}) {
	var repository catalog.Repository
	var known format.Ownership
	for wait.Sleep(ctx, catalog.OwnerPollInterval) == nil {
		var err error
		if repository.Store == nil {
			repository, err = a.openRepository()
		}

		o := known
		if err == nil {
			o, err = repository.RefreshOwner(ctx, known)
		}
		if err == nil && slices.Contains(o.Displaced, a.member.Cluster()) && o.LastNumber != known.LastNumber {
			o, err = repository.Claim(ctx, a.claimant())
		}

		switch {
		case err != nil: // the uploader reports the location's problems
			repository.Store = nil
		case o.LastNumber != known.LastNumber:
			known = o
			if int64(o.LastNumber) == a.claimed.Load() {
				continue
			}
			select {
			case changed <- struct{}{}:
			default:
			}
		}
	}
}
