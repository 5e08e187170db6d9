package controllers

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/go-logr/logr"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/wait"
	clientscheme "k8s.io/client-go/kubernetes/scheme"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/workqueue"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	ctrlconfig "sigs.k8s.io/controller-runtime/pkg/config"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/metrics"
	metricsserver "sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/backup"
	"raftsman.dev/controllers/cluster"
	"raftsman.dev/controllers/cluster/act"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/cluster/secrets"
	"raftsman.dev/controllers/monitor"
	"raftsman.dev/controllers/ports"
	"raftsman.dev/controllers/resource"
	"raftsman.dev/controllers/signer"
)

const (
	// releaseInterval is how often the operator looks for leftover CAs of deleted RaftClusters.
	releaseInterval = 10 * time.Minute
	// maxErrorDelay is the maximum backoff after a failed reconcile. It is short because certificates with the minimum
	// lifetime must be renewed within 20 s.
	maxErrorDelay = 10 * time.Second
	// pollsPerMonitorCheck is the interval between PodMonitor checks, as a multiple of Options.Poll. That is one minute
	// by default.
	pollsPerMonitorCheck = 6
)

// Options are the operator's settings.
type Options struct {
	// Version is the operator's release, such as 0.2.0. The operator never finalizes an upgrade to a later minor
	// version.
	Version string
	// MemberImage is the default member image, for RaftClusters that do not specify one.
	MemberImage string
	// PullSecrets are the names of the default image pull Secrets, for RaftClusters that do not specify any.
	PullSecrets []string
	// LeaderElect enables leader election, so that only one operator replica is active. It uses the Lease named
	// LeaseName in Namespace.
	LeaderElect bool
	LeaseName   string
	// Namespace is the operator's namespace. It holds the CAs of all RaftClusters.
	Namespace string
	// CommonMetadata is added to the objects that the operator creates outside the RaftClusters' namespaces, which are
	// the CA Secrets and the ClusterTrustBundles. The Lease gets only the labels.
	CommonMetadata api.Metadata
	// HealthAddress is the listen address for /healthz and /readyz, and MetricsAddress for /metrics. "0" disables a
	// port.
	HealthAddress, MetricsAddress string
	MetricsSecurity               ports.MetricsSecurity
	// WatchNamespaces are the namespaces to watch; empty means all.
	WatchNamespaces []string
	// ReadNodes makes the operator read nodes, PersistentVolumes and StorageClasses, which needs a ClusterRole.
	ReadNodes bool
	// Signer makes the operator sign Pod certificates, if Kubernetes supports them and the operator has permission.
	Signer bool
	// noSigner is the reason why the operator does not sign Pod certificates, or empty if it does. NewManager sets it.
	noSigner string
	// Concurrency is the number of objects of each kind that are reconciled concurrently. It must be at least 1.
	Concurrency int
	// NetworkPolicies enables a NetworkPolicy for each RaftCluster. The policies identify the operator by Namespace and
	// by the Pod labels that the Helm chart and config/ set.
	NetworkPolicies bool
	// PodMonitors enables a PodMonitor for each RaftCluster, with the settings in Scraping.
	PodMonitors bool
	Scraping    resource.Scraping
	// Poll is the interval between status requests to the members while no operation is in progress; at least 1 s.
	Poll time.Duration
	Log  logr.Logger
}

// Validate checks the settings. The error identifies the flag to change.
func (o Options) Validate() error {
	switch {
	case o.MemberImage == "":
		return errors.New("no image for the members: set --member-image or RAFTSMAN_MEMBER_IMAGE")
	case o.MetricsSecurity.Insecure && o.MetricsSecurity.CertDir != "":
		return errors.New("--metrics-insecure serves no TLS: remove it or --metrics-cert-dir")
	case o.Concurrency < 1:
		return fmt.Errorf("--concurrency is %d: it must be at least 1", o.Concurrency)
	case o.Poll < time.Second:
		return fmt.Errorf("--poll-interval is %s: it must be at least 1s", o.Poll)
	case o.Scraping.Interval < 0 || o.Scraping.Interval%time.Second != 0:
		return fmt.Errorf("--pod-monitor-interval is %s: it must be a whole number of seconds", o.Scraping.Interval)
	case o.Namespace == "":
		return errors.New(
			"the operator needs a namespace for the CAs of its certificates: set --namespace or POD_NAMESPACE")
	}
	return nil
}

// namespaces returns the namespaces to use in list requests.
func (o Options) namespaces() []string {
	if len(o.WatchNamespaces) == 0 {
		return []string{corev1.NamespaceAll}
	}
	return o.WatchNamespaces
}

// NewManager creates the operator's manager, which the caller then starts. o must be valid. NewManager returns an error
// if the API server cannot be queried, a CRD is missing, a watched namespace is not readable, or a port cannot be
// opened.
func NewManager(config *rest.Config, o Options) (manager.Manager, error) {
	scheme := runtime.NewScheme()
	if err := errors.Join(clientscheme.AddToScheme(scheme), api.AddToScheme(scheme)); err != nil {
		return nil, fmt.Errorf("register types: %w", err)
	}

	o.noSigner = "the operator's signer is disabled (chart value signer.enabled)"
	if o.Signer {
		var err error
		if o.noSigner, err = signer.Unavailable(config); err != nil {
			return nil, err
		}
	}

	config = rest.CopyConfig(config)
	config.Wrap(act.WithoutDelayedDisruptions)

	m, err := ctrl.NewManager(config, manager.Options{
		Scheme:                  scheme,
		Logger:                  o.Log,
		LeaderElection:          o.LeaderElect,
		LeaderElectionID:        o.LeaseName,
		LeaderElectionNamespace: o.Namespace,
		LeaderElectionLabels:    o.CommonMetadata.Labels,
		// Releasing the Lease early is safe, because the process exits as soon as the manager stops.
		LeaderElectionReleaseOnCancel: true,
		Metrics:                       metricsserver.Options{BindAddress: "0"}, // see addMetrics
		Cache:                         cacheOptions(o),
		Controller: ctrlconfig.Controller{
			MaxConcurrentReconciles: o.Concurrency,
			SkipNameValidation:      new(true), // a process may have several managers
			// The priority queue gives objects from the initial list a low priority, and RequeueAfter preserves it.
			// Busy clusters could then starve an idle cluster, which would not be polled or get its certificates
			// renewed.
			UsePriorityQueue: new(false),
		},
	})
	if err != nil {
		return nil, fmt.Errorf("create the manager: %w", err)
	}

	if err := checkAccess(m, o); err != nil {
		return nil, err
	}

	steps, err := RegisterMetrics(metrics.Registry, o.Namespace, listIfElected(m))
	if err != nil {
		return nil, err
	}

	if err := errors.Join(setUp(m, o, steps), addSigner(m, o)); err != nil {
		return nil, err
	}
	if err := errors.Join(addProbes(m, o), addMetrics(m, o)); err != nil {
		return nil, err
	}
	return m, nil
}

// addSigner adds the Pod certificate signer to the manager, unless signing is unavailable or disabled.
func addSigner(m manager.Manager, o Options) error {
	if o.noSigner != "" {
		return nil
	}

	s := &signer.Signer{
		Objects:         m.GetClient(),
		Live:            m.GetAPIReader(),
		Events:          m.GetEventRecorder("raftsman-operator"),
		Namespace:       o.Namespace,
		WatchNamespaces: o.WatchNamespaces,
		Poll:            o.Poll,
	}
	return s.AddTo(m)
}

// setUp adds the controllers for RaftClusters, PodMonitors and backups to the manager.
func setUp(m manager.Manager, o Options, steps func(model.Step)) error {
	assigned, err := assignsIDs(m.GetRESTMapper())
	if err != nil {
		return err
	}

	defaults := resource.Defaults{
		Image:             o.MemberImage,
		PullSecrets:       o.PullSecrets,
		AssignedIDs:       assigned,
		NetworkPolicies:   o.NetworkPolicies,
		OperatorNamespace: o.Namespace,
	}

	store := &secrets.Store{
		Objects:   m.GetClient(),
		Live:      m.GetAPIReader(),
		Namespace: o.Namespace,
		Metadata:  o.CommonMetadata,
		Signer:    o.noSigner == "",
	}

	for _, namespace := range o.namespaces() {
		if err := m.Add(releaseCAs(store, m.GetClient(), namespace, o.Log)); err != nil {
			return fmt.Errorf("add the deletion of unused CAs: %w", err)
		}
	}

	var nodes *observe.Nodes
	if o.ReadNodes {
		nodes = &observe.Nodes{Live: m.GetAPIReader()}
	}

	// The manager's client cannot read logs.
	pods, err := typedcore.NewForConfigAndClient(m.GetConfig(), m.GetHTTPClient())
	if err != nil {
		return fmt.Errorf("create the client for Pod logs: %w", err)
	}

	r := &cluster.Reconciler{
		Observer: observe.Observer{
			Objects:  m.GetClient(),
			DryRun:   client.NewDryRunClient(m.GetClient()),
			Live:     m.GetAPIReader(),
			Secrets:  store,
			Defaults: defaults,
			NoSigner: o.noSigner,
			Version:  o.Version,
			Reports:  &observe.Reports{},
			Nodes:    nodes,
			Absences: &observe.Absences{Poll: o.Poll},
		},
		Actor: act.Actor{
			Objects:      m.GetClient(),
			Live:         m.GetAPIReader(),
			Defaults:     defaults,
			NewClusterID: newClusterID,
		},
		Events: m.GetEventRecorder("raftsman-operator"),
		Rollouts: &cluster.RolloutQueue{
			Namespace: o.Namespace,
			Image:     o.MemberImage,
			Live:      m.GetAPIReader(),
			Visit: func(ctx context.Context, visit func(*api.RaftCluster)) error {
				return visitClusters(ctx, m.GetAPIReader(), o.namespaces(), visit)
			},
		},
		Progress: &observe.JobProgress{Pods: pods},
		Steps:    steps,
		Poll:     o.Poll,
	}

	if err := watchClusters(m, r); err != nil {
		return fmt.Errorf("watch RaftClusters and their objects: %w", err)
	}

	monitors := &monitor.Controller{
		Objects:   m.GetClient(),
		Live:      m.GetAPIReader(),
		Events:    r.Events,
		Enabled:   o.PodMonitors,
		Scraping:  o.Scraping,
		Interval:  pollsPerMonitorCheck * o.Poll,
		Namespace: o.Namespace,
	}
	if err := monitors.AddTo(m); err != nil {
		return fmt.Errorf("add the controller of PodMonitors: %w", err)
	}

	backups := &backup.Controller{
		Objects:  m.GetClient(),
		Live:     m.GetAPIReader(),
		Events:   r.Events,
		Defaults: defaults,
	}
	return backups.AddTo(m)
}

// watchClusters reconciles a RaftCluster whenever its spec, its annotations or one of its objects changes. Secrets are
// polled instead of watched. Writes to them have no backoff, so another controller that reverts them would cause a busy
// loop.
func watchClusters(m manager.Manager, r *cluster.Reconciler) error {
	// Ignore status updates, so that the operator does not trigger itself. Watch the annotations as well as the
	// generation, because annotations carry requests, such as a member replacement, without changing the generation.
	edited := predicate.Or(predicate.GenerationChangedPredicate{}, predicate.AnnotationChangedPredicate{})
	retries := workqueue.NewTypedItemExponentialFailureRateLimiter[reconcile.Request](5*time.Millisecond, maxErrorDelay)

	return ctrl.NewControllerManagedBy(m).
		For(&api.RaftCluster{}, builder.WithPredicates(edited)).
		Owns(&appsv1.StatefulSet{}).
		Owns(&corev1.Service{}).
		Owns(&corev1.ServiceAccount{}).
		Owns(&policyv1.PodDisruptionBudget{}).
		Owns(&networkingv1.NetworkPolicy{}).
		Watches(&corev1.Pod{}, handler.EnqueueRequestsFromMapFunc(clusterOf)).
		Watches(&corev1.PersistentVolumeClaim{}, handler.EnqueueRequestsFromMapFunc(clusterOf)).
		WithOptions(controller.Options{RateLimiter: retries}).
		Complete(r)
}

// clusterOf maps an object to the RaftCluster in its cluster label.
func clusterOf(_ context.Context, o client.Object) []reconcile.Request {
	name := o.GetLabels()[api.LabelCluster]
	if name == "" {
		return nil
	}
	return []reconcile.Request{{NamespacedName: client.ObjectKey{Namespace: o.GetNamespace(), Name: name}}}
}

// visitClusters calls visit for each RaftCluster in the namespaces. It skips namespaces that it is not allowed to read.
// Deleting a namespace also deletes the operator's role there, and that must not stop rollouts in other namespaces.
func visitClusters(ctx context.Context, from client.Reader, namespaces []string, visit func(*api.RaftCluster)) error {
	for _, namespace := range namespaces {
		list := &api.RaftClusterList{}
		if err := from.List(ctx, list, client.InNamespace(namespace)); err != nil && !apierrors.IsForbidden(err) {
			return err
		}
		for i := range list.Items {
			visit(&list.Items[i])
		}
	}
	return nil
}

// releaseCAs returns a task that periodically deletes the CAs of the namespace's deleted RaftClusters.
func releaseCAs(store *secrets.Store, cached client.Reader, namespace string, log logr.Logger) manager.RunnableFunc {
	return func(ctx context.Context) error {
		wait.UntilWithContext(ctx, func(ctx context.Context) {
			exists := func(key client.ObjectKey) bool {
				return cached.Get(ctx, key, &api.RaftCluster{}) == nil
			}
			if err := store.ReleaseAll(ctx, namespace, exists); err != nil && ctx.Err() == nil {
				log.Error(err, "cannot delete the CAs of deleted RaftClusters, retrying later")
			}
		}, releaseInterval)
		return nil
	}
}

// assignsIDs reports whether the platform assigns user IDs to Pods per namespace and rejects other IDs, as OpenShift
// does. It detects OpenShift by the kind SecurityContextConstraints.
func assignsIDs(kinds meta.RESTMapper) (bool, error) {
	_, err := kinds.RESTMapping(schema.GroupKind{Group: "security.openshift.io", Kind: "SecurityContextConstraints"})
	if meta.IsNoMatchError(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("find out whether this is OpenShift: %w", err)
	}
	return true, nil
}

// newClusterID returns 64 random bits as 16 hex digits. It never returns zero, which means no ID.
func newClusterID() string {
	var bits [8]byte
	for bits == [8]byte{} {
		_, _ = rand.Read(bits[:]) // never returns an error
	}
	return hex.EncodeToString(bits[:])
}
