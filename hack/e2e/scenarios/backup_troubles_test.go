package scenarios

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

// rolledBack restores the volumes of all members from copies while the cluster archives. Both histories then have the
// same revisions, and the abandoned one has the higher ones.
func (s *suite) rolledBack(t *testing.T) {
	s.objectStore(t)
	c := s.inNamespace(t, "rolled-back", name)
	c.runDocs(t, docCredentials)
	c.apply(t, fmt.Sprintf(fresh, c.namespace, c.name, "{backup: {archive: {interval: 1s}, target: "+s3Target+"}}"))
	key := c.awaitReady(t, 3).Status.Signing.PublicKey
	c.putArchived(t, "base")

	copies := t.TempDir()
	copyOf := func(ordinal int) string { return filepath.Join(copies, fmt.Sprint(ordinal)) }
	c.whileStopped(t, func(ordinal int, dir string) { c.copyDirectory(t, dir, copyOf(ordinal)) })
	abandoned := c.putArchived(t, "old1", "old2", "old3", "old4")

	events := len(s.seen.Events(0))
	c.whileStopped(t, func(ordinal int, dir string) {
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		c.copyDirectory(t, copyOf(ordinal), dir)
	})
	current := c.putArchived(t, "new1", "new2")
	if current == abandoned {
		t.Errorf("both histories are in branch %s", current)
	}
	c.awaitEvent(t, events, api.EventArchiveNotice, "branch")

	for name, r := range map[string]struct {
		branch string
		keys   []string
	}{
		"newest":    {"", []string{"base", "new1", "new2"}},
		"abandoned": {abandoned, []string{"base", "old1", "old2", "old3", "old4"}},
	} {
		fields := fmt.Sprintf("from: %s, publicKeys: [%q]", s3Directory(c), key)
		if r.branch != "" {
			fields += ", branch: " + r.branch
		}
		restored := s.newCluster(t, c.namespace, name, "{replicas: 1, bootstrap: {restore: {"+fields+"}}}")
		restored.awaitReady(t, 1)
		restored.checkKeys(t, r.keys...)
		c.say("  %s: %+v", name, restored.verifiedRestore(t))
	}
}

// putArchived writes keys, waits until they can be restored, and returns their branch.
func (c cluster) putArchived(t *testing.T, keys ...string) (branch string) {
	t.Helper()
	for _, key := range keys {
		c.put(t, key, "1")
	}
	c.archivedUntil(t, time.Now())
	return c.get(t).Status.Archive.Branch
}

// whileStopped hibernates a cluster of three, calls a function for the volume of each member, and resumes it.
func (c cluster) whileStopped(t *testing.T, change func(ordinal int, dir string)) {
	t.Helper()
	c.patchSpec(t, "{replicas: 0}")
	c.awaitNoPods(t, "all members have stopped", c.namespace, api.LabelCluster+"="+c.name)
	for ordinal := range 3 {
		change(ordinal, c.disk(t, ordinal))
	}
	c.patchSpec(t, "{replicas: 3}")
	c.awaitReady(t, 3)
}

// copyDirectory copies a directory with its owners and modes, as the snapshot of a volume does.
func (s *suite) copyDirectory(t *testing.T, from, to string) {
	t.Helper()
	if _, err := s.k.Run(t.Context(), "cp", "--archive", "--no-target-directory", from, to); err != nil {
		t.Fatal(err)
	}
}

// checkKeys checks that a cluster has exactly these keys, which must be sorted.
func (c cluster) checkKeys(t *testing.T, want ...string) {
	t.Helper()
	if got := slices.Sorted(maps.Keys(c.keys(t, ""))); !slices.Equal(got, want) {
		t.Errorf("%s/%s has the keys %v, want %v", c.namespace, c.name, got, want)
	}
}

// awaitEvent waits for an event of the cluster, after the first ones, whose message contains a text.
func (c cluster) awaitEvent(t *testing.T, first int, reason, text string) {
	t.Helper()
	prefix := fmt.Sprintf("%s/%s %s: ", c.namespace, c.name, reason)
	c.until(t, "the event "+reason+" is recorded", func(context.Context) error {
		for _, e := range c.seen.Events(first) {
			if message, ok := strings.CutPrefix(e, prefix); ok && strings.Contains(message, text) {
				c.say("  %s", e)
				return nil
			}
		}
		return fmt.Errorf("none contains %q", text)
	})
}

// frequentSchedule backs up to the volume of backupClaim. Its parameters are the namespace and the resources of its
// Jobs.
const frequentSchedule = `apiVersion: raftsman.dev/v1beta1
kind: RaftBackupSchedule
metadata: {namespace: %s, name: frequent}
spec:
  schedule: "@every 10s"
  keep: {count: 100}
  backup: {clusterName: demo, target: {volume: {claimName: backups}}, resources: %s}
`

// strictQuota rejects Pods without requests and limits. Its parameter is the namespace.
const strictQuota = `apiVersion: v1
kind: ResourceQuota
metadata: {namespace: %s, name: strict}
spec:
  hard: {requests.cpu: "1", requests.memory: 2Gi, limits.cpu: "4", limits.memory: 2Gi}
`

// blockedSchedule follows a schedule under a ResourceQuota through everything that holds up its backups.
func (s *suite) blockedSchedule(t *testing.T) {
	c := s.inNamespace(t, "blocked-backup", name)
	c.apply(t, fmt.Sprintf(strictQuota, c.namespace))
	c.apply(t, fmt.Sprintf(frequentSchedule, c.namespace, "{limits: {cpu: 100m, memory: 4Gi}}"))
	c.scheduleReports(t, "frequent", api.ScheduleReasonClusterUnavailable, "does not exist")

	c.apply(t, fmt.Sprintf(fresh, c.namespace, c.name,
		"{replicas: 1, resources: {requests: {cpu: 100m}, limits: {cpu: 2, memory: 1Gi}}}"))
	key := c.awaitReady(t, 1).Status.Signing.PublicKey
	c.scheduleReports(t, "frequent", api.ScheduleReasonBlocked, "exceeded quota: strict")

	c.apply(t, fmt.Sprintf(frequentSchedule, c.namespace, "{}"))
	c.scheduleReports(t, "frequent", api.ScheduleReasonBlocked,
		`Unschedulable: 0/3 nodes are available: persistentvolumeclaim`)

	c.apply(t, fmt.Sprintf(backupClaim, c.namespace))
	status := c.scheduleReports(t, "frequent", api.ScheduleReasonScheduled, "is complete")
	if status.FailedBackups == 0 {
		t.Errorf("no blocked backup was replaced: %+v", status)
	}
	c.failPruning(t, status.LastSuccessfulBackup)

	events := len(s.seen.Events(0))
	c.kubectl(t, "delete", "secret", "-n", c.namespace, c.name+"-backup-signing")
	c.awaitEvent(t, events, api.EventSigningKeyChanged, string(key))

	c.patchSpec(t, "{replicas: 0}")
	c.scheduleReports(t, "frequent", api.ScheduleReasonClusterUnavailable, "is hibernated")
}

// failPruning removes the snapshot of a backup of frequentSchedule. The next backup must be complete, and must report
// the damage.
func (c cluster) failPruning(t *testing.T, backup string) {
	t.Helper()
	volume := c.kubectl(t, "get", "pvc", "-n", c.namespace, "backups", "-o", "jsonpath={.spec.volumeName}")
	dir := c.kubectl(t, "get", "pv", volume, "-o", "jsonpath={.spec.local.path}")
	files, err := filepath.Glob(filepath.Join(dir, c.namespace, c.name, "*", "data", backup+"-*"))
	if err != nil || len(files) != 1 {
		t.Fatalf("the snapshots of %s are %q (%v), want one", backup, files, err)
	}
	if err := os.Remove(files[0]); err != nil {
		t.Fatal(err)
	}

	c.kubectl(t, "wait", "-n", c.namespace, "raftbackupschedule/frequent", "--for=condition="+api.PruningFailed,
		"--timeout=2m")
	status := c.scheduleReports(t, "frequent", api.ScheduleReasonScheduled, "is complete")
	if !strings.Contains(status.Pruning, "damaged, such as "+backup) {
		t.Errorf("status.pruning is %q, want it to report that %s is damaged", status.Pruning, backup)
	}
}

// scheduleReports waits until the condition BackingUp of a schedule has a reason, and a message that contains a text.
func (c cluster) scheduleReports(t *testing.T, name, reason, text string) api.RaftBackupScheduleStatus {
	t.Helper()
	s := &api.RaftBackupSchedule{}
	c.until(t, "the schedule has the reason "+reason, func(ctx context.Context) error {
		if err := c.k.API.Get(ctx, client.ObjectKey{Namespace: c.namespace, Name: name}, s); err != nil {
			return err
		}

		is := meta.FindStatusCondition(s.Status.Conditions, api.ScheduleBackingUp)
		if is == nil || is.Reason != reason || !strings.Contains(is.Message, text) {
			return fmt.Errorf("BackingUp is %+v", is)
		}
		if (is.Status == metav1.ConditionTrue) != (reason == api.ScheduleReasonScheduled) {
			t.Errorf("BackingUp is %+v", is)
		}
		c.say("  %s: %s", reason, is.Message)
		return nil
	})
	return s.Status
}

// apart is the spec of three members that need a node each, and prefer all nodes to node-2. Its parameter is the name
// of their cluster.
const apart = `{bootstrap: {restore: {backupName: first}}, podTemplate: {spec: {affinity: {
  nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [
    {weight: 100, preference: {matchExpressions: [{key: kubernetes.io/hostname, operator: NotIn, values: [node-2]}]}}]},
  podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [
    {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {raftsman.dev/cluster: %s}}}]}}}}}`

// restoreFromOtherNode restores from a local volume on a node that the first member would not choose, and on one that
// it may not use.
func (s *suite) restoreFromOtherNode(t *testing.T) {
	c := s.newCluster(t, "local-backup", name,
		"{replicas: 1, podTemplate: {spec: {nodeSelector: {kubernetes.io/hostname: node-2}}}}")
	c.awaitReady(t, 1)
	c.put(t, "saved", "1")
	c.apply(t, fmt.Sprintf(backupClaim, c.namespace))
	c.beginBackup(t, "first", "target: {volume: {claimName: backups}}")
	c.finishedBackup(t, "first")

	spread := s.newCluster(t, c.namespace, "spread", fmt.Sprintf(apart, "spread"))
	spread.awaitReady(t, 3)
	spread.checkKeys(t, "saved")

	pinned := s.newCluster(t, c.namespace, "pinned",
		"{replicas: 1, bootstrap: {restore: {backupName: first}}, "+
			"podTemplate: {spec: {nodeSelector: {kubernetes.io/hostname: node-1}}}}")
	pinned.awaitCondition(t, api.ConditionReady, api.ReasonPodBlocked, "didn't match Pod's node affinity/selector")
	pinned.patchSpec(t, "{podTemplate: null}")
	pinned.awaitReady(t, 1)
	pinned.checkKeys(t, "saved")
}

// namespaceCopied restores a RaftCluster with its objects into a namespace of another name, as Velero does, and follows
// the instructions of the status.
func (s *suite) namespaceCopied(t *testing.T) {
	original := s.newCluster(t, "original", name, "{}")
	original.awaitReady(t, 3)
	original.put(t, "saved", "1")

	c := s.inNamespace(t, "original-copy", name)
	original.whileStopped(t, func(ordinal int, dir string) { c.copyClaim(t, original, ordinal, dir) })
	unchanged, incarnations := original.rememberIDs(t, 3), original.incarnations(t, 3)
	c.copyObjects(t, original)
	c.apply(t, fmt.Sprintf(fresh, c.namespace, c.name, "{}"))

	c.awaitCondition(t, api.ConditionStalled, api.ReasonVolumesCopied, "")
	_, commands, _ := strings.Cut(condition(c.get(t), api.ConditionStalled).Message, "run: ")
	commands = strings.ReplaceAll(commands, "kubectl", c.k.Kubectl)
	if _, err := c.k.Run(t.Context(), "bash", "-euc", commands); err != nil {
		t.Fatal(err)
	}

	c.awaitCondition(t, api.ConditionReady, api.ReasonMemberUnhealthy, "delete the claims")
	c.awaitState(t, "two copies are left", func(live *api.RaftCluster) error {
		if n := len(copiedMembers(live)); n != 2 {
			return fmt.Errorf("there are %d", n)
		}
		return nil
	})
	for _, pod := range copiedMembers(c.get(t)) {
		c.kubectl(t, "delete", "-n", c.namespace, "pvc/data-"+pod, "pod/"+pod, "--wait=false")
	}

	if id := c.awaitReady(t, 3).Status.ClusterID; id == original.get(t).Status.ClusterID {
		t.Errorf("both clusters have the ID %s", id)
	}
	c.put(t, "copy", "1")
	original.put(t, "original", "1")
	c.checkKeys(t, "copy", "saved")
	original.checkKeys(t, "original", "saved")
	original.sameIncarnations(t, incarnations)
	unchanged()
}

func copiedMembers(live *api.RaftCluster) (names []string) {
	for _, m := range live.Status.Members {
		if m.Role == api.RoleCopied {
			names = append(names, m.Name)
		}
	}
	return names
}

// copyObjects copies the Secrets and the StatefulSet of another cluster. It waits until the Pods run, with the
// certificates of that cluster.
func (c cluster) copyObjects(t *testing.T, original cluster) {
	t.Helper()
	copyObject := func(suffix string, o client.Object) {
		original.readObject(t, c.name+suffix, o)
		c.createCopy(t, o)
	}

	for _, suffix := range []string{"-member", "-client", "-metrics", "-backup-signing"} {
		copyObject(suffix, &corev1.Secret{})
	}
	copyObject("-member", &corev1.ServiceAccount{})
	copyObject("", &appsv1.StatefulSet{})

	c.until(t, "the copied members run", func(ctx context.Context) error {
		pods, err := c.k.Pods(ctx, c.namespace, api.LabelCluster+"="+c.name)
		running := slices.DeleteFunc(pods, func(p corev1.Pod) bool { return p.Status.Phase != corev1.PodRunning })
		if err == nil && len(running) < 3 {
			err = fmt.Errorf("%d do", len(running))
		}
		return err
	})
}

// copyClaim gives the cluster a claim with a copy of the volume of another cluster's member, which is the directory
// dir.
func (c cluster) copyClaim(t *testing.T, original cluster, ordinal int, dir string) {
	t.Helper()
	claim, volume := &corev1.PersistentVolumeClaim{}, &corev1.PersistentVolume{}
	original.readObject(t, "data-"+c.pod(ordinal).Name, claim)
	original.readObject(t, claim.Spec.VolumeName, volume)

	c.copyDirectory(t, dir, dir+"-copy")
	volume.Name += "-copy"
	volume.Spec.Local.Path = dir + "-copy"
	volume.Spec.ClaimRef = &corev1.ObjectReference{Namespace: c.namespace, Name: claim.Name}
	c.createCopy(t, volume)

	claim.Spec.VolumeName = volume.Name
	maps.DeleteFunc(claim.Annotations, func(key, _ string) bool { return strings.Contains(key, "kubernetes.io/") })
	c.createCopy(t, claim)
}

func (c cluster) readObject(t *testing.T, name string, into client.Object) {
	t.Helper()
	if err := c.k.API.Get(t.Context(), client.ObjectKey{Namespace: c.namespace, Name: name}, into); err != nil {
		t.Fatal(err)
	}
}

// createCopy creates a copy of an object, without its owners, in the cluster's namespace.
func (c cluster) createCopy(t *testing.T, o client.Object) {
	t.Helper()
	o.SetNamespace(c.namespace)
	o.SetUID("")
	o.SetResourceVersion("")
	o.SetOwnerReferences(nil)
	o.SetManagedFields(nil)
	if err := c.k.API.Create(t.Context(), o); err != nil {
		t.Fatal(err)
	}
}
