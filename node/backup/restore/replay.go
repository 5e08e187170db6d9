package restore

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/progress"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
)

// unknownTTL is the TTL, in seconds, of a lease that had ended before the archive recorded it.
const unknownTTL = 60

// maxTTLs is the number of leases whose TTLs a replay keeps in memory. The margin saves scans for unused ones.
const maxTTLs = limit.DefaultLeases + limit.DefaultLeases/4

// replayer replays the archive on a loaded backup.
type replayer struct {
	repository catalog.Repository
	way        *catalog.Route
	into       Loader
	meter      *progress.Meter

	// neededTTLs is the number of TTLs after the last scan. It exceeds maxTTLs only with a raised --max-leases.
	neededTTLs int
	// at is the position of the loaded state, and time the last one at which the cluster had no later state.
	at   format.Position
	time time.Time
	// users come from the last delta; nil before the first one. usersBranch is the branch number of that delta.
	users       *auth.State
	usersBranch int
	ttls        map[int64]int64
}

// replay leads from a loaded backup to the state of a route. It returns the users and leases of that state, and which
// state it is.
func (r restorer) replay(
	ctx context.Context, into Loader, way *catalog.Route, base format.Manifest, contents kv.Contents,
) (kv.Completion, format.End, error) {
	p := &replayer{
		repository: r.Repository,
		way:        way,
		into:       into,
		at:         base.Position,
		time:       base.Started,
	}
	p.setTTLs(contents.Leases)

	completion := kv.Completion{Auth: contents.Auth, Leases: contents.Leases}
	if base.Revision < way.Revision {
		if err := p.replayDeltas(ctx); err != nil {
			return kv.Completion{}, format.End{}, err
		}

		var err error
		if completion.Leases, err = p.attachedLeases(); err != nil {
			return kv.Completion{}, format.End{}, err
		}
	}

	reached := format.End{Position: p.at, AuthVersion: base.AuthVersion, Time: cmp.Or(way.Time, p.time)}
	users, err := p.finalUsers(ctx, base)
	if err == nil && users != nil {
		reached.AuthVersion = users.Version()
		completion.Auth, err = format.WithTokenKey(users, users.Revision(), rand.Text())
	}
	return completion, reached, err
}

// errOtherHistory matches the error for a delta that does not continue the loaded state.
var errOtherHistory = errors.New("it belongs to a different history")

// replayDeltas replays up to the route's revision. If a delta is lost, it continues with others that overlap it.
func (p *replayer) replayDeltas(ctx context.Context) error {
	p.meter = p.repository.Progress.Count("replaying the archive", "revisions", p.way.Revision-p.at.Revision)
	defer p.meter.Done()

	available := slices.Clone(p.way.Branch.Deltas)
	var lost error
	for p.at.Revision < p.way.Revision {
		deltas, reached := catalog.Chain(available, p.at.Revision, p.way.Revision)
		if reached < p.way.Revision {
			return p.way.Refuse(lost)
		}

		failed, err := p.replayChain(ctx, deltas)
		if err != nil && !catalog.IsLost(err) && !errors.Is(err, errOtherHistory) {
			return err
		}
		if err != nil {
			lost = err
			p.way.MarkLost(failed.Path)
			available = slices.DeleteFunc(available, func(s format.Delta) bool { return s.Path == failed.Path })
		}
	}
	return nil
}

// replayChain replays deltas in order. With an error it returns the delta that has failed.
func (p *replayer) replayChain(ctx context.Context, deltas []format.Delta) (failed format.Delta, _ error) {
	for fetched, err := range p.repository.FetchAll(ctx, deltas) {
		if err == nil {
			err = p.replayDelta(fetched)
		}
		if err != nil {
			return fetched.Delta, err
		}
	}
	return format.Delta{}, nil
}

// replayDelta applies the events of a delta, up to the route's revision.
func (p *replayer) replayDelta(s format.FetchedDelta) error {
	if s.PositionAt(p.at.Revision) != p.at {
		return fmt.Errorf("%s: %w", p.repository.URL(s.Path), errOtherHistory)
	}
	last := min(s.End.Revision, p.way.Revision)

	err := p.repository.OpenDelta(s, func(h format.DeltaHeader, events iter.Seq2[kv.KeyValue, error]) error {
		p.usersBranch = s.Branch
		if err := p.applyHeader(h); err != nil {
			return err
		}
		return p.applyEvents(events, kv.Revision(last))
	})
	if err != nil {
		return err
	}

	p.meter.Add(last - p.at.Revision)
	p.at = s.PositionAt(last)
	return p.forgetUnusedLeases()
}

// forgetUnusedLeases drops the TTLs of the leases without keys, once there are more than a cluster usually has. A later
// delta that attaches a key to one of them names its TTL again.
func (p *replayer) forgetUnusedLeases() error {
	if len(p.ttls) <= max(maxTTLs, p.neededTTLs+p.neededTTLs/4) {
		return nil
	}
	leases, err := p.attachedLeases()
	if err != nil {
		return err
	}

	p.setTTLs(leases)
	return nil
}

func (p *replayer) setTTLs(leases []kv.Lease) {
	p.neededTTLs = len(leases)
	p.ttls = make(map[int64]int64, len(leases))
	for _, l := range leases {
		p.ttls[l.ID] = l.TTL
	}
}

// applyHeader notes the leases, the users and the time. Users have no revision, so the users of a revision are the
// first that were recorded at or after it.
func (p *replayer) applyHeader(h format.DeltaHeader) (err error) {
	maps.Copy(p.ttls, h.LeaseTTLs)
	for _, m := range h.Marks {
		if p.at.Revision <= m.Revision && m.Revision <= p.way.Revision {
			p.time = format.Second(m.Time)
		}
	}

	users := h.LastAuth()
	if i := slices.IndexFunc(h.Marks, func(m format.Mark) bool { return m.Revision >= p.way.Revision }); i >= 0 {
		users = h.Auth[h.Marks[i].Auth]
	}
	p.users, err = format.DecodeAuth(users)
	return err
}

// applyEvents applies the events up to a revision. It reads the later events too, because only the end shows that the
// delta is complete.
//
// It then purges the history, which the new cluster does not serve. So the store holds a state that the old cluster
// once had and one delta, however long the archive is.
func (p *replayer) applyEvents(events iter.Seq2[kv.KeyValue, error], last kv.Revision) error {
	for e, err := range events {
		if err != nil {
			return err
		}
		if e.ModRevision > last {
			continue
		}
		if err := p.into.Replay(e); err != nil {
			return err
		}
	}
	return p.into.Compact(last)
}

// finalUsers returns the users and roles of the route's state; nil if the backup has them.
func (p *replayer) finalUsers(ctx context.Context, base format.Manifest) (*auth.State, error) {
	way := p.way
	loadedVersion, loadedBranch := base.AuthVersion, base.Branch
	if p.users != nil {
		loadedVersion, loadedBranch = p.users.Version(), p.usersBranch
	}

	// Like a revision, a version identifies a state only within one branch. After a rollback, another change of the
	// users gets the same version again, and the keys may be equal in both histories.
	isLoaded := way.AuthVersion == loadedVersion && way.AuthBranch == loadedBranch
	switch {
	case way.Users != nil:
		return way.Users, nil
	case way.AuthVersion == 0 || isLoaded:
		return p.users, nil
	}

	// They have changed after the last event, so a delta without events may have them.
	lost := errors.New("its newest users and roles are only in a backup that cannot be used")
	for _, s := range slices.Backward(way.Branch.OwnDeltas()) {
		if s.AuthVersion != way.AuthVersion {
			continue
		}

		h, err := p.repository.ReadHeader(ctx, s)
		if err == nil {
			return format.DecodeAuth(h.LastAuth())
		}
		if !catalog.IsLost(err) {
			return nil, err
		}
		lost = err
	}
	return nil, way.Refuse(lost)
}

// attachedLeases returns the leases that have keys. The archive does not record when the others have ended.
func (p *replayer) attachedLeases() ([]kv.Lease, error) {
	ids, err := p.into.AttachedLeases()
	if err != nil {
		return nil, err
	}

	var leases []kv.Lease
	for _, id := range ids {
		leases = append(leases, kv.Lease{ID: id, TTL: cmp.Or(p.ttls[id], unknownTTL)})
	}
	return leases, nil
}
