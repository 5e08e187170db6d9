//go:build integration

package integration

import (
	"errors"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-logr/logr/funcr"

	"raftsman.dev/node/config"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/limit"
)

// Neither a liveness probe nor systemd's start timeout may kill a member while it imports etcd's data.
func TestMemberIsAliveDuringALongImport(t *testing.T) {
	t.Parallel()
	etcd := newEtcd(t)
	etcd.start()

	// The import logs that it omits a history with a long key. The test holds it there.
	ctx, ok := nodetest.Context(t), nodetest.Expect(t, nil)
	longKey := strings.Repeat("k", limit.KeyBytes+1)
	ok(etcd.client.Put(ctx, longKey, ""))
	ok(etcd.client.Delete(ctx, longKey))
	ok(etcd.client.Defragment(ctx, etcd.endpoint())) // commits the database
	etcd.stop()

	importing, resumed := make(chan struct{}), make(chan struct{})
	g := newStaticCluster(t)
	cfg := g.configs["a"]
	cfg.DataDir = etcd.dataDir
	cfg.InitialCluster = config.Alone("a")
	cfg.Log = funcr.New(func(_, line string) {
		if strings.Contains(line, "cannot be imported with its history") {
			close(importing)
			<-resumed
		}
	}, funcr.Options{})
	g.configs["a"] = cfg

	a := g.startUnit("a")
	resume := sync.OnceFunc(func() { close(resumed) })
	defer resume()
	select {
	case <-importing:
	case <-time.After(nodetest.Timeout):
		t.Fatal("the import has not begun")
	}

	for _, address := range []string{cfg.ListenMetrics, cfg.ListenClient} {
		for path, want := range map[string]int{"/livez": http.StatusOK, "/readyz": http.StatusServiceUnavailable} {
			page := nodetest.Fetch(t, nodetest.HTTPClient(nil), nodetest.BaseURL(nil, address)+path, "")
			if page.Code != want {
				t.Errorf("%s at %s: status = %d, want %d", path, address, page.Code, want)
			}
		}
	}

	before := a.extensions.Load()
	nodetest.Eventually(t, "an extension of the start timeout", func() error {
		if a.extensions.Load() == before {
			return errors.New("there is none")
		}
		return nil
	})

	resume()
	if !a.hasStarted() {
		t.Error("the start does not end after the import")
	}
}
