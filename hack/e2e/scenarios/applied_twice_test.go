package scenarios

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	api "raftsman.dev/api/v1beta1"
)

// appliedTwice applies one manifest twice against one bucket. The second cluster waits while the first one is alive,
// although that is idle, and restores its data once it is gone.
func (s *suite) appliedTwice(t *testing.T) {
	s.objectStore(t)
	first, second := s.inNamespace(t, "applied-first", name), s.inNamespace(t, "applied-second", name)
	install := func(c cluster) {
		const spec = "{replicas: 1, backup: {archive: {interval: 1s}, target: " + s3Target + "}}"
		c.runDocs(t, docCredentials)
		c.apply(t, fmt.Sprintf(fresh, c.namespace, c.name, spec))
	}

	install(first)
	first.awaitReady(t, 1)
	first.archiveToDirectoryOf(t, second)
	first.putWhilePaused(t, "before-the-second")

	install(second)
	second.awaitCondition(t, api.ConditionReady, api.ReasonBackupTargetInUse, "set a different prefix")
	first.putWhilePaused(t, "while-it-waits")

	s.kubectl(t, "delete", "namespace", first.namespace, "--timeout=3m")
	second.awaitReady(t, 1)
	second.checkKeys(t, "before-the-second", "while-it-waits")
	second.awaitCondition(t, api.ConditionArchiving, api.ReasonChangesArchived, "")
}

// archiveToDirectoryOf makes a cluster of one member archive to the directory of another cluster, as it would if both
// had the same namespace in two Kubernetes clusters. It pauses the cluster, so that the operator keeps the change.
func (c cluster) archiveToDirectoryOf(t *testing.T, other cluster) {
	t.Helper()
	c.patchSpec(t, "{paused: true}")
	c.awaitState(t, "the operator has seen the pause", func(live *api.RaftCluster) error {
		if live.Status.ObservedGeneration != live.Generation {
			return fmt.Errorf("it has observed generation %d", live.Status.ObservedGeneration)
		}
		return nil
	})

	const argsPath = "/spec/template/spec/containers/0/args"
	set := "statefulset/" + c.name
	args := c.kubectl(t, "get", "-n", c.namespace, set, "-o", "jsonpath={.spec.template.spec.containers[0].args}")
	changed := strings.Replace(args, "s3://backups/"+c.namespace+"/", "s3://backups/"+other.namespace+"/", 1)
	if changed == args {
		t.Fatalf("the member's arguments lack the archive's directory: %s", args)
	}
	patch := fmt.Sprintf(`[{"op": "replace", "path": %q, "value": %s}]`, argsPath, changed)
	generation := c.kubectl(t, "patch", "-n", c.namespace, set, "--type=json", "-p", patch,
		"-o", "jsonpath={.metadata.generation}")
	c.kubectl(t, "wait", "-n", c.namespace, set, "--for=jsonpath={.status.observedGeneration}="+generation)

	c.kubectl(t, "delete", "-n", c.namespace, "pod/"+c.pod(0).Name)
	c.until(t, "the member serves again", func(ctx context.Context) error { return c.checkServing(ctx, 1) })
}

// putWhilePaused is putArchived for the cluster of archiveToDirectoryOf. Its Service may have no endpoint yet, and its
// condition Archiving is unknown, because the Pod differs from the spec.
func (c cluster) putWhilePaused(t *testing.T, key string) {
	t.Helper()
	c.client(t)
	c.until(t, "the put of "+key+" succeeds", func(ctx context.Context) error {
		_, err := c.etcdctl(ctx, c.service(), "put", key, "1")
		return err
	})

	written := time.Now()
	c.until(t, key+" is archived", func(ctx context.Context) error {
		leader, err := c.findLeader(ctx)
		if a := leader.Archive; err == nil && (a == nil || a.NeedsBackup || !a.Until.After(written)) {
			return fmt.Errorf("the leader reports %+v", a)
		}
		return err
	})
}
