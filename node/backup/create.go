package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/metadata"

	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/objectstore"
)

// Request describes a new backup.
type Request struct {
	Cluster etcdclient.Config
	// Name, RequestID, Schedule and Program are those of the manifest.
	Name, RequestID, Schedule, Program string
	// BytesPerSecond limits the rate of the snapshot before compression, at the member. 0 is no limit.
	BytesPerSecond int64
	// VerifyIn is a directory in which the backup is restored and compared before its manifest is written; "" skips
	// that.
	VerifyIn string
}

// cleanupTimeout bounds the deletion of a failed backup's data. The store may be the cause of the failure, and may
// hang.
const cleanupTimeout = 10 * time.Second

// Create takes a backup, from a follower if one answers. It holds two parts of the upload in memory, and writes no
// temporary file unless it verifies. If an earlier attempt with the same RequestID has succeeded, it returns that
// manifest.
//
// It returns an error if the name or a recipient is invalid, if another backup has the name, if the cluster sends no
// complete snapshot, if the verification fails, or if the store fails.
func (r Repository) Create(ctx context.Context, req Request) (Manifest, error) {
	if !namePattern.MatchString(req.Name) {
		return Manifest{}, fmt.Errorf("the name of the backup is %q: "+
			"use up to 128 letters, digits, dots, dashes and underscores", req.Name)
	}
	if err := r.Keys.Check(); err != nil {
		return Manifest{}, err
	}

	member, err := chooseMember(ctx, req.Cluster)
	if err != nil {
		return Manifest{}, err
	}
	m := r.newManifest(req, member)
	if earlier, err := r.earlierAttempt(ctx, m); !errors.Is(err, objectstore.ErrNotFound) {
		return earlier, err
	}

	r.printf("backing up cluster %s from %s to %s", m.ClusterID, m.Member, r.Location(m))
	if err := r.upload(ctx, req, &m); err != nil {
		r.discard(ctx, m)
		return Manifest{}, err
	}

	if req.VerifyIn != "" {
		if err := r.Verify(ctx, m, req.VerifyIn); err != nil {
			r.discard(ctx, m)
			return Manifest{}, err
		}
		m.Verified = true
	}
	return r.publish(ctx, m)
}

// newManifest returns the fields of a manifest that are known before the upload.
func (r Repository) newManifest(req Request, member etcdclient.Member) Manifest {
	random := strings.ToLower(rand.Text()[:8])
	return Manifest{
		Version:    layoutVersion,
		ClusterID:  fmt.Sprintf("%016x", member.Status.GetHeader().GetClusterId()),
		Name:       req.Name,
		RequestID:  cmp.Or(req.RequestID, rand.Text()),
		Schedule:   req.Schedule,
		Member:     member.Endpoint,
		Program:    req.Program,
		Started:    time.Now().UTC(),
		Data:       fmt.Sprintf("%s-%s.db%s", req.Name, random, r.Keys.suffix()),
		Recipients: r.Keys.Recipients,
	}
}

// discard deletes the data of a failed backup, even if ctx has ended.
func (r Repository) discard(ctx context.Context, m Manifest) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	_ = r.Store.Delete(ctx, m.dataPath()) // otherwise Prune deletes it
}

// chooseMember prefers the follower that has applied most. Any member sends a linearizable snapshot.
func chooseMember(ctx context.Context, cluster etcdclient.Config) (etcdclient.Member, error) {
	members, err := cluster.Members(ctx)
	if err != nil {
		return etcdclient.Member{}, err
	}

	best := slices.MaxFunc(members, func(a, b etcdclient.Member) int {
		return cmp.Or(
			cmp.Compare(suitability(a), suitability(b)),
			cmp.Compare(a.Status.GetRaftAppliedIndex(), b.Status.GetRaftAppliedIndex()),
		)
	})
	return best, nil
}

// suitability ranks a member as the source of a backup. A follower ranks highest, because the leader has more work.
func suitability(m etcdclient.Member) int {
	switch {
	case m.Err != nil:
		return 0
	case m.Status.GetIsLearner() || m.Status.GetLeader() == 0:
		return 1
	case m.Leads():
		return 2
	}
	return 3
}

// earlierAttempt returns the stored manifest of the same request. The error matches objectstore.ErrNotFound if the name
// is unused.
func (r Repository) earlierAttempt(ctx context.Context, m Manifest) (Manifest, error) {
	earlier, err := r.manifest(ctx, m.ClusterID, m.Name)
	if err != nil {
		return Manifest{}, err
	}
	if earlier.RequestID != m.RequestID {
		return earlier, fmt.Errorf("%s already has a backup %s of cluster %s, from %s: choose another name",
			r.Store, m.Name, m.ClusterID, earlier.Started.Format(time.RFC3339))
	}
	return earlier, nil
}

// upload stores the snapshot, and completes the manifest.
func (r Repository) upload(ctx context.Context, req Request, m *Manifest) error {
	client, err := req.Cluster.Dial(m.Member)
	if err != nil {
		return err
	}
	defer client.Close()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ctx = metadata.AppendToOutgoingContext(ctx, etcdfile.MetadataBytesPerSecond, fmt.Sprint(req.BytesPerSecond))

	r.printf("waiting until the member has measured its data")
	snapshot, err := etcdclient.OpenSnapshot(ctx, client)
	if err != nil {
		return fmt.Errorf("request a snapshot from %s, which needs a quorum and the role root: %w", m.Member, err)
	}
	header := snapshot.First.GetHeader()
	if fmt.Sprintf("%016x", header.GetClusterId()) != m.ClusterID {
		return fmt.Errorf("the snapshot of %s does not name cluster %s: "+
			"use the endpoints of one Raftsman cluster; for etcd use etcdctl snapshot save", m.Member, m.ClusterID)
	}
	m.Revision = header.GetRevision()
	m.SnapshotBytes = snapshot.Bytes()

	if err := r.putData(ctx, snapshot, m); err != nil {
		return err
	}
	m.KeysSum = strings.Join(snapshot.Trailer().Get(etcdfile.MetadataKeysSum), "")
	return nil
}

// putData encodes a snapshot while it arrives, and stores it. It sets the size and the checksum in the manifest.
func (r Repository) putData(ctx context.Context, snapshot io.Reader, m *Manifest) error {
	receive := func(out io.Writer) error {
		progress := r.meter("backed up", m.SnapshotBytes)
		_, err := io.Copy(io.MultiWriter(progress, out), snapshot)
		if err != nil && ctx.Err() == nil {
			return fmt.Errorf("back up %s: %w; check that member, and try again", m.Member, err)
		}
		return err
	}

	hash := sha256.New()
	size := &counter{}
	encoded, pipe := io.Pipe()
	defer encoded.Close() // ends the goroutine after an error
	go func() {
		err := r.Keys.encode(io.MultiWriter(hash, size, pipe), receive)
		pipe.CloseWithError(err)
	}()
	if err := r.Store.Put(ctx, m.dataPath(), encoded, m.SnapshotBytes); err != nil {
		return err
	}

	m.Bytes = size.bytes
	m.SHA256 = hex.EncodeToString(hash.Sum(nil))
	return nil
}

// publish writes the manifest. If that fails, the data stays, because the manifest may have been written.
func (r Repository) publish(ctx context.Context, m Manifest) (Manifest, error) {
	m.Finished = time.Now().UTC()
	text, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return m, err
	}

	err = r.Store.PutIfAbsent(ctx, manifestPath(m.ClusterID, m.Name), append(text, '\n'))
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
