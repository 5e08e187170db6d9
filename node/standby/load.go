package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/store/kv"
)

// The source's deltas may fail to continue the store in these ways:
//
//	cause                  for example after             the standby loads
//	errNoData              its creation                  the newest backup
//	gapError               an outage, or a restore       the newest backup, once that is ahead of the store
//	errOtherHistory        a rollback of the source      the newest backup
//	aheadError             the same                      the newest backup, if the source has begun a new branch
//
// It keeps its data until the backup is verified. It never replaces writes of its own clients that the source lacks.

var errNoData = errors.New("the standby has no data yet")

// gapError means that no usable delta continues the store.
type gapError struct {
	revision int64
	lost     error // why a listed delta cannot be used, or nil
}

func (e gapError) Error() string {
	if e.lost != nil {
		return fmt.Sprintf("the archive is damaged after revision %d: %v", e.revision, e.lost)
	}
	return fmt.Sprintf("the archive does not continue after revision %d", e.revision)
}

// aheadError means that the source's archive ends before the store's revision.
type aheadError struct{ revision, source int64 }

func (e aheadError) Error() string {
	return fmt.Sprintf("the archive ends at revision %d, but the standby has revision %d", e.source, e.revision)
}

// errOwnWrites is wrapped by the error for a former owner with writes that its successor lacks.
var errOwnWrites = errors.New("this cluster keeps writes that the location's owner lacks")

// needsBackup reports whether only loading a backup can get the standby past cause.
func needsBackup(cause error) bool {
	isContradicted := errors.Is(cause, errOtherHistory) || errors.Is(cause, kv.ErrBadStep)
	isUnconnected := errors.As(cause, &gapError{}) || errors.As(cause, &aheadError{})
	return isContradicted || isUnconnected || errors.Is(cause, errNoData)
}

// load replaces the store's data with the newest backup that can be read and gets the standby past cause.
func (l *leader) load(ctx context.Context, cause error) error {
	src := l.source
	if l.hasHandedOver() && errors.As(cause, &aheadError{}) && !src.isShared {
		return errAwaitsSuccessor
	}
	if err := l.checkNoOwnWrites(); err != nil {
		return err
	}

	var lost error
	for _, m := range slices.Backward(src.branch.Backups) {
		if !l.overcomes(m, cause) {
			continue
		}

		err := src.lost[m.DataPath()]
		if err == nil {
			err = l.loadBackup(ctx, m)
		}
		if errors.Is(err, errNotArchived) {
			continue
		}
		if !catalog.IsLost(err) && !errors.Is(err, kv.ErrBadStep) {
			return err
		}
		src.lost[m.DataPath()] = err
		lost = cmp.Or(lost, fmt.Errorf("backup %s cannot be used: %w", m.Name, err))
	}

	if lost != nil {
		return fmt.Errorf("%w, and %w: take a new backup of cluster %s", cause, lost, src.cluster)
	}
	if gap, isGap := errors.AsType[gapError](cause); isGap && gap.lost != nil { // the source may never notice
		return fmt.Errorf("%w: take a new backup of cluster %s", cause, src.cluster)
	}
	return fmt.Errorf("%w: %w of cluster %s", cause, errAwaitsBackup, src.cluster)
}

var errAwaitsBackup = errors.New("waiting for a new backup")

// overcomes reports whether the store gets past cause by loading m.
func (l *leader) overcomes(m format.Manifest, cause error) bool {
	isLater := m.Revision > l.position().Revision
	isOtherBranch := l.source.branch.ID != l.member.Store.Standby().Note.Branch
	switch {
	case !l.member.Store.Standby().IsComplete():
		return true
	case errors.Is(cause, errOtherHistory), errors.As(cause, &aheadError{}):
		// Within one branch, the location has more likely lost objects than the source has lost writes.
		return isLater || isOtherBranch
	}
	return isLater
}

// hasHandedOver reports whether the store has the cluster's own data, and a successor has got all of it.
func (l *leader) hasHandedOver() bool {
	former, _ := l.ownOwner.FindFormer(l.member.Cluster())
	return former.Released && l.member.Store.Standby().Provenance == kv.Own
}

// checkNoOwnWrites returns an error if the store has writes of this cluster's clients that the source may lack.
func (l *leader) checkNoOwnWrites() error {
	src, store := l.source, l.member.Store
	cluster := l.member.Cluster()
	isEmpty := store.Revision() == 1 && store.Auth().IsNew()
	if store.Standby().Provenance != kv.Own || l.hasHandedOver() || isEmpty {
		return nil
	}
	if len(src.branch.Backups) == 0 { // only a backup records where the source's data comes from
		return fmt.Errorf("%w of cluster %s, to compare their data", errAwaitsBackup, src.cluster)
	}

	m := src.branch.Backups[len(src.branch.Backups)-1]
	if len(m.Ancestors) > 0 && m.Ancestors[0] == cluster && m.Inherited == int64(store.Revision()) {
		// Changes to users create no revision. The source has them if they were archived when it took over.
		for branch, end := range m.Replaces {
			isOwn := format.ClusterOfBranch(branch) == cluster
			if isOwn && end.Position == l.position() && end.AuthVersion == store.Auth().Version() {
				return nil
			}
		}
	}
	return l.ownWritesError(m)
}

func (l *leader) ownWritesError(m format.Manifest) error {
	cluster := l.member.Cluster()
	origin := "does not continue this cluster's data"
	if len(m.Ancestors) > 0 && m.Ancestors[0] == cluster {
		origin = fmt.Sprintf("has taken over at revision %d", m.Inherited)
	}
	return fmt.Errorf("%w: it has revision %d, and cluster %s %s. To read these writes, restore cluster %s into "+
		"another cluster. To follow, delete this cluster with its data, and create a new standby",
		errOwnWrites, l.member.Store.Revision(), l.source.cluster, origin, cluster)
}

// loadBackup replaces the store's data with the backup m.
func (l *leader) loadBackup(ctx context.Context, m format.Manifest) error {
	src := l.source
	sum, err := l.historySumOf(ctx, m)
	if err != nil {
		return err
	}

	l.member.Logger.Info("loading a backup of the source",
		"backup", m.Name, "branch", m.BranchID(), "revision", m.Revision)
	l.loading = &m
	defer func() { l.loading = nil }()
	l.report()

	contents, err := restore.LoadBackup(ctx, src.Repository, l.writer, m)
	if err != nil {
		return errors.Join(err, l.resetWriter(ctx)) // which discards the staged steps
	}
	users, err := usersAction(contents.Auth, m.AuthVersion)
	if err != nil {
		return err
	}

	note := l.note()
	note.Until = m.Started.Unix()
	l.member.Archiver.ForgetMarks()
	if err := l.writer.FinishLoad(sum, users, note); err != nil {
		return err
	}

	l.applied = format.Delta{}
	src.add(src.branch.Deltas) // those before the store's former revision were dropped
	l.member.Logger.Info("loaded the backup", "backup", m.Name, "revision", m.Revision)
	return nil
}

// errNotArchived means that no delta has the revision of a backup yet.
var errNotArchived = errors.New("the archive has not reached the backup")

// historySumOf returns the source's history sum at the backup m, which only a delta with that revision provides.
func (l *leader) historySumOf(ctx context.Context, m format.Manifest) (uint64, error) {
	src := l.source
	covering := slices.DeleteFunc(src.usable(slices.Concat(src.branch.Deltas, src.deltas)), func(d format.Delta) bool {
		return !d.Covers(m.Revision)
	})
	slices.Reverse(covering) // the last one is the smallest if the source was idle

	lost := errNotArchived
	for d, err := range src.FetchAll(ctx, covering) {
		var sum uint64
		if err == nil {
			sum, err = l.historySumAt(d, m.Revision)
		}
		switch {
		case catalog.IsLost(err):
			lost = err
		case err != nil:
			return 0, err
		case format.PositionAt(kv.Revision(m.Revision), sum) == m.Position:
			return sum, nil
		}
	}
	return 0, lost
}
