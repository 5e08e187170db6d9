package page

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestPluginPage tests the page of `kubectl raft ui`. It needs Kubernetes, so the end-to-end scenario "plugin commands"
// runs it, for three members named shop-N on one node. The scenario passes the page's URL, and the kubectl command line
// that selects the cluster's namespace.
func TestPluginPage(t *testing.T) {
	url, kubectl := os.Getenv("RAFTSMAN_PAGE_URL"), strings.Fields(os.Getenv("RAFTSMAN_PAGE_KUBECTL"))
	if url == "" {
		t.Skip("needs Kubernetes: run make test-e2e RUN=plugin.commands")
	}
	b := openBrowser(t, url)

	const healthy = `^The cluster is serving, and can survive the failure of 1 member\. ` +
		`It cannot survive the loss of node node-\d\.`
	b.await("#verdict", healthy)
	old := b.await("#figures", `^Leader (shop-\d)`)[1]
	b.await(rowOf(old), `node-\d`)
	b.checkAccessibility("healthy")

	// Unlike the page of `raftsman local`, this page must not be able to change the cluster.
	if text := b.text("#members"); strings.Contains(text, "Kill") || strings.Contains(text, "Remove") {
		t.Errorf("the members are %q, want no buttons", text)
	}

	deletion := exec.CommandContext(t.Context(), kubectl[0], append(kubectl[1:], "delete", "pod", old)...)
	if out, err := deletion.CombinedOutput(); err != nil {
		t.Fatalf("delete the leader's Pod: %v\n%s", err, out)
	}

	// The page must reach the new Pod by itself.
	b.await("#figures", `^Leader shop-[^`+strings.TrimPrefix(old, "shop-")+`]`)
	b.await("#election", old)
	b.await("#verdict", healthy)
	b.checkAccessibility("after a failover")
}
