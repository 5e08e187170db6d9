// Package controllers is Raftsman's Kubernetes operator. It creates the manager with its cache and controllers, and
// exports the operator's metrics. The operator talks to members only through api/admin, and imports nothing from node.
//
//   - cluster reconciles RaftClusters in four steps: observe, plan, act and report.
//   - backup reconciles RaftBackups and RaftBackupSchedules.
//   - monitor maintains a PodMonitor for each RaftCluster.
//   - signer issues client certificates for Pods.
//   - resource builds the Kubernetes objects, using pure functions.
//   - ports serves the operator's own probes and metrics.
//   - integration tests all of these against a real API server.
//
// The kubebuilder markers here and in the packages backup and signer list the operator's permissions. The RBAC rules in
// config/ and in the Helm chart are generated from them. The operator never deletes Services, ServiceAccounts or
// disruption budgets, but it still needs permission to: some platforms, such as OpenShift, let a client set an object's
// owner only if the client may delete that object. The operator creates Pods only in dry runs.
//
// The optional permissions for authenticating metrics requests are in config/rbac/metrics_roles.yaml.
//
// +kubebuilder:rbac:groups=raftsman.dev,resources=raftclusters,verbs=get;list;watch
// +kubebuilder:rbac:groups=raftsman.dev,resources=raftclusters/status,verbs=update
// +kubebuilder:rbac:groups=raftsman.dev,resources=raftclusters/finalizers,verbs=update
// +kubebuilder:rbac:groups=batch,resources=jobs,verbs=get;create;patch;delete
// +kubebuilder:rbac:groups=apps,resources=statefulsets,verbs=get;list;watch;create;patch;delete
// +kubebuilder:rbac:groups="",resources=services;serviceaccounts,verbs=get;list;watch;create;patch;delete
// +kubebuilder:rbac:groups=networking.k8s.io,resources=networkpolicies,verbs=get;list;watch;create;patch;delete
// +kubebuilder:rbac:groups=monitoring.coreos.com,resources=podmonitors,verbs=get;create;patch;delete
// +kubebuilder:rbac:groups=policy,resources=poddisruptionbudgets,verbs=get;list;watch;create;patch;delete
// +kubebuilder:rbac:groups="",resources=pods,verbs=get;list;watch;create;patch;delete
// +kubebuilder:rbac:groups="",resources=secrets,verbs=get;list;watch;create;update;delete
// +kubebuilder:rbac:groups="",resources=pods/eviction,verbs=create
// +kubebuilder:rbac:groups="",resources=pods/log,verbs=get
// +kubebuilder:rbac:groups="",resources=persistentvolumeclaims,verbs=get;list;watch;create;patch;delete
// +kubebuilder:rbac:groups="";events.k8s.io,resources=events,verbs=create;patch;update
// +kubebuilder:rbac:groups="",resources=events,verbs=list
// +kubebuilder:rbac:groups="",resources=nodes,verbs=get;list
// +kubebuilder:rbac:groups="",resources=persistentvolumes,verbs=get
// +kubebuilder:rbac:groups=storage.k8s.io,resources=storageclasses,verbs=get
// +kubebuilder:rbac:groups="",resources=secrets,namespace=raftsman-system,verbs=get;list;create;update;delete
// +kubebuilder:rbac:groups=coordination.k8s.io,resources=leases,namespace=raftsman-system,verbs=get;create;update
// +kubebuilder:rbac:groups="";events.k8s.io,resources=events,namespace=raftsman-system,verbs=create;patch;update
package controllers
