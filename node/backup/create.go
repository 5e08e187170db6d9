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
	// VerifyIn is a directory in which the backup is restored and compared before its manifest is written; "" skips that.
	VerifyIn string
}

// cleanupTimeout bounds the deletion of a failed backup's data. The store may be the cause of the failure, and may hang.
const cleanupTimeout = 10 * time.Second

// Create takes a backup, from a follower if one answers. It holds two parts of the upload in memory, and writes no temporary
// file unless it verifies. If an earlier attempt with the same RequestID has succeeded, it returns that manifest.
func (r Repository) Create(ctx context.Context, req Request) (Manifest, error) {
	if !namePattern.MatchString(req.Name) {
		return Manifest{}, fmt.Errorf("the name of the backup is %q: use up to 128 letters, digits, dots, dashes and underscores", req.Name)
	}
	if err := r.Keys.Check(); err != nil {
		return Manifest{}, err
	}
	member, err := chooseMember(ctx, req.Cluster)
	if err != nil {
		return Manifest{}, err
	}
	m := Manifest{
		Version: layoutVersion, ClusterID: fmt.Sprintf("%016x", member.Status.GetHeader().GetClusterId()), Name: req.Name, RequestID: cmp.Or(req.RequestID, rand.Text()),
		Schedule: req.Schedule, Member: member.Endpoint, Program: req.Program, Started: time.Now().UTC(), Recipients: r.Keys.Recipients,
		Data: fmt.Sprintf("%s-%s.db%s", req.Name, strings.ToLower(rand.Text()[:8]), r.Keys.suffix()),
	}
	if earlier, err := r.earlierAttempt(ctx, m); !errors.Is(err, objectstore.ErrNotFound) {
		return earlier, err
	}
	r.printf("backing up cluster %s from %s to %s", m.ClusterID, m.Member, r.Location(m))
	if err = r.upload(ctx, req, &m); err == nil && req.VerifyIn != "" {
		err = r.Verify(ctx, m, req.VerifyIn)
		m.Verified = true
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		_ = r.Store.Delete(ctx, m.dataPath()) // otherwise Prune deletes it
		return Manifest{}, err
	}
	return r.publish(ctx, m)
}

// chooseMember prefers the follower that has applied most. Any member sends a linearizable snapshot.
func chooseMember(ctx context.Context, cluster etcdclient.Config) (etcdclient.Member, error) {
	members, err := cluster.Members(ctx)
	if err != nil {
		return etcdclient.Member{}, err
	}
	rank := func(m etcdclient.Member) int {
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
	return slices.MaxFunc(members, func(a, b etcdclient.Member) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Status.GetRaftAppliedIndex(), b.Status.GetRaftAppliedIndex()))
	}), nil
}

// earlierAttempt returns the stored manifest of the same request. The error matches objectstore.ErrNotFound if the name is unused.
func (r Repository) earlierAttempt(ctx context.Context, m Manifest) (Manifest, error) {
	earlier, err := r.manifest(ctx, m.ClusterID, m.Name)
	if err == nil && earlier.RequestID != m.RequestID {
		err = fmt.Errorf("%s already has a backup %s of cluster %s, from %s: choose another name", r.Store, m.Name, m.ClusterID, earlier.Started.Format(time.RFC3339))
	}
	return earlier, err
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
	if header := snapshot.First.GetHeader(); fmt.Sprintf("%016x", header.GetClusterId()) != m.ClusterID {
		return fmt.Errorf("the snapshot of %s does not name cluster %s: use the endpoints of one Raftsman cluster; for etcd use etcdctl snapshot save", m.Member, m.ClusterID)
	}
	m.Revision, m.SnapshotBytes = snapshot.First.GetHeader().GetRevision(), snapshot.Bytes()

	hash, size := sha256.New(), &counter{}
	encoded, pipe := io.Pipe()
	go func() {
		pipe.CloseWithError(r.Keys.encode(io.MultiWriter(hash, size, pipe), func(out io.Writer) error {
			_, err := io.Copy(io.MultiWriter(r.meter("backed up", m.SnapshotBytes), out), snapshot)
			if err != nil && ctx.Err() == nil {
				err = fmt.Errorf("back up %s: %w; check that member, and try again", m.Member, err)
			}
			return err
		}))
	}()
	defer encoded.Close() // ends the goroutine after an error
	if err := r.Store.Put(ctx, m.dataPath(), encoded, m.SnapshotBytes); err != nil {
		return err
	}
	m.Bytes, m.SHA256 = size.bytes, hex.EncodeToString(hash.Sum(nil))
	m.KeysSum = strings.Join(snapshot.Trailer().Get(etcdfile.MetadataKeysSum), "")
	return nil
}

// publish writes the manifest. If that fails, the data stays, because the manifest may have been written.
func (r Repository) publish(ctx context.Context, m Manifest) (Manifest, error) {
	m.Finished = time.Now().UTC()
	text, err := json.MarshalIndent(m, "", "  ")
	if err == nil {
		err = r.Store.PutIfAbsent(ctx, manifestPath(m.ClusterID, m.Name), append(text, '\n'))
	}
	if errors.Is(err, objectstore.ErrExists) {
		earlier, err := r.earlierAttempt(ctx, m)
		if earlier.Data != "" && earlier.Data != m.Data { // a concurrent backup has taken the name
			_ = r.Store.Delete(ctx, m.dataPath()) // otherwise Prune deletes it
		}
		return earlier, err
	}
	return m, err
}

// counter counts the bytes that are written to it.
type counter struct{ bytes int64 }

func (c *counter) Write(p []byte) (int, error) {
	c.bytes += int64(len(p))
	return len(p), nil
}
