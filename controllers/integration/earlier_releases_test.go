//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"maps"
	"path"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers"
)

// These tests cover what the operator finds after its own upgrade: objects that were stored under earlier CRDs, members
// that are too old, and volumes that the new image cannot open.

// rewriteStored replaces text in the RaftCluster directly in the API server's store, which yields an object that only
// an earlier CRD has accepted. No operator may be running.
func (c *cluster) rewriteStored(t *testing.T, text, replacement string) {
	t.Helper()
	store, err := clientv3.New(clientv3.Config{Endpoints: []string{c.suite.plane.etcd}})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()

	before := c.get(t).ResourceVersion
	key := path.Join("/registry", api.Group, "raftclusters", c.namespace, c.name)
	stored, err := store.Get(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	if len(stored.Kvs) != 1 || !bytes.Contains(stored.Kvs[0].Value, []byte(text)) {
		t.Fatalf("%s = %s, want it to contain %s", key, stored.Kvs, text)
	}

	rewritten := strings.ReplaceAll(string(stored.Kvs[0].Value), text, replacement)
	if _, err := store.Put(t.Context(), key, rewritten); err != nil {
		t.Fatal(err)
	}
	c.waitFor(t, "rewritten", func(r *api.RaftCluster) bool { return r.ResourceVersion != before })
}

// refuseData makes the members in the named Pods exit with the given error. The returned function ends that.
func (c *cluster) refuseData(refusal string, pods ...string) (accept func()) {
	var disks []*disk
	c.suite.sim.withGroup(c.namespace, func(_ *group, members map[string]*process) {
		for _, name := range pods {
			members[name].member.disk.refusal = refusal
			disks = append(disks, members[name].member.disk)
		}
	})

	return func() {
		c.suite.sim.mu.Lock()
		defer c.suite.sim.mu.Unlock()
		for _, d := range disks {
			d.refusal = ""
		}
	}
}

// Commit 3669cae2 stored lastKnownState.boot, and no incarnation. Such a status stays valid, and the operator keeps
// the log positions, which are the evidence for a recovery.
func TestStatusWithoutIncarnationStaysValid(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	op := c.runOperator(t)
	c.waitReady(t)
	accept := c.refuseData("unsupported format", "demo-0", "demo-1")
	known := c.waitFor(t, "the last known state of demo-0", func(r *api.RaftCluster) bool {
		last := r.Status.Members[0].LastKnownState
		return last != nil && last.LastSeenTime != nil
	}).Status.Members[0].LastKnownState
	if err := op.crash(); err != nil {
		t.Fatal(err)
	}
	c.rewriteStored(t, `"incarnation":`, `"boot":`)

	// The API server excuses only invalid values that an update leaves unchanged, so change the invalid one.
	change := `[{"op": "replace", "path": "/status/members/0/lastKnownState/term", "value": 77}]`
	patch := client.RawPatch(types.JSONPatchType, []byte(change))
	if err := c.suite.api.Status().Patch(t.Context(), c.get(t), patch); err != nil {
		t.Fatalf("update of the stored status: %v", err)
	}

	c.setSpec(t, "{replicas: 3, progressDeadline: 20m}")
	c.runOperator(t)
	r := c.waitFor(t, "observed", func(r *api.RaftCluster) bool { return r.Status.ObservedGeneration == r.Generation })
	checkEqual(t, "LastIndex", r.Status.Members[0].LastKnownState.LastIndex, known.LastIndex)
	checkEqual(t, "Term", r.Status.Members[0].LastKnownState.Term, 77)

	accept()
	c.waitReady(t)
}

// Commit 3669cae2 accepted SSE-KMS on Google Cloud Storage. A cluster with that setting can still be changed, and the
// operator can still write its status.
func TestSpecFromBeforeAValidationRuleIsManaged(t *testing.T) {
	c := newCluster(t, `{replicas: 1, backup: {target: {s3: {bucket: one, endpoint: "https://s3.example",
		serverSideEncryption: {algorithm: "aws:kms"}}}}}`)
	c.rewriteStored(t, "s3.example", "storage.googleapis.com")

	c.kubectl(t, "patch", "raft/demo", "--type=merge", "-p", `{"spec": {"replicas": 3}}`)
	c.runOperator(t)
	c.waitJob(t, "demo-restore") // a new cluster first looks for backups in its target
	c.waitFor(t, "observed", func(r *api.RaftCluster) bool { return r.Status.ObservedGeneration == r.Generation })
}

// The status quotes a member that cannot open its data, with and without a quorum, and the member keeps its volume.
func TestRefusedDataIsQuotedAndKept(t *testing.T) {
	const refusal = "the log has format 2"
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	before := c.suite.sim.memberIDs(c.namespace)

	acceptFirst := c.refuseData(refusal, "demo-1")
	c.waitNotReady(t, api.ReasonDataRefused, "demo-1 cannot open its data: "+refusal)

	acceptSecond := c.refuseData(refusal, "demo-2")
	r := c.waitFor(t, "unavailable", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionAvailable).Reason == api.ReasonDataRefused
	})
	checkEqual(t, "Available", condition(r, api.ConditionAvailable).Status, metav1.ConditionFalse)
	checkEqual(t, "Reason", r.Status.Reason, api.ReasonDataRefused)
	c.waitEventMessage(t, api.EventQuorumLost, refusal)

	acceptFirst()
	acceptSecond()
	c.waitReady(t)
	if after := c.suite.sim.memberIDs(c.namespace); !maps.Equal(after, before) {
		t.Errorf("member IDs = %v, want the original members %v", after, before)
	}
}

// The operator changes no object of a cluster that is two minor versions behind, and the previous operator can take
// over again.
func TestTooOldClusterIsLeftUntouched(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	op := c.runOperator(t)
	c.waitImage(t, image)
	if err := op.stop(); err != nil {
		t.Fatal(err)
	}
	versions := func() map[string]string {
		secret := &corev1.Secret{}
		key := client.ObjectKey{Namespace: c.namespace, Name: "demo-member"}
		if err := c.suite.api.Get(t.Context(), key, secret); err != nil {
			t.Fatal(err)
		}
		return map[string]string{
			"Secret":      secret.ResourceVersion,
			"StatefulSet": fmt.Sprint(c.statefulSet(t).Generation),
		}
	}
	before, pods := versions(), c.podUIDs(t)

	c.setSpec(t, "{replicas: 5, anonymousMetrics: true}")
	op = c.runOperator(t, func(o *controllers.Options) {
		o.Version = "0.4.0"
		o.MemberImage = "localhost/raftsman:0.4.0"
	})
	c.waitNotReady(t, api.ReasonUnsupportedUpgradePath, "runs release 0.2.0, which is too old for the operator 0.4.0")
	r := c.waitQuiet(t)
	checkEqual(t, "Available", condition(r, api.ConditionAvailable).Status, metav1.ConditionTrue)
	checkEqual(t, "Stalled", condition(r, api.ConditionStalled).Reason, api.ReasonUnsupportedUpgradePath)
	if after := versions(); !maps.Equal(after, before) {
		t.Errorf("the objects have the versions %v, want %v", after, before)
	}
	if after := c.podUIDs(t); !maps.Equal(after, pods) {
		t.Errorf("Pods = %v, want %v", after, pods)
	}

	if err := op.stop(); err != nil {
		t.Fatal(err)
	}
	c.runOperator(t, func(o *controllers.Options) { o.Version = "0.3.0" })
	checkEqual(t, "VotingMembers under the previous operator", c.waitReady(t).Status.VotingMembers, 5)
}
