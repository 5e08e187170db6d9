package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/nodetest"
)

// envPanic is the environment variable that identifies a child process of TestPanicEndsProcess.
const envPanic = "RAFTSMAN_TEST_PANIC"

// brokenMetric panics in every scrape: either in Collect, where Prometheus' registry recovers panics, or in Write,
// which runs on the HTTP handler's goroutine.
type brokenMetric struct {
	prometheus.Gauge
	inCollect bool
	value     any
}

func (m brokenMetric) Collect(out chan<- prometheus.Metric) {
	if m.inCollect {
		panic(m.value)
	}
	out <- m
}

func (m brokenMetric) Write(*dto.Metric) error { panic(m.value) }

// startWithHTTP2 starts member a with TLS, which HTTP/2 needs, and returns an HTTP client for each protocol version.
func startWithHTTP2(t *testing.T) (*nodetest.Cluster, map[string]*http.Client) {
	cluster := nodetest.NewCluster(t)
	ca := nodetest.NewAuthority(t, "ca")
	cert, key := ca.SignLoopback("a")
	cluster.BootstrapWithTLS("a", cluster.WriteTLSFiles("a", cert, key, ca), ca.Client(ca))

	clients := map[string]*http.Client{}
	for _, protocol := range []string{"HTTP/1.1", "HTTP/2.0"} {
		// A client that offers only HTTP/2 would reach the gRPC server.
		transport := &http.Transport{TLSClientConfig: ca.Client(ca), ForceAttemptHTTP2: protocol == "HTTP/2.0"}
		t.Cleanup(transport.CloseIdleConnections)
		clients[protocol] = &http.Client{Transport: transport}
	}
	return cluster, clients
}

// A panic must end the process, although net/http and Prometheus recover panics by default. The admin port needs no
// case of its own, because it uses the same kind of server as the metrics port.
func TestPanicEndsProcess(t *testing.T) {
	t.Parallel()
	const panicExitCode = 2 // of the Go runtime
	clientPort, metricsPort := (*nodetest.Member).ClientAddress, (*nodetest.Member).MetricsAddress

	for _, test := range []struct {
		name     string
		address  func(*nodetest.Member) string
		protocol string
		metric   brokenMetric
		exitCode int
	}{
		{"collector", metricsPort, "HTTP/1.1", brokenMetric{value: "broken", inCollect: true}, panicExitCode},
		{"metrics port", metricsPort, "HTTP/1.1", brokenMetric{value: "broken"}, panicExitCode},
		{"client port", clientPort, "HTTP/1.1", brokenMetric{value: "broken"}, panicExitCode},
		{"client port with HTTP2", clientPort, "HTTP/2.0", brokenMetric{value: "broken"}, panicExitCode},

		// ErrAbortHandler is not a bug, but the way in which a handler asks net/http to abort a response.
		{"aborted request", clientPort, "HTTP/1.1", brokenMetric{value: http.ErrAbortHandler}, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			if os.Getenv(envPanic) == "" {
				checkExitOfChild(t, test.exitCode)
				return
			}

			// The rest runs in the child process.
			cluster, clients := startWithHTTP2(t)
			test.metric.Gauge = prometheus.NewGauge(prometheus.GaugeOpts{Name: "broken"})
			cluster.Member("a").Metrics.RegisterCollector(test.metric)

			url := "https://" + test.address(cluster.Member("a"))
			if page := nodetest.Fetch(t, clients[test.protocol], url+"/livez", ""); page.Proto != test.protocol {
				t.Fatalf("protocol = %s, want %s", page.Proto, test.protocol)
			}
			if _, err := clients[test.protocol].Get(url + "/metrics"); err == nil {
				t.Error("the scrape got a response, want an error")
			}
		})
	}
}

// checkExitOfChild runs the test t in a child process, and checks its exit code. If want is not 0, the child must print
// the stack trace of a brokenMetric.
func checkExitOfChild(t *testing.T, want int) {
	child := exec.CommandContext(nodetest.Context(t), os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), envPanic+"=1", "TMPDIR="+t.TempDir())
	out, err := child.CombinedOutput()

	hasTrace := strings.Contains(string(out), "panic: broken") && strings.Contains(string(out), ".brokenMetric.")
	if child.ProcessState.ExitCode() != want {
		t.Errorf("the process ended with %v, want exit code %d:\n%s", err, want, out)
	}
	if wantTrace := want != 0; hasTrace != wantTrace {
		t.Errorf("the output has the stack trace = %t, want %t:\n%s", hasTrace, wantTrace, out)
	}
}

// The building blocks of malformed requests, separated by white space.
const (
	oddPaths = `/metrics /health /readyz /livez/serializable_read /version /v3/ /v3/: /v3/kv/:put /v3/kv%2Fput
		/v3beta/ /v3beta/watch /v3beta/kv/%70ut /v3/kv/put /v3/kv/range /v3/kv/txn /v3/watch /v3/watch: /v3/%77atch
		/v3/lease/keepalive /v3/lease/grant /v3/maintenance/snapshot /v3/auth/authenticate /v3/election/observe
		/v3/election/proclaim /v3/lock/unlock /etcdserverpb.KV/Range /etcdserverpb.Watch/Watch /x /%ff //`
	oddAdminPaths = `/v1/status /v1/activity /v1/form /v1/change /v1/transfer /v1/open /v1/finalize /v1/access
		/v1/migrate /v1/%ff /metrics`
	oddQueries = `a hash=1 quorum=1 trace=1 after=1-99999999999-1 after=%ff exclude&verbose name[]=%ff %;`
	oddHeaders = `Content-Type:application/grpc Content-Type:application/grpc+x Content-Type:; Accept:*/*;q=x;;
		Content-Type:application/x-www-form-urlencoded X-HTTP-Method-Override:GET Accept:/ TE:trailers Origin:%
		Grpc-Timeout:1n Grpc-Timeout:S Grpc-Timeout:-1H Grpc-Encoding:gzip Grpc-Metadata-:x Grpc-Metadata-A-Bin:=
		Grpc-Metadata-Token:é Authorization:.. Expect:100-continue Sec-WebSocket-Protocol:Bearer Cookie:token=
		Accept:application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=text;escaping=x
		Accept:application/openmetrics-text;version=2.0.0 Accept:text/plain;version=9;escaping=dots
		Connection:upgrade|Upgrade:websocket|Sec-WebSocket-Version:13|Sec-WebSocket-Key:AAAAAAAAAAAAAAAAAAAAAA==`
	oddFields = `key name ID success compare create_request leader index addLearners promote remove to version users
		source memberID`
	oddValues = `null "" "YQ==" -1 1 1e99 {} [] [null] [{}] [""] [{"name":"u","permissions":[null]}] }{ "`
)

// No HTTP request may cause a panic, which would end the test process.
func TestMalformedHTTPRequestsCauseNoPanic(t *testing.T) {
	t.Parallel()
	cluster, clients := startWithHTTP2(t)
	cluster.Manage("a") // enables all routes of the admin port
	member := cluster.Member("a")
	clusterID := cluster.Status("a").ClusterID

	ports := []struct{ protocol, url, paths string }{
		{"HTTP/1.1", "https://" + member.ClientAddress(), oddPaths},
		{"HTTP/2.0", "https://" + member.ClientAddress(), oddPaths},
		{"HTTP/1.1", "https://" + member.MetricsAddress(), oddAdminPaths},
		{"HTTP/1.1", "http://" + member.AdminAddress(), oddAdminPaths},
	}

	for seed := range seeds.Count(4000) {
		port := ports[seed%len(ports)]
		request := oddRequest(t, rand.New(rand.NewPCG(uint64(seed), 0)), port.url, port.paths, clusterID)

		// Any response is fine, and so is no response, because some requests wait for an event.
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		if response, err := clients[port.protocol].Do(request.WithContext(ctx)); err == nil {
			response.Body.Close()
		}
		cancel()
	}

	cluster.AwaitReady("a")
}

func oddRequest(t *testing.T, random *rand.Rand, url, paths, clusterID string) *http.Request {
	pick := func(list string) string {
		words := strings.Fields(list)
		return words[random.IntN(len(words))]
	}

	body := fmt.Sprintf(`{"clusterID":%q,%q:%s}`, clusterID, pick(oddFields), pick(oddValues))
	if random.IntN(4) == 0 {
		body = pick(oddValues + " \x00\x00\x00\x00\x00 \x01\xff\xff\xff\xff") // adds two gRPC message prefixes
	}

	method := pick("POST POST POST POST GET GET HEAD OPTIONS")
	request, err := http.NewRequest(method, url+pick(paths)+"?"+pick(oddQueries), strings.NewReader(body))
	nodetest.NoError(t, err)

	for range random.IntN(4) {
		for header := range strings.SplitSeq(pick(oddHeaders), "|") {
			name, value, _ := strings.Cut(header, ":")
			request.Header.Add(name, value)
		}
	}
	return request
}
