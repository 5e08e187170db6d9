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
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// A restore raises the revision by DefaultBump above the greatest one in the repository, for the writes that were never stored.
// It adds bumpPerSecond for the age of the cluster's newest backup, so that a later restore of any of its states begins above
// every revision of the first restored cluster.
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
	// File is an object with a snapshot of etcd or Raftsman, to restore instead of a Point. It may be compressed and encrypted
	// like a backup.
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
	// Revision is that of the restored state. NewRevision is the first one of the new cluster.
	Revision, NewRevision int64
}

// Restore creates the only member of a new cluster. After an error no member starts on its data directory.
func (r Repository) Restore(ctx context.Context, req Restore) (done Restored, err error) {
	identity, err := newcluster.Import(req.Target, func(in *newcluster.Importer) error {
		w, object, taken, err := r.source(ctx, req) // not earlier: repeating a finished restore must not need the repository
		if err != nil {
			return err
		}
		done.Source = r.Store.String() + "/" + object
		r.printf("restoring %s", done.Source)
		if req.Scratch == "" {
			if err := in.Require(w.base.SnapshotBytes); err != nil {
				return err
			}
		}
		base, err := r.load(ctx, in, object, w.base, cmp.Or(req.Scratch, in.Scratch))
		if err != nil {
			return err
		}
		completion, err := r.replay(ctx, in, w, base)
		if err != nil {
			return err
		}
		done.Revision, done.NewRevision = int64(in.Revision()), int64(in.Revision())
		if !req.KeepRevision {
			const maxAge = 30 * 365 * 24 * time.Hour // a wrong clock must not exhaust the revisions
			age := min(max(time.Since(taken), 0), maxAge)
			done.NewRevision = max(done.Revision, w.newest) + DefaultBump + int64(age.Seconds()*bumpPerSecond)
			if done.NewRevision > MaxRevision || done.NewRevision < 0 {
				return fmt.Errorf("revision %d cannot be raised further: keep the revision, and restart all clients", done.Revision)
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

// source returns the snapshot with which a restore begins, and the time from which the bump grows. The route is zero for a file.
func (r Repository) source(ctx context.Context, req Restore) (w route, object string, taken time.Time, err error) {
	if req.File == "" {
		w, err = r.route(ctx, req.Point)
		return w, w.base.dataPath(), w.lastBackup, err
	}
	if req.Point != (Point{}) {
		return w, "", taken, errors.New("a snapshot file has only one state: set no cluster ID, backup, time or revision with it")
	}
	dir, name := path.Split(req.File)
	objects, err := r.Store.List(ctx, strings.TrimSuffix(dir, "/"))
	if i := slices.IndexFunc(objects, func(o objectstore.Object) bool { return o.Name == name && !o.IsDir }); i >= 0 {
		return w, req.File, objects[i].Modified, nil
	}
	return w, "", taken, cmp.Or(err, fmt.Errorf("%s has no file %s: check its name", r.Store, req.File))
}

// ImportFile creates the only member of a new cluster from a snapshot file, and raises its revision by bump.
// If the file is invalid, the data directory is not changed.
func ImportFile(ctx context.Context, path string, target newcluster.Target, bump int64, progress io.Writer) (done Restored, err error) {
	r := Repository{Progress: progress}
	file, err := r.openFile(path)
	if err != nil {
		return done, err
	}
	defer file.Close()
	c := file.Contents
	if most := max(MaxRevision-int64(c.Revision), 0); bump < 0 || bump > most {
		return done, fmt.Errorf("--bump-revision is %d: for this snapshot it must be between 0 and %d", bump, most)
	}
	done = Restored{Source: path, Revision: int64(c.Revision), NewRevision: int64(c.Revision) + bump}
	done.Identity, err = newcluster.Import(target, func(in *newcluster.Importer) error {
		if err := r.loadFile(ctx, in, file); err != nil {
			return err
		}
		return in.Finish(kv.Completion{Auth: c.Auth, Leases: c.Leases, RaiseTo: kv.Revision(done.NewRevision)})
	})
	return done, err
}

// replay replays the segments of a route on its loaded backup, and returns the users and leases of the resulting state.
func (r Repository) replay(ctx context.Context, in *newcluster.Importer, w route, base kv.Contents) (c kv.Completion, err error) {
	c = kv.Completion{Auth: base.Auth, Leases: base.Leases}
	ttls, users, printed := map[int64]int64{}, w.auth, time.Time{}
	for _, l := range base.Leases {
		ttls[l.ID] = l.TTL
	}
	for _, s := range w.segments {
		if time.Since(printed) > progressInterval {
			printed = time.Now()
			r.printf("replaying the archive: revision %d of %d", in.Revision(), w.revision)
		}
		err := r.readSegment(ctx, s, func(h SegmentHeader, events iter.Seq2[kv.KeyValue, error]) error {
			if maps.Copy(ttls, h.LeaseTTLs); w.auth == nil {
				users = h.authAt(w.revision)
			}
			return replayUpTo(in, events, kv.Revision(min(s.Last, w.revision)))
		})
		if err != nil {
			return c, err
		}
	}
	if len(w.segments) > 0 {
		c.Leases, err = attachedLeases(in, ttls)
	}
	if err == nil && users != nil {
		c.Auth, err = decodeAuth(users)
	}
	if err == nil && w.newestAuth && newerAuth(base.Auth, c.Auth) {
		c.Auth = base.Auth
	}
	return c, err
}

// newerAuth reports whether a is a later state than b. Enabling authentication is the only change without a new revision.
func newerAuth(a, b *auth.State) bool {
	return a.Revision() > b.Revision() || a.Revision() == b.Revision() && a.Enabled()
}

// authAt returns the first users and roles that were recorded at or after a revision.
func (h SegmentHeader) authAt(revision int64) []byte {
	if i := slices.IndexFunc(h.Marks, func(m Mark) bool { return m.Revision >= revision }); i >= 0 {
		return h.Auth[h.Marks[i].Auth]
	}
	return h.Auth[len(h.Auth)-1]
}

func decodeAuth(encoded []byte) (*auth.State, error) {
	s, ok := auth.DecodeState(encoded)
	if !ok {
		return nil, errors.New("the users and roles in the archive cannot be decoded: use the version of Raftsman that wrote it")
	}
	return withTokenKey(s, s.Revision(), rand.Text())
}

func replayUpTo(in *newcluster.Importer, events iter.Seq2[kv.KeyValue, error], last kv.Revision) error {
	for e, err := range events {
		if err == nil && e.ModRevision > last {
			break
		}
		if err == nil {
			err = in.Replay(e)
		}
		if err != nil {
			return err
		}
	}
	err := in.Commit()
	if err == nil && in.Revision() != last {
		err = fmt.Errorf("it ends at revision %d, not at %d: %w", in.Revision(), last, kv.ErrMalformed)
	}
	return err
}

// attachedLeases returns the leases that have keys. The archive does not record when the others have ended.
func attachedLeases(in *newcluster.Importer, ttls map[int64]int64) (leases []kv.Lease, err error) {
	ids, err := in.AttachedLeases()
	for _, id := range ids {
		leases = append(leases, kv.Lease{ID: id, TTL: cmp.Or(ttls[id], unknownTTL)})
	}
	return leases, err
}
