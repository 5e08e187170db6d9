package controllers

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/go-logr/logr"
	appsv1 "k8s.io/api/apps/v1"
	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/wait"
	clientscheme "k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/workqueue"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/metrics"
	metricsserver "sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/backup"
	"raftsman.dev/controllers/cluster"
	"raftsman.dev/controllers/cluster/act"
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/cluster/plan"
	"raftsman.dev/controllers/cluster/secrets"
	"raftsman.dev/controllers/monitor"
	"raftsman.dev/controllers/ports"
	"raftsman.dev/controllers/readcache"
	"raftsman.dev/controllers/resource"
	"raftsman.dev/controllers/signer"
	"raftsman.dev/controllers/tenancy"
	"raftsman.dev/controllers/watchcache"
)

const (
	// releaseInterval is the interval between two searches for the CAs of deleted RaftClusters.
	releaseInterval = 10 * time.Minute
	// maxErrorDelay is the longest delay after a failed reconcile. Certificates with the shortest lifetime must be
	// renewed within 20 s.
	maxErrorDelay = 10 * time.Second
	// pollsPerMonitorCheck is how many polls pass between two checks of a PodMonitor: a minute by default.
	pollsPerMonitorCheck = 6

	// defaultMemory is the memory limit in the chart.
	defaultMemory = 256 << 20
	// cacheShare divides the memory to give the budget of the caches. The rest is for the program, for the objects
	// that the workers decode, and for garbage.
	cacheShare = 4
	// memoryPerCluster divides the memory to give the number of RaftClusters in one namespace. Outside the caches a
	// cluster takes at most a quarter of this.
	memoryPerCluster = 512 << 10
)

// Options are the operator's settings.
type Options struct {
	// Version is the release of the operator, such as 0.2.0. It finalizes no upgrade to a later minor version.
	Version string
	// MemberImage is the image of the members if their RaftCluster sets none.
	MemberImage string
	// PullSecrets are the names of the Secrets for pulling the members' image if their RaftCluster sets none.
	PullSecrets []string
	// LeaderElect elects a leader, so that only one of several operators is active. The Lease has the name LeaseName in
	// Namespace.
	LeaderElect bool
	LeaseName   string
	// Namespace is the operator's own. It holds the CAs of all RaftClusters.
	Namespace string
	// CommonMetadata is added to the objects that the operator creates outside the namespaces of the RaftClusters: the
	// CAs and ClusterTrustBundles. The Lease gets its labels.
	CommonMetadata api.Metadata
	// HealthAddress serves /healthz and /readyz, MetricsAddress serves /metrics; "0" disables them.
	HealthAddress, MetricsAddress string
	MetricsSecurity               ports.MetricsSecurity
	// WatchNamespaces are the namespaces to watch; empty means all.
	WatchNamespaces []string
	// ReadNodes makes the operator read nodes, PersistentVolumes and StorageClasses, which needs a ClusterRole.
	ReadNodes bool
	// Signer makes the operator the signer of Pod certificates, if Kubernetes and its permissions allow it.
	Signer bool
	// noSigner says why it is not; empty if it is. NewManager sets it.
	noSigner string
	// Concurrency is how many RaftClusters of one namespace are reconciled at the same time; at least 1. An
	// operator for all namespaces has one more worker, see tenancy.Workers.
	Concurrency int
	// NetworkPolicies enables a NetworkPolicy for each RaftCluster. The policies admit the operator by Namespace and by
	// the labels that the chart and config/ give its Pods.
	NetworkPolicies bool
	// PodMonitors enables a PodMonitor for each RaftCluster, with the settings in Scraping.
	PodMonitors bool
	Scraping    resource.Scraping
	// Poll is the interval between status requests to the members while no operation is in progress; at least 1 s.
	Poll time.Duration
	// Memory is what the process may use, in bytes; 0 means 256 MiB.
	Memory int64
	// budget is shared by all caches. NewManager sets it.
	budget *tenancy.Budget
	// rollouts is shared by all namespaces. newNamespaces sets it.
	rollouts *cluster.RolloutQueue
	Log      logr.Logger
}

// Validate returns an error for invalid settings. It names the flag to change.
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

// NewManager creates the operator with valid options. The caller starts it. It returns an error if the API server
// cannot be queried, or if a port cannot be opened.
func NewManager(config *rest.Config, o Options) (manager.Manager, error) {
	scheme := runtime.NewScheme()
	if err := errors.Join(clientscheme.AddToScheme(scheme), api.AddToScheme(scheme)); err != nil {
		return nil, fmt.Errorf("register types: %w", err)
	}

	m, err := ctrl.NewManager(guarded(config), manager.Options{
		Scheme:                  scheme,
		Logger:                  o.Log,
		LeaderElection:          o.LeaderElect,
		LeaderElectionID:        o.LeaseName,
		LeaderElectionNamespace: o.Namespace,
		LeaderElectionLabels:    o.CommonMetadata.Labels,
		// The process exits right after the manager, so it does nothing more once another operator takes over.
		LeaderElectionReleaseOnCancel: true,
		Metrics:                       metricsserver.Options{BindAddress: "0"}, // see addMetrics
	})
	if err != nil {
		return nil, fmt.Errorf("create the manager: %w", err)
	}

	o.Memory = cmp.Or(o.Memory, defaultMemory)
	o.budget = tenancy.NewBudget(o.Memory / cacheShare)
	if o.noSigner, err = addSigner(m, config, o); err != nil {
		return nil, err
	}

	all := newNamespaces(config, m, o)
	all.steps, err = register(metrics.Registry, newClusterCollector(all, m.Elected()),
		backup.NewCollector(cachedOf(all, &api.RaftBackup{}), cachedOf(all, &api.RaftBackupSchedule{})))
	if err != nil {
		return nil, err
	}
	if err := all.add(); err != nil {
		return nil, err
	}

	if err := errors.Join(addProbes(m, o, all.ready), addMetrics(m, o)); err != nil {
		return nil, err
	}
	return m, nil
}

// addSigner adds the signer of Pod certificates to the outer manager, or returns why the operator is not a signer.
func addSigner(m manager.Manager, config *rest.Config, o Options) (whyNot string, err error) {
	if !o.Signer {
		return "the operator's signer is disabled (chart value signer.enabled)", nil
	}
	if whyNot, err = signer.Unavailable(m.GetConfig()); whyNot != "" || err != nil {
		return whyNot, err
	}

	s := &signer.Signer{
		Objects:         m.GetClient(),
		Live:            m.GetAPIReader(),
		Events:          m.GetEventRecorder("raftsman-operator"),
		Namespace:       o.Namespace,
		WatchNamespaces: o.WatchNamespaces,
		Poll:            o.Poll,
	}
	return "", s.AddTo(m, config, o.budget)
}

// objectKinds returns the kinds of a RaftCluster's objects that the operator watches.
func objectKinds() []client.Object {
	return []client.Object{
		&appsv1.StatefulSet{}, &corev1.Pod{}, &corev1.PersistentVolumeClaim{}, &corev1.Service{},
		&corev1.ServiceAccount{}, &policyv1.PodDisruptionBudget{}, &networkingv1.NetworkPolicy{},
	}
}

// guarded returns a configuration whose clients refuse responses that would take too much memory.
func guarded(config *rest.Config) *rest.Config {
	config = rest.CopyConfig(config)
	config.ContentType = runtime.ContentTypeJSON
	config.Wrap(tenancy.Guard)
	return config
}

// setUp adds the reconciler and its watches to the manager of a namespace; "" stands for all namespaces.
func setUp(
	m manager.Manager, cached *watchcache.Cache, namespace string, o Options, steps func(plan.Step), withBackups bool,
) error {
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

	reads, err := addReadCache(m, namespace, o)
	if err != nil {
		return fmt.Errorf("add the cache of Secrets: %w", err)
	}

	store := &secrets.Store{
		Objects:   m.GetClient(),
		Live:      m.GetAPIReader(),
		Cache:     reads,
		Namespace: o.Namespace,
		Metadata:  o.CommonMetadata,
		Signer:    o.noSigner == "",
	}

	if err := m.Add(releaseCAs(store, m.GetClient(), namespace, o.Log)); err != nil {
		return fmt.Errorf("add the deletion of unused CAs: %w", err)
	}

	var nodes *observe.Nodes
	if o.ReadNodes {
		nodes = &observe.Nodes{Live: m.GetAPIReader()}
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
		Events:   m.GetEventRecorder("raftsman-operator"),
		Rollouts: o.rollouts,
		Steps:    steps,
		Poll:     o.Poll,
	}

	if err := watchClusters(m, cached, r, o.Concurrency); err != nil {
		return fmt.Errorf("watch RaftClusters and their objects: %w", err)
	}

	monitors := &monitor.Controller{
		Objects:  m.GetClient(),
		Live:     m.GetAPIReader(),
		Cache:    reads,
		Events:   r.Events,
		Enabled:  o.PodMonitors,
		Scraping: o.Scraping,
		Interval: pollsPerMonitorCheck * o.Poll,
	}
	if err := monitors.AddTo(m, cached); err != nil {
		return fmt.Errorf("add the controller of PodMonitors: %w", err)
	}

	if !withBackups {
		return nil
	}
	backups := &backup.Controller{
		Objects:  m.GetClient(),
		Live:     m.GetAPIReader(),
		Events:   r.Events,
		Defaults: defaults,
	}
	return backups.AddTo(m, cached)
}

// addReadCache returns the cache for the objects that are read by name, and adds its watches to a namespace's manager.
func addReadCache(m manager.Manager, namespace string, o Options) (*readcache.Cache, error) {
	server, err := metadata.NewForConfigAndClient(m.GetConfig(), m.GetHTTPClient())
	if err != nil {
		return nil, err
	}

	secret := corev1.SchemeGroupVersion.WithKind("Secret")
	scopes := []readcache.Scope{{Kind: secret, Namespace: namespace}}
	if namespace != "" && namespace != o.Namespace {
		scopes = append(scopes, readcache.Scope{Kind: secret, Namespace: o.Namespace})
	}
	if o.noSigner == "" {
		scopes = append(scopes, readcache.Scope{Kind: certificatesv1.SchemeGroupVersion.WithKind("ClusterTrustBundle")})
	}
	if o.PodMonitors {
		scopes = append(scopes, readcache.Scope{Kind: monitor.Kind(), Namespace: namespace})
	}

	reads := readcache.New(m.GetScheme(), o.budget)
	for _, scope := range scopes {
		watch := manager.RunnableFunc(func(ctx context.Context) error {
			reads.Watch(logr.NewContext(ctx, o.Log), server, scope, o.Poll)
			return nil
		})
		if err := m.Add(watch); err != nil {
			return nil, err
		}
	}
	return reads, nil
}

// watchClusters reconciles a RaftCluster whenever its spec, its annotations or one of its objects changes.
func watchClusters(m manager.Manager, cached *watchcache.Cache, r *cluster.Reconciler, concurrency int) error {
	retries := workqueue.NewTypedItemExponentialFailureRateLimiter[reconcile.Request](5*time.Millisecond, maxErrorDelay)
	b := ctrl.NewControllerManagedBy(m).
		Named("raftcluster").
		WatchesRawSource(cached.Source(&api.RaftCluster{}, watchcache.Edited)).
		WithOptions(tenancy.Workers(concurrency, retries))

	for _, kind := range objectKinds() {
		b.WatchesRawSource(cached.Source(kind, watchcache.ItsCluster))
	}
	return b.Complete(r)
}

// releaseCAs returns a task that deletes the CAs of a namespace's deleted RaftClusters.
func releaseCAs(store *secrets.Store, cached client.Reader, namespace string, log logr.Logger) manager.RunnableFunc {
	return func(ctx context.Context) error {
		wait.UntilWithContext(ctx, func(ctx context.Context) {
			exists := func(key client.ObjectKey) bool {
				return cached.Get(ctx, key, &api.RaftCluster{}, watchcache.Outline{}) == nil
			}
			if err := store.ReleaseAll(ctx, namespace, exists); err != nil && ctx.Err() == nil {
				log.Error(err, "cannot delete the CAs of deleted RaftClusters, retrying later")
			}
		}, releaseInterval)
		return nil
	}
}

// assignsIDs reports whether this Kubernetes assigns user IDs to Pods by namespace and rejects others, as OpenShift
// does. OpenShift is recognized by its kind SecurityContextConstraints.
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
