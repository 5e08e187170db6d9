package controllers

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"sync"
	"time"

	"github.com/go-logr/logr"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/rest"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	metricsserver "sigs.k8s.io/controller-runtime/pkg/metrics/server"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/backup"
	"raftsman.dev/controllers/cluster"
	"raftsman.dev/controllers/cluster/plan"
	"raftsman.dev/controllers/watchcache"
)

// namespaceInterval is the interval between checks of a namespace, and between retries if the operator cannot manage
// it.
const namespaceInterval = 15 * time.Second

// errNotTried is the state of a namespace before the first attempt.
var errNotTried = errors.New("not tried yet")

// namespaces are the watched namespaces, or "" for all of them together. Each has its own manager with its own cache.
// A cache is in sync only when every kind in every one of its namespaces can be read. With a single cache, one
// missing namespace or permission would stop the reconciliation in all others. The outer manager has the Lease, the
// metrics and the health checks.
type namespaces struct {
	config  *rest.Config
	options Options
	outer   manager.Manager
	steps   func(plan.Step)

	mu    sync.Mutex
	state map[string]namespaceState
}

// namespaceState is the state of one namespace. err is why it cannot be managed; nil if it can. cached has its
// objects then.
type namespaceState struct {
	err    error
	cached *watchcache.Cache
}

func newNamespaces(config *rest.Config, m manager.Manager, o Options) *namespaces {
	n := &namespaces{config: config, options: o, outer: m, state: map[string]namespaceState{}}
	if len(o.WatchNamespaces) == 0 {
		o.WatchNamespaces = []string{""}
	}
	for _, ns := range o.WatchNamespaces {
		n.state[ns] = namespaceState{err: errNotTried}
	}

	n.options.rollouts = &cluster.RolloutQueue{
		Image: o.MemberImage,
		Live:  m.GetAPIReader(),
		Visit: func(ctx context.Context, visit func(*api.RaftCluster)) error {
			return n.visitLive(ctx, o.WatchNamespaces, visit)
		},
	}
	return n
}

// visitLive reads the outlines of the RaftClusters of some namespaces from the API server. It skips the namespaces that
// the operator may not read.
func (n *namespaces) visitLive(ctx context.Context, names []string, visit func(*api.RaftCluster)) error {
	for _, ns := range names {
		live, err := n.newCache(ns, &api.RaftCluster{})
		if err == nil {
			err = watchcache.VisitOutlines(ctx, live, &api.RaftCluster{}, visit)
		}
		if err != nil && !apierrors.IsForbidden(err) {
			return err
		}
	}
	return nil
}

// add registers every namespace with the outer manager, which runs them once this operator is elected.
func (n *namespaces) add() error {
	for ns := range n.state {
		run := manager.RunnableFunc(func(ctx context.Context) error {
			n.manage(ctx, ns)
			return nil
		})
		if err := n.outer.Add(run); err != nil {
			return fmt.Errorf("add the namespace %q: %w", ns, err)
		}
	}
	return nil
}

// manage manages a namespace until the context ends. It starts as soon as the namespace can be read, and restarts after
// every failure.
func (n *namespaces) manage(ctx context.Context, ns string) {
	wait.NonSlidingUntilWithContext(ctx, func(ctx context.Context) {
		err := n.readable(ctx, ns)
		switch {
		case err == nil:
			err = n.run(ctx, ns)
		case apierrors.IsForbidden(err):
			n.markUnwatched(ctx, ns, err)
		}
		if ctx.Err() == nil {
			n.record(ns, namespaceState{err: err})
		}
	}, namespaceInterval)
}

// run manages a namespace with its own manager until that fails or the context ends. It also ends when the operator
// loses a permission there, because the cache then no longer follows the API server.
//
// Without the CRDs or permissions for backups it still manages RaftClusters, and ends when they appear.
func (n *namespaces) run(ctx context.Context, ns string) error {
	noBackups := backup.Readable(ctx, n.outer.GetAPIReader(), ns)
	withBackups := noBackups == nil
	if !withBackups {
		n.options.Log.Error(noBackups,
			"cannot take backups in this namespace: install the CRDs and the role of this version", "namespace", ns)
	}

	kinds := append(objectKinds(), &api.RaftCluster{})
	if withBackups {
		kinds = append(kinds, &api.RaftBackup{}, &api.RaftBackupSchedule{})
	}
	cached, err := n.newCache(ns, kinds...)
	if err != nil {
		return err
	}

	m, err := ctrl.NewManager(guarded(n.config), manager.Options{
		Scheme:                 n.outer.GetScheme(),
		Logger:                 n.options.Log,
		Client:                 client.Options{Cache: &client.CacheOptions{Reader: cached}},
		HealthProbeBindAddress: "0",
		Metrics:                metricsserver.Options{BindAddress: "0"},
	})
	if err != nil {
		return fmt.Errorf("create the manager: %w", err)
	}
	if err := setUp(m, cached, ns, n.options, n.steps, withBackups); err != nil {
		return err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	var checks sync.WaitGroup
	defer checks.Wait()
	defer cancel(nil)
	checks.Go(func() { cached.Run(logr.NewContext(ctx, n.options.Log)) })
	checks.Go(func() {
		cached.WaitForLists(ctx)
		wait.UntilWithContext(ctx, func(ctx context.Context) {
			if cause := n.check(ctx, ns, cached, withBackups); cause != nil {
				cancel(cause)
			}
		}, namespaceInterval)
	})
	return errors.Join(m.Start(ctx), context.Cause(ctx))
}

func (n *namespaces) newCache(ns string, kinds ...client.Object) (*watchcache.Cache, error) {
	return watchcache.New(n.config, watchcache.Options{
		Scheme:      n.outer.GetScheme(),
		Namespace:   ns,
		Kinds:       kinds,
		Budget:      n.options.budget,
		MaxClusters: max(int(n.options.Memory/memoryPerCluster), 1),
	})
}

// check records that a namespace is managed, or returns why its manager must stop.
func (n *namespaces) check(ctx context.Context, ns string, cached *watchcache.Cache, withBackups bool) error {
	err := n.readable(ctx, ns)
	if apierrors.IsForbidden(err) {
		return err
	}
	if err != nil {
		return nil // the API server is unreachable, so the state of this namespace is unknown
	}

	if !withBackups && backup.Readable(ctx, n.outer.GetAPIReader(), ns) == nil {
		return errors.New("restarting, because backups have become available")
	}
	n.record(ns, namespaceState{cached: cached})
	return nil
}

// markUnwatched writes into the status of a namespace's RaftClusters that it is out of date, and why. If the operator
// may not access RaftClusters either, only its log and metrics report the namespace.
func (n *namespaces) markUnwatched(ctx context.Context, ns string, cause error) {
	// After an error the log and the metrics remain.
	_ = n.visitLive(ctx, []string{ns}, func(c *api.RaftCluster) {
		if !plan.DescribeUnwatched(&c.Status, cause, time.Now()) {
			return
		}
		if err := n.outer.GetClient().Status().Update(ctx, c); err != nil {
			n.options.Log.Error(err, "cannot mark the status as out of date, retrying later",
				"namespace", c.Namespace, "name", c.Name)
		}
	})
}

// readable lists each kind that the cache holds and returns the first error.
func (n *namespaces) readable(ctx context.Context, ns string) error {
	for _, kind := range append([]client.Object{&api.RaftCluster{}}, objectKinds()...) {
		gvk, err := n.outer.GetClient().GroupVersionKindFor(kind)
		if err == nil {
			err = watchcache.Listable(ctx, n.outer.GetAPIReader(), gvk, ns)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// record records the state of a namespace and logs changes.
func (n *namespaces) record(ns string, state namespaceState) {
	n.mu.Lock()
	defer n.mu.Unlock()

	before, err := n.state[ns].err, state.err
	n.state[ns] = state
	log := n.options.Log.WithValues("namespace", ns)
	switch {
	case err == nil && before != nil:
		log.Info("managing the RaftClusters of this namespace")
	case err != nil && (before == nil || before.Error() != err.Error()):
		log.Error(
			err, "cannot manage the RaftClusters of this namespace, their status is out of date; retrying: "+
				"create the namespace, or grant the operator its role there")
	}
}

// ready is the readiness check. An operator that is not elected is ready. The elected one is ready once it has tried
// all namespaces and manages at least one.
func (n *namespaces) ready() bool {
	select {
	case <-n.outer.Elected():
	default:
		return true
	}

	n.mu.Lock()
	defer n.mu.Unlock()

	managed := false
	for _, state := range n.state {
		if errors.Is(state.err, errNotTried) {
			return false
		}
		managed = managed || state.err == nil
	}

	return managed
}

// clusters returns the RaftClusters of all managed namespaces.
func (n *namespaces) clusters() iter.Seq[*api.RaftCluster] { return cachedOf(n, &api.RaftCluster{}) }

// cachedOf returns the objects of a kind in all managed namespaces, as watchcache.All does; none unless the operator is
// elected. Each iteration reads the current ones.
func cachedOf[T client.Object](n *namespaces, kind T) iter.Seq[T] {
	return func(yield func(T) bool) {
		n.mu.Lock()
		states := maps.Clone(n.state)
		n.mu.Unlock()

		for _, state := range states {
			if state.cached == nil {
				continue
			}
			for object := range watchcache.All(state.cached, kind) {
				if !yield(object) {
					return
				}
			}
		}
	}
}

// watched returns 1 for each namespace that is managed, else 0.
func (n *namespaces) watched() map[string]float64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	is := map[string]float64{}
	for ns, state := range n.state {
		is[ns] = 0
		if state.err == nil {
			is[ns] = 1
		}
	}
	return is
}
