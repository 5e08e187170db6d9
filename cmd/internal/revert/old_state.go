package revert

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// This file finds the old state, to which the keys return. It is in the target's own history, in a copy that the user
// has restored (--from), or in a temporary copy that is restored from the archive if the history is compacted.

// Point selects a state in a cluster's archive. Exactly one field is set.
type Point struct {
	Revision int64
	Time     time.Time
}

// Copy is a temporary cluster that was restored from an archive.
type Copy struct {
	Cluster
	// Revision is the revision that the original cluster had in the restored state.
	Revision int64
	// Remove deletes the copy.
	Remove func() error
}

// findOldState sets r.old. The caller must call r.removeCopy, even after an error.
func (r *run) findOldState(ctx context.Context, from *Cluster) (err error) {
	switch {
	case from != nil:
		err = r.openCopy(ctx, *from)
	case !r.toTime.IsZero():
		err = r.goToTime(ctx)
	case r.toRevision > 0:
		err = r.goToRevision(ctx, r.toRevision)
	default:
		err = r.goToLastStateOfNamespace(ctx)
	}
	if err == nil && r.selection.namespace.isSet() {
		err = r.goBeforeMark(ctx)
	}
	if err == nil && r.selection.namespace.isSet() {
		err = r.checkExistingNamespace(ctx)
	}

	switch {
	case err != nil || from != nil:
		return err
	case r.keepAfter > 0 && r.keepAfter <= r.oldRevision:
		return fmt.Errorf("--keep-after must be above revision %d: the changes between them are undone", r.oldRevision)
	}

	// Resume by revision, because a relative time or the last deletion would mean another state by then.
	r.hints.resume += fmt.Sprint(" --to-revision ", r.oldRevision)
	return nil
}

// openCopy makes a restored copy the old state, and rejects it if it is the target itself.
func (r *run) openCopy(ctx context.Context, from Cluster) error {
	source, err := open(ctx, from, &r.selection)
	switch {
	case err != nil:
		return fmt.Errorf("--from: %w", err)
	case source.clusterID == r.target.clusterID:
		return fmt.Errorf("%s and %s have the same cluster ID: --from must specify a restored copy (restore a "+
			"copy of etcd with another --initial-cluster-token)", source.name, r.target.name)
	}

	r.old = source.at(source.revision, "run the command again")
	return nil
}

func (r *run) goToTime(ctx context.Context) error {
	revision, err := r.target.chooseRevision(ctx, r.toTime, r.notes, r.hints)
	if errors.Is(err, errCompacted) && r.cluster.Restore != nil {
		return r.restore(ctx, Point{Time: r.toTime.Truncate(time.Second)})
	}
	if err != nil {
		return err
	}

	// A revision from before that time may have been written since the target was opened.
	r.target.revision = max(r.target.revision, revision)
	return r.goToRevision(ctx, revision)
}

func (r *run) goToRevision(ctx context.Context, revision int64) error {
	r.old = r.target.at(revision, r.hints.fromCopy)
	r.oldRevision = revision
	if r.cluster.Restore == nil {
		return nil
	}

	_, err := r.old.get(ctx, r.target.firstKey)
	if errors.Is(err, errCompacted) {
		return r.restore(ctx, Point{Revision: revision})
	}
	return err
}

// restore makes a state from the archive the old state. It replaces any earlier temporary copy.
func (r *run) restore(ctx context.Context, p Point) error {
	if err := r.removeCopy(); err != nil {
		return err
	}

	fmt.Fprintf(r.notes, "%s has compacted that state, so it is restored from the archive.\n", r.target.name)
	restored, err := r.cluster.Restore(ctx, p)
	if err != nil {
		return fmt.Errorf("%w\nTo choose the backup yourself, %s", err, r.hints.fromCopy)
	}
	r.temporary = &restored
	r.oldRevision = restored.Revision

	// The restore may have taken so long that the target has compacted the revision at which it was opened.
	if r.target, err = open(ctx, r.cluster, &r.selection); err != nil {
		return err
	}
	return r.openCopy(ctx, restored.Cluster)
}

// removeCopy removes the temporary copy, if there is one.
func (r *run) removeCopy() error {
	restored := r.temporary
	if restored == nil {
		return nil
	}
	r.temporary = nil
	return restored.Remove()
}

// describeOld names the old state in a message.
func (r *run) describeOld() string {
	if r.oldRevision == 0 {
		return "the state of " + r.old.name
	}
	return fmt.Sprint("revision ", r.oldRevision)
}
