//go:build integration

package integration

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	clientscheme "k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	logf "sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/yaml"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/signer"
)

var seed = flag.Uint64("seed", 0, "seed of the simulated nodes; 0 chooses a random one")

// waitLimit is the timeout of every wait for the operator. It is long, because machines that run tests are busy.
const waitLimit = 3 * time.Minute

// pollInterval is how often a test checks a condition. It is not shorter because most checks load the API server.
const pollInterval = 150 * time.Millisecond

// gcPercent is GOGC for the tests and the control plane, which have little live memory and produce much garbage.
const gcPercent = 400

// suite is shared by all tests. It holds the control plane, the simulated nodes, and a record of what the operators
// have requested and written.
type suite struct {
	plane *controlPlane
	api   client.WithWatch
	sim   *simulation
	used  usage
	seen  history
	seed  uint64

	noSigner     string      // why the API server does not support the signer; empty if it does
	signerTested atomic.Bool // a test of the signer has run
}

// shared is set by TestMain.
var shared = struct{ *suite }{}

func TestMain(m *testing.M) {
	flag.Parse()
	// The tests spend most of their time waiting, so more of them can run at the same time than there are cores.
	if err := flag.Set("test.parallel", "12"); err != nil {
		panic(err)
	}
	debug.SetGCPercent(gcPercent)

	logf.SetLogger(logr.Discard())
	code := 1
	if err := withSuite(func() { code = m.Run() }); err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}

	os.Exit(code)
}

// withSuite starts the control plane, installs the operator's manifests, starts the simulated nodes, and calls run.
// Afterwards it returns an error if the simulation has seen a violated invariant, or if the tests have left part of the
// API uncovered.
func withSuite(run func()) (err error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	s := &suite{seed: *seed}
	if s.seed == 0 {
		s.seed = uint64(time.Now().UnixNano()) % 1_000_000
	}

	fmt.Fprintf(os.Stderr, "seed=%d\n", s.seed)
	if s.plane, err = start(ctx); err != nil {
		return fmt.Errorf("start a control plane: %w", err)
	}
	defer func() { err = errors.Join(err, s.plane.stop()) }()

	scheme := runtime.NewScheme()
	if err := errors.Join(clientscheme.AddToScheme(scheme), api.AddToScheme(scheme)); err != nil {
		return err
	}
	if s.api, err = client.NewWithWatch(s.plane.admin, client.Options{Scheme: scheme}); err != nil {
		return err
	}
	if s.noSigner, err = signer.Unavailable(s.plane.admin); err != nil {
		return err
	}

	if err := s.install(ctx); err != nil {
		return err
	}
	if err := s.plane.startControllers(ctx); err != nil {
		return err
	}

	objects, err := cache.New(s.plane.admin, cache.Options{Scheme: scheme})
	if err != nil {
		return err
	}

	s.sim = newSimulation(s.api, objects, s.seed)
	var live sync.WaitGroup
	live.Go(func() { _ = objects.Start(ctx) })
	live.Go(func() { s.sim.run(ctx) })
	live.Go(func() { s.seen.watch(ctx, s.api) })
	shared.suite = s
	run()
	incomplete := s.checkCoverage(ctx)
	cancel()
	live.Wait()
	if len(s.sim.violations) > 0 {
		return fmt.Errorf("seed=%d: %s", s.seed, strings.Join(s.sim.violations, "; "))
	}

	return incomplete
}

// install applies the operator's own manifests: the CRDs, its roles and their bindings.
func (s *suite) install(ctx context.Context) error {
	if err := s.createNamespace(ctx, "raftsman-system"); err != nil {
		return err
	}
	if err := s.createStorageClasses(ctx); err != nil {
		return err
	}

	files := []string{
		"crd/bases/raftsman.dev_raftclusters.yaml", "crd/bases/raftsman.dev_raftbackups.yaml",
		"crd/bases/raftsman.dev_raftbackupschedules.yaml",
		"rbac/service_account.yaml", "rbac/role.yaml", "rbac/role_binding.yaml", "rbac/metrics_roles.yaml",
		"rbac/signer_role.yaml", "rbac/signer_role_binding.yaml",
	}

	// Simulated Pods never fail late, so rolling updates wait only in the tests that set spec.minReadySeconds.
	minReadyDefault := regexp.MustCompile(fmt.Sprintf(`(minReadySeconds:\s+default: )%d\b`, api.DefaultMinReadySeconds))

	for _, file := range files {
		text, err := os.ReadFile(filepath.Join("../../config", file))
		if err != nil {
			return err
		}
		text = minReadyDefault.ReplaceAll(text, []byte("${1}0"))
		for _, doc := range strings.Split(string(text), "\n---\n") {
			o := &unstructured.Unstructured{}
			if err := yaml.Unmarshal([]byte(strings.TrimPrefix(doc, "---\n")), o); err != nil {
				return fmt.Errorf("%s: %w", file, err)
			}
			if err := s.api.Create(ctx, o); err != nil {
				return fmt.Errorf("%s: %w", file, err)
			}
		}
	}

	return wait(ctx, waitLimit, "the API server serves the CRDs", func() error {
		return errors.Join(
			s.api.List(ctx, &api.RaftClusterList{}),
			s.api.List(ctx, &api.RaftBackupList{}),
			s.api.List(ctx, &api.RaftBackupScheduleList{}))
	})
}

// createNamespace creates a namespace that enforces the restricted Pod Security Standard.
func (s *suite) createNamespace(ctx context.Context, name string) error {
	return s.api.Create(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{
		Name:   name,
		Labels: map[string]string{"pod-security.kubernetes.io/enforce": "restricted"},
	}})
}

// rules returns the rules of the operator's roles.
func (s *suite) rules(ctx context.Context) ([]rbacv1.PolicyRule, error) {
	all := &rbacv1.ClusterRole{}
	signer := &rbacv1.ClusterRole{}
	one := &rbacv1.Role{}
	err := errors.Join(
		s.api.Get(ctx, types.NamespacedName{Name: "raftsman-operator"}, all),
		s.api.Get(ctx, types.NamespacedName{Name: "raftsman-operator-signer"}, signer),
		s.api.Get(ctx, types.NamespacedName{Namespace: "raftsman-system", Name: "raftsman-operator"}, one))
	return slices.Concat(all.Rules, signer.Rules, one.Rules), err
}

// wait repeats a check until it returns no error.
func wait(ctx context.Context, limit time.Duration, what string, check func() error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	tick := time.NewTicker(pollInterval)
	defer tick.Stop()

	for {
		err := check()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s: not reached after %s: %w", what, limit, err)
		case <-tick.C:
		}
	}
}

// history records which API constants (conditions, reasons, operations and events) the operators have written, and all
// statuses of each RaftCluster in order.
type history struct {
	mu sync.Mutex
	// words is the set of values seen. Event reasons have the prefix "event ". The keys of statuses are NAMESPACE/NAME.
	words    map[string]bool
	statuses map[string][]api.RaftCluster
}

// watch records until the context ends. If a watch ends, it starts a new one.
func (s *history) watch(ctx context.Context, c client.WithWatch) {
	s.mu.Lock()
	s.words, s.statuses = map[string]bool{}, map[string][]api.RaftCluster{}
	s.mu.Unlock()
	var both sync.WaitGroup
	both.Go(func() { watchObjects(ctx, c, func() client.ObjectList { return &api.RaftClusterList{} }, s.cluster) })
	both.Go(func() { watchObjects(ctx, c, func() client.ObjectList { return &corev1.EventList{} }, s.event) })
	both.Wait()
}

func watchObjects(ctx context.Context, c client.WithWatch, list func() client.ObjectList, see func(runtime.Object)) {
	for ctx.Err() == nil {
		w, err := c.Watch(ctx, list())
		if err != nil {
			continue
		}
		for e := range w.ResultChan() {
			if e.Type == watch.Added || e.Type == watch.Modified {
				see(e.Object)
			}
		}
	}
}

func (s *history) cluster(o runtime.Object) {
	c, ok := o.(*api.RaftCluster)
	if !ok {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	key := c.Namespace + "/" + c.Name
	s.statuses[key] = append(s.statuses[key], *c)
	for _, cond := range c.Status.Conditions {
		s.words[cond.Reason] = true
		if cond.Status == metav1.ConditionTrue {
			s.words[cond.Type] = true
		}
	}

	if c.Status.Operation != nil {
		s.words[string(c.Status.Operation.Type)] = true
	}
}

func (s *history) event(o runtime.Object) {
	e, ok := o.(*corev1.Event)
	if !ok || e.InvolvedObject.Kind != api.Kind {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.words["event "+e.Reason] = true
}

// statusesOf returns the statuses of one RaftCluster so far.
func (s *history) statusesOf(c *cluster) []api.RaftCluster {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.statuses[c.namespace+"/"+c.name]
}

// clientConfig returns a client configuration for requests without a specific codec.
func clientConfig(config *rest.Config) *rest.Config {
	c := rest.CopyConfig(config)
	c.NegotiatedSerializer = clientscheme.Codecs.WithoutConversion()
	return c
}
