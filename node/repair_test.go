package node

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/store/kv"
)

// hasQuarantinedStore reports whether a member's data directory holds a quarantined store.
func (b *testCluster) hasQuarantinedStore(name string) bool {
	_, err := os.Stat(filepath.Join(b.configs[name].DataDir, "aside-store"))
	return err == nil
}

// readyz returns the response to a readiness probe.
func (b *testCluster) readyz(name string) (int, string) {
	b.t.Helper()
	resp, err := http.Get("http://" + b.configs[name].ListenMetrics + "/readyz")
	if err != nil {
		b.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		b.t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

// awaitRebuilt waits until members have rebuilt their stores and deleted the quarantined ones.
func (b *testCluster) awaitRebuilt(names ...string) {
	b.t.Helper()
	for _, name := range names {
		b.wait("a new store of "+name, func() error {
			if s := b.status(name); s.Rebuilding || !s.Ready || b.hasQuarantinedStore(name) {
				return fmt.Errorf("rebuilding %v, ready %v, applied %d of %d, quarantined store %v", s.Rebuilding, s.Ready, s.Applied, s.Commit, b.hasQuarantinedStore(name))
			}
			return nil
		})
	}
	b.awaitEqual()
}

// TestStoresAreRebuilt: the stores of two of three members are damaged. The members quarantine them and are not
// ready. Once the third member starts, they get its state.
func TestStoresAreRebuilt(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(func(c *Config) { c.KeepEntries = 10 }, "a", "b", "c")
	client := pb.NewKVClient(b.dial("a"))
	for i := range 120 {
		put(t, client, fmt.Sprint("k", i), "v")
	}
	for _, name := range []string{"b", "c"} {
		b.wait("a compaction of the log of "+name, func() error {
			if s := b.status(name); s.First == 1 {
				return fmt.Errorf("the log still holds all entries from 1 to %d", s.Last)
			}
			return nil
		})
	}
	for _, name := range []string{"a", "b", "c"} {
		b.stop(name)
	}
	for _, name := range []string{"b", "c"} {
		current := filepath.Join(b.configs[name].DataDir, "store", "current")
		if err := os.WriteFile(current, []byte("gen-0000000000000001 00000000\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		b.start(b.configs[name])
	}
	for _, name := range []string{"b", "c"} {
		s := b.status(name)
		if !s.Rebuilding || s.Ready || s.Applied != 0 || !b.hasQuarantinedStore(name) {
			t.Errorf("%s: rebuilding %v, ready %v, applied %d, quarantined store %v; want it to wait for a snapshot", name, s.Rebuilding, s.Ready, s.Applied, b.hasQuarantinedStore(name))
		}
		if code, text := b.readyz(name); code != http.StatusServiceUnavailable || !strings.Contains(text, "rebuilt") {
			t.Errorf("/readyz of %s: %d, %s", name, code, text)
		}
	}
	b.start(b.configs["a"])
	b.awaitRebuilt("b", "c")
	for _, name := range []string{"b", "c"} {
		if s := b.status(name); s.Snapshots == 0 {
			t.Errorf("%s has rebuilt its store without a snapshot", name)
		}
	}
	if got := get(t, pb.NewKVClient(b.dial("b")), "k7"); got != "v" {
		t.Errorf("k7 is %q on a member whose store was rebuilt", got)
	}
}

// TestDamageFoundWhileRunning: if a member finds damage in its store while it runs, it marks the store as damaged and
// stops with an error. The next start rebuilds the store, here from the member's own log.
func TestDamageFoundWhileRunning(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(nil, "a", "b", "c")
	put(t, pb.NewKVClient(b.dial("a")), "k", "v")
	m := b.members["b"]
	m.storageFailed(fmt.Errorf("table 7: %w", kv.ErrCorrupt))
	select {
	case err := <-m.Failed():
		if !strings.Contains(err.Error(), "table 7") || !strings.Contains(err.Error(), "next start") {
			t.Errorf("the error does not say what is damaged and what the next start does: %v", err)
		}
	case <-time.After(testTimeout):
		t.Fatal("the member does not stop although its store is damaged")
	}
	b.stop("b")
	b.start(b.configs["b"])
	b.awaitRebuilt("b")
	if got := get(t, pb.NewKVClient(b.dial("b")), "k"); got != "v" {
		t.Errorf("k is %q on a member whose store was rebuilt", got)
	}
}

// corruptEntries flips a bit in every entry of a stopped member's log that contains the text.
func (b *testCluster) corruptEntries(name, text string) {
	b.t.Helper()
	files, err := filepath.Glob(filepath.Join(b.configs[name].DataDir, "log", "*.log"))
	if err != nil || len(files) == 0 {
		b.t.Fatalf("no segments: %v", err)
	}
	found := 0
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			b.t.Fatal(err)
		}
		for at := bytes.Index(content, []byte(text)); at >= 0; at = bytes.Index(content, []byte(text)) {
			content[at] ^= 1
			found++
		}
		if err := os.WriteFile(file, content, 0o600); err != nil {
			b.t.Fatal(err)
		}
	}
	if found == 0 {
		b.t.Fatalf("the log of %s does not hold %q", name, text)
	}
}

// stopTogether stops members so that all their logs end at the same entry. It stops the leader last, so that there is
// no election meanwhile. Otherwise a member whose log begins after its damage might be elected, while others lack
// earlier entries.
func (b *testCluster) stopTogether(names ...string) {
	b.t.Helper()
	leader := b.leader()
	for _, name := range names {
		if name != leader {
			b.stop(name)
		}
	}
	b.stop(leader)
}

// TestLostEntriesAreRepaired: two of three members have lost different entries of their logs, and their stores do not hold them
// either. They recover the entries from the logs of other members. A damaged entry that the store holds need not be recovered.
func TestLostEntriesAreRepaired(t *testing.T) {
	b := newTestCluster(t)
	b.bootstrap(nil, "a", "b", "c")
	client := pb.NewKVClient(b.dial("a"))
	for i := range 60 {
		put(t, client, fmt.Sprintf("key-%03d", i), "v")
	}
	b.awaitEqual()
	b.stopTogether("a", "b", "c")
	for name, key := range map[string]string{"a": "key-010", "b": "key-020", "c": "key-030"} {
		b.corruptEntries(name, key)
		if name == "c" {
			continue
		}
		if err := os.RemoveAll(filepath.Join(b.configs[name].DataDir, "store")); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"a", "b", "c"} {
		b.start(b.configs[name])
	}
	b.awaitRebuilt("a", "b", "c")
	for name, wantRepaired := range map[string]bool{"a": true, "b": true, "c": false} {
		s := b.status(name)
		if s.Repaired > 0 != wantRepaired || s.Lost != 0 || s.Snapshots != 0 { // all entries of a damaged write are lost, so the number varies
			t.Errorf("%s: %d entries repaired, %d lost, %d snapshots; want some repaired: %v", name, s.Repaired, s.Lost, s.Snapshots, wantRepaired)
		}
		resp, err := http.Get("http://" + b.configs[name].ListenMetrics + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(resp.Body)
		if resp.Body.Close(); err != nil {
			t.Fatal(err)
		}
		if line := fmt.Sprintf("\nraftsman_repaired_entries_total %d\n", s.Repaired); !strings.Contains(string(text), line) {
			t.Errorf("%s: the metrics do not contain %q", name, line)
		}
	}
	for _, key := range []string{"key-010", "key-020", "key-030"} {
		if got := get(t, pb.NewKVClient(b.dial("b")), key); got != "v" {
			t.Errorf("%s is %q after the repair", key, got)
		}
	}
}
