package integration

import (
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/go-logr/logr"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// The log level filters every line except those of the audit log.
func TestAuditLogIgnoresTheLogLevel(t *testing.T) {
	t.Parallel()
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	nodetest.NoError(t, err)
	t.Cleanup(func() { _ = file.Close() })
	read := func() string {
		text, err := os.ReadFile(file.Name())
		nodetest.NoError(t, err)
		return string(text)
	}

	cluster := nodetest.NewCluster(t)
	cluster.Bootstrap(func(cfg *node.Config) {
		cfg.Log = logr.FromSlogHandler(slog.NewJSONHandler(file, &slog.HandlerOptions{Level: slog.LevelError}))
	}, "a")
	m := cluster.Member("a")

	client, err := clientv3.New(clientv3.Config{Endpoints: []string{m.ClientAddress()}, Logger: zap.NewNop()})
	nodetest.NoError(t, err)
	defer client.Close()
	ctx := nodetest.Context(t)
	nodetest.Expect(t, nil)(client.Put(ctx, "a/1", "v"))
	nodetest.Expect(t, nil)(client.Put(ctx, "a/2", "v"))
	nodetest.Expect(t, nil)(client.Delete(ctx, "a/", clientv3.WithPrefix()))
	nodetest.Expect(t, nil)(client.RoleAdd(ctx, "reader"))
	for _, path := range []string{"/v1/status", "/v1/unknown"} {
		r, err := http.Get("http://" + m.AdminAddress() + path)
		nodetest.NoError(t, err)
		nodetest.NoError(t, r.Body.Close())
	}

	for _, call := range []string{"KV/DeleteRange", "Auth/RoleAdd", "GET /v1/unknown"} {
		nodetest.Eventually(t, "the log has the call "+call, func() error {
			if text := read(); !strings.Contains(text, call) {
				return fmt.Errorf("the log is %q", text)
			}
			return nil
		})
	}
	for line := range strings.Lines(read()) {
		isAudit := strings.Contains(line, `"msg":"audit"`) && !strings.Contains(line, `"level":"DEBUG`)
		if !isAudit && !strings.Contains(line, `"level":"ERROR"`) {
			t.Errorf("the log has the line %s, want only errors and audit lines of the level INFO", line)
		}
	}
}
