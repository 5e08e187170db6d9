package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/backup/objectstore"
)

// Request describes a new backup.
type Request struct {
	Source Source
	// Name, RequestID, Schedule and Program are those of the manifest.
	Name, RequestID, Schedule, Program string
	// VerifyIn is a directory in which the backup is restored and compared before its manifest is written; "" skips
	// that.
	VerifyIn string
}

// Created is the result of Create.
type Created struct {
	Manifest
	// Diverged says that the backup has begun a branch, because the repository has another history of its cluster.
	Diverged bool
}

// cleanupTimeout bounds the deletion of a failed backup's data. The store may be the cause of the failure, and may
// hang.
const cleanupTimeout = 10 * time.Second

// Create takes a backup. It holds two parts of the upload in memory, and writes no temporary file unless it verifies.
// If an earlier attempt with the same RequestID has succeeded, it returns that manifest.
//
// It returns an error if the name or a recipient is invalid, if another backup has the name, if the source sends no
// complete snapshot, if the verification fails, or if the store fails or refuses to return the snapshot.
func (r Repository) Create(ctx context.Context, req Request) (Created, error) {
	if !namePattern.MatchString(req.Name) {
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
	if earlier, err := r.earlierAttempt(ctx, m); !errors.Is(err, errMissing) {
		return Created{Manifest: earlier}, err
	}

	r.Progress.Printf("backing up cluster %s from %s to %s", m.ClusterID, m.Member, r.Location(m))
	diverged, err := r.upload(ctx, req.Source, &m)
	if err == nil {
		err = r.checkReadBack(ctx, m)
	}
	if err == nil && req.VerifyIn != "" {
		err = r.VerifyBackup(ctx, m, req.VerifyIn)
		m.Verified = true
	}
	if err != nil {
		r.discard(ctx, m)
		return Created{}, err
	}

	m, err = r.publish(ctx, m)
	return Created{Manifest: m, Diverged: diverged}, err
}

// newManifest returns the fields of a manifest that are known before the upload.
func (r Repository) newManifest(req Request, cluster, member string) Manifest {
	random := strings.ToLower(rand.Text()[:8])
	return Manifest{
		Version:    layoutVersion,
		ClusterID:  cluster,
		Name:       req.Name,
		RequestID:  cmp.Or(req.RequestID, rand.Text()),
		Schedule:   req.Schedule,
		Member:     member,
		Program:    req.Program,
		Data:       fmt.Sprintf("%s-%s%s%s", req.Name, random, snapshotSuffix, r.Keys.suffix()),
		Recipients: r.Keys.Recipients,
		signer:     r.Keys.publicKey(),
	}
}

// discard deletes the data of a failed backup, even if ctx has ended.
func (r Repository) discard(ctx context.Context, m Manifest) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	_ = r.Store.Delete(ctx, m.dataPath()) // otherwise Prune deletes it
}

// earlierAttempt returns the stored manifest of the same request. The error matches errMissing if the name is unused.
func (r Repository) earlierAttempt(ctx context.Context, m Manifest) (Manifest, error) {
	earlier, err := r.manifest(ctx, m.ClusterID, m.Name)
	switch {
	case errors.Is(err, errDamaged), errors.Is(err, errUntrusted):
		return Manifest{}, fmt.Errorf("the name %s is in use: %w; choose another name", m.Name, err)
	case err != nil:
		return Manifest{}, err
	case earlier.RequestID != m.RequestID:
		return earlier, fmt.Errorf("%s already has a backup %s of cluster %s, from %s: choose another name",
			r.Store, m.Name, m.ClusterID, format(earlier.Started))
	}
	return earlier, nil
}

// upload stores the snapshot, and completes the manifest. diverged is that of Created.
func (r Repository) upload(ctx context.Context, source Source, m *Manifest) (diverged bool, err error) {
	// The listing comes first, so that the snapshot has every write in it unless the cluster was rolled back.
	c, err := r.RecentCatalog(ctx, m.ClusterID)
	if err != nil {
		return false, err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.Progress.Printf("waiting until the member has measured its data")
	m.Started = r.now()
	snapshot, err := source.Open(ctx, c.NewestEnd())
	if err != nil {
		return false, err
	}
	defer snapshot.Close()

	if snapshot.Cluster != m.ClusterID {
		return false, fmt.Errorf("%s has sent a snapshot of cluster %s instead of %s: "+
			"use the endpoints of one cluster, and try again", m.Member, snapshot.Cluster, m.ClusterID)
	}
	m.describe(snapshot)
	if diverged, err = r.place(ctx, c, snapshot, m); err != nil {
		return false, err
	}

	return diverged, r.putData(ctx, snapshot, m)
}

// describe sets the fields that a snapshot determines.
func (m *Manifest) describe(s *Snapshot) {
	m.Position = s.Position
	m.AuthVersion = s.AuthVersion
	m.Ancestors = s.Ancestors
	m.Inherited = s.Inherited
	m.SnapshotBytes = s.Bytes
	m.KeysSum = s.KeysSum
	if !s.StoppedAt.IsZero() {
		m.Started = s.StoppedAt.UTC()
	}
}

// place sets the branch of a backup, and the branches that it replaces.
func (r Repository) place(ctx context.Context, c *Catalog, s *Snapshot, m *Manifest) (diverged bool, err error) {
	stopped := !s.StoppedAt.IsZero()
	placement := c.Place(s.Head)
	if stopped {
		placement = c.place(s.mayBeIn)
	}
	m.Branch = placement.Number

	var earlier []Manifest
	if placement.Branch != nil {
		earlier = placement.Branch.OwnBackups()
	}
	switch {
	case len(earlier) > 0:
		m.Replaces = earlier[len(earlier)-1].Replaces
	case stopped && placement.Diverged:
		// Nothing shows that this history is the later one.
	default:
		m.Replaces, err = r.endsOfLine(ctx, c, *m)
	}
	return placement.Diverged, err
}

// mayBeIn reports whether the snapshot of a stopped member fits the newest branch. It may just have missed the last
// writes. If it is ahead, it would become the newest state, so nothing may suggest that its history was abandoned.
func (s *Snapshot) mayBeIn(b *Branch) bool {
	if s.Revision < b.End.Revision || s.Includes(b.End.Position) {
		return true
	}
	return !s.contradicts(b.End.Position) && b.Number == 1 && s.StoppedAt.After(b.End.Time)
}

// endsOfLine returns the ends of the branches that precede the first backup of a branch: the earlier ones of its
// cluster, and those of the line's other clusters, unless they come from this one.
func (r Repository) endsOfLine(ctx context.Context, own *Catalog, m Manifest) (map[string]End, error) {
	unverified, err := r.unverifiedEnds(ctx, own, m)
	if err != nil {
		return nil, err
	}

	ends := map[string]End{}
	for _, b := range own.Branches {
		if b.Number < m.Branch {
			b.recordEnd(ends)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(unverified)) {
		if _, verified := ends[id]; verified || len(ends) >= maxReplaced {
			continue
		}

		// A forged end in the future would hide that the branch goes on.
		end := unverified[id]
		if end.Time.After(m.Started) {
			end.Time = m.Started
		}
		ends[id] = end
	}
	return ends, nil
}

// unverifiedEnds is endsOfLine for the objects that other keys may have signed.
func (r Repository) unverifiedEnds(ctx context.Context, own *Catalog, m Manifest) (map[string]End, error) {
	if len(m.Ancestors) == 0 && own.ignored() == 0 {
		return nil, nil
	}
	all, err := r.unverified().catalogs(ctx, recentSegments)
	if err != nil {
		return nil, err
	}

	ends := map[string]End{}
	for _, c := range all {
		related := slices.Contains(m.Ancestors, c.Cluster) || c.root() == rootOf(m.ClusterID, m.Ancestors)
		for _, b := range c.Branches {
			isEarlier := !c.isInLineOf(m.ClusterID) || (c.Cluster == m.ClusterID && b.Number < m.Branch)
			if related && isEarlier {
				b.recordEnd(ends)
			}
		}
	}
	return ends, nil
}

// putData encodes a snapshot while it arrives, and stores it. It sets the size and the checksum in the manifest.
func (r Repository) putData(ctx context.Context, snapshot *Snapshot, m *Manifest) error {
	meter := r.Progress.Bytes("backing up", m.SnapshotBytes)
	defer meter.Done()
	receive := func(out io.Writer) error {
		_, err := io.Copy(io.MultiWriter(meter, out), snapshot)
		if err != nil && ctx.Err() == nil {
			return fmt.Errorf("back up %s: %w; check that member, and try again", m.Member, err)
		}
		return err
	}

	hash := sha256.New()
	size := &counter{}
	encoded := produce(func(out io.Writer) error { return r.Keys.encode(io.MultiWriter(hash, size, out), receive) })
	putErr := r.Store.Put(ctx, m.dataPath(), encoded, m.SnapshotBytes)

	// After an error the encoder may still be waiting for the member.
	snapshot.Close()
	encoded.Close()

	m.Bytes = size.bytes
	m.SHA256 = hex.EncodeToString(hash.Sum(nil))
	return putErr
}

// publish writes the manifest. If that fails, the data stays, because the manifest may have been written.
func (r Repository) publish(ctx context.Context, m Manifest) (Manifest, error) {
	m.Finished = r.now()
	text, err := r.Keys.encodeManifest(m)
	if err != nil {
		return m, err
	}

	err = r.Store.PutIfAbsent(ctx, manifestPath(m.ClusterID, m.Name), text)
	if !errors.Is(err, objectstore.ErrExists) {
		return m, err
	}

	// The stored manifest is this one if the request was repeated. Otherwise a concurrent backup has taken the name.
	earlier, err := r.earlierAttempt(ctx, m)
	nameTaken := earlier.Data != "" && earlier.Data != m.Data
	if nameTaken {
		_ = r.Store.Delete(ctx, m.dataPath()) // otherwise Prune deletes it
	}
	return earlier, err
}

// counter counts the bytes that are written to it.
type counter struct{ bytes int64 }

func (c *counter) Write(p []byte) (int, error) {
	c.bytes += int64(len(p))
	return len(p), nil
}
