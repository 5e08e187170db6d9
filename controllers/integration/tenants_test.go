//go:build integration

package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers"
)

// repeated returns a list in YAML. A %d in the element stands for its index.
func repeated(element string, count int) string {
	var all []string
	for i := range count {
		all = append(all, strings.ReplaceAll(element, "%d", fmt.Sprint(i)))
	}
	return "[" + strings.Join(all, ", ") + "]"
}

// TestHostileTenant starts an operator for all namespaces beside one with objects that are too large or cannot be
// decoded. It must serve a large spec in another namespace, and say what it refuses. Package watchcache measures the
// memory.
func TestHostileTenant(t *testing.T) {
	s := shared.suite
	hostile := &cluster{suite: s, namespace: "a-hostile", name: "large"} // the first in every list
	honest := &cluster{suite: s, namespace: "honest", name: "demo", journal: &logTail{}}
	for _, c := range []*cluster{hostile, honest} {
		if err := s.makeNamespace(t.Context(), c.namespace); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			for _, kind := range []client.Object{&api.RaftBackup{}, &api.RaftBackupSchedule{}, &api.RaftCluster{}} {
				if err := s.api.DeleteAllOf(context.Background(), kind, client.InNamespace(c.namespace)); err != nil {
					t.Error(err)
				}
			}
		})
	}

	volumes := repeated("{name: v%d, projected: {sources: "+repeated("{secret: {}}", 256)+"}}", 20)
	hostile.setSpec(t, "{paused: true, podTemplate: {spec: {volumes: "+volumes+"}}}")
	hostile.createUndecodableBackup(t)
	honest.runOperator(t, func(o *controllers.Options) { o.WatchNamespaces = nil })

	containers := repeated("{name: s%d, image: i, securityContext: {allowPrivilegeEscalation: false, "+
		"capabilities: {drop: [ALL]}}, env: "+repeated("{name: VARIABLE_%d, value: a value}", 250)+"}", 4)
	honest.setSpec(t, "{replicas: 1, podTemplate: {spec: {initContainers: "+containers+"}}}")
	honest.setKind(t, api.KindBackup, "b", "{clusterName: demo, target: "+bucketOne+"}")
	honest.waitReady(t)
	honest.waitFor(t, "the backup is reconciled", func(*api.RaftCluster) bool {
		b := &api.RaftBackup{}
		return honest.exists(t, "b", b) && len(b.Status.Conditions) > 0
	})

	hostile.waitEventMessage(t, api.ReasonInvalidSpec, "RaftBackup odd cannot be decoded")
	hostile.waitFor(t, "the refusal", func(r *api.RaftCluster) bool {
		return strings.Contains(condition(r, api.ConditionStalled).Message, "make it smaller")
	})
	hostile.setSpec(t, "{paused: true}")
	hostile.waitFor(t, "the end of the refusal", func(r *api.RaftCluster) bool {
		return r.Status.Reason != api.ReasonInvalidSpec && condition(r, api.ConditionStalled).Status == ""
	})
}

// createUndecodableBackup creates a RaftBackup with a timestamp that the API server accepts, and Go does not.
func (c *cluster) createUndecodableBackup(t *testing.T) {
	t.Helper()
	c.setKind(t, api.KindBackup, "odd", "{clusterName: demo}")

	o := &metav1.PartialObjectMetadata{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: "odd"}}
	o.SetGroupVersionKind(api.GroupVersion().WithKind(api.KindBackup))
	patch := client.RawPatch(types.MergePatchType, []byte(`{"status":{"startedAt":"2026-01-02t03:04:05z"}}`))
	if err := c.suite.api.Status().Patch(t.Context(), o, patch); err != nil {
		t.Fatal(err)
	}
}
