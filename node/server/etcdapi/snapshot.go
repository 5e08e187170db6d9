package etcdapi

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/store/kv"
)

// maxSortBytes is the maximum memory that one snapshot uses to sort keys. Beyond that, it sorts on disk.
const maxSortBytes = 64 << 20

// The file is sent in pieces, which etcd calls blobs. A blob has a sixteenth of the snapshot's reserved memory, but at
// most maxBlobBytes. Compared with etcd's 32 KiB blobs, this saves the member and the client a tenth of their CPU time.
// Including its header, the largest message stays below 1 MiB, which is the largest buffer that a Go client reuses.
const (
	blobMemoryDivisor = 16
	maxBlobBytes      = 1023 << 10
)

// snapshotQuorumTimeout is how long a snapshot waits for a quorum before it falls back to this member's local state. It
// is longer than an election with the default timeouts, and well below the 5 s that clients commonly allow for a
// command.
const snapshotQuorumTimeout = 2 * time.Second

// SnapshotMemory returns how many bytes of request memory a snapshot reserves, and how many of those it uses for
// sorting. The rest is for copies of the value that is being written, and for the buffers between the export's stages.
func SnapshotMemory(c *admission.Controller) (reserved int64, sortBytes int) {
	reserved = min(2*maxSortBytes, c.Limit()/8)
	return reserved, int(reserved / 2)
}

// Snapshot streams the store in etcd's snapshot file format (see package etcdfile). Unlike in etcd, every message has a
// header with the snapshot's revision. The last message is the checksum. If the checksum cannot be sent, the stream
// ends with an error.
func (s *maintenanceServer) Snapshot(_ *pb.SnapshotRequest, out pb.Maintenance_SnapshotServer) error {
	ctx := out.Context()
	account := grpclimit.Account(ctx)
	reserved, sortBytes := SnapshotMemory(account.Controller())
	if err := account.AwaitStreamMemory(ctx, reserved, admission.ResponseTimeout); err != nil {
		return err
	}
	defer account.Release(reserved)

	if err := s.awaitSnapshotState(ctx); err != nil {
		return err
	}

	v := s.services.View()
	defer v.Close()

	sorting := extsort.Resources{MemoryBytes: sortBytes, Scratch: s.services.Scratch}
	export, err := etcdfile.NewExport(v, sorting, throttle(ctx))
	if err != nil {
		return err
	}
	defer export.Close()

	stream := &snapshotStream{
		out:       out,
		header:    header(s.services, v.Revision()),
		blobBytes: int(min(reserved/blobMemoryDivisor, maxBlobBytes)),
		remaining: export.Bytes(),
	}
	if err := stream.describe(v, export, s.services.Abandoned); err != nil {
		return err
	}

	buffered := bufio.NewWriterSize(stream, stream.blobBytes)
	sum, err := export.Write(buffered)
	if err != nil {
		return err
	}
	if err := buffered.Flush(); err != nil {
		return err
	}

	return stream.send(sum)
}

// awaitSnapshotState waits until this member's state may be sent as a snapshot.
//
// Backups and migrations require a linearizable snapshot, and request that in the metadata. Other clients get a
// linearizable snapshot if possible. However, etcd's recovery procedures save a snapshot from whichever member has
// survived, so these clients are also served without a quorum.
func (s *maintenanceServer) awaitSnapshotState(ctx context.Context) error {
	if len(metadata.ValueFromIncomingContext(ctx, etcdclient.MetadataLinearizable)) > 0 {
		return s.services.awaitReadable(ctx, linearizableRead)
	}

	// Try to catch up with the leader, but continue if that fails for lack of a quorum.
	waiting, cancel := context.WithTimeout(ctx, snapshotQuorumTimeout)
	defer cancel()
	confirmedByQuorum := s.services.CatchUp(waiting) == nil

	// Fail only if the client has gone, or if this member may not even serve its local state.
	if err := cmp.Or(ctx.Err(), s.services.awaitReadable(ctx, serializableRead)); err != nil {
		return err
	}

	isLearner := errors.Is(s.services.Serving(), outcome.ErrLearner)
	if !confirmedByQuorum || isLearner {
		logging.Warn(s.services.Log, "sending a snapshot of this member's own state, which may lack the latest writes",
			"revision", int64(s.services.Header().Revision),
			"learner", isLearner,
			"confirmedByQuorum", confirmedByQuorum)
	}
	return nil
}

// snapshotStream is an io.Writer that sends a snapshot file in messages of at most blobBytes.
type snapshotStream struct {
	out       pb.Maintenance_SnapshotServer
	header    *pb.ResponseHeader
	blobBytes int
	remaining int64 // unsent bytes of the database; as in etcd, this excludes the checksum
}

// describe adds a backup description to the stream's header metadata, if the client is a backup that has requested one.
// The client does that by listing revisions in its metadata; see backup.Describe. abandoned lists the clusters that a
// restore has replaced.
func (s *snapshotStream) describe(v *kv.View, export *etcdfile.Export, abandoned []string) error {
	ctx := s.out.Context()
	var revisions []int64
	for _, text := range metadata.ValueFromIncomingContext(ctx, backup.MetadataRevisions) {
		revision, _ := strconv.ParseInt(text, 10, 64) // invalid text yields 0, which is never in the history
		revisions = append(revisions, revision)
	}
	if len(revisions) == 0 {
		return nil
	}

	description, err := backup.Describe(ctx, fmt.Sprintf("%016x", s.header.GetClusterId()), v, export, revisions)
	if err != nil {
		return err
	}
	description.Abandoned = abandoned

	text, err := json.Marshal(description)
	if err != nil {
		return err
	}
	return s.out.SetHeader(metadata.Pairs(backup.MetadataDescription, string(text)))
}

// Write implements io.Writer. It does not retain p, because Send encodes the message before it returns.
func (s *snapshotStream) Write(p []byte) (int, error) {
	for blob := range slices.Chunk(p, s.blobBytes) {
		s.remaining -= int64(len(blob))
		if err := s.send(blob); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

func (s *snapshotStream) send(blob []byte) error {
	return s.out.Send(&pb.SnapshotResponse{
		Header:         s.header,
		RemainingBytes: uint64(s.remaining),
		Blob:           blob,
		Version:        etcdfile.StorageVersion,
	})
}
