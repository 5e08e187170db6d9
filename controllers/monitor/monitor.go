// Package monitor maintains a PodMonitor for each RaftCluster, so that the Prometheus Operator scrapes its members.
//
// It is a separate controller that has no informer for PodMonitors, so that a missing CRD or permission does not stop
// the operator from managing clusters. Edits to a PodMonitor are reverted at the next periodic check.
package monitor

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/tools/events"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/predicate"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/resource"
)

// EventFailed is the reason of the warning event that is recorded on a RaftCluster if its PodMonitor cannot be written.
const EventFailed = "PodMonitorFailed"

// maxError is the maximum length of an error in an event, in bytes.
const maxError = 800

// Controller creates, updates and deletes the PodMonitors.
type Controller struct {
	// Objects is the cached client. Live reads directly from the API server.
	Objects client.Client
	Live    client.Reader
	Events  events.EventRecorder
	// Enabled selects whether clusters have PodMonitors. If it is false, PodMonitors that were created earlier are
	// deleted.
	Enabled  bool
	Scraping resource.Scraping
	// Interval is the interval between checks of each PodMonitor.
	Interval time.Duration
	// Namespace is the operator's namespace.
	Namespace string

	// applied maps each RaftCluster's key to its lastApply.
	applied sync.Map
}

// lastApply records the RaftCluster's generation and the PodMonitor's resource version after the most recent apply.
type lastApply struct {
	generation int64
	version    string
}

// AddTo adds the controller to a manager. It returns an error if the manager rejects it.
func (m *Controller) AddTo(to manager.Manager) error {
	return ctrl.NewControllerManagedBy(to).
		Named("podmonitor").
		For(&api.RaftCluster{}, builder.WithPredicates(predicate.GenerationChangedPredicate{})).
		Complete(m)
}

// Reconcile implements reconcile.Reconciler.
func (m *Controller) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	c := &api.RaftCluster{}
	if err := m.Objects.Get(ctx, request.NamespacedName, c); err != nil {
		m.applied.Delete(request.NamespacedName)
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	if c.DeletionTimestamp != nil {
		return ctrl.Result{}, nil
	}

	// Wait until the status shows that this operator manages the cluster. Status changes do not trigger a reconcile, so
	// requeue in both cases.
	if c.Status.OperatorNamespace == "" {
		return ctrl.Result{RequeueAfter: time.Second}, nil
	}
	if c.HasOtherOperator(m.Namespace) {
		return ctrl.Result{RequeueAfter: m.Interval}, nil
	}

	want := resource.PodMonitor(c, m.Scraping)

	if !m.Enabled {
		return ctrl.Result{}, m.remove(ctx, c, want)
	}
	if err := m.apply(ctx, c, want); err != nil && ctx.Err() == nil {
		m.Events.Eventf(c, nil, corev1.EventTypeWarning, EventFailed, "ApplyPodMonitor",
			"the members may not be scraped: PodMonitor %s: %s",
			want.GetName(), observe.Truncate(err.Error(), maxError))
	}
	return ctrl.Result{RequeueAfter: m.Interval}, nil
}

// isUnchanged reports whether neither the RaftCluster nor its PodMonitor has changed since this process last applied
// it.
func (m *Controller) isUnchanged(c *api.RaftCluster, found *unstructured.Unstructured) bool {
	last, _ := m.applied.Load(client.ObjectKeyFromObject(c))
	return last == lastApply{c.Generation, found.GetResourceVersion()} && metav1.IsControlledBy(found, c)
}

// apply creates or updates the PodMonitor. It fails if an unrelated PodMonitor has the same name.
func (m *Controller) apply(ctx context.Context, c *api.RaftCluster, want *unstructured.Unstructured) error {
	found, err := read(ctx, m.Live, want)
	switch {
	case meta.IsNoMatchError(err):
		return fmt.Errorf("install the Prometheus operator, or disable metrics.podMonitor in the chart: %w", err)
	case apierrors.IsNotFound(err):
	case err != nil:
		return err
	case !resource.BelongsTo(c, found):
		return errors.New("it exists and does not belong to this RaftCluster: give it another name")
	case m.isUnchanged(c, found):
		return nil
	}

	err = m.Objects.Apply(ctx, client.ApplyConfigurationFromUnstructured(want),
		client.FieldOwner(resource.FieldOwner), client.ForceOwnership)
	if err != nil {
		return err
	}

	// want now holds the response.
	m.applied.Store(client.ObjectKeyFromObject(c), lastApply{c.Generation, want.GetResourceVersion()})
	return nil
}

// remove deletes the PodMonitor if it belongs to the cluster.
func (m *Controller) remove(ctx context.Context, c *api.RaftCluster, want *unstructured.Unstructured) error {
	found, err := read(ctx, m.Live, want)
	switch {
	case meta.IsNoMatchError(err), apierrors.IsNotFound(err), apierrors.IsForbidden(err):
		return nil // the CRD and the permission are optional if PodMonitors are disabled
	case err != nil:
		return fmt.Errorf("read PodMonitor %s: %w", want.GetName(), err)
	case !resource.BelongsTo(c, found):
		return nil
	}

	if err := m.Objects.Delete(ctx, found, client.Preconditions{UID: new(found.GetUID())}); err != nil {
		return client.IgnoreNotFound(fmt.Errorf("delete PodMonitor %s: %w", want.GetName(), err))
	}
	return nil
}

// read fetches the existing object that has want's kind and name.
func read(
	ctx context.Context, from client.Reader, want *unstructured.Unstructured,
) (*unstructured.Unstructured, error) {
	found := &unstructured.Unstructured{}
	found.SetGroupVersionKind(want.GroupVersionKind())
	return found, from.Get(ctx, client.ObjectKeyFromObject(want), found)
}
