package integration

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"io"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/nodetest"
)

// dialCompressing connects with a compressor for this connection only. That API is deprecated, but a globally
// registered compressor would also be used by the members in this process.
//
//nolint:staticcheck // see above
func dialCompressing(t *testing.T, address string, c grpc.Compressor) *grpc.ClientConn {
	t.Helper()
	plainText := grpc.WithTransportCredentials(insecure.NewCredentials())
	conn, err := grpc.NewClient(address, plainText, grpc.WithCompressor(c))
	nodetest.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func gzipBytes(content []byte) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write(content) // a buffer never fails
	_ = w.Close()
	return b.Bytes()
}

// compressor is a grpc.Compressor that sends the function's result, labeled as gzip.
type compressor func(request []byte) []byte

func (compressor) Type() string { return "gzip" }

func (c compressor) Do(w io.Writer, request []byte) error {
	_, err := w.Write(c(request))
	return err
}

func fixedCompressor(compressed []byte) compressor { return func([]byte) []byte { return compressed } }

func TestCompressedRequestsAreServed(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartAuthCluster(t, nil, "a")
	conn := dialCompressing(t, cluster.Member("a").ClientAddress(), compressor(gzipBytes))
	keys := pb.NewKVClient(conn)
	ok := nodetest.Expect(t, nil)

	watch := nodetest.OpenWatch(cluster.User, t, conn)
	watch.Create(&pb.WatchCreateRequest{Key: []byte("a")})
	for _, value := range [][]byte{nil, bytes.Repeat([]byte("v"), 1<<20), nodetest.Incompressible(100_000)} {
		ok(keys.Put(cluster.User, &pb.PutRequest{Key: []byte("a"), Value: value}))
		if got := watch.Next().Events[0].Kv.Value; !bytes.Equal(got, value) {
			t.Errorf("the watch delivered a different value of %d bytes, want the %d bytes put", len(got), len(value))
		}
	}

	// The permission for Alarm depends on a request field, which is still compressed when the caller is checked.
	alarms := pb.NewMaintenanceClient(conn)
	ok(alarms.Alarm(cluster.User, &pb.AlarmRequest{Alarm: pb.AlarmType_NOSPACE}))
	disarm := &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE}
	nodetest.Expect(t, rpctypes.ErrGRPCPermissionDenied)(alarms.Alarm(cluster.User, disarm))
}

func TestInvalidCompressionIsRejected(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartAuthCluster(t, nil, "a")
	put := &pb.PutRequest{Key: []byte("a")}
	encoded, err := proto.Marshal(put)
	nodetest.NoError(t, err)

	// A gzip stream ends with a checksum and the uncompressed size, of four bytes each. bomb expands to 8 MiB, and
	// understated is the same stream with a false, small size.
	bomb := gzipBytes(append(encoded, make([]byte, 8<<20)...))
	understated := binary.LittleEndian.AppendUint32(bytes.Clone(bomb[:len(bomb)-4]), uint32(len(encoded)))
	wrongSum := gzipBytes(encoded)
	wrongSum[len(wrongSum)-5]++

	for name, c := range map[string]struct {
		compressed []byte
		want       codes.Code
	}{
		"too large":            {bomb, codes.ResourceExhausted},
		"larger than it says":  {understated, codes.Internal},
		"with a wrong sum":     {wrongSum, codes.Internal},
		"compressed twice":     {gzipBytes(gzipBytes(encoded)), codes.Internal},
		"not in gzip's format": {encoded, codes.Internal},
	} {
		keys := pb.NewKVClient(dialCompressing(t, cluster.Member("a").ClientAddress(), fixedCompressor(c.compressed)))
		if _, err := keys.Put(cluster.User, put); status.Code(err) != c.want {
			t.Errorf("%s: error = %v, want %v", name, err, c.want)
		}
	}
}
