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
	"raftsman.dev/node/progress"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
)

// A point-in-time restore loads a backup, and then replays the archive's deltas on top of it. For example, to reach
// revision 170:
//
//	backup at 100 -> delta 90 to 150 -> delta 150 to 200, of which only the events up to 170 are applied
//
// The route is the plan for the restore. It specifies the target revision, and the branch that contains that revision.
// Package catalog explains branches.
//
// Leases, users and roles have no events. Instead, each delta has a header with the lease TTLs, the successive versions
// of the users and roles, and marks. A mark records the revision and the version of the users at a given second. In
// this file, "users" always includes the roles.

// maxTTLs is the number of lease TTLs above which a replay drops the TTLs of leases without keys. It is a quarter above
// the number of leases that a cluster allows by default, so that this is rarely necessary.
const maxTTLs = limit.DefaultLeases + limit.DefaultLeases/4

// replayer applies deltas to a store that contains a loaded backup. It also collects the lease TTLs and the users and
// roles from the delta headers, so that they can be written to the store at the end.
type replayer struct {
	repository catalog.Repository
	route      *catalog.Route
	into       Loader
	meter      *progress.Meter

	// neededTTLs is the number of TTLs that remained after the last setTTLs. See forgetUnusedLeases.
	neededTTLs int
	// position is the store's current revision, with a digest of the history up to that revision. time is the latest
	// time for which that state is known to include all writes.
	position format.Position
	time     time.Time
	// users holds the users and roles from the last delta, or nil before the first delta. usersBranch is that delta's
	// branch number.
	users       *auth.State
	usersBranch int
	// ttls maps lease IDs to their TTLs in seconds.
	ttls map[int64]int64
}

// replay advances the store from the loaded backup to the route's target state. base is that backup's manifest, and
// contents holds its leases and users. replay returns the leases and users that the caller must write to finish the
// store, and the state that it has reached.
func (r restorer) replay(
	ctx context.Context, into Loader, route *catalog.Route, base format.Manifest, contents kv.Contents,
) (kv.Completion, format.End, error) {
	p := &replayer{
		repository: r.Repository,
		route:      route,
		into:       into,
		position:   base.Position,
		time:       base.Started,
	}
	p.setTTLs(contents.Leases)

	completion := kv.Completion{Auth: contents.Auth, Leases: contents.Leases}
	if base.Revision < route.Revision {
		if err := p.replayDeltas(ctx); err != nil {
			return kv.Completion{}, format.End{}, err
		}

		var err error
		if completion.Leases, err = p.attachedLeases(); err != nil {
			return kv.Completion{}, format.End{}, err
		}
	}

	reached := format.End{Position: p.position, AuthVersion: base.AuthVersion, Time: cmp.Or(route.Time, p.time)}
	users, err := p.finalUsers(ctx, base)
	if err == nil && users != nil {
		reached.AuthVersion = users.Version()
		// Backups do not provide the key that signs auth tokens for the new cluster, so generate one.
		completion.Auth, err = format.WithTokenKey(users, users.Revision(), rand.Text())
	}
	return completion, reached, err
}

// errOtherHistory is wrapped by the error for a delta that does not continue the loaded state.
var errOtherHistory = errors.New("it belongs to a different history")

// replayDeltas replays deltas up to the route's revision. Deltas may overlap, so if one of them is missing, damaged or
// from another history, it is dropped, and the replay continues with the deltas that remain.
func (p *replayer) replayDeltas(ctx context.Context) error {
	p.meter = p.repository.Progress.Count("replaying the archive", "revisions", p.route.Revision-p.position.Revision)
	defer p.meter.Done()

	available := slices.Clone(p.route.Branch.Deltas)
	var lost error
	for p.position.Revision < p.route.Revision {
		deltas, reached := catalog.Chain(available, p.position.Revision, p.route.Revision)
		// The remaining deltas have a gap. Fail with the error of the last delta that was dropped.
		if reached < p.route.Revision {
			return p.route.Refuse(lost)
		}

		failed, err := p.replayChain(ctx, deltas)
		if err != nil && !catalog.IsLost(err) && !errors.Is(err, errOtherHistory) {
			return err
		}
		if err != nil {
			lost = err
			p.route.MarkLost(failed.Path)
			available = slices.DeleteFunc(available, func(delta format.Delta) bool { return delta.Path == failed.Path })
		}
	}
	return nil
}

// replayChain replays the deltas in order. After an error, it returns the delta that failed.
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

// replayDelta applies the delta's events, up to the route's revision.
func (p *replayer) replayDelta(delta format.FetchedDelta) error {
	// The digest that the delta has for the store's revision must match the store's digest.
	if delta.PositionAt(p.position.Revision) != p.position {
		return fmt.Errorf("%s: %w", p.repository.URL(delta.Path), errOtherHistory)
	}
	last := min(delta.End.Revision, p.route.Revision)

	err := p.repository.OpenDelta(delta, func(h format.DeltaHeader, events iter.Seq2[kv.KeyValue, error]) error {
		p.usersBranch = delta.Branch
		if err := p.applyHeader(h); err != nil {
			return err
		}
		return p.applyEvents(events, kv.Revision(last))
	})
	if err != nil {
		return err
	}

	p.meter.Add(last - p.position.Revision)
	p.position = delta.PositionAt(last)
	return p.forgetUnusedLeases()
}

// forgetUnusedLeases bounds the memory of p.ttls, which would otherwise collect every lease in the archive. It drops
// the TTLs of leases without keys. If a later delta attaches a key to such a lease, that delta contains the TTL again.
//
// Finding the leases with keys takes a scan of the store, so this normally happens only above maxTTLs. With a raised
// --max-leases, a scan can leave more TTLs than that, and every delta would cause another scan. The number of TTLs must
// therefore also have grown by a quarter since the last scan.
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

// applyHeader records the lease TTLs, the time, and the users and roles from a delta header.
func (p *replayer) applyHeader(h format.DeltaHeader) (err error) {
	maps.Copy(p.ttls, h.LeaseTTLs)
	// Advance the time to the last mark that is not beyond the target.
	for _, m := range h.Marks {
		if p.position.Revision <= m.Revision && m.Revision <= p.route.Revision {
			p.time = format.Second(m.Time)
		}
	}

	// Changes to users do not create revisions, so only the marks relate the two. Use the users of the first mark at or
	// after the target revision. For example, with marks at the revisions 160, 175 and 190, the target 170 gets the
	// users of the mark at 175. If the delta has no such mark, use the users at its end.
	users := h.LastAuth()
	if i := slices.IndexFunc(h.Marks, func(m format.Mark) bool { return m.Revision >= p.route.Revision }); i >= 0 {
		users = h.Auth[h.Marks[i].Auth]
	}
	p.users, err = format.DecodeAuth(users)
	return err
}

// applyEvents applies the events up to the revision last. It reads the later events too, because a delta is only
// verified at its end.
//
// It then compacts the store, because the new cluster does not serve the old history. As a result, the store never
// holds more than one state of the old cluster plus one delta, regardless of the archive's length.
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

// finalUsers returns the users of the route's target state, or nil if the backup already contains them. They depend on
// the kind of target:
//
//	target             the route has                users
//	a time             Users                        those, which come from the mark for that time
//	a revision         AuthVersion 0 (any version)  those that the backup and the replay have loaded
//	any other state    a particular AuthVersion     the loaded ones if they have that version, else findUsers
//
// The loaded users can be too old in the last case, because a change of users after the last event has no revision, and
// so the replay stops before it.
func (p *replayer) finalUsers(ctx context.Context, base format.Manifest) (*auth.State, error) {
	route := p.route
	loadedVersion, loadedBranch := base.AuthVersion, base.Branch
	if p.users != nil {
		loadedVersion, loadedBranch = p.users.Version(), p.usersBranch
	}

	// A version number identifies the users and roles only within one branch, because after a rollback a different
	// change gets the same number. The branch must therefore match too.
	isLoaded := route.AuthVersion == loadedVersion && route.AuthBranch == loadedBranch
	switch {
	case route.Users != nil:
		return route.Users, nil
	case route.AuthVersion == 0 || isLoaded:
		return p.users, nil
	}

	return p.findUsers(ctx)
}

// findUsers searches the delta headers for the users with the route's AuthVersion, newest first. Only the deltas that
// were written to the route's branch qualify, because an inherited delta may use the same number for other users.
func (p *replayer) findUsers(ctx context.Context) (*auth.State, error) {
	route := p.route
	lost := errors.New("its newest users and roles are only in a backup that cannot be used")
	for _, delta := range slices.Backward(route.Branch.OwnDeltas()) {
		if delta.AuthVersion != route.AuthVersion {
			continue
		}

		h, err := p.repository.ReadHeader(ctx, delta)
		if err == nil {
			return format.DecodeAuth(h.LastAuth())
		}
		if !catalog.IsLost(err) {
			return nil, err
		}
		lost = err
	}
	return nil, route.Refuse(lost)
}

// attachedLeases returns the leases that have keys. Other leases are dropped, because the archive does not record
// whether they have ended.
func (p *replayer) attachedLeases() ([]kv.Lease, error) {
	ids, err := p.into.AttachedLeases()
	if err != nil {
		return nil, err
	}

	var leases []kv.Lease
	for _, id := range ids {
		leases = append(leases, kv.Lease{ID: id, TTL: cmp.Or(p.ttls[id], command.UnknownTTL)})
	}
	return leases, nil
}
