package gateway_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/nodetest"
)

const watchA = `{"create_request":{"key":"YQ=="}}`

// testSocket is a watch over WebSocket.
type testSocket struct {
	*websocket.Conn
	t *testing.T
}

func openSocket(t *testing.T, cluster *nodetest.Cluster, path string, header http.Header) testSocket {
	t.Helper()
	conn, _, err := websocket.DefaultDialer.Dial("ws://"+cluster.Member("a").ClientAddress()+path, header)
	nodetest.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })

	nodetest.NoError(t, conn.SetReadDeadline(time.Now().Add(nodetest.Timeout)))
	return testSocket{conn, t}
}

func (s testSocket) send(text string) {
	s.t.Helper()
	nodetest.NoError(s.t, s.WriteMessage(websocket.TextMessage, []byte(text)))
}

// expect reads a message, which must contain a text.
func (s testSocket) expect(want string) {
	s.t.Helper()
	if _, text, err := s.ReadMessage(); !strings.Contains(string(text), want) {
		s.t.Fatalf("got %s, %v; want %s", text, err, want)
	}
}

func TestWebSocketWatch(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	s := openSocket(t, cluster, "/v3/watch", nil)
	s.send(watchA)
	s.expect(`"created"`)

	nodetest.Put(t, cluster.KV("a"), "a", "v")
	s.expect(`{"result":`)
	s.send(`{"cancel_request":{"watch_id":0}}`)
	s.expect(`"canceled"`)

	invalid := openSocket(t, cluster, "/v3beta/watch", nil)
	invalid.send("{")
	invalid.expect("invalid watch request")

	cluster.Stop("a")
	s.expect("etcdserver: server stopped")
	if _, _, err := s.ReadMessage(); !websocket.IsCloseError(err, websocket.CloseGoingAway) {
		t.Errorf("after the stop: %v", err)
	}
}

func TestWebSocketCallers(t *testing.T) {
	cluster := nodetest.StartAuthCluster(t, nil, "a")
	credentials := &pb.AuthenticateRequest{Name: "u", Password: nodetest.Password}
	login, err := cluster.Auth.Authenticate(cluster.User, credentials)
	nodetest.NoError(t, err)

	anonymous := openSocket(t, cluster.Cluster, "/v3/watch", nil)
	anonymous.send(watchA)
	anonymous.expect("user name is empty")

	for _, header := range []http.Header{
		{"Authorization": {login.Token}},
		{"Sec-Websocket-Protocol": {"Bearer, " + login.Token}},
		{"Cookie": {"token=" + login.Token}},
	} {
		s := openSocket(t, cluster.Cluster, "/v3/watch", header)
		s.send(`{"create_request":{"key":"eg=="}}`)
		s.expect("permission denied")
	}

	url := "ws://" + cluster.Member("a").ClientAddress() + "/v3/watch"
	_, response, err := websocket.DefaultDialer.Dial(url, http.Header{"Origin": {"http://evil.example"}})
	if err == nil || response.StatusCode != http.StatusForbidden {
		t.Errorf("a page of another site: %v, %v", response, err)
	}
}

// TestWebSocketMemory: a message is charged while it arrives, and no longer. So all messages together may exceed the
// limit of one.
func TestWebSocketMemory(t *testing.T) {
	const messageBytes = 1 << 20

	cluster := nodetest.StartCluster(t, nil, "a")
	awaitMemory := func(what string, accept func(bytes float64) bool) {
		nodetest.Eventually(t, what, func() error {
			if bytes := cluster.Metric("a", "raftsman_request_memory_bytes"); !accept(bytes) {
				return fmt.Errorf("%v bytes are charged", bytes)
			}
			return nil
		})
	}

	s := openSocket(t, cluster, "/v3/watch", nil)
	padded := watchA + strings.Repeat(" ", messageBytes)
	for range 5 {
		s.send(padded)
		s.expect(`"created"`)
	}
	awaitMemory("the release of complete messages", func(bytes float64) bool { return bytes < messageBytes })

	unfinished, err := s.NextWriter(websocket.TextMessage)
	nodetest.NoError(t, err)
	nodetest.Expect(t, nil)(unfinished.Write([]byte(padded)))
	awaitMemory("the charge of an unfinished message", func(bytes float64) bool { return bytes > messageBytes })

	for err == nil { // the member ends the message at the limit
		_, err = unfinished.Write([]byte(padded))
	}
	awaitMemory("the release after the end", func(bytes float64) bool { return bytes < messageBytes })
}
