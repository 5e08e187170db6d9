// Package controllers is the operator: the manager and the reconciler. A reconcile observes one RaftCluster, plans one step,
// performs it and reports the result.
//
// The markers here and in packages backups and signer list the operator's permissions; config/ and the chart are generated from them. The
// operator never deletes Services, ServiceAccounts or disruption budgets. It still needs the permission: where Kubernetes
// checks it, as on OpenShift, only a client that may delete an object may become its owner.
//
// The permissions to check the tokens of requests for metrics are optional, and are in config/rbac/metrics_roles.yaml.
//
// +kubebuilder:rbac:groups=raftsman.dev,resources=raftclusters,verbs=get;list;watch
// +kubebuilder:rbac:groups=raftsman.dev,resources=raftclusters/status,verbs=update
// +kubebuilder:rbac:groups=raftsman.dev,resources=raftclusters/finalizers,verbs=update
// +kubebuilder:rbac:groups=batch,resources=jobs,verbs=get;create;delete
// +kubebuilder:rbac:groups=apps,resources=statefulsets,verbs=get;list;watch;create;patch;delete
// +kubebuilder:rbac:groups="",resources=services;serviceaccounts,verbs=get;list;watch;create;patch;delete
// +kubebuilder:rbac:groups=networking.k8s.io,resources=networkpolicies,verbs=get;list;watch;create;patch;delete
// +kubebuilder:rbac:groups=policy,resources=poddisruptionbudgets,verbs=get;list;watch;create;patch;delete
// +kubebuilder:rbac:groups="",resources=pods,verbs=get;list;watch;patch;delete
// +kubebuilder:rbac:groups="",resources=secrets,verbs=get;create;update;delete
// +kubebuilder:rbac:groups="",resources=pods/eviction,verbs=create
// +kubebuilder:rbac:groups="",resources=persistentvolumeclaims,verbs=get;list;watch;patch;delete
// +kubebuilder:rbac:groups="";events.k8s.io,resources=events,verbs=create;patch;update
// +kubebuilder:rbac:groups="",resources=events,verbs=list
// +kubebuilder:rbac:groups="",resources=secrets,namespace=raftsman-system,verbs=get;list;create;update;delete
// +kubebuilder:rbac:groups=coordination.k8s.io,resources=leases,namespace=raftsman-system,verbs=get;create;update
// +kubebuilder:rbac:groups="";events.k8s.io,resources=events,namespace=raftsman-system,verbs=create;patch;update
package controllers
