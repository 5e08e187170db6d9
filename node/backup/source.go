package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc/metadata"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/pipeline"
	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/version"
)

// Source is a member that can be backed up.
type Source interface {
	// Identify selects the member to back up, and returns its cluster ID and a name for use in messages.
	Identify(ctx context.Context) (cluster, member string, err error)
	// Open starts a snapshot of the member that Identify selected. The snapshot's Description includes the history
	// digests at the revisions in earlier, which are used to detect a rollback. Reading the snapshot fails once ctx is
	// done.
	Open(ctx context.Context, earlier []int64) (*Snapshot, error)
}

// Snapshot is an open stream of a snapshot file. It must be closed.
type Snapshot struct {
	io.ReadCloser
	Description
	// Bytes is the size of the file.
	Bytes int64
	// StoppedAt is only set for a stopped member, and is the time of its last write. Such a snapshot may lack some of
	// the cluster's writes. Any other snapshot includes all writes that were acknowledged before it was opened.
	StoppedAt time.Time
	// FollowedUntil is only set for a standby, and is the time before which the snapshot includes all of the source's
	// writes.
	FollowedUntil time.Time
}

// Description is the snapshot metadata that goes into the backup manifest. See format.Manifest for the fields. A member
// sends it in the header of the gRPC stream.
type Description struct {
	catalog.Head
	Version   version.Version `json:"clusterVersion"`
	Cluster   string          `json:"cluster"`
	Ancestors []string        `json:"ancestors,omitempty"`
	Inherited int64           `json:"inherited,omitempty"`
	Abandoned []string        `json:"abandoned,omitempty"`
	KeysSum   string          `json:"keysSum"`
	Bounds    etcdfile.Bounds `json:"bounds"`
}

// These gRPC metadata keys are Raftsman's extensions to the Maintenance.Snapshot method:
//   - MetadataBytesPerSecond in a request limits the rate at which the member sends.
//   - MetadataRevisions in a request asks for a Description with the digests at these revisions, one in each value.
//   - MetadataDescription in the response header contains that Description as JSON.
const (
	MetadataBytesPerSecond = "raftsman-bytes-per-second"
	MetadataRevisions      = "raftsman-revisions"
	MetadataDescription    = "raftsman-description"
)

// Describe returns the Description for an export of the view. earlier is passed to catalog.HeadOf. Describe returns an
// error if the store fails or ctx is done.
func Describe(
	ctx context.Context, cluster string, view *kv.View, export *etcdfile.Export, earlier []int64,
) (Description, error) {
	if !view.Standby().IsComplete() {
		return Description{}, errors.New("the member belongs to a standby that has not finished loading its data")
	}
	head, err := catalog.HeadOf(ctx, view, earlier)
	if err != nil {
		return Description{}, err
	}
	origin, err := view.Origin()
	if err != nil {
		return Description{}, err
	}

	d := Description{Head: head, Version: view.Version(), Cluster: cluster, KeysSum: export.KeysSum().String()}
	d.Bounds = export.Bounds()
	d.Inherited = int64(origin.Inherited)
	for _, number := range origin.Ancestors[:min(len(origin.Ancestors), format.MaxAncestors)] {
		if id := fmt.Sprintf("%016x", number); id != cluster {
			// An interrupted recovery may have added the cluster itself.
			d.Ancestors = append(d.Ancestors, id)
		}
	}
	return d, nil
}

// ClusterSource backs up a running cluster over gRPC. It uses a follower if one responds.
type ClusterSource struct {
	etcdclient.Config
	// BytesPerSecond limits the rate at which the member sends the uncompressed snapshot. 0 means no limit.
	BytesPerSecond int64

	endpoint string
}

// Identify implements Source. It prefers the follower with the highest applied index. The choice does not affect
// consistency, because every member sends a linearizable snapshot.
func (s *ClusterSource) Identify(ctx context.Context) (cluster, member string, err error) {
	members, err := s.Members(ctx)
	if err != nil {
		return "", "", err
	}

	best := slices.MaxFunc(members, func(a, b etcdclient.Member) int {
		return cmp.Or(
			cmp.Compare(suitability(a), suitability(b)),
			cmp.Compare(a.Status.GetRaftAppliedIndex(), b.Status.GetRaftAppliedIndex()),
		)
	})
	s.endpoint = best.Endpoint
	return fmt.Sprintf("%016x", best.Status.GetHeader().GetClusterId()), best.Endpoint, nil
}

// suitability ranks a member as a backup source. Followers rank highest, because the leader has more work.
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

// Open implements Source.
func (s *ClusterSource) Open(ctx context.Context, earlier []int64) (*Snapshot, error) {
	client, err := s.Dial(s.endpoint)
	if err != nil {
		return nil, err
	}

	// Always include revision 0, which is in no history, so that the member sends a Description even if earlier is
	// empty.
	request := metadata.Pairs(MetadataBytesPerSecond, fmt.Sprint(s.BytesPerSecond), MetadataRevisions, "0")
	for _, revision := range earlier {
		request.Append(MetadataRevisions, strconv.FormatInt(revision, 10))
	}
	stream, err := etcdclient.OpenSnapshot(metadata.NewOutgoingContext(ctx, request), client)
	if err != nil {
		client.Close()
		return nil, fmt.Errorf("request a snapshot from %s, which needs a quorum and the root role: %w; "+
			"without a quorum, back up the directory of a stopped member", s.endpoint, err)
	}

	snapshot := &Snapshot{ReadCloser: readCloser{Reader: stream, close: client.Close}, Bytes: stream.Bytes()}
	header, _ := stream.Header() // cannot fail, because the first message has already arrived
	texts := header.Get(MetadataDescription)
	if len(texts) != 1 || json.Unmarshal([]byte(texts[0]), &snapshot.Description) != nil {
		client.Close()
		return nil, fmt.Errorf("%s does not describe its snapshot: "+
			"use the endpoints of a Raftsman cluster; for etcd use etcdctl snapshot save", s.endpoint)
	}
	return snapshot, nil
}

// StoreSource backs up a store in this process.
type StoreSource struct {
	// Store opens the view to back up.
	Store interface{ View() *kv.View }
	// Cluster is the cluster ID, and Member is the member's name for use in messages.
	Cluster, Member string
	// Abandoned is copied to format.Manifest.Abandoned.
	Abandoned []string
	// SortBytes and Scratch are the memory and the disk space for sorting the keys. See extsort.Resources.
	SortBytes int
	Scratch   *extsort.Scratch
	// Barrier waits until the store has applied everything that was committed before the call. For a stopped member,
	// leave it nil and set StoppedAt instead.
	Barrier   func(context.Context) error
	StoppedAt time.Time
}

// Identify implements Source.
func (s StoreSource) Identify(context.Context) (cluster, member string, err error) {
	return s.Cluster, s.Member, nil
}

// Open implements Source.
func (s StoreSource) Open(ctx context.Context, earlier []int64) (*Snapshot, error) {
	if s.Barrier != nil {
		if err := s.Barrier(ctx); err != nil {
			return nil, fmt.Errorf("confirm that %s has all writes: %w", s.Member, err)
		}
	}

	view := s.Store.View()
	sorting := extsort.Resources{MemoryBytes: s.SortBytes, Scratch: s.Scratch}
	export, err := etcdfile.NewExport(view, sorting, func(int) error { return ctx.Err() })
	if err != nil {
		view.Close()
		return nil, err
	}
	description, err := Describe(ctx, s.Cluster, view, export, earlier)
	if err != nil {
		export.Close()
		view.Close()
		return nil, err
	}
	description.Abandoned = s.Abandoned

	snapshot := &Snapshot{Description: description, Bytes: export.Bytes() + sha256.Size, StoppedAt: s.StoppedAt}
	if standby := view.Standby(); standby.Active && standby.Provenance != kv.Own {
		snapshot.FollowedUntil = format.Second(standby.Note.Until)
	}
	snapshot.ReadCloser = pipeline.Start(func(out io.Writer) error {
		defer view.Close()
		sum, err := export.Write(out)
		if err != nil {
			return err
		}
		_, err = out.Write(sum)
		return err
	})
	return snapshot, nil
}

type readCloser struct {
	io.Reader
	close func() error
}

func (r readCloser) Close() error { return r.close() }
