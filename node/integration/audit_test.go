package integration

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-logr/logr/funcr"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"raftsman.dev/node"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/nodetest"
)

// The audit log records who has deleted data. By default it has one line for each request that deletes several keys.
// With Config.AuditWrites it has a line for every write. A line never contains a value.

// auditedValue is the value of all keys in these tests.
const auditedValue = "confidential-value"

// auditedCluster is a cluster that collects the audit log lines of KV and Lease requests. Its etcd client is logged in
// as root at member a.
type auditedCluster struct {
	*nodetest.AuthCluster
	t      *testing.T
	client *clientv3.Client

	mu    sync.Mutex
	lines []string
}

// The values for the allWrites argument of startAuditedCluster.
const (
	auditAllWrites = true
	auditDeletions = false
)

func startAuditedCluster(t *testing.T, allWrites bool, names ...string) *auditedCluster {
	c := &auditedCluster{t: t}
	log := funcr.New(func(_, line string) {
		c.mu.Lock()
		defer c.mu.Unlock()
		aboutKeys := strings.Contains(line, "etcdserverpb.KV/") || strings.Contains(line, "etcdserverpb.Lease/")
		if aboutKeys && strings.Contains(line, `"msg"="audit"`) {
			c.lines = append(c.lines, line)
		}
	}, funcr.Options{})
	c.AuthCluster = nodetest.StartAuthCluster(t, func(cfg *node.Config) {
		cfg.Log = log
		cfg.AuditWrites = allWrites
	}, names...)

	var err error
	c.client, err = clientv3.New(clientv3.Config{
		Endpoints: []string{c.Member("a").ClientAddress()},
		Username:  "root",
		Password:  nodetest.Password,
		Logger:    zap.NewNop(),
	})
	nodetest.NoError(t, err)
	t.Cleanup(func() { _ = c.client.Close() })
	return c
}

// commit executes operations in one transaction, and returns its revision.
func (c *auditedCluster) commit(ops ...clientv3.Op) int64 {
	c.t.Helper()
	r, err := c.client.Txn(nodetest.Context(c.t)).Then(ops...).Commit()
	nodetest.NoError(c.t, err)
	return r.Header.Revision
}

// fill writes n keys with the prefix.
func (c *auditedCluster) fill(prefix string, n int, options ...clientv3.OpOption) {
	c.t.Helper()
	var puts []clientv3.Op
	for i := range n {
		puts = append(puts, clientv3.OpPut(fmt.Sprint(prefix, i), auditedValue, options...))
	}
	for batch := range slices.Chunk(puts, 100) {
		c.commit(batch...)
	}
}

// deletePrefix calls DeleteRange, and returns its revision.
func (c *auditedCluster) deletePrefix(prefix string) int64 {
	c.t.Helper()
	r, err := c.client.Delete(nodetest.Context(c.t), prefix, clientv3.WithPrefix(), clientv3.WithPrevKV())
	nodetest.NoError(c.t, err)
	return r.Header.Revision
}

// takeLines returns the audit lines that were logged since the previous call.
func (c *auditedCluster) takeLines() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	lines := c.lines
	c.lines = nil
	return lines
}

// requireLine waits for exactly one new audit line. The line must identify the caller, end with target and ending, and
// not contain the value of any key.
func (c *auditedCluster) requireLine(target, ending string) {
	c.t.Helper()
	var lines []string
	nodetest.Eventually(c.t, "the request is logged", func() error {
		lines = c.takeLines()
		if len(lines) == 0 {
			return fmt.Errorf("no line for %s", target)
		}
		return nil
	})

	want := fmt.Sprintf(`"target"=%q %s`, target, ending)
	if len(lines) != 1 {
		c.t.Errorf("audit lines = %q, want exactly one", lines)
	}
	checkContains(c.t, "audit line", lines[0], `"caller"="root" "remote"="127.0.0.1:`)
	if !strings.HasSuffix(lines[0], want) {
		c.t.Errorf("audit line = %s, want it to end in %s", lines[0], want)
	}
	if strings.Contains(lines[0], auditedValue) {
		c.t.Errorf("audit line = %s, want no value in it", lines[0])
	}
}

func (c *auditedCluster) requireNoLine() {
	c.t.Helper()
	if lines := c.takeLines(); len(lines) > 0 {
		c.t.Errorf("audit lines = %q, want none", lines)
	}
}

// deletedAt returns the ending of the audit line for a request that deleted that many keys at the revision.
func deletedAt(keys int, revision int64) string {
	return fmt.Sprintf(`"deleted"=%d "revision"=%d`, keys, revision)
}

func TestAuditLogsDeletionsOfSeveralKeys(t *testing.T) {
	t.Parallel()
	c := startAuditedCluster(t, auditDeletions, "a")
	ctx := nodetest.Context(t)

	// Puts, deletions of at most one key, and failed requests are not logged.
	c.fill("a/", 3)
	c.fill("one/", 1)
	c.deletePrefix("one/")
	c.deletePrefix("none/")
	_, err := c.client.Revoke(ctx, 99)
	if err == nil {
		t.Fatal("revoking an unknown lease succeeded, want an error")
	}
	c.requireNoLine()

	revision := c.deletePrefix("a/")
	c.requireLine(`delete "a/" to "a0"`, deletedAt(3, revision))

	// Single-key deletes in a transaction add up. The line lists only the operations that were executed.
	c.fill("b/", 2)
	never := []clientv3.Cmp{clientv3.Compare(clientv3.Version("none"), "=", 1)}
	skipped := []clientv3.Op{clientv3.OpDelete("skipped")}
	nested := clientv3.OpTxn(never, skipped, []clientv3.Op{clientv3.OpDelete("b/1")})
	revision = c.commit(clientv3.OpPut("put", auditedValue), clientv3.OpDelete("b/0"), nested)
	c.requireLine(`delete "b/0", delete "b/1"`, deletedAt(2, revision))

	// The line lists the largest deletion first, shortens keys to 200 bytes, and shows only five operations. The long
	// key begins with a newline, which must be escaped.
	long := "\n" + strings.Repeat("x", 1000)
	c.fill(long, 4)
	var ops []clientv3.Op
	for i := range 7 {
		ops = append(ops, clientv3.OpDelete(fmt.Sprint(i)))
	}
	revision = c.commit(append(ops, clientv3.OpDelete(long, clientv3.WithRange("\x0b")))...)
	target := fmt.Sprintf(`delete %q to "\v", delete "0", delete "1", delete "2", delete "3", and 3 more`, long[:200])
	c.requireLine(target, deletedAt(4, revision))

	// Revoking a lease counts as a deletion of its keys.
	lease, err := c.client.Grant(ctx, 600)
	nodetest.NoError(t, err)
	c.fill("l/", 5, clientv3.WithLease(lease.ID))
	revoked, err := c.client.Revoke(ctx, lease.ID)
	nodetest.NoError(t, err)
	c.requireLine(fmt.Sprintf("revoke lease %016x", lease.ID), deletedAt(5, revoked.Header.Revision))

	// Requests through the JSON gateway are logged too. The body deletes the range from "j" to "k", in base64.
	c.fill("j", 2) // one revision, followed by the revision of the deletion
	login, err := c.client.Authenticate(ctx, "root", nodetest.Password)
	nodetest.NoError(t, err)
	url := "http://" + c.Member("a").ClientAddress() + "/v3/kv/deleterange"
	nodetest.Fetch(t, http.DefaultClient, url, `{"key":"ag==","range_end":"aw=="}`, "Authorization", login.Token)
	c.requireLine(`delete "j" to "k"`, deletedAt(2, revoked.Header.Revision+2))
}

// The client gives up while the cluster has no quorum. The entry may still be committed later, so it must be logged.
func TestAuditLogsDeletionWithUnknownOutcome(t *testing.T) {
	t.Parallel()
	c := startAuditedCluster(t, auditDeletions, "a", "b")
	c.fill("a/", 3)
	c.Crash("b")

	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	if _, err := c.client.Delete(ctx, "a/", clientv3.WithPrefix()); err == nil {
		t.Fatal("Delete without a quorum succeeded, want an error")
	}
	c.requireLine(`delete "a/" to "a0"`, `"outcome"="unknown"`)
}

// A flood of small deletions hits the rate limit of the audit log, but larger deletions are still logged.
func TestSmallDeletionsHideNoLargerDeletion(t *testing.T) {
	t.Parallel()
	c := startAuditedCluster(t, auditDeletions, "a")
	c.fill("medium/", 30)
	c.fill("large/", 1000)

	began := time.Now()
	for range 3 * logging.BurstLines {
		c.fill("small/", 2)
		c.deletePrefix("small/")
	}

	// The limit allows a burst, and then one line per second.
	allowed := logging.BurstLines + int(time.Since(began).Seconds()) + 1
	if lines := len(c.takeLines()); lines < logging.BurstLines || lines > allowed {
		t.Errorf("got %d audit lines, want %d to %d", lines, logging.BurstLines, allowed)
	}

	revision := c.deletePrefix("medium/")
	c.requireLine(`delete "medium/" to "medium0"`, deletedAt(30, revision))
	revision = c.deletePrefix("large/")
	c.requireLine(`delete "large/" to "large0"`, deletedAt(1000, revision))
}

func TestAuditWritesLogsEveryWrite(t *testing.T) {
	t.Parallel()
	c := startAuditedCluster(t, auditAllWrites, "a")

	for range 2 * logging.BurstLines {
		r, err := c.client.Put(nodetest.Context(t), "k", auditedValue)
		nodetest.NoError(t, err)
		c.requireLine(`put "k"`, fmt.Sprintf(`"revision"=%d`, r.Header.Revision))
	}

	revision := c.commit(clientv3.OpPut("l", auditedValue), clientv3.OpDelete("k"))
	c.requireLine(`delete "k", put "l"`, deletedAt(1, revision))

	c.commit(clientv3.OpGet("l"))
	c.requireNoLine()
}
