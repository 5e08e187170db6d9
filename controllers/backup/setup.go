package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/client-go/tools/events"
	"k8s.io/client-go/util/workqueue"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
)

// Controller reconciles RaftBackups and RaftBackupSchedules.
type Controller struct {
	// Objects is the cached client. Live reads directly from the API server.
	Objects  client.Client
	Live     client.Reader
	Events   events.EventRecorder
	Defaults resource.Defaults
}

// AddTo adds the reconcilers to a manager. It returns an error if the manager rejects a controller or a watch.
func (c *Controller) AddTo(m manager.Manager) error {
	newController := func() *builder.Builder {
		retries := workqueue.NewTypedItemExponentialFailureRateLimiter[reconcile.Request](100*time.Millisecond,
			30*time.Second)
		return ctrl.NewControllerManagedBy(m).WithOptions(controller.Options{RateLimiter: retries})
	}
	return errors.Join(
		newController().
			For(&api.RaftBackup{}).
			Complete(asReconciler(c.reconcileBackup)),
		newController().
			For(&api.RaftBackupSchedule{}).
			Watches(&api.RaftBackup{}, handler.EnqueueRequestsFromMapFunc(scheduleOf)).
			Watches(&api.RaftCluster{}, handler.EnqueueRequestsFromMapFunc(c.schedulesOf),
				builder.WithPredicates(predicate.Funcs{UpdateFunc: concernsSchedules})).
			Complete(asReconciler(c.reconcileSchedule)),
	)
}

// scheduleOf maps a RaftBackup to its schedule. It uses the label, because a restored RaftBackup may have no owner.
func scheduleOf(_ context.Context, b client.Object) []reconcile.Request {
	name := b.GetLabels()[api.LabelSchedule]
	if name == "" {
		return nil
	}
	return []reconcile.Request{{NamespacedName: client.ObjectKey{Namespace: b.GetNamespace(), Name: name}}}
}

// schedulesOf maps a RaftCluster to its schedules.
func (c *Controller) schedulesOf(ctx context.Context, cluster client.Object) (requests []reconcile.Request) {
	list := &api.RaftBackupScheduleList{}
	if err := c.Objects.List(ctx, list, client.InNamespace(cluster.GetNamespace())); err != nil {
		return nil // the schedule's next periodic reconcile picks up the change
	}

	for _, s := range list.Items {
		if s.Spec.Backup.ClusterName == cluster.GetName() {
			requests = append(requests, reconcile.Request{NamespacedName: client.ObjectKeyFromObject(&s)})
		}
	}
	return requests
}

// concernsSchedules reports whether a RaftCluster update affects its schedules. Most updates do not, because the status
// of a cluster with an archive changes on every poll.
func concernsSchedules(e event.UpdateEvent) bool {
	before, after := e.ObjectOld.(*api.RaftCluster), e.ObjectNew.(*api.RaftCluster)
	problemChanged := fmt.Sprint(checkCluster(before)) != fmt.Sprint(checkCluster(after))
	return before.Generation != after.Generation || problemChanged
}

// asReconciler adapts f to a reconciler. f returns the delay until its next call, or 0 for none. Conflict and NotFound
// errors, which a stale cache causes, are not reported.
func asReconciler(f func(context.Context, client.ObjectKey) (time.Duration, error)) reconcile.Func {
	return func(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
		after, err := f(ctx, request.NamespacedName)
		switch {
		case apierrors.IsConflict(err):
			return ctrl.Result{RequeueAfter: time.Second}, nil
		case err != nil:
			return ctrl.Result{}, client.IgnoreNotFound(err)
		}
		return ctrl.Result{RequeueAfter: after}, nil
	}
}

// usableCluster reads the backup's RaftCluster from the cache. If the backup cannot be taken now, it returns an error
// for the status, together with the cluster if that exists.
func (c *Controller) usableCluster(
	ctx context.Context, namespace string, b api.RaftBackupSpec,
) (*api.RaftCluster, error) {
	cluster, name := &api.RaftCluster{}, b.ClusterName
	err := c.Objects.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, cluster)
	if apierrors.IsNotFound(err) {
		return nil, fmt.Errorf("RaftCluster %s does not exist", name)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read RaftCluster %s: %w", name, err)
	}
	return cluster, cmp.Or(checkSettings(withDefaultsOf(cluster, b)), checkCluster(cluster))
}

// hasOtherOperator reports whether another operator manages the backup's cluster. It returns false if the cluster is
// missing or has no operator yet. That is safe, because no Job can be created then, and all operators write the same
// status.
func (c *Controller) hasOtherOperator(ctx context.Context, namespace string, b api.RaftBackupSpec) bool {
	cluster := &api.RaftCluster{}
	err := c.Objects.Get(ctx, clusterKey(namespace, b), cluster)
	return err == nil && cluster.HasOtherOperator(c.Defaults.OperatorNamespace)
}

// isStandby reports whether the backup's cluster is known to be a standby, which includes a migration.
func (c *Controller) isStandby(ctx context.Context, namespace string, b api.RaftBackupSpec) bool {
	cluster := &api.RaftCluster{}
	return c.Objects.Get(ctx, clusterKey(namespace, b), cluster) == nil && (cluster.IsStandby() || cluster.Migrates())
}

func clusterKey(namespace string, b api.RaftBackupSpec) client.ObjectKey {
	return client.ObjectKey{Namespace: namespace, Name: b.ClusterName}
}

// withDefaultsOf returns b with its unset target and encryption taken from the cluster's spec.backup.
func withDefaultsOf(c *api.RaftCluster, b api.RaftBackupSpec) api.RaftBackupSpec {
	if own := c.Spec.Backup; own != nil {
		b.Target = cmp.Or(b.Target, &own.Target)
		b.Encryption = cmp.Or(b.Encryption, own.Encryption)
	}
	return b
}

// checkSettings returns an error if a required setting is still missing after the cluster's defaults were applied.
func checkSettings(b api.RaftBackupSpec) error {
	switch {
	case b.Target == nil:
		return fmt.Errorf("RaftCluster %s has no spec.backup: set it, or give the backup a target", b.ClusterName)
	case b.Verify && b.Encryption != nil && b.Encryption.IdentitySecretName == "":
		return fmt.Errorf("verify needs a private key: set spec.backup.encryption.identitySecretName of RaftCluster %s",
			b.ClusterName)
	}
	return nil
}

// checkCluster returns an error if the cluster cannot be backed up now.
func checkCluster(c *api.RaftCluster) error {
	initialized := meta.IsStatusConditionTrue(c.Status.Conditions, api.ConditionInitialized)
	available := meta.IsStatusConditionTrue(c.Status.Conditions, api.ConditionAvailable)
	switch {
	case c.DesiredReplicas() == 0:
		return fmt.Errorf("RaftCluster %s is hibernated", c.Name)
	case c.IsStandby():
		return fmt.Errorf("RaftCluster %s is a standby: back up the cluster that it follows", c.Name)
	case !initialized || !available:
		return fmt.Errorf("RaftCluster %s is not available: see its conditions", c.Name)
	case c.Status.Signing.Problem != "" || c.Status.Signing.PublicKey == "":
		return fmt.Errorf("RaftCluster %s has no signing key: %s", c.Name,
			cmp.Or(c.Status.Signing.Problem, "the key has not been created yet"))
	}
	return c.Spec.CheckJobTemplates()
}
