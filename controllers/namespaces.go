package controllers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/rest"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	metricsserver "sigs.k8s.io/controller-runtime/pkg/metrics/server"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/backup"
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/cluster/plan"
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

// namespaceState is the state of one namespace. err is why it cannot be managed; nil if it can. reader reads its
// RaftClusters then and, if withBackups is true, its RaftBackups and RaftBackupSchedules.
type namespaceState struct {
	err         error
	reader      client.Reader
	withBackups bool
}

func newNamespaces(config *rest.Config, m manager.Manager, o Options) *namespaces {
	n := &namespaces{config: config, options: o, outer: m, state: map[string]namespaceState{}}
	if len(o.WatchNamespaces) == 0 {
		o.WatchNamespaces = []string{""}
	}
	for _, ns := range o.WatchNamespaces {
		n.state[ns] = namespaceState{err: errNotTried}
	}
	return n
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

	m, err := ctrl.NewManager(n.config, manager.Options{
		Scheme: n.outer.GetScheme(),
		Logger: n.options.Log,
		Cache:  cached(ns, withBackups),
		// RaftClusters, see observe.Raw
		Client:                 client.Options{Cache: &client.CacheOptions{Unstructured: true}},
		HealthProbeBindAddress: "0",
		Metrics:                metricsserver.Options{BindAddress: "0"},
	})
	if err != nil {
		return fmt.Errorf("create the manager: %w", err)
	}
	if err := setUp(m, ns, n.options, n.steps, withBackups); err != nil {
		return err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	var checks sync.WaitGroup
	defer checks.Wait()
	defer cancel(nil)
	checks.Go(func() {
		m.GetCache().WaitForCacheSync(ctx)
		wait.UntilWithContext(ctx, func(ctx context.Context) {
			if cause := n.check(ctx, ns, m.GetClient(), withBackups); cause != nil {
				cancel(cause)
			}
		}, namespaceInterval)
	})
	return errors.Join(m.Start(ctx), context.Cause(ctx))
}

// check records that a namespace is managed, or returns why its manager must stop.
func (n *namespaces) check(ctx context.Context, ns string, cached client.Reader, withBackups bool) error {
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
	n.record(ns, namespaceState{reader: cached, withBackups: withBackups})
	return nil
}

// markUnwatched writes into the status of a namespace's RaftClusters that it is out of date, and why. If the operator
// may not access RaftClusters either, only its log and metrics report the namespace.
func (n *namespaces) markUnwatched(ctx context.Context, ns string, cause error) {
	for _, c := range listClusters(ctx, n.outer.GetAPIReader(), ns) {
		if !plan.DescribeUnwatched(&c.Status, cause, time.Now()) {
			continue
		}
		if err := n.outer.GetClient().Status().Update(ctx, &c); err != nil {
			n.options.Log.Error(err, "cannot mark the status as out of date, retrying later",
				"namespace", c.Namespace, "name", c.Name)
		}
	}
}

// readable lists each kind that the cache holds and returns the first error.
func (n *namespaces) readable(ctx context.Context, ns string) error {
	for _, list := range []client.ObjectList{
		observe.RawList(), &appsv1.StatefulSetList{}, &corev1.PodList{}, &corev1.PersistentVolumeClaimList{},
		&corev1.ServiceList{}, &corev1.ServiceAccountList{}, &policyv1.PodDisruptionBudgetList{},
		&networkingv1.NetworkPolicyList{},
	} {
		if err := n.outer.GetAPIReader().List(ctx, list, client.InNamespace(ns), client.Limit(1)); err != nil {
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
func (n *namespaces) clusters(ctx context.Context) []api.RaftCluster {
	n.mu.Lock()
	states := maps.Clone(n.state)
	n.mu.Unlock()
	var all []api.RaftCluster
	for ns, state := range states {
		if state.err == nil {
			all = append(all, listClusters(ctx, state.reader, ns)...)
		}
	}
	return all
}

// backupCaches returns the caches of the namespaces in which the operator manages backups; none unless it is elected.
func (n *namespaces) backupCaches() (caches []client.Reader) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, state := range n.state {
		if state.withBackups {
			caches = append(caches, state.reader)
		}
	}
	return caches
}

// listClusters returns the RaftClusters of a namespace that can be decoded; none if the namespace cannot be read.
func listClusters(ctx context.Context, reader client.Reader, ns string) []api.RaftCluster {
	list := observe.RawList()
	if reader.List(ctx, list, client.InNamespace(ns)) != nil {
		return nil
	}
	var all []api.RaftCluster
	for i := range list.Items {
		if c, err := observe.Decode(&list.Items[i]); err == nil {
			all = append(all, *c)
		}
	}
	return all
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
