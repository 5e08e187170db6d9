package scan

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"slices"
)

// Forgery is what a caller claims in the peer protocol, which package transport documents. With true values, only the
// missing certificate distinguishes its hello from the hello of the member From.
type Forgery struct {
	Cluster, From, To uint64 // IDs
	Incarnation, Term uint64 // of From
}

const magic = "RAFTPEER"

func (j Job) peerProbes(config *tls.Config) (all []probe) {
	add := func(name string, data []byte) {
		all = append(all, probe{
			"peer " + name,
			func(ctx context.Context) (Outcome, string) { return j.speak(ctx, config, data) },
		})
	}

	f := j.Forgery
	add("identity", f.hello(3))
	add("snapshot", f.hello(2))
	add("requests", f.hello(4))
	add("messages", slices.Concat(f.hello(1), afterHello(), f.frames()))
	return all
}

// speak sends data without waiting for a response. Any hello in return counts as served, because even a refusal can
// contain IDs.
func (j Job) speak(ctx context.Context, config *tls.Config, data []byte) (Outcome, string) {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", j.Address)
	if err != nil {
		return Unknown, err.Error()
	}
	if config != nil {
		conn = tls.Client(conn, config)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if _, err := conn.Write(append(data, '\n')); err != nil { // an HTTP server would wait for the end of the line
		return Refused, err.Error()
	}
	answer := make([]byte, 1024)
	n, err := io.ReadAtLeast(conn, answer, len(magic))
	switch {
	case err != nil:
		return Refused, err.Error()
	case string(answer[:len(magic)]) != magic:
		return Absent, fmt.Sprintf("%q", answer[:n])
	}

	// The member reads the frames only after it has sent the rest of its handshake, so let it close the connection.
	if open, ok := conn.(interface{ CloseWrite() error }); ok && open.CloseWrite() == nil {
		_, _ = io.Copy(io.Discard, conn)
	}
	return Served, fmt.Sprintf("%q", answer[:n])
}

// hello returns a hello that claims all versions.
func (f Forgery) hello(kind byte) []byte {
	b := append([]byte(magic), kind, 0, 0, 0xff, 0xff)
	for _, n := range []uint64{f.Cluster, f.From, f.To, f.Incarnation} {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	b = append(b, 0, 0, 0, 0) // no refusal, name, address or URLs
	return binary.LittleEndian.AppendUint32(b, checksum(b))
}

// afterHello returns what must follow a hello before any frame. Its run ID is 0, because no status shows the real
// one. A member that knows the run ID of From rejects the frames, but has answered the hello by then.
func afterHello() []byte {
	b := make([]byte, 49)
	return binary.LittleEndian.AppendUint32(b, checksum(b))
}

// frames returns messages that start an election, raise the term, depose the leader and remove the receiver.
func (f Forgery) frames() []byte {
	const (
		voteRequest = 1
		heartbeat   = 5
		timeoutNow  = 7
		notMember   = 12
	)
	const farIndex = 1 << 30
	const pre, transfer = false, true
	const campaign = uint64(1)
	last := []any{uint64(farIndex), f.Term}
	return slices.Concat(
		f.frame(timeoutNow, f.Term),
		f.frame(voteRequest, f.Term+1, pre, transfer, campaign, last),
		f.frame(heartbeat, f.Term+2),
		f.frame(notMember, f.Term+2, uint64(farIndex)),
	)
}

// frame returns a message for any incarnation of the receiver. Fields that are left out at the end are zero.
func (f Forgery) frame(kind byte, term uint64, fields ...any) []byte {
	body := slices.Concat(msgpack([]any{term, f.Incarnation}), msgpack(fields))
	head := append(binary.LittleEndian.AppendUint32(nil, uint32(len(body))), kind, 0, 0, 0)
	return append(binary.LittleEndian.AppendUint32(head, checksum(slices.Concat(head, body))), body...)
}

// msgpack encodes a uint64, a bool, or a []any with up to 15 elements.
func msgpack(value any) []byte {
	switch v := value.(type) {
	case uint64:
		return binary.BigEndian.AppendUint64([]byte{0xcf}, v)
	case bool:
		if v {
			return []byte{0xc3}
		}
		return []byte{0xc2}
	}

	elements := value.([]any)
	b := []byte{0x90 | byte(len(elements))}
	for _, element := range elements {
		b = append(b, msgpack(element)...)
	}
	return b
}

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }
