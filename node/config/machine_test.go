package config

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

// The name server ignores queries while the peer is down. Once the peer is back, a dial must succeed without waiting
// for a lookup that began earlier.
func TestDialDoesNotWaitForAnEarlierLookup(t *testing.T) {
	peer, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer peer.Close()
	_, port, _ := net.SplitHostPort(peer.Addr().String())
	address := net.JoinHostPort("peer.test.", port)

	var peerIsBack atomic.Bool
	lookupHangs := make(chan struct{})
	reportHang := sync.OnceFunc(func() { close(lookupHangs) })

	dial := dialWithOwnLookup(func(context.Context, string, string) (net.Conn, error) {
		if !peerIsBack.Load() {
			reportHang()
			<-t.Context().Done()
			return nil, t.Context().Err()
		}

		client, server := net.Pipe()
		go answerWithLoopback(server)
		return client, nil
	})

	// With "tcp4", a lookup consists of a single query.
	go func() { _, _ = dial(t.Context(), "tcp4", address) }()
	<-lookupHangs
	peerIsBack.Store(true)

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	conn, err := dial(ctx, "tcp4", address)
	if err != nil {
		t.Fatalf("dial after the peer has returned: error = %v, want a connection", err)
	}
	conn.Close()
}

// answerWithLoopback answers one DNS query with the address 127.0.0.1, and closes conn. On a stream, each message is
// preceded by its length (RFC 1035, section 4.2.2).
func answerWithLoopback(conn net.Conn) {
	defer conn.Close()

	var length uint16
	if binary.Read(conn, binary.BigEndian, &length) != nil {
		return
	}
	query, err := io.ReadAll(io.LimitReader(conn, int64(length)))
	var message dnsmessage.Message
	if err != nil || message.Unpack(query) != nil {
		return
	}

	message.Response = true
	message.Answers = []dnsmessage.Resource{{
		Header: dnsmessage.ResourceHeader{Name: message.Questions[0].Name, Class: dnsmessage.ClassINET},
		Body:   &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}},
	}}
	answer, err := message.Pack()
	if err != nil {
		return
	}
	_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(answer))), answer...))
}
