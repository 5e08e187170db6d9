package main

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"

	"github.com/gorilla/websocket"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/hack/e2e/lib/members"
)

// sockets opens watches over WebSocket, and sends the same messages on each.
type sockets struct {
	what        string
	caller      user
	member      int
	connections int
	manner      manner // patient, deaf or unfinished
	kind        int    // of the messages, as in package websocket
	message     []byte
	messages    int
}

func (a sockets) String() string {
	return fmt.Sprintf("(%s sends %d x %s on each of %d WebSockets to m%d, and %s)",
		a.caller, a.messages, a.what, a.connections, a.member, a.manner)
}

// webSockets floods a member with messages of three kinds over WebSocket, while the watched key is written.
func (d draw) webSockets() attack {
	key, end := span(d.freshFolder())
	watch := encodeJSON(createWatch(&pb.WatchCreateRequest{Key: key, RangeEnd: end, PrevKv: true}))
	filters := fmt.Appendf(nil, `{"create_request":{"filters":[%s0]}}`, bytes.Repeat([]byte("0,"), hugeBytes/2))
	text := websocket.TextMessage

	floods := []sockets{
		{what: "a watch", kind: text, message: watch, messages: pick(d, 1, 20_000)},
		{what: "a progress request", kind: text, message: []byte(`{"progress_request":{}}`), messages: 100_000},
		{what: "a long list", kind: text, message: filters, messages: 10},
		{what: "random letters", kind: text, message: d.bytes(tooManyBytes), messages: 2},
		{what: "a ping", kind: websocket.PingMessage, message: d.bytes(100), messages: 100_000},
	}
	d.Shuffle(len(floods), func(i, j int) { floods[i], floods[j] = floods[j], floods[i] })

	puts := d.same(writer, pb.KV_Put_FullMethodName, &pb.PutRequest{Key: key, Value: d.bytes(pick(d, 10, hugeBytes))})
	actions := []action{delayed{puts.times(10, 1)}}
	for _, a := range floods[:3] {
		a.caller = pick(d, reader, writer, unknownUser)
		a.member = d.IntN(members.Size)
		a.connections = pick(d, 1, 20, 300)
		a.manner = pick(d, patient, deaf, unfinished)
		actions = append(actions, a)
	}
	return inOrder(during(attackFor, actions...))
}

func (sockets) prepare() {}

func (a sockets) perform(ctx context.Context, r *run) {
	dialer := websocket.Dialer{
		TLSClientConfig: r.cluster.certificates[a.caller],
		NetDialContext: func(_ context.Context, _, address string) (net.Conn, error) {
			return dialAs(ctx, a.caller, address) // closed when ctx ends
		},
	}

	url := "wss://" + r.cluster.Members[a.member].Client + "/v3/watch"
	header := http.Header{timeoutHeader: {longTimeout}}

	dialing := make(chan struct{}, dialers)
	var all sync.WaitGroup
	for range a.connections {
		dialing <- struct{}{}
		all.Go(func() {
			conn, _, err := dialer.DialContext(ctx, url, header)
			<-dialing

			outcome := notConnected
			if err == nil {
				outcome = "sent " + a.what
				if err := a.send(conn, &all); err != nil && ctx.Err() == nil {
					outcome = disconnected
				}
			}
			r.attackers.add("(WebSocket)", outcome)
		})
	}

	all.Wait()
	<-ctx.Done()
}

// send sends the messages. A patient client discards the responses on a goroutine of the group.
func (a sockets) send(conn *websocket.Conn, group *sync.WaitGroup) error {
	if a.manner == patient {
		group.Go(func() {
			for {
				if _, _, err := conn.NextReader(); err != nil {
					return
				}
			}
		})
	}

	if a.manner == unfinished {
		w, err := conn.NextWriter(a.kind)
		if err == nil {
			_, err = w.Write(a.message)
		}
		return err
	}

	for range a.messages {
		if err := conn.WriteMessage(a.kind, a.message); err != nil {
			return err
		}
	}
	return nil
}
