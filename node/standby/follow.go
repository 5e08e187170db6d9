package standby

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/version"
)

// errOtherHistory is wrapped by the error for a delta that has the store's revision with other writes.
var errOtherHistory = errors.New("it belongs to a different history")

// catchUp applies everything that the source has stored, and loads a backup if that is necessary. It returns an error
// unless the store then has the source's newest state.
func (l *leader) catchUp(ctx context.Context) (err error) {
	src, store := l.source, l.member.Store
	if err := src.list(ctx, int64(store.Revision()), store.Standby().Note.Branch, l.isWaiting); err != nil {
		return err
	}
	l.report()

	l.isWaiting = true
	if err := l.checkSource(); err != nil {
		return err
	}
	if store.Standby().Note.Branch != src.branch.ID { // deltas of different branches have no order
		l.applied = format.Delta{}
	}
	cause := errNoData
	if store.Standby().IsComplete() {
		cause = l.replay(ctx)
	}
	if cause != nil && needsBackup(cause) {
		if cause = l.load(ctx, cause); cause == nil {
			cause = l.replay(ctx)
		}
	}

	l.isWaiting = cause != nil
	if cause != nil {
		return cause
	}
	return src.doubt
}

// errNothingStored is wrapped by the error for a source without an archive.
var errNothingStored = errors.New("has archived nothing there yet: if that lasts, check its archive")

// errAwaitsSuccessor means that the successor's own location still has only what it archived as a standby.
var errAwaitsSuccessor = errors.New("the successor has not archived its promotion yet")

// checkSource returns an error if the source's archive cannot be followed.
func (l *leader) checkSource() error {
	src := l.source
	end := src.end()
	isOwn := l.member.Store.Standby().Provenance == kv.Own
	switch {
	case src.owner.Elsewhere:
		return src.elsewhereError()
	case isOwn && src.owner.Follows && l.ownOwner.Cluster == src.owner.Cluster:
		return errAwaitsSuccessor
	case end.Path == "" && src.doubt != nil:
		return src.doubt
	case end.Path == "":
		return fmt.Errorf("cluster %s owns %s, but %w", src.followed(), src.Store, errNothingStored)
	case end.Version < version.Standbys:
		return fmt.Errorf("cluster %s has the cluster version %v, but a standby needs %v: "+
			"upgrade that cluster, and finalize the upgrade", src.cluster, end.Version, version.Standbys)
	}
	return nil
}

// position returns the store's position.
func (l *leader) position() format.Position {
	view := l.member.Store.View()
	defer view.Close()
	return format.PositionAt(view.Revision(), view.HistorySum())
}

// replay applies the listed deltas. The error needsBackup if they do not lead from the store to the source's end.
func (l *leader) replay(ctx context.Context) error {
	src := l.source
	var lost error
	for {
		deltas := l.nextDeltas()
		if len(deltas) == 0 {
			break
		}

		failed, err := l.replayAll(ctx, deltas)
		if catalog.IsLost(err) {
			lost = err
			src.lost[failed.Path] = err
		} else if err != nil {
			return err
		}
	}

	at, end := l.position().Revision, src.end()
	switch {
	case at > src.revision():
		return aheadError{revision: at, source: src.revision()}
	case at == src.revision() && (src.lost[end.Path] == nil || src.compare(l.applied, end) >= 0):
		return nil
	}

	for _, d := range src.deltas {
		if lost == nil && d.Covers(at) {
			lost = src.lost[d.Path]
		}
	}
	return gapError{revision: at, lost: lost}
}

// nextDeltas returns the deltas to apply next, in order. They end with the newest one that connects to the store, even
// if it has no new events, because it may have newer users or a later time.
func (l *leader) nextDeltas() []format.Delta {
	all := l.source.usable(l.source.deltas)
	at := l.position().Revision
	chain, reached := catalog.Chain(all, at, l.source.revision())

	for _, d := range all {
		isNew := l.applied.Path == "" || l.source.compare(d, l.applied) > 0
		isLater := len(chain) == 0 || l.source.compare(d, chain[len(chain)-1]) > 0
		if d.End.Revision == reached && isNew && isLater {
			chain = append(chain, d)
		}
	}

	// A new leader does not know which deltas without events were applied, and the last one is enough.
	if isIdle := reached == at; isIdle && len(chain) > 1 && l.applied.Path == "" {
		return chain[len(chain)-1:]
	}
	return chain
}

// replayAll applies the deltas in order. After an error, it returns the delta that failed.
func (l *leader) replayAll(ctx context.Context, deltas []format.Delta) (failed format.Delta, _ error) {
	for fetched, err := range l.source.FetchAll(ctx, deltas) {
		if err == nil {
			err = l.replayDelta(fetched)
		}
		if err != nil {
			return fetched.Delta, err
		}

		l.applied = fetched.Delta
		l.report()
	}
	return format.Delta{}, nil
}

// replayDelta applies the delta's events after the store's revision, and its users and compaction.
func (l *leader) replayDelta(d format.FetchedDelta) error {
	src, at := l.source, l.position()
	if !d.Covers(at.Revision) { // another leader has changed the store
		return kv.ErrStaleReplay
	}
	if d.PositionAt(at.Revision) != at {
		return fmt.Errorf("%s: %w", src.URL(d.Path), errOtherHistory)
	}

	// The events are verified only at their end, and what the log has taken cannot be undone.
	if _, err := l.historySumAt(d, at.Revision); err != nil {
		return err
	}
	err := src.OpenDelta(d, func(h format.DeltaHeader, events iter.Seq2[kv.KeyValue, error]) error {
		return l.applyDelta(d.Delta, h, events)
	})
	if err == nil && l.position() != d.End {
		err = fmt.Errorf("%s: after its events, the store has another history sum: %w", src.URL(d.Path), kv.ErrBadStep)
	}
	return err
}

// historySumAt verifies the whole delta, and returns the source's history sum at a revision that the delta covers.
func (l *leader) historySumAt(d format.FetchedDelta, revision int64) (sum uint64, _ error) {
	err := l.source.OpenDelta(d, func(h format.DeltaHeader, events iter.Seq2[kv.KeyValue, error]) (err error) {
		sum, err = h.HistorySumAt(kv.Revision(revision), events)
		return err
	})
	if err != nil && !errors.Is(err, format.ErrKey) && !catalog.IsLost(err) {
		err = fmt.Errorf("%w: %w", format.ErrDamaged, err)
	}
	return sum, err
}

func (l *leader) applyDelta(d format.Delta, h format.DeltaHeader, events iter.Seq2[kv.KeyValue, error]) error {
	l.sourceInterval = h.Interval()

	w := l.writer
	w.Leases = make(map[int64]kv.Lease, len(h.LeaseTTLs))
	for id, ttl := range h.LeaseTTLs {
		w.Leases[id] = kv.Lease{ID: id, TTL: ttl}
	}

	after := w.Revision()
	for e, err := range events {
		if err == nil && e.ModRevision > after {
			err = w.Replay(e, h.TimeOf(e.ModRevision))
		}
		if err != nil {
			return err
		}
	}

	actions, err := l.headerActions(d, h)
	if err != nil {
		return err
	}
	until := l.member.Store.Standby().Note.Until
	if err := w.Commit(actions...); err != nil {
		return err
	}
	return l.passMarks(h, until)
}

// headerActions returns the actions that bring everything but the keys up to the end of the delta.
func (l *leader) headerActions(d format.Delta, h format.DeltaHeader) ([]command.Action, error) {
	store := l.member.Store
	before := store.Standby().Note
	note := l.note()
	note.Until = max(note.Until, d.Until)
	if !strings.HasPrefix(d.Path, l.source.cluster) { // the delta is the predecessor's
		note.Branch = before.Branch
	}
	actions := []command.Action{command.Doubt{}, command.Compact{Revision: kv.Revision(h.Compacted)}, note}

	// A version does not identify the users: a branch inherits objects from before a rollback, and a copy of the source
	// can write to the same branch. Only a backup that was taken after the delta's end can have newer users.
	precedesStore := d.End.Revision == l.position().Revision && d.Until <= before.Until
	isOutdated := precedesStore && d.AuthVersion < store.Auth().Version()
	if before.Branch == note.Branch && (isOutdated || h.EndsWith(store.Auth())) {
		return actions, nil
	}
	users, err := format.DecodeAuth(h.LastAuth())
	if err != nil {
		return nil, err
	}
	replace, err := usersAction(users, d.AuthVersion)
	return append(actions, replace), err
}

// usersAction returns the action that gives the store the source's users under the source's version. The archive lacks
// the key that signs tokens, so clients log in again after a promotion.
func usersAction(users *auth.State, authVersion uint64) (command.Action, error) {
	revision := authVersion / 2
	state, err := format.WithTokenKey(users, max(revision, 1)-1, rand.Text())
	return command.Users{State: state}, err
}

// note returns the store's note with the current source.
func (l *leader) note() command.Note {
	note := l.member.Store.Standby().Note
	note.Branch = l.source.branch.ID
	note.Archives = l.member.Archive.Location != "" && !l.source.isShared
	return note
}

// passMarks gives the delta's marks after the Unix time until to the standby's own archive.
func (l *leader) passMarks(h format.DeltaHeader, until int64) error {
	if !l.note().Archives {
		return nil
	}

	decoded := make([]*auth.State, len(h.Auth))
	for _, m := range slices.DeleteFunc(h.Marks, func(m format.Mark) bool { return m.Time <= until }) {
		if decoded[m.Auth] == nil {
			users, err := format.DecodeAuth(h.Auth[m.Auth])
			if err != nil {
				return err
			}
			decoded[m.Auth] = users
		}
		if users := l.member.Store.Auth(); users.Version() == decoded[m.Auth].Version() {
			decoded[m.Auth] = users // the archive keeps its marks for hours, so they should share one copy
		}
		l.member.Archiver.AddSourceMark(m, decoded[m.Auth])
	}
	return nil
}
