//go:build integration

package integration

import (
	"fmt"
	"strings"
	"testing"

	api "raftsman.dev/api/v1beta1"
)

// age cannot encrypt to classic and post-quantum keys together, so the API server rejects the mix. A RaftCluster that
// was stored with it can still be changed, and the operator can still write its status.
func TestMixedRecipients(t *testing.T) {
	classic, other := "age1"+strings.Repeat("q", 58), "age1"+strings.Repeat("z", 58)
	postQuantum := "age1pq1" + strings.Repeat("q", 1952)
	spec := func(recipients ...string) string {
		return fmt.Sprintf("{replicas: 1, backup: {target: %s, encryption: {recipients: [%s]}}}",
			bucketOne, strings.Join(recipients, ", "))
	}

	c := newCluster(t, spec(postQuantum, postQuantum+"z"))
	for _, mixed := range []string{spec(classic, postQuantum), spec(postQuantum, classic)} {
		if err := c.apply(t.Context(), mixed); err == nil || !strings.Contains(err.Error(), "use only one kind") {
			t.Errorf("mixed recipients: error = %.300v, want \"use only one kind\"", err)
		}
	}

	c.setSpec(t, spec(classic, other))
	c.rewriteStored(t, other, postQuantum)
	c.kubectl(t, "patch", "raft/demo", "--type=merge", "-p",
		`{"spec": {"backup": {"encryption": {"identitySecretName": "keys"}}}}`)
	c.runOperator(t)
	c.waitFor(t, "observed", func(r *api.RaftCluster) bool { return r.Status.ObservedGeneration == r.Generation })
}
