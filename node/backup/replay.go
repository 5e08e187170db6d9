package backup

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

	"raftsman.dev/node/backup/progress"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
)

// unknownTTL is the TTL, in seconds, of a lease that had ended before the archive recorded it.
const unknownTTL = 60

// maxTTLs is the number of leases whose TTLs a replay keeps in memory. The margin saves scans for unused ones.
const maxTTLs = limit.DefaultLeases + limit.DefaultLeases/4

// readAheadBytes bounds the size of the segments that a replay holds in memory, unless a single one is larger.
const readAheadBytes = 12 << 20

// replayer replays the archive on a loaded backup.
type replayer struct {
	repository Repository
	way        *route
	into       Loader
	meter      *progress.Meter

	// neededTTLs is the number of TTLs after the last scan. It exceeds maxTTLs only with a raised --max-leases.
	neededTTLs int
	// at is the position of the loaded state, and time the last one at which the cluster had no later state.
	at   Position
	time time.Time
	// users are those of the last segment; nil before the first one. usersBranch is the branch number of that segment.
	users       *auth.State
	usersBranch int
	ttls        map[int64]int64
}

// replay leads from a loaded backup to the state of a route. It returns the users and leases of that state, and which
// state it is.
func (r Repository) replay(
	ctx context.Context, into Loader, way *route, base Manifest, contents kv.Contents,
) (kv.Completion, End, error) {
	p := &replayer{
		repository: r,
		way:        way,
		into:       into,
		at:         base.Position,
		time:       base.Started,
	}
	p.setTTLs(contents.Leases)

	completion := kv.Completion{Auth: contents.Auth, Leases: contents.Leases}
	if base.Revision < way.revision {
		if err := p.replaySegments(ctx); err != nil {
			return kv.Completion{}, End{}, err
		}

		var err error
		if completion.Leases, err = p.attachedLeases(); err != nil {
			return kv.Completion{}, End{}, err
		}
	}

	reached := End{Position: p.at, AuthVersion: base.AuthVersion, Time: cmp.Or(way.time, p.time)}
	users, err := p.finalUsers(ctx, base)
	if err == nil && users != nil {
		reached.AuthVersion = users.Version()
		completion.Auth, err = withTokenKey(users, users.Revision(), rand.Text())
	}
	return completion, reached, err
}

// errOtherHistory matches the error for a segment that does not continue the loaded state.
var errOtherHistory = errors.New("it continues another history")

// replaySegments replays up to the route's revision. If a segment is lost, it continues with others that overlap it.
func (p *replayer) replaySegments(ctx context.Context) error {
	p.meter = p.repository.Progress.Count("replaying the archive", "revisions", p.way.revision-p.at.Revision)
	defer p.meter.Done()

	available := slices.Clone(p.way.branch.Segments)
	var lost error
	for p.at.Revision < p.way.revision {
		segments, reached := chain(available, p.at.Revision, p.way.revision)
		if reached < p.way.revision {
			return p.way.refuse(lost)
		}

		failed, err := p.replayChain(ctx, segments)
		if err != nil && !isLost(err) && !errors.Is(err, errOtherHistory) {
			return err
		}
		if err != nil {
			lost = err
			p.way.markLost(failed.path)
			available = slices.DeleteFunc(available, func(s Segment) bool { return s.path == failed.path })
		}
	}
	return nil
}

// replayChain replays segments in order. With an error it returns the segment that has failed.
func (p *replayer) replayChain(ctx context.Context, segments []Segment) (failed Segment, _ error) {
	for fetched, err := range p.repository.fetchAll(ctx, segments) {
		if err == nil {
			err = p.replaySegment(fetched)
		}
		if err != nil {
			return fetched.Segment, err
		}
	}
	return Segment{}, nil
}

// replaySegment applies the events of a segment, up to the route's revision.
func (p *replayer) replaySegment(s fetchedSegment) error {
	if s.positionAt(p.at.Revision) != p.at {
		return fmt.Errorf("%s: %w", p.repository.url(s.path), errOtherHistory)
	}
	last := min(s.End.Revision, p.way.revision)

	err := p.repository.open(s, func(h SegmentHeader, events iter.Seq2[kv.KeyValue, error]) error {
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
	p.at = s.positionAt(last)
	return p.forgetUnusedLeases()
}

// forgetUnusedLeases drops the TTLs of the leases without keys, once there are more than a cluster usually has. A later
// segment that attaches a key to one of them names its TTL again.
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

// applyHeader notes the leases, the users and the time. Users have no revision, so those of a revision are the first
// that were recorded at or after it.
func (p *replayer) applyHeader(h SegmentHeader) (err error) {
	maps.Copy(p.ttls, h.LeaseTTLs)
	for _, m := range h.Marks {
		if p.at.Revision <= m.Revision && m.Revision <= p.way.revision {
			p.time = second(m.Time)
		}
	}

	users := h.lastAuth()
	if i := slices.IndexFunc(h.Marks, func(m Mark) bool { return m.Revision >= p.way.revision }); i >= 0 {
		users = h.Auth[h.Marks[i].Auth]
	}
	p.users, err = decodeAuth(users)
	return err
}

// applyEvents applies the events up to a revision. It reads the later ones too, because only the end shows that the
// segment is complete.
//
// It then purges the history, which the new cluster does not serve. So the store holds a state that the old cluster
// once had and one segment, however long the archive is.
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

// finalUsers returns the users and roles of the route's state; nil if they are those of the backup.
func (p *replayer) finalUsers(ctx context.Context, base Manifest) (*auth.State, error) {
	way := p.way
	loadedVersion, loadedBranch := base.AuthVersion, base.Branch
	if p.users != nil {
		loadedVersion, loadedBranch = p.users.Version(), p.usersBranch
	}

	// Like a revision, a version identifies a state only within one branch. After a rollback, another change of the
	// users gets the same version again, and the keys may be equal in both histories.
	isLoaded := way.authVersion == loadedVersion && way.authBranch == loadedBranch
	switch {
	case way.users != nil:
		return way.users, nil
	case way.authVersion == 0 || isLoaded:
		return p.users, nil
	}

	// They have changed after the last event, so a segment without events may have them.
	lost := errors.New("its newest users and roles are only in a backup that cannot be used")
	for _, s := range slices.Backward(way.branch.OwnSegments()) {
		if s.authVersion != way.authVersion {
			continue
		}

		h, err := p.repository.header(ctx, s)
		if err == nil {
			return decodeAuth(h.lastAuth())
		}
		if !isLost(err) {
			return nil, err
		}
		lost = err
	}
	return nil, way.refuse(lost)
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

// fetchAll yields segments in order, each with the error of fetch. It reads ahead, up to parallelReads segments
// and readAheadBytes.
func (r Repository) fetchAll(ctx context.Context, segments []Segment) iter.Seq2[fetchedSegment, error] {
	type result struct {
		fetched fetchedSegment
		err     error
	}

	return func(yield func(fetchedSegment, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()

		results := make([]chan result, len(segments))
		start := func(i int) {
			results[i] = make(chan result, 1)
			go func() {
				fetched, err := r.fetch(ctx, segments[i])
				fetched.Segment = segments[i]
				results[i] <- result{fetched: fetched, err: cmp.Or(err, ctx.Err())}
			}()
		}

		started, held := 0, int64(0)
		for i, s := range segments {
			for ; started < min(i+parallelReads, len(segments)); started++ {
				size := int64(segments[started].bytes)
				if started > i && held+size > readAheadBytes {
					break
				}
				held += size
				start(started)
			}

			if next := <-results[i]; !yield(next.fetched, next.err) {
				return
			}
			held -= int64(s.bytes)
		}
	}
}
