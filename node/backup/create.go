package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/check"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/pipeline"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/version"
)

// Request describes the backup to take.
type Request struct {
	Source Source
	// Name, RequestID, Schedule and Program are copied to the manifest.
	Name, RequestID, Schedule, Program string
	// Keep is the retention policy of Schedule. Create only records it in the manifest, and does not prune.
	Keep prune.Keep
	// Salvage is also copied to the manifest. It must be set if the source was salvaged from a damaged member.
	Salvage *format.Salvage
	// VerifyIn is a directory for a test restore, which runs before the manifest is written. "" skips the test restore.
	// The test includes the archive before the backup (see restore.ProveArchive), unless SkipArchive is set. It stops
	// at the first backup that it reaches after ProveUntil, unless that is zero.
	VerifyIn    string
	SkipArchive bool
	ProveUntil  time.Time
}

// Created is the result of Create.
type Created struct {
	format.Manifest
	// Diverged is set if the backup started a new branch, because the repository contains a different history of the
	// cluster, for example after a rollback.
	Diverged bool
	// OwnerProblem explains why the cluster does not own the repository, or is nil.
	OwnerProblem error
}

// cleanupTimeout is the time limit for deleting a failed backup's snapshot. The object store may have caused the
// failure, and may not respond.
const cleanupTimeout = 10 * time.Second

// Create takes a backup. It streams a snapshot from the source to the repository, reads the snapshot back, and finally
// writes the manifest, which makes the backup visible. It holds two upload parts in memory, and writes no temporary
// files unless VerifyIn is set. If an earlier attempt with the same RequestID succeeded, Create returns that attempt's
// manifest.
//
// It returns an error if the name or a recipient is invalid, the name is already in use, the snapshot is incomplete,
// verification fails, or the object store fails or returns different data. If the cluster's version belongs to a later
// release, the error is a version.UnsupportedError.
func Create(ctx context.Context, in catalog.Repository, req Request) (Created, error) {
	r := creator{in}
	if !format.IsBackupName(req.Name) {
		return Created{}, fmt.Errorf("the name of the backup is %q: "+
			"use up to 128 letters, digits, dots, dashes and underscores", req.Name)
	}
	if err := r.Keys.Check(); err != nil {
		return Created{}, err
	}

	cluster, member, err := req.Source.Identify(ctx)
	if err != nil {
		return Created{}, err
	}
	m := r.newManifest(req, cluster, member)
	// ErrMissing is the normal case: no backup has this name yet. Any other result ends the call, either with the
	// manifest of an earlier attempt or with an error.
	if earlier, err := r.earlierAttempt(ctx, m); !errors.Is(err, catalog.ErrMissing) {
		return Created{Manifest: earlier}, err
	}

	r.Progress.Printf("backing up cluster %s from %s to %s", m.ClusterID, m.Member, r.Location(m))
	created, err := r.upload(ctx, req.Source, &m)
	if err == nil {
		err = check.ReadBack(ctx, r.Repository, m)
	}
	if err == nil && req.VerifyIn != "" {
		err = restore.VerifyBackup(ctx, in, m, req.VerifyIn)
		m.Verified = true
	}
	if err == nil && m.Verified && !req.SkipArchive {
		m.Proof = restore.ProveArchive(ctx, in, m, req.VerifyIn, req.ProveUntil)
		err = ctx.Err()
	}
	if err != nil {
		r.discard(ctx, m)
		return Created{}, err
	}

	if m.Version >= format.KeepSince {
		m.Keep = format.Keep(req.Keep)
	}
	created.Manifest, err = r.publish(ctx, m)
	return created, err
}

// creator implements the steps of Create.
type creator struct{ catalog.Repository }

// newManifest returns a manifest with the fields that are known before the upload.
func (r creator) newManifest(req Request, cluster, member string) format.Manifest {
	return format.Manifest{
		ClusterID:  cluster,
		Name:       req.Name,
		RequestID:  cmp.Or(req.RequestID, rand.Text()),
		Schedule:   req.Schedule,
		Member:     member,
		Program:    req.Program,
		Salvage:    req.Salvage,
		Data:       r.Keys.NewDataName(req.Name),
		Recipients: r.Keys.Recipients,
		Signer:     r.Keys.PublicKey(),
	}
}

// discard deletes the snapshot of a failed backup, even if ctx is done.
func (r creator) discard(ctx context.Context, m format.Manifest) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	_ = r.Store.Delete(ctx, m.DataPath()) // if this fails, Prune deletes it later
}

// earlierAttempt returns the manifest that an earlier attempt of the same request has stored. It returns an error if
// another backup uses the name, and an error that wraps catalog.ErrMissing if the name is unused.
func (r creator) earlierAttempt(ctx context.Context, m format.Manifest) (format.Manifest, error) {
	earlier, err := r.ReadManifest(ctx, m.ClusterID, m.Name)
	switch {
	case errors.Is(err, format.ErrDamaged), errors.Is(err, format.ErrUntrusted), version.IsUnsupported(err):
		return format.Manifest{}, fmt.Errorf("the name %s is in use: %w; choose another name", m.Name, err)
	case err != nil:
		return format.Manifest{}, err
	case earlier.RequestID != m.RequestID:
		return earlier, fmt.Errorf("%s already has a backup %s of cluster %s, from %s: choose another name",
			r.Store, m.Name, m.ClusterID, format.Time(earlier.Started))
	}
	return earlier, nil
}

// upload uploads the snapshot, and fills in the remaining fields of m. The result lacks the manifest.
func (r creator) upload(ctx context.Context, source Source, m *format.Manifest) (created Created, err error) {
	// List the repository before taking the snapshot. The snapshot then includes every write that the listing shows,
	// unless the cluster was rolled back. PlaceBackup below relies on this to detect a rollback, for which the source
	// also reports its history at the last revision in the listing (NewestEnd).
	c, err := r.RecentCatalog(ctx, m.ClusterID)
	if err != nil {
		return Created{}, err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.Progress.Printf("waiting until the member has measured its data")
	m.Started = r.Now()
	snapshot, err := source.Open(ctx, c.NewestEnd())
	if err != nil {
		return Created{}, err
	}
	defer snapshot.Close()

	if snapshot.Cluster != m.ClusterID {
		return Created{}, fmt.Errorf("%s has sent a snapshot of cluster %s instead of %s: "+
			"use the endpoints of one cluster, and try again", m.Member, snapshot.Cluster, m.ClusterID)
	}
	if err := version.Supported().Check(snapshot.Version); err != nil {
		return Created{}, fmt.Errorf("back up %s: %w", m.Member, err)
	}

	snapshot.describeIn(m)
	if created.Diverged, err = r.PlaceBackup(ctx, c, snapshot.Head, snapshot.StoppedAt, m); err != nil {
		return Created{}, err
	}
	if err := r.putData(ctx, snapshot, m); err != nil {
		return Created{}, err
	}

	created.OwnerProblem, err = r.claim(ctx, c, m, !snapshot.StoppedAt.IsZero())
	return created, err
}

// claim claims the repository for the cluster of m, and sets m.Guest. The cluster of a stopped member may be gone, so
// it claims nothing. problem is Created.OwnerProblem, and err is set if the object store fails.
func (r creator) claim(
	ctx context.Context, own *catalog.Catalog, m *format.Manifest, isStopped bool,
) (problem, err error) {
	var owner format.Ownership
	switch {
	case m.Salvage != nil: // no cluster has the ID of this backup
		return nil, nil
	case isStopped:
		if owner, err = r.Owner(ctx); err != nil {
			return nil, err
		}
	default:
		c := catalog.Claimant{Cluster: m.ClusterID, Abandoned: m.Abandoned, QuietPeriod: admin.QuietPeriod(0)}
		c.Role = catalog.Closed() // the cluster may have released the location since the snapshot began
		if owner, problem = r.Claim(ctx, c); errors.Is(problem, catalog.ErrUnreachable) {
			return nil, problem
		}
	}

	m.Guest = owner.Excludes(m.ClusterID) || len(owner.Displaced) > 0 || (owner.Cluster == "" && own.WasGuest())
	return cmp.Or(problem, r.CheckOwner(owner, m.ClusterID, m.Guest)), nil
}

// describeIn copies the snapshot's metadata to m.
func (s *Snapshot) describeIn(m *format.Manifest) {
	m.Version = s.Version
	m.Position = s.Position
	m.AuthVersion = s.AuthVersion
	m.Ancestors = s.Ancestors
	m.Abandoned = s.Abandoned
	m.Inherited = s.Inherited
	m.SnapshotBytes = s.Bytes
	m.KeysSum = s.KeysSum
	m.Bounds = s.Bounds
	m.Started = cmp.Or(s.FollowedUntil, s.StoppedAt, m.Started).UTC()
}

// putData compresses, encrypts and uploads the snapshot as it arrives. It sets the size and the checksum in m.
func (r creator) putData(ctx context.Context, snapshot *Snapshot, m *format.Manifest) error {
	meter := r.Progress.Bytes("backing up", m.SnapshotBytes)
	defer meter.Done()
	receive := func(out io.Writer) error {
		_, err := io.Copy(io.MultiWriter(meter, out), snapshot)
		if err != nil && ctx.Err() == nil {
			return fmt.Errorf("back up %s: %w; check that member, and try again", m.Member, err)
		}
		return err
	}

	// One goroutine receives, compresses and encrypts the snapshot, while this goroutine hashes and uploads the result.
	encoded := pipeline.Start(func(out io.Writer) error { return r.Keys.Encode(out, receive) })
	stored := &digestReader{in: encoded, hash: sha256.New()}
	putErr := r.Store.Put(ctx, m.DataPath(), stored, m.SnapshotBytes)

	// Close the snapshot first, because after an error the encoder may still be waiting for data from the member.
	snapshot.Close()
	encoded.Close()
	if putErr != nil {
		return putErr
	}

	m.Bytes = stored.bytes
	m.SHA256 = hex.EncodeToString(stored.hash.Sum(nil))
	return nil
}

// publish writes the manifest. After an error it keeps the snapshot, because the write may have succeeded anyway.
func (r creator) publish(ctx context.Context, m format.Manifest) (format.Manifest, error) {
	m.Finished = r.Now()
	text, err := r.Keys.EncodeManifest(m)
	if err != nil {
		return m, err
	}

	err = r.Store.PutIfAbsent(ctx, format.ManifestPath(m.ClusterID, m.Name), text)
	if !errors.Is(err, objectstore.ErrExists) {
		return m, err
	}

	// A manifest of this name already exists. It may be this attempt's own manifest, if the object store client has
	// retried the write. If it refers to another snapshot object, a concurrent attempt or backup was faster, and this
	// attempt's snapshot is not needed.
	earlier, err := r.earlierAttempt(ctx, m)
	nameTaken := earlier.Data != "" && earlier.Data != m.Data
	if nameTaken {
		_ = r.Store.Delete(ctx, m.DataPath()) // if this fails, Prune deletes it later
	}
	return earlier, err
}

// digestReader counts and hashes the bytes that are read from it.
type digestReader struct {
	in    io.Reader
	hash  hash.Hash
	bytes int64
}

func (d *digestReader) Read(p []byte) (int, error) {
	n, err := d.in.Read(p)
	d.hash.Write(p[:n])
	d.bytes += int64(n)
	return n, err
}
