package kubestore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/go-logr/logr"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apiresource "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log"

	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/e2e/lib/apiserver"
	"raftsman.dev/hack/e2e/lib/kube"
	"raftsman.dev/hack/e2e/lib/members"
)

const (
	replicas    = 20  // of each Deployment
	podsPerNode = 110 // the kubelet's default limit

	// warmUp is the time for which the store's content grows by design. The API server compacts every five minutes, to
	// the revision of five minutes before. Within this time each Deployment also rolls once, which leaves it with an
	// old ReplicaSet.
	warmUp = 10 * time.Minute
)

// startKubernetes starts the control plane and kwok.
func (c *largeCluster) startKubernetes() {
	// Kubernetes takes most of the CPU time, and less with fewer garbage collections. The members keep their setting.
	defer c.t.Setenv("GOGC", os.Getenv("GOGC"))
	c.t.Setenv("GOGC", "400")

	// By default Events are kept for an hour. Even these expire only in a run of several hours: in a shorter run, each
	// new leader restarts their leases before they run out.
	server := apiserver.Start(c.t, c.group.URLs(), c.group.RootFiles(), "--event-ttl=5m")
	c.url = server.URL
	c.web = server.Web
	c.stopAPIServer = server.Stop
	c.ready(c.t)

	var err error
	log.SetLogger(logr.Discard()) // otherwise the client library prints a warning
	c.api, err = client.NewWithWatch(server.Config, client.Options{HTTPClient: c.web})
	must(c.t, err)

	kubeconfig := server.WriteKubeconfig(c.t)
	c.components = map[string]*launch.Process{}
	c.t.Cleanup(c.stopKubernetes)

	// kwok renews a Lease after a quarter of its duration: every ten seconds, as a kubelet does.
	c.startComponent("kwok", kubeconfig,
		"--config=testdata/kwok.yaml", "--manage-all-nodes", "--node-lease-duration-seconds=40", "--v=WARN")
	c.startComponent("kube-scheduler", kubeconfig, "--secure-port=0", "--leader-elect=false")
	c.startComponent("kube-controller-manager", kubeconfig, "--secure-port=0", "--leader-elect=false",
		"--kube-api-qps=100", "--kube-api-burst=100", "--flex-volume-plugin-dir="+c.t.TempDir())
}

func (c *largeCluster) startComponent(name, kubeconfig string, flags ...string) {
	must(c.t, os.RemoveAll(c.logPath(name)))
	command := append([]string{c.program(name), "--kubeconfig=" + kubeconfig}, flags...)
	process, err := launch.Start(c.logPath(name), command...)
	must(c.t, err)
	c.components[name] = process
}

func (c *largeCluster) stopKubernetes() {
	for _, process := range c.components {
		must(c.t, launch.Stop(0, process))
	}
	c.stopAPIServer()
}

// populate creates the nodes and the Deployments, and waits until they are ready.
func (c *largeCluster) populate() {
	began := time.Now()
	ctx := c.t.Context()
	must(c.t, c.api.Create(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: namespace}}))
	c.await("the controller manager creates the ServiceAccount", func(ctx context.Context) error {
		c.requireRunning()
		return c.api.Get(ctx, client.ObjectKey{Namespace: namespace, Name: "default"}, &corev1.ServiceAccount{})
	})

	c.say("creating %d nodes and %d Pods", c.result.Nodes, c.result.Pods)
	for n := range c.result.Nodes {
		must(c.t, c.api.Create(ctx, newNode(n)))
	}
	for n := range c.result.Pods / replicas {
		must(c.t, c.api.Create(ctx, newDeployment(n)))
	}

	// A machine that cannot start all Pods within warmUp cannot roll them in that time either.
	must(c.t, c.awaitSettled("all nodes and Pods are ready", warmUp))
	c.say("all nodes and Pods were ready after %v", time.Since(began).Round(time.Second))
}

func newNode(n int) *corev1.Node {
	name := fmt.Sprintf("node-%04d", n)
	capacity := corev1.ResourceList{
		corev1.ResourceCPU:    apiresource.MustParse("16"),
		corev1.ResourceMemory: apiresource.MustParse("64Gi"),
		corev1.ResourcePods:   *apiresource.NewQuantity(podsPerNode, apiresource.DecimalSI),
	}

	return &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{corev1.LabelHostname: name}},
		Status:     corev1.NodeStatus{Capacity: capacity},
	}
}

func newDeployment(n int) *appsv1.Deployment {
	name := fmt.Sprintf("web-%04d", n)
	labels := map[string]string{"app": name}

	// Random settings add a few kilobytes to each Pod.
	container := corev1.Container{Name: "web", Image: "example.com/web:1"}
	for i := range 20 {
		setting := corev1.EnvVar{Name: fmt.Sprint("SETTING_", i), Value: rand.Text() + rand.Text()}
		container.Env = append(container.Env, setting)
	}

	return &appsv1.Deployment{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name},
		Spec: appsv1.DeploymentSpec{
			Replicas:             new(int32(replicas)),
			RevisionHistoryLimit: new(int32(1)), // by default ReplicaSets accumulate for ten rollouts
			Selector:             &metav1.LabelSelector{MatchLabels: labels},
			Template: corev1.PodTemplateSpec{
				ObjectMeta: metav1.ObjectMeta{Labels: labels},
				Spec:       corev1.PodSpec{Containers: []corev1.Container{container}},
			},
		},
	}
}

// startRolling rolls the Deployments in turn, each once in ten minutes, or once in a shorter run. It does not wait for
// a rollout, so that a slower store gets the same load.
func (c *largeCluster) startRolling() (stop func()) {
	deployments := c.result.Pods / replicas
	tick := time.Tick(min(warmUp, c.result.Duration) / time.Duration(deployments))
	ctx, cancel := context.WithCancel(c.t.Context())

	var rolling sync.WaitGroup
	rolling.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			patch := mergePatch(`{"spec": {"template": {"metadata": {"annotations": {"rollout": "%d"}}}}}`, n)
			err := kube.Wait(allTries, c.out).For("a rollout begins").Until(ctx, func(ctx context.Context) error {
				return errors.Join(c.api.Patch(ctx, newDeployment(n%deployments), patch), c.retryPendingPods(ctx))
			})
			if err != nil && ctx.Err() == nil {
				c.t.Error(err)
			}

			select {
			case <-tick:
			case <-ctx.Done():
			}
		}
	})

	stop = func() {
		cancel()
		rolling.Wait()
	}
	c.t.Cleanup(stop)
	return stop
}

func mergePatch(format string, args ...any) client.Patch {
	return client.RawPatch(types.MergePatchType, fmt.Appendf(nil, format, args...))
}

// retryPendingPods changes the scheduled Pods that have been pending for long, at most once a minute. Unlike a kubelet,
// kwok gives up after an internal error of the API server, which a killed member can cause, until the Pod changes.
func (c *largeCluster) retryPendingPods(ctx context.Context) error {
	var pending corev1.PodList
	options := &client.ListOptions{Raw: &metav1.ListOptions{FieldSelector: "status.phase=Pending,spec.nodeName!="}}
	if err := c.api.List(ctx, &pending, options); err != nil {
		return err
	}

	minute := time.Now().Format("15:04")
	patch := mergePatch(`{"metadata": {"annotations": {"retry": %q}}}`, minute)
	for _, pod := range pending.Items {
		if time.Since(pod.CreationTimestamp.Time) < oneTry || pod.Annotations["retry"] == minute {
			continue
		}
		if err := client.IgnoreNotFound(c.api.Patch(ctx, &pod, patch)); err != nil {
			return err
		}
	}
	return nil
}

// unfinishedRollouts counts the Deployments that have old Pods, or too few available Pods.
func (c *largeCluster) unfinishedRollouts(ctx context.Context) (int, error) {
	var list appsv1.DeploymentList
	if err := c.api.List(ctx, &list); err != nil {
		return 0, err
	}

	unfinished := c.result.Pods / replicas
	for _, d := range list.Items {
		updated := d.Status.ObservedGeneration == d.Generation && d.Status.UpdatedReplicas == d.Status.Replicas
		if updated && d.Status.AvailableReplicas == replicas {
			unfinished--
		}
	}
	return unfinished, nil
}

// awaitSettled polls settled, with pauses: its lists would otherwise take the CPU time that the rollouts need.
func (c *largeCluster) awaitSettled(what string, limit time.Duration) error {
	wait := members.Wait{Limit: limit, Interval: sampleEvery / 2, Progress: c.out}
	return wait.For(what).Until(c.t.Context(), c.settled)
}

// settled returns an error unless all rollouts have ended and all nodes are ready.
func (c *largeCluster) settled(ctx context.Context) error {
	c.requireRunning()
	unfinished, err := c.unfinishedRollouts(ctx)
	if err != nil {
		return err
	}
	if unfinished > 0 {
		return errors.Join(fmt.Errorf("%d rollouts are unfinished", unfinished), c.retryPendingPods(ctx))
	}

	var nodes corev1.NodeList
	if err := c.api.List(ctx, &nodes); err != nil {
		return err
	}

	ready := 0
	for _, node := range nodes.Items {
		if len(node.Spec.Taints) == 0 { // Kubernetes taints a node that is not ready
			ready++
		}
	}
	if ready != c.result.Nodes {
		return fmt.Errorf("%d of %d nodes are ready", ready, c.result.Nodes)
	}
	return nil
}
