package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// Request describes a restore into the first member of a new cluster.
type Request struct {
	Target newcluster.Target
	Point  catalog.Point
	// File is an object with a snapshot of etcd or Raftsman, to restore instead of a Point. It may be packed (see
	// etcdfile.Unpack), and encrypted like a backup.
	File string
	// SkipHashCheck accepts a File without a checksum.
	SkipHashCheck bool
	// SkipLongKeys leaves out those keys of a File that are too long for a store.
	SkipLongKeys bool
	// OrEmpty creates an empty cluster if nothing was ever written to the repository, and if no backup or snapshot is
	// found just above or below it. It does not apply to a File.
	OrEmpty bool
	// KeepRevision does not raise the revision, so leases stay renewable. That is safe only if no write has followed
	// the restored state.
	KeepRevision bool
	// Scratch is the directory to which a File of etcd is downloaded. Default: the data directory. Nothing else needs a
	// temporary file.
	Scratch string

	// member is the ID of the new member, if it is known.
	member raft.MemberID
}

func (req Request) bump() newcluster.Bump {
	if req.KeepRevision {
		return 0
	}
	return newcluster.BumpByClock
}

// Result is the result of a restore.
type Result struct {
	// Identity describes the new member.
	Identity datadir.Identity
	// Empty says that the cluster has no data, because of Request.OrEmpty.
	Empty bool
	// Source is the snapshot with which the restore has begun.
	Source string
	// Branch and Revision identify the restored state. A file has no branch.
	Branch   string
	Revision int64
	// Time is the time of the state, by the old cluster's clock: it has all writes that were acknowledged before. It is
	// zero for a file, and for a salvaged backup that lacks writes.
	Time time.Time
	// NewRevision is the first revision of the new cluster.
	NewRevision int64
	// SignaturesVerified says that a trusted key has signed everything that was used.
	SignaturesVerified bool
	// Salvage says that the backup was salvaged, and what it lacks; "" for any other backup.
	Salvage string
	// Unused describes the data of the repository that is or may be newer than the state. Warnings describe what else a
	// person should know. Each is a sentence.
	Unused, Warnings []string
}

// Run creates the only member of a new cluster. After an error no member starts on its data directory.
//
// The error matches datadir.ErrImported if an earlier restore of the same target has finished, etcdfile.ErrInvalid if
// the object is not a snapshot, syscall.ENOSPC if the volume is too small, and ErrUnreachable if the repository cannot
// be listed. Other errors say that the repository does not have exactly the requested state, that an object is damaged
// or cannot be decrypted, or that the store fails.
func Run(ctx context.Context, from catalog.Repository, req Request) (Result, error) {
	var done Result
	// The repository is not read earlier, because repeating a finished restore must not need it.
	identity, err := newcluster.Import(req.Target, func(in *newcluster.Importer) (err error) {
		req.Scratch = cmp.Or(req.Scratch, in.Scratch)
		req.member = in.Member
		done, err = Into(ctx, from, in, req)
		return err
	})
	if err != nil {
		return Result{}, err
	}

	done.Identity = identity
	return done, nil
}

// Into is Run into any empty store. It ignores the Target.
func Into(ctx context.Context, from catalog.Repository, into Loader, req Request) (Result, error) {
	r := restorer{from}
	if req.File != "" {
		return r.restoreFile(ctx, into, req)
	}
	if req.SkipHashCheck {
		return Result{}, errors.New("every backup has a checksum: skip the hash check only for a file")
	}

	// Any directory of a cluster counts, so that damaged or untrusted backups never pass for none.
	clusters, err := r.Clusters(ctx)
	if err != nil {
		return Result{}, fmt.Errorf("%w: %w", catalog.ErrUnreachable, err)
	}
	if len(clusters) == 0 && req.OrEmpty {
		return r.restoreEmpty(ctx, into)
	}

	return r.restorePoint(ctx, into, req, catalog.RecentDeltas)
}

// restorer has the steps of a restore from a repository.
type restorer struct{ catalog.Repository }

// restoreEmpty begins an empty cluster, unless there are backups that the listing of the repository does not show.
func (r restorer) restoreEmpty(ctx context.Context, into Loader) (Result, error) {
	warnings, err := r.CheckEmpty(ctx)
	if err != nil {
		return Result{}, err
	}
	return Result{Empty: true, NewRevision: 1, Warnings: warnings}, loadEmpty(into)
}

// loadEmpty completes a store with the state of a new cluster.
func loadEmpty(into Loader) error {
	contents := kv.Contents{Revision: 1, Auth: auth.New(), Versions: func(func(kv.KeyValue, error) bool) {}}
	if err := into.Load(contents); err != nil {
		return err
	}
	return into.Finish(kv.Completion{Auth: contents.Auth})
}

// errNoBase matches the error of a restore that has failed because no backup of its route can be read.
var errNoBase = errors.New("no earlier backup can be read")

// restorePoint restores a point. A long archive takes much memory, so it first lists only a number of the deltas
// before the newest backup, if that may be enough.
func (r restorer) restorePoint(ctx context.Context, into Loader, req Request, earlierDeltas int) (Result, error) {
	if !req.Point.Time.IsZero() || req.Point.Revision != 0 {
		earlierDeltas = math.MaxInt
	}
	way, err := r.FindRouteIn(ctx, req.Point, earlierDeltas)
	if err != nil {
		return Result{}, err
	}

	done, err := r.restoreRoute(ctx, into, &way, req.bump())
	if errors.Is(err, errNoBase) && way.IsPartial() {
		return r.restorePoint(ctx, into, req, math.MaxInt)
	}
	return done, err
}

// restoreRoute loads the state of a route, and completes the store.
func (r restorer) restoreRoute(
	ctx context.Context, into Loader, way *catalog.Route, bump newcluster.Bump,
) (Result, error) {
	done := Result{
		Branch:             way.Branch.ID,
		Revision:           way.Revision,
		NewRevision:        way.Revision,
		SignaturesVerified: r.Keys.Verifies(),
	}
	var err error
	if bump != 0 {
		if done.NewRevision, err = bump.Raise(way.KnownRevision(), r.Now()); err != nil {
			return Result{}, err
		}
	}

	base, contents, err := r.loadBase(ctx, into, way, &done)
	if err != nil {
		return Result{}, err
	}
	completion, reached, err := r.replay(ctx, into, way, base, contents)
	if err != nil {
		return Result{}, err
	}

	done.Source = r.Location(base)
	done.Time = reached.Time
	done.noteSalvage(base)
	done.Unused = way.Unused(reached.Time, reached.AuthVersion)
	if !done.SignaturesVerified {
		done.Warnings = append(done.Warnings, warnUnverified(base))
	}

	completion.RaiseTo = kv.Revision(done.NewRevision)
	completion.Ancestors = clusterNumbers(slices.Insert(slices.Clone(base.Ancestors), 0, base.ClusterID))
	return done, into.Finish(completion)
}

// noteSalvage records whether a restore began with a salvaged backup. The time of such a backup is the time of the
// damaged member's last write, so it does not describe a state that lacks writes.
func (done *Result) noteSalvage(base format.Manifest) {
	done.Salvage = base.DescribeSalvage()
	if base.Salvage != nil && len(base.Salvage.Lacks) > 0 {
		done.Time = time.Time{}
	}
}

func warnUnverified(base format.Manifest) string {
	const risk = "anyone with write access to the backup location could have forged the restored data"
	if base.Signed() {
		return "the signatures could not be verified, because no public key was given: " + risk
	}
	return "no signature could be verified, because the backup is not signed: " + risk
}

// clusterNumbers converts valid cluster IDs.
func clusterNumbers(ids []string) []uint64 {
	numbers := make([]uint64, len(ids))
	for i, id := range ids {
		numbers[i], _ = strconv.ParseUint(id, 16, 64) // 16 hexadecimal digits always fit
	}
	return numbers
}

// loadBase loads the newest backup of a route that can be read, and warns about newer ones that cannot.
func (r restorer) loadBase(
	ctx context.Context, into Loader, way *catalog.Route, done *Result,
) (format.Manifest, kv.Contents, error) {
	var newestErr error
	for _, m := range way.Bases {
		if errors.Is(newestErr, format.ErrKey) && slices.Equal(m.Recipients, way.Bases[0].Recipients) {
			continue
		}

		r.Progress.Printf("restoring revision %d of branch %s from backup %s", way.Revision, way.Branch.ID, m.Name)
		file, err := r.loadBackup(ctx, into, m)
		if err == nil {
			return m, file.Contents, nil
		}
		if !catalog.IsLost(err) && !errors.Is(err, format.ErrKey) {
			return format.Manifest{}, kv.Contents{}, err
		}

		r.Progress.Printf("cannot use backup %s: %v", m.Name, err)
		done.Warnings = append(done.Warnings,
			fmt.Sprintf("backup %s cannot be used, so the archive was replayed on an older one: %v", m.Name, err))
		way.MarkLost(m.DataPath())
		if newestErr == nil {
			newestErr = err
		}
	}

	if errors.Is(newestErr, format.ErrKey) {
		return format.Manifest{}, kv.Contents{}, newestErr
	}
	return format.Manifest{}, kv.Contents{}, way.Refuse(fmt.Errorf("%w: %w", errNoBase, newestErr))
}
