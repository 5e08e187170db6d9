package admission_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"raftsman.dev/node/nodetest"
)

// TestUnfinishedRequests: one connection begins gRPC requests that together exceed the member's memory, and completes
// none.
func TestUnfinishedRequests(t *testing.T) {
	t.Parallel()
	nodetest.SkipUnderRace(t)

	const streams, size = 400, 1_000_000
	p := nodetest.StartProcess(t)
	c, err := net.Dial("tcp", p.ClientAddress)
	nodetest.NoError(t, err)
	defer c.Close()

	go io.Copy(io.Discard, c)
	var headers bytes.Buffer
	for field := range slices.Chunk([]string{
		":method", "POST", ":authority", "a", ":path", pb.KV_Put_FullMethodName, "content-type", "application/grpc",
	}, 2) {
		// A buffer does not fail.
		_ = hpack.NewEncoder(&headers).WriteField(hpack.HeaderField{Name: field[0], Value: field[1]})
	}

	message := append(binary.BigEndian.AppendUint32([]byte{0}, size), make([]byte, size-1)...)
	frames := http2.NewFramer(c, nil)
	_, err = io.WriteString(c, http2.ClientPreface)
	err = errors.Join(err, frames.WriteSettings())
	sent := uint32(0)

	for ; sent < streams && err == nil; sent++ { // on a slow machine the member may disconnect the client first
		err = frames.WriteHeaders(http2.HeadersFrameParam{
			StreamID:      2*sent + 1,
			BlockFragment: headers.Bytes(),
			EndHeaders:    true,
		})
		for part := range slices.Chunk(message, 16<<10) {
			err = errors.Join(err, frames.WriteData(2*sent+1, false, part))
		}
	}

	if sent*size < nodetest.ProcessMemory/2 {
		t.Fatalf("after %d requests: %v", sent, err)
	}

	nodetest.Put(t, pb.NewKVClient(p.Dial()), "small", "value")
	p.CheckPeakMemory()
}
