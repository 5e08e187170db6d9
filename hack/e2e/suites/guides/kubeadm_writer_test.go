package guides

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"raftsman.dev/hack/e2e/lib/members"
)

const (
	writeInterval = 200 * time.Millisecond
	writeTimeout  = 5 * time.Second

	// pauseLimit bounds the time between two acknowledged writes. After so long, the controller manager and the
	// scheduler give up their leadership.
	pauseLimit = 10 * time.Second
)

// writer creates ConfigMaps through the API server of one node. Each ConfigMap contains its own name.
type writer struct {
	node     node
	client   http.Client
	cancel   func()
	running  sync.WaitGroup
	progress atomic.Int64 // the number of acknowledged writes

	// These fields belong to the goroutine until it has ended.
	written      []string
	failures     []error
	longestPause time.Duration
}

// startWriter returns after the first acknowledged write.
func startWriter(n node) *writer {
	// The test cannot reach the sandbox's network, but it can reach its files.
	const socket = "/run/api.sock"
	n.run("setsid --fork " + n.kubectl("proxy --unix-socket "+socket) + " &> /var/log/proxy.log")
	n.await("cat /var/log/proxy.log", "Starting to serve")

	ctx, cancel := context.WithCancel(n.t.Context())
	w := &writer{node: n, cancel: cancel}
	w.client.Timeout = writeTimeout
	w.client.Transport = &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", n.path(socket))
		},
	}

	w.running.Go(func() { w.run(ctx) })
	w.awaitWrite()
	return w
}

func (w *writer) run(ctx context.Context) {
	next := time.Tick(writeInterval)
	var last time.Time

	for i := 0; ctx.Err() == nil; i++ {
		name := fmt.Sprintf("%s-%d", w.node.name, i)
		if err := w.create(context.WithoutCancel(ctx), name); err != nil {
			w.failures = append(w.failures, err)
		} else {
			if !last.IsZero() {
				w.longestPause = max(w.longestPause, time.Since(last))
			}
			last = time.Now()
			w.written = append(w.written, name)
			w.progress.Add(1)
		}
		<-next
	}
}

func (w *writer) create(ctx context.Context, name string) error {
	const url = "http://localhost/api/v1/namespaces/default/configmaps"
	object := fmt.Sprintf(`{"metadata": {"name": %q}, "data": {"name": %[1]q}}`, name)
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(object))
	if err != nil {
		return err
	}

	response, err := w.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusCreated {
		return fmt.Errorf("%s: %s", response.Status, body)
	}
	return err
}

// awaitWrite waits for one more acknowledged write, which also ends a pause that would otherwise not be measured.
func (w *writer) awaitWrite() {
	before := w.progress.Load()
	members.Wait{Limit: waitLimit}.Require(w.node.t, "a write succeeds on node "+w.node.name,
		members.Holds(func() bool { return w.progress.Load() > before }))
}

// stop returns the names of the acknowledged writes. The test fails if they have paused for longer than limit.
func (w *writer) stop(limit time.Duration) []string {
	w.cancel()
	w.running.Wait()

	t := w.node.t
	t.Logf("node %s: %d writes acknowledged, %d failed, longest pause %v",
		w.node.name, len(w.written), len(w.failures), w.longestPause.Round(time.Millisecond))
	if len(w.failures) > 0 {
		t.Logf("the first failure: %v", w.failures[0])
	}
	if w.longestPause > limit {
		t.Errorf("the writes on node %s have paused for more than %v", w.node.name, limit)
	}
	return w.written
}

// requireWrites requires that the API server of each node has these ConfigMaps, with their contents.
func requireWrites(nodes []node, written []string) {
	const list = "get configmaps --output jsonpath='{range .items[*]}{.metadata.name}={.data.name} {end}'"

	for _, n := range nodes {
		found := strings.Fields(n.run(n.kubectl(list)))
		for _, name := range written {
			if !slices.Contains(found, name+"="+name) {
				n.t.Fatalf("node %s has lost the acknowledged ConfigMap %s", n.name, name)
			}
		}
	}
}
