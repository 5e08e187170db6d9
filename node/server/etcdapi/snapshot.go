package etcdapi

import (
	"bufio"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/server/admission"
)

// maxSortBytes is the most memory that one snapshot uses to sort keys: enough for a few hundred thousand keys in each
// scan.
const maxSortBytes = 64 << 20

// Snapshot streams the state in etcd's file format (package etcdfile). Unlike in etcd, the state is linearizable, and
// every message has a header with its revision. The last message is the checksum; a stream without it ends with an
// error.
func (s *maintenanceServer) Snapshot(_ *pb.SnapshotRequest, out pb.Maintenance_SnapshotServer) error {
	ctx := out.Context()
	// Half of the reservation is for sorting. The other half is for the copies of the value that is being written.
	account := s.memory.Account(ctx)
	reserved := min(2*maxSortBytes, s.memory.MaxAccountBytes()/2)
	if err := account.Await(ctx, reserved, admission.WaitTimeout); err != nil {
		return err
	}
	defer account.Release(reserved)

	if err := s.services.awaitReadable(ctx, false); err != nil {
		return err
	}

	v := s.services.View()
	defer v.Close()

	export, err := etcdfile.NewExport(v, int(reserved/2), throttle(ctx))
	if err != nil {
		return err
	}

	out.SetTrailer(metadata.Pairs(etcdfile.MetadataKeysSum, export.KeysSum().String()))
	stream := &snapshotStream{out: out, header: header(s.services, v.Revision()), remaining: export.Bytes()}
	buffered := bufio.NewWriterSize(stream, streamChunk)
	sum, err := export.Write(buffered)
	if err != nil {
		return err
	}
	if err := buffered.Flush(); err != nil {
		return err
	}

	return stream.send(sum)
}

// snapshotStream sends a file in messages of at most streamChunk bytes.
type snapshotStream struct {
	out       pb.Maintenance_SnapshotServer
	header    *pb.ResponseHeader
	remaining int64 // bytes of the database; as in etcd, the checksum does not count
}

// Write implements io.Writer. Send has encoded a message when it returns, so p is not kept.
func (s *snapshotStream) Write(p []byte) (int, error) {
	for blob := range slices.Chunk(p, streamChunk) {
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
