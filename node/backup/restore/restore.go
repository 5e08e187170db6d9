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
	"raftsman.dev/node/wait"
)

// A restore loads a backup, called the base, and then replays the archive's deltas on it (see package format). A
// catalog.Route is the plan for that: the target state, and the backups from which deltas lead to it without a gap.
// Finally, the revision is raised ("bumped") above any revision that the old cluster can have reached, so that clients
// do not mistake old revisions for new ones.

// Request describes a restore into the first member of a new cluster.
type Request struct {
	Target newcluster.Target
	// Point selects the state to restore. The zero value selects the newest state.
	Point catalog.Point
	// File is the name of an object with an etcd or Raftsman snapshot, which is restored instead of Point. It may be
	// compressed (see etcdfile.Unpack), and encrypted like a backup.
	File string
	// SkipHashCheck accepts a File without a checksum.
	SkipHashCheck bool
	// SkipLongKeys omits the keys in File that exceed the store's key length limit.
	SkipLongKeys bool
	// OrEmpty creates an empty cluster if nothing was ever written to the repository, and no backup or snapshot is
	// found in the directories just above or below it. It does not apply to File.
	OrEmpty bool
	// QuietPeriod, unless it is 0, makes the restore claim the repository for Target.Cluster, which must be set. See
	// catalog.Repository.Reserve. Set it if the new cluster will back up to the same repository.
	QuietPeriod time.Duration
	// KeepRevision keeps the restored revision instead of raising it, and leases remain renewable. This is only safe if
	// no write followed the restored state.
	KeepRevision bool
	// Scratch is the directory to which File is downloaded if etcd wrote it. It defaults to the data directory. No
	// other restore downloads to a file.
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
	// Empty is set if Request.OrEmpty created an empty cluster.
	Empty bool
	// Source is the location of the snapshot that the restore started from.
	Source string
	// Branch and Revision identify the restored state. Branch is empty for a snapshot file.
	Branch   string
	Revision int64
	// Time is the time of the restored state according to the old cluster's clock. The state includes all writes that
	// were acknowledged before that time. Time is zero for a snapshot file, and for a salvaged backup that lacks
	// writes.
	Time time.Time
	// NewRevision is the first revision of the new cluster.
	NewRevision int64
	// SignaturesVerified is set if all objects that the restore used were signed by a trusted key.
	SignaturesVerified bool
	// Salvage describes the losses if the backup was salvaged from a damaged member, and is "" otherwise.
	Salvage string
	// Unused describes data in the repository that is or may be newer than the restored state. Warnings describes
	// anything else that the user should know. Each element is a sentence.
	Unused, Warnings []string
}

// Run restores a new single-member cluster into req.Target. After an error, no member can start on the data directory.
//
// The error wraps:
//   - datadir.ErrImported if an earlier restore into the same target has finished
//   - etcdfile.ErrInvalid if the object is not a snapshot
//   - syscall.ENOSPC if the volume is too small
//   - catalog.ErrUnreachable if the repository cannot be listed
//   - catalog.ErrInUse if req.QuietPeriod is set, and the repository belongs to another cluster
//
// Run also fails if the repository does not contain exactly the requested state, if an object is damaged or cannot be
// decrypted, or if the store fails.
func Run(ctx context.Context, from catalog.Repository, req Request) (Result, error) {
	var done Result
	// Access the repository only inside the callback, so that repeating a finished restore does not depend on the
	// repository.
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

// Into is like Run, but restores into the given empty store. Of req.Target, it uses only the cluster ID.
func Into(ctx context.Context, from catalog.Repository, into Loader, req Request) (Result, error) {
	r := restorer{from}
	if req.QuietPeriod == 0 {
		return r.restore(ctx, into, req)
	}

	c := catalog.Claimant{Cluster: req.Target.Cluster.String(), QuietPeriod: req.QuietPeriod}
	return r.asOwner(ctx, c, func(ctx context.Context) (Result, error) { return r.restore(ctx, into, req) })
}

func (r restorer) restore(ctx context.Context, into Loader, req Request) (Result, error) {
	if req.File != "" {
		return r.restoreFile(ctx, into, req)
	}
	if req.SkipHashCheck {
		return Result{}, errors.New("every backup has a checksum: skip the hash check only for a file")
	}

	// Any cluster directory counts as data, so that damaged or untrusted backups are never mistaken for an empty
	// repository.
	clusters, err := r.Clusters(ctx)
	if err != nil {
		return Result{}, fmt.Errorf("%w: %w", catalog.ErrUnreachable, err)
	}
	if len(clusters) == 0 && req.OrEmpty {
		return r.restoreEmpty(ctx, into)
	}

	return r.restorePoint(ctx, into, req, catalog.RecentDeltas)
}

// restorer implements the steps of a restore.
type restorer struct{ catalog.Repository }

// restoreEmpty creates an empty cluster, unless it finds backups that the repository's listing does not show.
func (r restorer) restoreEmpty(ctx context.Context, into Loader) (Result, error) {
	warnings, err := r.CheckEmpty(ctx)
	if err != nil {
		return Result{}, err
	}
	return Result{Empty: true, NewRevision: 1, Warnings: warnings}, loadEmpty(into)
}

// loadEmpty initializes the store with the state of a new cluster.
func loadEmpty(into Loader) error {
	contents := kv.Contents{Revision: 1, Auth: auth.New(), Versions: func(func(kv.KeyValue, error) bool) {}}
	if err := into.Load(contents); err != nil {
		return err
	}
	return into.Finish(kv.Completion{Auth: contents.Auth})
}

// errNoBase is wrapped by the error of a restore that could not read any of the route's backups.
var errNoBase = errors.New("no earlier backup can be read")

// restorePoint restores req.Point. Listing a long archive takes a lot of memory, so the first attempt keeps only
// earlierDeltas of the deltas that precede the newest backup. That limits which older backups it can fall back to. If
// none of them can be read, restorePoint tries again with the full listing. A time or a revision may lie anywhere in
// the archive, so it always needs the full listing.
func (r restorer) restorePoint(ctx context.Context, into Loader, req Request, earlierDeltas int) (Result, error) {
	if !req.Point.Time.IsZero() || req.Point.Revision != 0 {
		earlierDeltas = math.MaxInt
	}
	route, err := r.FindRouteIn(ctx, req.Point, earlierDeltas)
	if pending := r.PendingClaim(&route); pending > 0 {
		r.Progress.Printf("waiting %v, because a cluster has just claimed the location, and its owner may be alive",
			pending.Round(time.Second))
		if err := wait.Sleep(ctx, pending); err != nil {
			return Result{}, err
		}
		route, err = r.FindRouteIn(ctx, req.Point, earlierDeltas)
	}
	if err != nil {
		return Result{}, err
	}

	done, err := r.restoreRoute(ctx, into, &route, req.bump())
	if errors.Is(err, errNoBase) && route.IsPartial() {
		return r.restorePoint(ctx, into, req, math.MaxInt)
	}
	return done, err
}

// restoreRoute loads a backup, replays the archive up to the route's target state, and finishes the store.
func (r restorer) restoreRoute(
	ctx context.Context, into Loader, route *catalog.Route, bump newcluster.Bump,
) (Result, error) {
	done := Result{
		Branch:             route.Branch.ID,
		Revision:           route.Revision,
		NewRevision:        route.Revision,
		SignaturesVerified: r.Keys.Verifies(),
	}
	var err error
	if bump != 0 {
		if done.NewRevision, err = bump.Raise(route.KnownRevision(), r.Now()); err != nil {
			return Result{}, err
		}
	}

	base, contents, err := r.loadBase(ctx, into, route, &done)
	if err != nil {
		return Result{}, err
	}
	doubts, err := route.CheckReplay(base)
	if err != nil {
		return Result{}, err
	}
	done.Warnings = append(done.Warnings, doubts...)

	completion, reached, err := r.replay(ctx, into, route, base, contents)
	if err != nil {
		return Result{}, err
	}

	done.Source = r.Location(base)
	done.Time = reached.Time
	done.noteSalvage(base)
	done.Unused = route.Unused(reached.Time, reached.AuthVersion)
	done.Warnings = append(done.Warnings, r.OwnerNotes(route)...)
	if !done.SignaturesVerified {
		done.Warnings = append(done.Warnings, warnUnverified(base))
	}

	completion.RaiseTo = kv.Revision(done.NewRevision)
	completion.Ancestors = clusterNumbers(slices.Insert(slices.Clone(base.Ancestors), 0, base.ClusterID))
	return done, into.Finish(completion)
}

// noteSalvage records whether the restore started from a salvaged backup. If that backup lacks writes, it clears Time,
// because the backup's time is the time of the damaged member's last write.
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

// clusterNumbers converts cluster IDs, which must be valid, from hexadecimal to numbers.
func clusterNumbers(ids []string) []uint64 {
	numbers := make([]uint64, len(ids))
	for i, id := range ids {
		numbers[i], _ = strconv.ParseUint(id, 16, 64) // 16 hexadecimal digits always fit
	}
	return numbers
}

// loadBase loads the newest of the route's backups that can be read. It falls back to an older backup if a backup is
// missing or damaged (catalog.IsLost), or cannot be decrypted (format.ErrKey). It adds a warning to done for each
// backup that it skips for these reasons.
func (r restorer) loadBase(
	ctx context.Context, into Loader, route *catalog.Route, done *Result,
) (format.Manifest, kv.Contents, error) {
	var newestErr error
	for _, m := range route.Bases {
		// If we lack the key for the newest backup, skip the backups that need the same key.
		if errors.Is(newestErr, format.ErrKey) && slices.Equal(m.Recipients, route.Bases[0].Recipients) {
			continue
		}

		r.Progress.Printf("restoring revision %d of branch %s from backup %s", route.Revision, route.Branch.ID, m.Name)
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
		route.MarkLost(m.DataPath())
		if newestErr == nil {
			newestErr = err
		}
	}

	if errors.Is(newestErr, format.ErrKey) {
		return format.Manifest{}, kv.Contents{}, newestErr
	}
	return format.Manifest{}, kv.Contents{}, route.Refuse(fmt.Errorf("%w: %w", errNoBase, newestErr))
}
