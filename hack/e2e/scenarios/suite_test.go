package scenarios

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	kubeversion "k8s.io/apimachinery/pkg/util/version"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/kube"
)

const (
	home       = "default"         // namespace of the sample cluster
	name       = "demo"            // sample cluster
	system     = "raftsman-system" // namespace of the operator
	elsewhere  = "elsewhere"       // namespace of the clients
	release    = "raftsman"
	repository = "localhost/raftsman"
	clientTag  = "localhost/e2e-client:1"
	waitLimit  = 4 * time.Minute // for every action of the operator; test machines are often busy
	clientPort = 2379
	orderPort  = 8080
)

// suite is the state that all scenarios share: a development cluster and the record of its RaftClusters.
type suite struct {
	repo, dir      string
	version        string
	image          string // of the operator and the members
	dev            kube.Dev
	k              *kube.Cluster
	seen           *kube.Recorder
	out            io.Writer
	runs           int
	scene          string // name of the current scenario
	rows           []row  // operations of the current scenario
	records        []record
	handovers      []handover
	build          string               // hash of Raftsman's programs
	kubernetes     *kubeversion.Version // of the API server
	skipped        int                  // scenarios that need a newer Kubernetes
	servicesLoaded bool                 // the nodes have the image of the S3 server and etcd
}

// begin builds everything and starts the development cluster.
func begin(t *testing.T) *suite {
	t.Helper()
	if runtime.GOOS != "linux" || os.Geteuid() != 0 {
		t.Fatal("the end-to-end tests need Linux and root for namespaces and control groups: run `sudo make test-e2e`")
	}

	ctx := t.Context()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}

	repo, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}

	cluster := os.Getenv("RAFTSMAN_E2E_CLUSTER")
	if cluster == "" {
		cluster = "e2e"
	}

	s := &suite{
		repo: repo,
		dir:  filepath.Join(cache, "raftsman", "e2e", cluster),
		out:  os.Stderr,
		seen: kube.NewRecorder(),
	}

	if err := os.MkdirAll(s.dir, 0o755); err != nil {
		t.Fatal(err)
	}

	s.version = appVersion(t, repo)
	s.image = imageOf(s.version)
	s.say("building the programs and starting cluster %s", cluster)
	if s.dev, err = kube.BuildDev(ctx, repo, s.dir, cluster, s.out); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { s.end(t) })
	if !keepsCluster() { // remove what an interrupted run has left
		if _, err := s.dev.Run(ctx, "down"); err != nil {
			t.Fatal(err)
		}
	}

	flags, err := s.setUpAuditLog()
	if err != nil {
		t.Fatal(err)
	}
	if store := os.Getenv("RAFTSMAN_E2E_STORE"); store != "" {
		flags = append(flags, "--store", store)
	}
	if _, err := s.dev.Run(ctx, append([]string{"up", "--nodes", "3"}, flags...)...); err != nil {
		t.Fatal(err)
	}

	if err := s.connect(ctx); err != nil {
		t.Fatal(err)
	}

	s.restrict(t, home, system)
	if err := s.images(ctx); err != nil {
		t.Fatal(err)
	}

	watching, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		s.seen.Watch(watching, s.k.API)
		close(done)
	}()
	t.Cleanup(func() { stop(); <-done })
	s.killStoreLeaders(t)
	return s
}

// killStoreLeaders kills the leader of the API server's store at the interval RAFTSMAN_E2E_KILL until the tests end, if
// that is set.
func (s *suite) killStoreLeaders(t *testing.T) {
	t.Helper()
	text := os.Getenv("RAFTSMAN_E2E_KILL")
	if text == "" {
		return
	}

	every, err := time.ParseDuration(text)
	if err != nil || every < 10*time.Second || os.Getenv("RAFTSMAN_E2E_STORE") != "raftsman" {
		t.Fatalf("invalid RAFTSMAN_E2E_KILL=%q: it must be a duration of at least 10s, "+
			"and needs RAFTSMAN_E2E_STORE=raftsman", text)
	}

	killer := kube.KillStoreLeaders(s.dev, every)
	t.Cleanup(func() {
		if err := killer.Stop(); err != nil {
			t.Error(err)
		}
		n := len(killer.Killed())
		s.say("the leader of the API server's store was killed %d times", n)
		if n < 2 {
			t.Errorf("the leader of the API server's store was killed only %d times: this run does not test it", n)
		}
	})
}

// keepsCluster reports whether the cluster remains after the tests, so that it can be inspected and used again.
func keepsCluster() bool { return os.Getenv("RAFTSMAN_E2E_KEEP") != "" }

// end removes the development cluster, unless it is to be kept.
func (s *suite) end(t *testing.T) {
	if keepsCluster() {
		s.say("RAFTSMAN_E2E_KEEP is set: %s --name %s down removes the cluster", s.dev.Bin, s.dev.Name)
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	if _, err := s.dev.Run(ctx, "down"); err != nil {
		t.Error(err)
	}
}

// say prints a line of progress.
func (s *suite) say(format string, args ...any) {
	fmt.Fprintf(s.out, "%s e2e: %s\n", time.Now().Format("15:04:05"), fmt.Sprintf(format, args...))
}

// appVersion returns the version that the chart installs.
func appVersion(t *testing.T, repo string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repo, "charts/raftsman/Chart.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(`(?m)^appVersion: *"?([^"\s]+)"?$`).FindSubmatch(text)
	if m == nil {
		t.Fatal("no appVersion in charts/raftsman/Chart.yaml")
	}
	return string(m[1])
}

func (s *suite) connect(ctx context.Context) error {
	kubeconfig, err := s.dev.Run(ctx, "kubeconfig")
	if err != nil {
		return err
	}
	if s.k, err = kube.Open(kubeconfig); err != nil {
		return err
	}
	s.k.AdminTLS = s.adminTLS

	server, err := s.k.Core.Discovery().ServerVersion()
	if err != nil {
		return fmt.Errorf("read the version of Kubernetes: %w", err)
	}
	if s.kubernetes, err = kubeversion.Parse(server.GitVersion); err != nil {
		return err
	}

	if s.k.Kubectl, err = s.dev.Run(ctx, "tool", "kubectl"); err != nil {
		return err
	}
	s.k.Helm, err = s.dev.Run(ctx, "tool", "helm")
	return err
}

// needKubernetes skips a scenario that uses a feature of a newer Kubernetes than the cluster runs.
func (s *suite) needKubernetes(t *testing.T, least, feature string) {
	t.Helper()
	if !s.kubernetes.AtLeast(kubeversion.MustParse(least)) {
		s.skipped++
		t.Skipf("NOT RUN: %[1]s need Kubernetes %[2]s, and this is %[3]s: run `make test-e2e KUBERNETES=%[2]s`",
			feature, least, s.kubernetes)
	}
}

// images builds Raftsman's image and the image of the clients, and loads both on every node.
func (s *suite) images(ctx context.Context) error {
	client := filepath.Join(s.dir, "e2e-client")
	etcdctl, err := s.dev.Run(ctx, "tool", "etcdctl")
	if err != nil {
		return err
	}
	return errors.Join(
		s.buildImage(ctx),
		kube.Build(ctx, filepath.Join(s.repo, "hack/e2e"), "./images/e2e-client", client),
		s.dev.Image(ctx, filepath.Join(s.repo, "hack/e2e/images/Dockerfile"), clientTag,
			filepath.Join(s.dir, "client.tar"), "/out/e2e-client="+client, "/out/etcdctl="+etcdctl),
	)
}

// imageOf returns the name of Raftsman's image for a version.
func imageOf(version string) string { return repository + ":" + version }

// productPrograms returns the names of Raftsman's own programs in its image.
func productPrograms() []string { return []string{"raftsman", "raftsman-operator"} }

// buildImage builds Raftsman's programs into the suite's directory, makes their image, and loads it on every node.
func (s *suite) buildImage(ctx context.Context) error {
	for _, program := range productPrograms() {
		if err := kube.Build(ctx, s.repo, "./cmd/"+program, filepath.Join(s.dir, program)); err != nil {
			return err
		}
	}
	return s.loadProduct(ctx, s.repo, s.dir, s.image)
}

// loadProduct makes Raftsman's image from the Dockerfile in source and the programs in dir, and loads it on every node.
func (s *suite) loadProduct(ctx context.Context, source, dir, image string) error {
	etcdctl, err := s.dev.Run(ctx, "tool", "etcdctl")
	if err != nil {
		return err
	}

	programs := []string{"/out/etcdctl=" + etcdctl}
	for _, program := range productPrograms() {
		programs = append(programs, "/out/"+program+"="+filepath.Join(dir, program))
	}
	archive := filepath.Join(s.dir, "raftsman.tar")
	return s.dev.Image(ctx, filepath.Join(source, "Dockerfile"), image, archive, programs...)
}

// kubectl runs kubectl and returns its output. The test fails if kubectl does.
func (s *suite) kubectl(t *testing.T, args ...string) string {
	t.Helper()
	return s.run(t, s.k.Kubectl, args...)
}

// run runs a program and returns its output. The test fails if the program does.
func (s *suite) run(t *testing.T, program string, args ...string) string {
	t.Helper()
	text, err := s.k.Run(t.Context(), program, args...)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// apply runs kubectl apply with a YAML document.
func (s *suite) apply(t *testing.T, yaml string, args ...string) {
	t.Helper()
	_, err := s.k.RunWith(t.Context(), yaml, s.k.Kubectl, append([]string{"apply", "-f", "-"}, args...)...)
	if err != nil {
		t.Fatal(err)
	}
}

// until polls check until it returns nil. For changes of a RaftCluster, use awaitState, which watches it.
func (s *suite) until(t *testing.T, what string, check func(context.Context) error) {
	t.Helper()
	kube.Wait(waitLimit, s.out).Require(t, what, check)
}

// cluster is one RaftCluster.
type cluster struct {
	*suite
	namespace, name string
	plainClients    bool // the suite's clients connect without TLS
}

// inPlainText returns the same cluster for clients without TLS.
func (c cluster) inPlainText() cluster {
	c.plainClients = true
	return c
}

func (s *suite) demo() cluster { return cluster{suite: s, namespace: home, name: name} }

func (c cluster) pod(ordinal int) kube.Pod {
	return kube.Pod{Namespace: c.namespace, Name: fmt.Sprintf("%s-%d", c.name, ordinal)}
}

func (c cluster) podNamed(pod string) kube.Pod { return kube.Pod{Namespace: c.namespace, Name: pod} }

// get returns the current RaftCluster.
func (c cluster) get(t *testing.T) *api.RaftCluster {
	t.Helper()
	live := &api.RaftCluster{}
	if err := c.k.API.Get(t.Context(), types.NamespacedName{Namespace: c.namespace, Name: c.name}, live); err != nil {
		t.Fatal(err)
	}
	return live
}

// awaitState watches the RaftCluster until check returns nil.
func (c cluster) awaitState(t *testing.T, what string, check func(*api.RaftCluster) error) *api.RaftCluster {
	t.Helper()
	limit := time.NewTimer(waitLimit)
	defer limit.Stop()

	progress := time.NewTicker(15 * time.Second)
	defer progress.Stop()

	began := time.Now()
	for {
		changed := c.seen.Changed()
		live := c.get(t)
		err := check(live)
		if err == nil {
			return live
		}

		select {
		case <-changed:
		case <-progress.C:
			c.say("  waiting for %ds: %s (%v): %s", int(time.Since(began).Seconds()), what, err, kube.Brief(live))
		case <-limit.C:
			t.Fatalf("%s/%s: %s: still waiting after %v: %v\n%s",
				c.namespace, c.name, what, waitLimit, err, kube.Brief(live))
		case <-t.Context().Done():
			t.Fatal(t.Context().Err())
		}
	}
}

// awaitReady waits until the cluster is Ready with exactly the given number of voters, and until the members confirm
// it: the status may be older than the last change, especially while no operator runs.
func (c cluster) awaitReady(t *testing.T, voters int32) *api.RaftCluster {
	t.Helper()
	what := fmt.Sprintf("Ready with %d voters", voters)

	is := func(live *api.RaftCluster) error {
		s := live.Status
		is := condition(live, api.ConditionReady)
		switch {
		case is.Status != "True" || is.ObservedGeneration != live.Generation:
			return fmt.Errorf("Ready is %q for generation %d", is.Status, is.ObservedGeneration)
		case s.VotingMembers != voters || s.Replicas != voters || s.ReadyReplicas != voters || s.Learners != 0:
			return errors.New("the status does not have the expected numbers of replicas and voters")
		}
		return nil
	}

	c.awaitState(t, what, is)
	c.until(t, fmt.Sprintf("%d members serve", voters), func(ctx context.Context) error {
		return c.checkServing(ctx, int(voters))
	})
	return c.awaitState(t, what, is)
}

// checkServing returns an error until exactly n Pods run, are ready, and have a quorum.
func (c cluster) checkServing(ctx context.Context, n int) error {
	pods, err := c.k.Pods(ctx, c.namespace, api.LabelCluster+"="+c.name)
	if err != nil {
		return err
	}

	for _, p := range pods {
		is := slices.ContainsFunc(p.Status.Conditions, func(x corev1.PodCondition) bool {
			return x.Type == corev1.PodReady && x.Status == corev1.ConditionTrue
		})
		if !is || p.DeletionTimestamp != nil {
			return fmt.Errorf("%s is not ready", p.Name)
		}

		m, err := c.k.Member(ctx, c.podNamed(p.Name), admin.StatusOptions{Quorum: true})
		switch {
		case err != nil:
			return err
		case m.State != admin.StateJoined || !m.Quorate || !m.Ready:
			return fmt.Errorf("%s is %s, ready %v, with a quorum %v", m.Name, m.State, m.Ready, m.Quorate)
		}
	}

	if len(pods) != n {
		return fmt.Errorf("%d Pods run", len(pods))
	}
	return nil
}

// members returns the status of the n members with the lowest ordinals.
func (c cluster) members(t *testing.T, n int, options admin.StatusOptions) []admin.Status {
	t.Helper()
	var all []admin.Status
	for i := range n {
		c.until(t, fmt.Sprintf("%s-%d responds", c.name, i), func(ctx context.Context) error {
			status, err := c.k.Member(ctx, c.pod(i), options)
			if err == nil {
				all = append(all, status)
			}
			return err
		})
	}

	return all
}

// oneCluster checks that the status and all members have the given cluster ID.
func (c cluster) oneCluster(t *testing.T, n int, id string) {
	t.Helper()
	if got := c.get(t).Status.ClusterID; got != id {
		t.Errorf("the status has cluster ID %s, want %s", got, id)
	}
	for _, m := range c.members(t, n, admin.StatusOptions{}) {
		if m.ClusterID != id {
			t.Errorf("%s has cluster ID %s, want %s", m.Name, m.ClusterID, id)
		}
	}
}

// rememberIDs waits until the cluster is Ready with n voters. Call the returned function at the end of the scenario: it
// checks that cluster ID and member IDs are still the same.
func (c cluster) rememberIDs(t *testing.T, n int) (kept func()) {
	t.Helper()
	id := c.awaitReady(t, int32(n)).Status.ClusterID
	before := c.ids(t, n)
	return func() {
		t.Helper()
		c.oneCluster(t, n, id)
		c.requireSameIDs(t, before)
	}
}

// awaitNoPods waits until the selector matches no Pod.
func (s *suite) awaitNoPods(t *testing.T, what, namespace, selector string) {
	t.Helper()
	s.until(t, what, func(ctx context.Context) error {
		pods, err := s.k.Pods(ctx, namespace, selector)
		if err == nil && len(pods) > 0 {
			err = fmt.Errorf("%d Pods are left", len(pods))
		}
		return err
	})
}

// undo returns a function that calls back once to revert a fault, and reports an error of back as a test error.
func undo(t *testing.T, back func() error) func() {
	return sync.OnceFunc(func() {
		if err := back(); err != nil {
			t.Error(err)
		}
	})
}

// url returns the URL of the client port of a host in the cluster's namespace.
func (c cluster) url(host string) string {
	scheme := "https"
	if c.plainClients {
		scheme = "http"
	}
	return fmt.Sprintf("%s://%s.%s.svc:%d", scheme, host, c.namespace, clientPort)
}

// service returns the URL of the client Service.
func (c cluster) service() string { return c.url(c.name) }

// memberURL returns the URL of a single member.
func (c cluster) memberURL(ordinal int) string {
	return c.url(c.pod(ordinal).Name + "." + c.name + "-peer")
}

// lines joins strings for output on separate lines.
func lines(all []string) string { return strings.Join(all, "\n  ") }
