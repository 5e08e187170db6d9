package scenarios

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"
)

// slowDNSCache replaces a Pod while CoreDNS caches answers for 30 s, as it does in many clusters. The others look up
// the member's name as soon as it stops, so the cache has an outdated answer for nearly all of that time.
func (s *suite) slowDNSCache(t *testing.T) {
	const limit = 20 * time.Second
	c := s.demo()
	kept := c.rememberIDs(t, 3)

	usual := s.kubectl(t, "get", "-n", "kube-system", "configmap/coredns", "-o", "jsonpath={.data.Corefile}")
	slow := strings.NewReplacer("ttl 5", "ttl 30", "cache 5", "cache 30").Replace(usual)
	if strings.Count(slow, " 30\n") != 2 {
		t.Fatalf("want a TTL and a cache of 30 s in this Corefile:\n%s", slow)
	}

	defer undo(t, func() error { return s.restartDNS(context.Background(), usual) })()
	if err := s.restartDNS(t.Context(), slow); err != nil {
		t.Fatal(err)
	}

	r := c.load(t)
	r.during(planned, "follower's Pod deleted, DNS cache of 30 s", func() {
		pod := c.pod(c.follower(t)).Name
		began := time.Now()
		c.kubectl(t, "delete", "pod", "-n", c.namespace, pod)
		c.awaitReady(t, 3)
		if took := time.Since(began); took > limit {
			t.Errorf("%s was ready again after %v, want at most %v", pod, took, limit)
		}
	})

	r.requireSteadyWrites(r.stop())
	kept()
}

// restartDNS replaces the Pod of CoreDNS with one that uses the given configuration.
func (s *suite) restartDNS(ctx context.Context, corefile string) error {
	patch, err := json.Marshal(map[string]any{"data": map[string]string{"Corefile": corefile}})
	if err != nil {
		return err
	}

	for _, args := range [][]string{
		{"patch", "-n", "kube-system", "configmap/coredns", "-p", string(patch)},
		{"delete", "-n", "kube-system", "pods", "-l", "k8s-app=kube-dns"},
		{"rollout", "status", "-n", "kube-system", "deployment/coredns", "--timeout=2m"},
	} {
		if _, err := s.k.Run(ctx, s.k.Kubectl, args...); err != nil {
			return err
		}
	}
	return nil
}
