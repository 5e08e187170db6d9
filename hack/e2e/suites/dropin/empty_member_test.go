//go:build linux

package dropin

import (
	"context"
	"net/http"
	"syscall"
	"testing"
)

func TestEmptyFirstMemberBesideEtcd(t *testing.T) {
	begin(t)
	requireEmptyFirstMemberWaits(newCluster(t, 3), etcd)
}

// TestEarlierEmptyFirstMemberWithTLS has an etcd that offers only TLS 1.2.
func TestEarlierEmptyFirstMemberWithTLS(t *testing.T) {
	begin(t)

	for _, program := range []string{etcd34, etcd} {
		t.Run(program, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 3)
			c.enableTLS()
			requireEmptyFirstMemberWaits(c, program)
		})
	}
}

// requireEmptyFirstMemberWaits starts Raftsman on an empty directory while the other members still run etcd. As with
// kubeadm, the member lists only itself, so its own settings would let it create an empty cluster.
func requireEmptyFirstMemberWaits(c *cluster, program string) {
	c.start(program)
	c.write()

	first := c.members[0]
	first.stop(syscall.SIGTERM)
	first.remove(".")
	first.listed = c.members[:1]
	first.start(raftsman)
	first.awaitOutput(`"ERROR"`, "an etcd cluster has a member at the address of an empty member")

	// All members are down for a moment when etcd is replaced.
	for _, m := range c.members[1:] {
		m.stop(syscall.SIGTERM)
	}
	requireNoWrites(first)

	// The user may have given up the etcd cluster.
	first.stop(syscall.SIGTERM)
	first.start(raftsman)
	first.put("in a new cluster")
}

// TestProbeOfThePeerPort: an HTTP request that is not one of etcd's Raft messages does not prevent a new cluster.
func TestProbeOfThePeerPort(t *testing.T) {
	begin(t)
	c := newCluster(t, 1)
	only := c.members[0]
	only.start(raftsman)

	c.await("the member serves", func(ctx context.Context) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, only.peerURL()+"/version", nil)
		if err != nil {
			return err
		}
		if response, err := http.DefaultClient.Do(request); err == nil {
			response.Body.Close()
		}
		return only.serves(ctx)
	})
}
