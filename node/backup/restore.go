package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"path"
	"strings"
	"time"

	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// A restore raises the revision by DefaultBump above the greatest one in the repository, for the writes that were never
// stored. It adds bumpPerSecond for the age of the cluster's newest backup, so that a later restore of any of its
// states begins above every revision of the first restored cluster.
const (
	DefaultBump   = 1_000_000_000
	bumpPerSecond = 1_000_000
	// MaxRevision is the greatest revision that a restore may create. Up to it, revisions are exact as numbers in JSON.
	MaxRevision = 1 << 53
)

// unknownTTL is the TTL, in seconds, of a lease that had ended before the archive recorded it.
const unknownTTL = 60

// Restore describes a restore into the first member of a new cluster.
type Restore struct {
	Target newcluster.Target
	Point  Point
	// File is an object with a snapshot of etcd or Raftsman, to restore instead of a Point. It may be compressed and
	// encrypted like a backup.
	File string
	// KeepRevision does not raise the revision. That is safe only if no write has followed the restored state.
	KeepRevision bool
	// Scratch is the directory for the downloaded snapshot. Default: the data directory.
	Scratch string
}

// Restored is the result of a restore.
type Restored struct {
	// Identity is that of the new member.
	Identity datadir.Identity
	// Source describes what was restored.
	Source string
	// Revision is that of the restored state.
	Revision int64
	// NewRevision is the first revision of the new cluster.
	NewRevision int64
}

// Restore creates the only member of a new cluster. After an error no member starts on its data directory.
//
// The error matches datadir.ErrImported if an earlier restore of the same target has finished, etcdfile.ErrInvalid if
// the object is not a snapshot, and syscall.ENOSPC if the volume is too small. Other errors say that the repository
// does not have exactly the requested state, that an object is damaged or cannot be decrypted, or that the store fails.
func (r Repository) Restore(ctx context.Context, req Restore) (Restored, error) {
	var done Restored
	identity, err := newcluster.Import(req.Target, func(in *newcluster.Importer) error {
		// The repository is not read earlier, because repeating a finished restore must not need it.
		from, err := r.source(ctx, req)
		if err != nil {
			return err
		}
		done.Source = r.Store.String() + "/" + from.object
		r.printf("restoring %s", done.Source)

		completion, err := r.loadState(ctx, in, from, req.Scratch)
		if err != nil {
			return err
		}

		done.Revision = int64(in.Revision())
		done.NewRevision = done.Revision
		if !req.KeepRevision {
			done.NewRevision, err = from.raise(done.Revision)
			if err != nil {
				return err
			}
		}
		completion.RaiseTo = kv.Revision(done.NewRevision)
		return in.Finish(completion)
	})
	if err != nil {
		return Restored{Source: done.Source}, err
	}

	done.Identity = identity
	return done, nil
}

// source is what a restore reads.
type source struct {
	// object is the snapshot with which the restore begins.
	object string
	// route is zero for a file without a manifest.
	route route
	// stored is the time from which the bump grows.
	stored time.Time
}

// raise returns the first revision of a cluster that was restored to a revision. See DefaultBump.
func (s source) raise(revision int64) (int64, error) {
	const maxAge = 30 * 365 * 24 * time.Hour // a wrong clock must not exhaust the revisions
	age := min(max(time.Since(s.stored), 0), maxAge)

	raised := max(revision, s.route.newest) + DefaultBump + int64(age.Seconds()*bumpPerSecond)
	if raised > MaxRevision || raised < 0 {
		return 0, fmt.Errorf("revision %d cannot be raised further: keep the revision, and restart all clients",
			revision)
	}
	return raised, nil
}

// source finds the objects that have the requested state.
func (r Repository) source(ctx context.Context, req Restore) (source, error) {
	if req.File == "" {
		way, err := r.route(ctx, req.Point)
		if err != nil {
			return source{}, err
		}
		return source{object: way.base.dataPath(), route: way, stored: way.lastBackup}, nil
	}

	if req.Point != (Point{}) {
		return source{}, errors.New("a snapshot file has only one state: " +
			"set no cluster ID, backup, time or revision with it")
	}
	dir, name := path.Split(req.File)
	objects, err := r.Store.List(ctx, strings.TrimSuffix(dir, "/"))
	if err != nil {
		return source{}, err
	}
	for _, o := range objects {
		if o.Name == name && !o.IsDir {
			return source{object: req.File, stored: o.Modified}, nil
		}
	}
	return source{}, fmt.Errorf("%s has no file %s: check its name", r.Store, req.File)
}

// loadState loads the snapshot and replays the archive on it. It returns the users and leases of the resulting state.
func (r Repository) loadState(
	ctx context.Context, in *newcluster.Importer, from source, scratch string,
) (kv.Completion, error) {
	if scratch == "" {
		scratch = in.Scratch
		if err := in.Require(from.route.base.SnapshotBytes); err != nil {
			return kv.Completion{}, err
		}
	}

	base, err := r.load(ctx, in, from.object, from.route.base, scratch)
	if err != nil {
		return kv.Completion{}, err
	}
	return r.replay(ctx, in, from.route, base)
}

// ImportFile creates the only member of a new cluster from a snapshot file, and raises its revision by bump.
//
// If the file is damaged (etcdfile.ErrInvalid) or bump is out of range, the data directory is not changed. Other errors
// are those of newcluster.Import.
func ImportFile(
	ctx context.Context, path string, target newcluster.Target, bump int64, progress io.Writer,
) (Restored, error) {
	r := Repository{Progress: progress}
	file, err := r.openFile(path)
	if err != nil {
		return Restored{}, err
	}
	defer file.Close()

	revision := int64(file.Contents.Revision)
	maxBump := max(MaxRevision-revision, 0)
	if bump < 0 || bump > maxBump {
		return Restored{}, fmt.Errorf("--bump-revision is %d: for this snapshot it must be between 0 and %d",
			bump, maxBump)
	}

	done := Restored{Source: path, Revision: revision, NewRevision: revision + bump}
	done.Identity, err = newcluster.Import(target, func(in *newcluster.Importer) error {
		if err := r.loadFile(ctx, in, file); err != nil {
			return err
		}
		return in.Finish(kv.Completion{
			Auth:    file.Contents.Auth,
			Leases:  file.Contents.Leases,
			RaiseTo: kv.Revision(done.NewRevision),
		})
	})
	return done, err
}

// replay replays the segments of a route on its loaded backup, and returns the users and leases of the resulting state.
func (r Repository) replay(
	ctx context.Context, in *newcluster.Importer, way route, base kv.Contents,
) (kv.Completion, error) {
	ttls := map[int64]int64{}
	for _, l := range base.Leases {
		ttls[l.ID] = l.TTL
	}
	users := way.auth

	var printed time.Time
	for _, s := range way.segments {
		if time.Since(printed) > progressInterval {
			printed = time.Now()
			r.printf("replaying the archive: revision %d of %d", in.Revision(), way.revision)
		}
		err := r.readSegment(ctx, s, func(h SegmentHeader, events iter.Seq2[kv.KeyValue, error]) error {
			maps.Copy(ttls, h.LeaseTTLs)
			if way.auth == nil {
				users = h.authAt(way.revision)
			}
			return replayUpTo(in, events, kv.Revision(min(s.Last, way.revision)))
		})
		if err != nil {
			return kv.Completion{}, err
		}
	}

	c := kv.Completion{Auth: base.Auth, Leases: base.Leases}
	if len(way.segments) > 0 {
		leases, err := attachedLeases(in, ttls)
		if err != nil {
			return kv.Completion{}, err
		}
		c.Leases = leases
	}
	if users != nil {
		archived, err := decodeAuth(users)
		if err != nil {
			return kv.Completion{}, err
		}
		c.Auth = archived
	}
	if way.newestAuth && newerAuth(base.Auth, c.Auth) {
		c.Auth = base.Auth
	}
	return c, nil
}

// newerAuth reports whether a is a later state than b. Enabling authentication is the only change without a new
// revision.
func newerAuth(a, b *auth.State) bool {
	if a.Revision() == b.Revision() {
		return a.Enabled()
	}
	return a.Revision() > b.Revision()
}

// authAt returns the first users and roles that were recorded at or after a revision.
func (h SegmentHeader) authAt(revision int64) []byte {
	for _, m := range h.Marks {
		if m.Revision >= revision {
			return h.Auth[m.Auth]
		}
	}
	return h.lastAuth()
}

// decodeAuth is the reverse of EncodeAuth. The result has a new random key for tokens.
func decodeAuth(encoded []byte) (*auth.State, error) {
	s, ok := auth.DecodeState(encoded)
	if !ok {
		return nil, errors.New("the users and roles in the archive cannot be decoded: " +
			"use the version of Raftsman that wrote it")
	}
	return withTokenKey(s, s.Revision(), rand.Text())
}

// replayUpTo applies the events of a segment up to a revision. The error matches kv.ErrMalformed if they end earlier.
func replayUpTo(in *newcluster.Importer, events iter.Seq2[kv.KeyValue, error], last kv.Revision) error {
	for e, err := range events {
		if err != nil {
			return err
		}
		if e.ModRevision > last {
			break
		}
		if err := in.Replay(e); err != nil {
			return err
		}
	}
	if err := in.Commit(); err != nil {
		return err
	}

	if in.Revision() != last {
		return fmt.Errorf("it ends at revision %d, not at %d: %w", in.Revision(), last, kv.ErrMalformed)
	}
	return nil
}

// attachedLeases returns the leases that have keys. The archive does not record when the others have ended.
func attachedLeases(in *newcluster.Importer, ttls map[int64]int64) ([]kv.Lease, error) {
	ids, err := in.AttachedLeases()
	if err != nil {
		return nil, err
	}

	var leases []kv.Lease
	for _, id := range ids {
		leases = append(leases, kv.Lease{ID: id, TTL: cmp.Or(ttls[id], unknownTTL)})
	}
	return leases, nil
}
