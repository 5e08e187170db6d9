//go:build integration

package integration

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"

	api "raftsman.dev/api/v1beta1"
)

// The flags that `make bench SUITE=operator` sets. The defaults are for `make test`: few clusters and a short idle
// phase.
var (
	scaleClusters = flag.Int("scale.clusters", 5, "number of RaftClusters that one operator process manages")
	scaleP99      = flag.Duration(
		"scale.p99", 10*time.Second, "limit for the 99th percentile of the reconcile duration; "+
			"the default is higher than the documented limit, because other tests run at the same time")
	scaleIdle = flag.Duration("scale.idle", 15*time.Second,
		"duration of the idle phase, in which the operator must write nothing")
	scalePodMonitors = flag.Bool("scale.pod-monitors", false,
		"give each cluster a PodMonitor; this installs their CRD, so TestPodMonitor cannot run afterwards")
)

const (
	// clustersPerNamespace is the number of RaftClusters in each namespace.
	clustersPerNamespace = 10
	// settleTime is how long the operator must have done nothing but poll to count as idle. It is longer than the poll
	// interval.
	settleTime = 12 * time.Second
	// readInterval is the shortest interval at which the operator repeats a read.
	readInterval = 10 * time.Second
)

// The RaftClusters come in groups of five. A cluster's position in its group determines what the test does with it.
// The clusters at the last two positions are only created.
const (
	groupSize = 5

	scaledPosition   = 0 // is scaled out and back in
	rolledPosition   = 1 // gets rolling updates
	withUserPosition = 2 // has a user with a password, and a backup schedule
)

// polledReads matches the reads that the operator repeats for an idle cluster: its CAs, a user's Secret, and its
// PodMonitor.
var polledReads = regexp.MustCompile(` get \S+/(secrets/raftsman-ca\.\S+|secrets/\S+-login|podmonitors/\S+)$`)

// manyClusters is a set of RaftClusters that are managed by one operator in its own process.
type manyClusters struct {
	suite    *suite
	operator *operatorProcess
	clusters []*cluster
	timeout  time.Duration
}

// TestManyClusters measures the operator process while many RaftClusters are created, while many of them are edited at
// the same time, and while nothing happens. In the idle phase the operator must write nothing, and read little. Its
// memory must always stay within the limit in the Helm chart.
func TestManyClusters(t *testing.T) {
	if *scaleClusters < 1 || *scaleIdle < settleTime {
		t.Fatalf("-scale.clusters is %d and -scale.idle %s: they must be at least 1 and %s",
			*scaleClusters, *scaleIdle, settleTime)
	}

	w := &manyClusters{suite: shared.suite, timeout: time.Minute + time.Duration(*scaleClusters)*6*time.Second}
	if *scalePodMonitors {
		const crds = "--filename=testdata/monitoring-crds.yaml"
		c := &cluster{suite: w.suite, namespace: "default"}
		c.kubectl(t, "create", crds)
		c.kubectl(t, "wait", "--for=condition=Established", crds)
		c.kubectl(t, "get", "podmonitors") // the first request starts the API server's watch cache
	}

	operator, err := w.suite.startProgram(t.Context(), fmt.Sprintf("--pod-monitors=%t", *scalePodMonitors))
	if err != nil {
		t.Fatal(err)
	}

	w.operator = operator
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("seed=%d; the end of the operator's log:\n%s", w.suite.seed, operator.process.tail())
		}
		w.deleteAll(t)
		if err := operator.process.stop(time.Minute); err != nil {
			t.Errorf("end the operator: %v", err)
		}
	})

	t.Log(heading)
	w.measurePhase(t, "start", func() {})
	w.measurePhase(t, "bootstrap", func() { w.create(t) })

	// The edits also prove that the audit log records the operator's requests.
	busy := w.measurePhase(t, "edits", func() { w.edit(t) })
	if len(busy.writes) == 0 || len(busy.clusterReads) == 0 {
		t.Fatal("the audit log shows no write or no read while RaftClusters were edited, " +
			"so it cannot prove that an idle operator sends none")
	}

	w.measurePhase(t, "settling", func() { w.waitIdle(t) })
	idle := w.measurePhase(t, "idle", func() { w.idle(t) })
	if n := len(idle.writes); n > 0 {
		t.Errorf("%d writes in %s without any change: find out what differs in status or objects. "+
			"A write by this test took up to %.1f s: "+
			"above about 2 s, members on this machine answer too late, the status correctly reports this, "+
			"and the test needs a less busy machine\n%s",
			n, *scaleIdle, exactQuantile(idle.ownWrites, 1), strings.Join(idle.writes, "\n"))
	}

	checkIdleReads(t, idle)
	if limit := memoryLimitMiB(t); idle.peakMemory > limit {
		t.Errorf("the operator has used up to %.0f MiB, and the chart limits it to %.0f MiB", idle.peakMemory, limit)
	}

	t.Logf("memory: at most %.0f MiB, the chart's limit is %.0f MiB", idle.peakMemory, memoryLimitMiB(t))
	t.Logf("idle: %d writes, %d reads for clusters, %d renewals of the lease, all reads: %v",
		len(idle.writes), len(idle.clusterReads), idle.renewals, idle.reads)
}

// checkIdleReads allows one read of each polled object per poll interval. It also allows the reads that serve all
// clusters (lists of nodes and CAs, and renewed watches), with a limit that does not depend on the number of clusters.
func checkIdleReads(t *testing.T, idle cost) {
	t.Helper()

	// Allow one extra read at each end of the phase.
	limit := 2 + int(idle.took/readInterval)

	byObject := map[string]int{}
	for _, read := range idle.clusterReads {
		object := polledReads.FindString(read)
		byObject[object]++
		if object == "" || byObject[object] > limit {
			t.Errorf("an unexpected or too frequent read for an idle cluster: %s", read)
			break
		}
	}

	for request, n := range idle.reads {
		if n > limit && !slices.Contains([]string{"get leases", "get secrets", "get podmonitors"}, request) {
			t.Errorf("%d requests %q in %s, want at most %d for any number of clusters", n, request, *scaleIdle, limit)
		}
	}
}

// memoryLimitMiB returns the operator's default memory limit.
func memoryLimitMiB(t *testing.T) float64 {
	t.Helper()
	text, err := os.ReadFile("../../charts/raftsman/values.yaml")
	if err != nil {
		t.Fatal(err)
	}

	var values struct{ Resources corev1.ResourceRequirements }
	if err := yaml.Unmarshal(text, &values); err != nil {
		t.Fatal(err)
	}
	return values.Resources.Limits.Memory().AsApproximateFloat64() / (1 << 20)
}

// measurePhase runs one phase, logs its cost and checks the duration of its reconciles.
func (w *manyClusters) measurePhase(t *testing.T, name string, run func()) cost {
	t.Helper()
	before, err := w.operator.measure(t.Context())
	if err != nil {
		t.Fatalf("measure the operator before %s: %v", name, err)
	}

	run()
	after, err := w.operator.measure(t.Context())
	if err != nil {
		t.Fatalf("measure the operator after %s: %v", name, err)
	}

	c, err := costBetween(before, after)
	if err != nil {
		t.Fatalf("measure %s: %v", name, err)
	}

	t.Log(c.row(name))
	if name == "start" {
		return c // there are no RaftClusters yet, and the row shows the memory of an idle operator
	}
	if c.reconcileTimes.count() == 0 {
		t.Errorf("%s: no reconcile was counted: nothing was measured", name)
	}

	if p99 := c.reconcileTimes.quantile(0.99); p99 > scaleP99.Seconds() {
		t.Errorf("%s: the 99th percentile of the reconcile duration is between %.2f s and %.2f s, the limit is %s; "+
			"for writes by this test it is %.3f s: "+
			"if that is high, stop other processes on this machine and measure again",
			name, c.reconcileTimes.quantileLowerBound(0.99), p99, *scaleP99, exactQuantile(c.ownWrites, 0.99))
	}

	return c
}

// create creates all RaftClusters and waits until all are Ready.
func (w *manyClusters) create(t *testing.T) {
	t.Helper()
	for i := range *scaleClusters {
		c := &cluster{
			suite:     w.suite,
			namespace: fmt.Sprintf("hundred-%d", i/clustersPerNamespace),
			name:      fmt.Sprintf("demo-%d", i),
		}
		if i%clustersPerNamespace == 0 {
			if err := w.suite.createNamespace(t.Context(), c.namespace); err != nil {
				t.Fatal(err)
			}
		}
		w.clusters = append(w.clusters, c)
		if i%groupSize == withUserPosition {
			c.createWithUserAndSchedule(t)
		} else {
			c.setSpec(t, "replicas: 3")
		}
	}
	w.waitReady(t)
}

// createWithUserAndSchedule creates a RaftCluster that depends on a Secret of the user, and a schedule that is not due.
func (c *cluster) createWithUserAndSchedule(t *testing.T) {
	t.Helper()
	c.create(t, &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: c.name + "-login"},
		StringData: map[string]string{"password": "secret"},
	})
	c.setSpec(t, fmt.Sprintf("{replicas: 3, tls: {clients: Allow}, access: [{user: shop, prefixes: [shop/], "+
		"password: {secretName: %[1]s-login}, certificate: {secretName: %[1]s-shop}}]}", c.name))

	month := time.Now().AddDate(0, 6, 0).Month()
	c.mustApplyKind(t, api.KindBackupSchedule, c.name,
		fmt.Sprintf("{schedule: '0 0 1 %d *', keep: {all: true}, backup: {clusterName: %s, target: %s}}",
			month, c.name, bucketOne))
}

// edit edits two out of every five RaftClusters at the same time. One is scaled out to five members and back in, and
// the other gets a new template and thus a rolling update.
func (w *manyClusters) edit(t *testing.T) {
	t.Helper()
	for _, replicas := range []string{"replicas: 5", "replicas: 3"} {
		for i, c := range w.clusters {
			switch i % groupSize {
			case scaledPosition:
				c.setSpec(t, replicas)
			case rolledPosition:
				// The annotation only needs a different value in each round.
				c.setSpec(t, "{replicas: 3, podTemplate: {metadata: {annotations: {note: '"+replicas+"'}}}}")
			}
		}
		w.waitReady(t)
	}
}

// waitReady waits until every RaftCluster is Ready with its current spec, and logs the progress.
func (w *manyClusters) waitReady(t *testing.T) {
	t.Helper()
	reported, began := time.Now(), time.Now()

	err := wait(t.Context(), w.timeout, "all RaftClusters are Ready", func() error {
		list, n := &api.RaftClusterList{}, 0
		if err := w.suite.api.List(t.Context(), list); err != nil {
			return err
		}

		firstNotReady := ""
		for i := range list.Items {
			r := &list.Items[i]
			ready := condition(r, api.ConditionReady)
			if ready.Status == metav1.ConditionTrue && ready.ObservedGeneration == r.Generation &&
				r.Status.ReadyReplicas == r.DesiredReplicas() {
				n++
			} else if firstNotReady == "" {
				firstNotReady = fmt.Sprintf("; %s/%s is %s", r.Namespace, r.Name, describe(r))
			}
		}

		if time.Since(reported) > 5*time.Second {
			reported = time.Now()
			t.Logf("  %3.0f s: %d of %d are Ready", time.Since(began).Seconds(), n, len(w.clusters))
		}
		if n != len(w.clusters) || w.operator.process.ended() {
			return fmt.Errorf("%d of %d are Ready, the operator's process has ended: %v%s",
				n, len(w.clusters), w.operator.process.ended(), firstNotReady)
		}

		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	t.Logf("  all %d Ready after %.1f s", len(w.clusters), time.Since(began).Seconds())
}

// waitIdle waits until the operator has only polled for longer than its poll interval.
func (w *manyClusters) waitIdle(t *testing.T) {
	t.Helper()
	from := w.suite.plane.auditLogSize()
	since := time.Now()
	newest := "none"

	err := wait(t.Context(), w.timeout, "the operator is idle", func() error {
		to := w.suite.plane.auditLogSize()
		seen, err := w.suite.plane.auditedRequests(from, to)
		if err != nil {
			return err
		}

		from = to
		reads := slices.DeleteFunc(seen.clusterReads, polledReads.MatchString)
		if sent := slices.Concat(reads, seen.writes); len(sent) > 0 {
			since, newest = time.Now(), sent[len(sent)-1]
		}
		if rest := time.Since(since); rest < settleTime {
			return fmt.Errorf(
				"it has been idle for only %.1f s: find out why it has sent this request: %s",
				rest.Seconds(), newest)
		}

		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// idle waits for the idle phase to end and checks that the operator keeps running.
func (w *manyClusters) idle(t *testing.T) {
	t.Helper()
	over := time.After(*scaleIdle)
	tick := time.NewTicker(time.Second)
	defer tick.Stop()

	reported := time.Now()
	for began := time.Now(); ; {
		select {
		case <-t.Context().Done():
			t.Fatal(t.Context().Err())
		case <-w.operator.process.done:
			t.Fatalf("the operator has ended: %v", w.operator.process.err)
		case <-over:
			return
		case <-tick.C:
		}
		if time.Since(reported) > time.Minute {
			reported = time.Now()
			t.Logf("  %.0f of %.0f minutes", time.Since(began).Minutes(), scaleIdle.Minutes())
		}
	}
}

// deleteAll deletes all RaftClusters and waits until their Pods are deleted.
func (w *manyClusters) deleteAll(t *testing.T) {
	ctx, began := context.Background(), time.Now()
	var err error
	spaces := map[string]bool{}
	for _, c := range w.clusters {
		if !spaces[c.namespace] {
			spaces[c.namespace] = true
			for _, kind := range []client.Object{&api.RaftBackupSchedule{}, &api.RaftCluster{}} {
				err = errors.Join(err, w.suite.api.DeleteAllOf(ctx, kind, client.InNamespace(c.namespace)))
			}
		}
	}

	gone := wait(ctx, w.timeout, "all Pods are deleted", func() error {
		pods := &corev1.PodList{}
		if err := w.suite.api.List(ctx, pods, client.HasLabels{api.LabelCluster}); err != nil {
			return err
		}
		if n := len(pods.Items); n > 0 {
			return fmt.Errorf("%d Pods exist, the first is %s/%s", n, pods.Items[0].Namespace, pods.Items[0].Name)
		}
		return nil
	})

	if err := errors.Join(err, gone); err != nil {
		t.Errorf("delete all RaftClusters: %v", err)
		return
	}

	t.Logf("  all deleted after %.1f s", time.Since(began).Seconds())
}
