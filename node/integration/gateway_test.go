package integration

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// The gateway serves etcd's API as JSON over HTTP, and watches also over WebSocket. Keys and values are in base64:
// "YQ==" is a, "aw==" is k, and "eg==" is z. In tests with authentication, user u may access the key a, but not z.

// watchLine is one response of a watch over JSON.
type watchLine struct {
	Result struct {
		Created bool
		Events  []struct{ Kv struct{ Key, Value []byte } }
	}
}

// Watches and keep-alives work through the JSON gateway. A watch delivers each event at once, and ends when the member
// stops.
func TestJSONStreams(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	client := cluster.KV("a")
	url := "http://" + cluster.Member("a").ClientAddress()

	r, err := http.NewRequestWithContext(nodetest.Context(t), http.MethodPost, url+"/v3/watch",
		strings.NewReader(`{"create_request":{"key":"aw=="}}`))
	nodetest.NoError(t, err)
	resp, err := http.DefaultClient.Do(r)
	nodetest.NoError(t, err)
	defer resp.Body.Close()

	lines := bufio.NewScanner(resp.Body)
	next := func() (line watchLine) {
		t.Helper()
		if !lines.Scan() {
			t.Fatalf("the watch has ended: %v", lines.Err())
		}
		nodetest.NoError(t, json.Unmarshal(lines.Bytes(), &line))
		return line
	}

	if !next().Result.Created {
		t.Error("Created of the first response = false, want true")
	}

	for _, value := range []string{"1", "2"} {
		nodetest.Put(t, client, "k", value)
		if e := next().Result.Events; len(e) != 1 || string(e[0].Kv.Value) != value {
			t.Errorf("events = %v, want one event with the value %s", e, value)
		}
	}

	if p := nodetest.Fetch(t, http.DefaultClient, url+"/v3/lease/grant", `{"TTL":60,"ID":7}`); p.Code != 200 {
		t.Errorf("lease grant: status = %d (%s), want 200", p.Code, p.Text)
	}

	p := nodetest.Fetch(t, http.DefaultClient, url+"/v3/lease/keepalive", `{"ID":7}`)
	checkEqual(t, "status of the keep-alive", p.Code, http.StatusOK)
	checkContains(t, "keep-alive response", p.Text, `"TTL":"60"`)

	began := time.Now()
	cluster.Stop("a")
	for lines.Scan() {
	}

	if took := time.Since(began); took > nodetest.Timeout/2 {
		t.Errorf("stopping the member and ending the watch took %v, want at most %v", took, nodetest.Timeout/2)
	}
}

// The gateway stops decoding a stream at an invalid request. The member must still notice that the client has left,
// although the watched key never changes.
func TestWatchWithInvalidRequestEnds(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		cluster := nodetest.StartCluster(t, nil, "a")
		awaitWatchers := func(when string, want float64) {
			nodetest.Eventually(t, when, func() error {
				if got := cluster.Metric("a", "raftsman_watchers"); got != want {
					return fmt.Errorf("there are %g watchers, want %g", got, want)
				}
				return nil
			})
		}

		for name, invalid := range map[string]string{
			"a malformed request":  strings.Repeat("x", 100<<10),
			"an oversized request": `"` + strings.Repeat("x", 8<<20),
		} {
			conn, err := cluster.Network.Host("client").Dial(t.Context(), "tcp", cluster.Member("a").ClientAddress())
			nodetest.NoError(t, err)

			const head = "POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s"
			const valid = `{"create_request":{"key":"aw=="}}`
			nodetest.Expect(t, nil)(fmt.Fprintf(conn, head, len(valid)+len(invalid), valid))
			awaitWatchers("before "+name, 1)

			nodetest.NoError(t, conn.SetWriteDeadline(time.Now().Add(time.Second)))
			_, _ = conn.Write([]byte(invalid)) // the member need not read all of it
			nodetest.NoError(t, conn.Close())
			awaitWatchers("after "+name, 0)
		}
	})
}

// Requests from web pages of other sites are rejected, even if the host name of such a page resolves to the member (DNS
// rebinding). Requests from programs other than browsers are accepted under any host name.
func TestGatewayRejectsCrossSiteRequests(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) {
		cfg.AdvertiseClient = []string{"http://store.example:2379"}
		cfg.LookupHost = func(context.Context, string) ([]string, error) { return []string{"127.0.0.1"}, nil }
	}, "a")
	url := "http://" + cluster.Member("a").ClientAddress() + "/v3/kv/range"
	for _, x := range []struct {
		what   string
		code   int
		header []string
	}{
		{"a program", 200, nil},
		{"a program that uses another host name", 200, []string{"Host", "etcd.internal"}},
		{"a page of another site", 403, []string{"Origin", "http://evil.example"}},
		{"a page of another site, with the header of newer browsers", 403, []string{"Sec-Fetch-Site", "cross-site"}},
		{
			"a page whose name resolves to the member",
			421,
			[]string{"Host", "evil.example:2379", "Origin", "http://evil.example:2379"},
		},
		{
			"a page under an advertised name",
			200,
			[]string{"Host", "store.example:2379", "Origin", "http://store.example:2379"},
		},
		{"a page under an address", 200, []string{"Host", "[::1]:2379", "Origin", "http://[::1]:2379"}},
	} {
		if p := nodetest.Fetch(t, http.DefaultClient, url, `{"key":"YQ=="}`, x.header...); p.Code != x.code {
			t.Errorf("%s: got %d %s, want %d", x.what, p.Code, p.Text, x.code)
		}
	}
}

// The caller is the user of the token or, without a token, the user of the certificate. Other headers cannot override
// it.
func TestGatewayIdentifiesCallerByTokenOrCertificate(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartAuthCluster(t, nil, "a")
	login, err := cluster.Auth.Authenticate(cluster.User, &pb.AuthenticateRequest{
		Name:     "u",
		Password: nodetest.Password,
	})
	nodetest.NoError(t, err)
	as := cluster.RequireCertificates()
	const keyOfU = `{"key":"YQ=="}`
	const keyOnlyForRoot = `{"key":"eg=="}`

	for _, c := range []struct {
		name       string
		commonName string // of the client certificate
		header     []string
		body       string
		want       int
	}{
		{name: "root's certificate allows any key", commonName: "root", body: keyOnlyForRoot, want: http.StatusOK},
		{name: "u's certificate allows u's key", commonName: "u", body: keyOfU, want: http.StatusOK},
		{
			// Members use this header to pass on the caller of a forwarded request. The value encodes root.
			name:       "a client cannot set the caller header",
			commonName: "u",
			header:     []string{"Grpc-Metadata-Raftsman-Caller-Bin", "AAAAAAAAAAByb290"},
			body:       keyOnlyForRoot,
			want:       http.StatusForbidden,
		},
		{name: "an unknown user has no access", commonName: "unknown", body: keyOfU, want: http.StatusForbidden},
		{
			name:       "u's token overrides the certificate of an unknown user",
			commonName: "unknown",
			header:     []string{"Authorization", "Bearer " + login.Token},
			body:       keyOfU,
			want:       http.StatusOK,
		},
		{
			name:       "u's token overrides root's certificate",
			commonName: "root",
			header:     []string{"Authorization", login.Token},
			body:       keyOnlyForRoot,
			want:       http.StatusForbidden,
		},
		{
			name:       "an invalid token does not fall back to the certificate",
			commonName: "root",
			header:     []string{"Authorization", "invalid"},
			body:       keyOfU,
			want:       http.StatusUnauthorized,
		},
	} {
		client := &http.Client{Transport: &http.Transport{TLSClientConfig: as(c.commonName), DisableKeepAlives: true}}
		p := nodetest.Fetch(t, client, "https://"+cluster.Member("a").ClientAddress()+"/v3/kv/put", c.body, c.header...)
		if p.Code != c.want {
			t.Errorf("%s: status of the put = %d (%s), want %d", c.name, p.Code, p.Text, c.want)
		}
	}
}

// watchA creates a watcher for the key "a".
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

// expect reads a message, and checks that it contains want.
func (s testSocket) expect(want string) {
	s.t.Helper()
	if _, text, err := s.ReadMessage(); !strings.Contains(string(text), want) {
		s.t.Fatalf("got %s, %v; want %s", text, err, want)
	}
}

func TestWebSocketWatch(t *testing.T) {
	t.Parallel()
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
		t.Errorf("read after the member stopped: error = %v, want CloseGoingAway", err)
	}
}

func TestWebSocketAuthenticatesCallers(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartAuthCluster(t, nil, "a")
	credentials := &pb.AuthenticateRequest{Name: "u", Password: nodetest.Password}
	login, err := cluster.Auth.Authenticate(cluster.User, credentials)
	nodetest.NoError(t, err)

	anonymous := openSocket(t, cluster.Cluster, "/v3/watch", nil)
	anonymous.send(watchA)
	anonymous.expect("user name is empty")

	// Each of the ways to pass a token identifies user u: the error is "permission denied", not "user name is empty".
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
		t.Errorf("handshake from another site = %v, %v; want status 403", response, err)
	}
}

// A WebSocket message counts against the request memory only while it is arriving. All messages of a connection
// together may therefore exceed the size limit of a single message.
func TestWebSocketChargesOnlyUnfinishedMessages(t *testing.T) {
	t.Parallel()
	const messageBytes = 1 << 20

	cluster := nodetest.StartCluster(t, nil, "a")
	awaitMemory := func(what string, accept func(bytes float64) bool) {
		nodetest.Eventually(t, what, func() error {
			if bytes := cluster.Metric("a", "raftsman_request_memory_bytes"); !accept(bytes) {
				return fmt.Errorf("request memory = %v bytes, with messages of %d bytes", bytes, messageBytes)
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
