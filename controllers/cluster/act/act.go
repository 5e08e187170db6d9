// Package act performs the one step that package plan has chosen for a RaftCluster. It is the only package of the
// operator that can disrupt a member.
//
// A step may have been planned from an outdated cache. Before a destructive step, the package therefore reads the
// affected object again from the API server, and sends the request with the UID of the observed object as a
// precondition.
package act

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/resource"
)

// requestTimeout is the timeout of a request to a member.
const requestTimeout = 5 * time.Second

var (
	// ErrChanged means that an object has changed since it was observed. The caller should reconcile again.
	ErrChanged = errors.New("an object has changed since it was observed")
	// ErrTemporary means that the step was rejected for a temporary reason. The caller should reconcile again.
	ErrTemporary = errors.New("temporarily rejected")
	// ErrInvalid means that the API server rejects what the spec requests. The user must change the spec.
	ErrInvalid = errors.New("the spec cannot be applied")
)

// Actor performs planned steps.
type Actor struct {
	// Objects writes objects. Live reads from the API server, never from a cache.
	Objects client.Client
	Live    client.Reader
	// HTTP sends requests to the members. Each cluster has its own HTTP client.
	HTTP     *http.Client
	Defaults resource.Defaults
	// NewClusterID returns 64 random bits as 16 hex digits.
	NewClusterID func() string
}

// Perform performs step. c is the observed RaftCluster, with the status that was computed for this step. A
// model.PatchStatus step writes that status, and updates c with the result.
//
// The error matches ErrChanged if an object differs from the observed object, ErrTemporary if a later attempt may
// succeed, and ErrInvalid if the user must intervene. It wraps the error from the API server or the member, if there is
// one.
func (a Actor) Perform(ctx context.Context, c *api.RaftCluster, step model.Step) error {
	if !step.Acts() {
		return nil
	}
	if err := a.checkCluster(ctx, c); err != nil {
		return err
	}

	switch s := step.Action.(type) {
	case model.ApplyObjects:
		return a.applyObjects(ctx, c, s)
	case model.ScaleStatefulSet:
		return a.scaleStatefulSet(ctx, c, s)
	case model.SetMinAvailable:
		return a.setMinAvailable(ctx, c, s.MinAvailable)
	case model.PatchStatus:
		return a.patchStatus(ctx, c, s)
	case model.AnnotateClaim:
		return a.annotateClaim(ctx, c, s)
	case model.SetClaimOwner:
		return a.setClaimOwner(ctx, c, s.Claim)
	case model.EvictPod:
		return a.evictPod(ctx, c, s)
	case model.DeletePod:
		return a.deletePod(ctx, c, s)
	case model.DeleteClaim:
		return a.deleteClaim(ctx, c, s)
	case model.DeleteEmptyClaim:
		return a.deleteEmptyClaim(ctx, c, s.Claim)
	case model.CreateClaim:
		return a.createClaim(ctx, c, s)
	case model.ExpandClaim:
		return a.expandClaim(ctx, c, s.Claim, s.Size)
	case model.ModifyClaim:
		return a.modifyClaim(ctx, c, s)
	case model.RecreateStatefulSet:
		return a.orphanPods(ctx, c, s.StatefulSet)
	case model.CreateUpgradeBackup:
		return a.createUpgradeBackup(ctx, c, s)
	case model.RunJob:
		return a.runJob(ctx, c, s)
	case model.DeleteJob:
		return DeleteJob(ctx, a.Objects, c.Namespace, s.Job)
	}
	return a.request(ctx, c, step)
}

// checkCluster returns ErrChanged if the RaftCluster has changed since it was observed. This keeps the operator from
// removing a member because of an outdated spec, and keeps an operator process that was suspended from acting on an old
// plan.
func (a Actor) checkCluster(ctx context.Context, c *api.RaftCluster) error {
	live := &api.RaftCluster{}
	if err := a.Live.Get(ctx, client.ObjectKeyFromObject(c), live); err != nil {
		if apierrors.IsNotFound(err) {
			return fmt.Errorf("%w: the RaftCluster was deleted", ErrChanged)
		}
		return fmt.Errorf("read the RaftCluster before a step: %w", err)
	}

	if live.UID != c.UID || live.ResourceVersion != c.ResourceVersion || live.DeletionTimestamp != nil {
		return fmt.Errorf("%w: the RaftCluster has the resource version %s, not %s",
			ErrChanged, live.ResourceVersion, c.ResourceVersion)
	}

	return nil
}

// patchStatus applies p to the state that is persisted in the status. The write fails if another client has modified
// the RaftCluster since it was observed.
func (a Actor) patchStatus(ctx context.Context, c *api.RaftCluster, p model.PatchStatus) error {
	next := c.DeepCopy()
	s := &next.Status
	switch {
	case p.BootstrapMember != "" || p.NewCluster:
		// The planner checks this too. A second bootstrap would put an empty cluster behind the first cluster's
		// Service.
		if s.ClusterID != "" || meta.IsStatusConditionTrue(s.Conditions, api.ConditionInitialized) {
			return fmt.Errorf("%w: the cluster has already been bootstrapped", ErrChanged)
		}
		s.ClusterID = model.ClusterIDFor(string(c.UID), p.BootstrapMember)
		if p.NewCluster {
			s.ClusterID = a.NewClusterID()
		}
	case p.AdoptCluster != "":
		s.ClusterID = p.AdoptCluster
		if c.InitialRestore() != nil {
			s.Restore = &api.RestoreStatus{Phase: api.PhaseSkipped}
		}
		if c.Migrates() && p.Initialized { // the status continues if the members turn out to be migrating
			s.Migration = &api.MigrationStatus{Phase: api.PhaseSkipped}
		}
	case p.AbandonCluster:
		s.ClusterID = ""
		s.Restore = nil
		s.Migration = nil
	}

	a.patchJobs(s, p)
	s.Image = cmp.Or(p.Image, s.Image)
	s.DeferredImage = cmp.Or(p.DeferredImage, s.DeferredImage)
	s.Upgrade = cmp.Or(p.Upgrade, s.Upgrade)
	s.Rollout = cmp.Or(p.Rollout, s.Rollout)
	if p.Hibernated != nil {
		s.HibernatedReplicas = *p.Hibernated
	}
	if p.Initialized {
		meta.SetStatusCondition(&s.Conditions, metav1.Condition{
			Type:               api.ConditionInitialized,
			Status:             metav1.ConditionTrue,
			Reason:             api.ReasonQuorumHealthy,
			Message:            "the cluster has reached the desired number of voters",
			ObservedGeneration: c.Generation,
		})
	}

	if err := a.Objects.Status().Update(ctx, next); err != nil {
		return wrapChanged("write the status", err)
	}
	*c = *next
	return nil
}

// wrapChanged adds the description what to err. If err is a conflict or a missing object, the result also matches
// ErrChanged. If the API server is overloaded, or a PodDisruptionBudget currently allows no eviction, the result
// matches ErrTemporary. It returns nil if err is nil.
func wrapChanged(what string, err error) error {
	switch {
	case err == nil:
		return nil
	case apierrors.IsConflict(err) || apierrors.IsNotFound(err):
		return fmt.Errorf("%w: %s: %w", ErrChanged, what, err)
	case apierrors.IsTooManyRequests(err):
		return fmt.Errorf("%w: %s: %w", ErrTemporary, what, err)
	}
	return fmt.Errorf("%s: %w", what, err)
}

// request performs a step that consists of a request to a member's admin API.
func (a Actor) request(ctx context.Context, c *api.RaftCluster, step model.Step) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	members, id := admin.Client{HTTP: a.HTTP}, c.Status.ClusterID
	var to model.Pod
	var err error
	switch s := step.Action.(type) {
	case model.BootstrapCluster:
		to = s.Pod
		err = members.Bootstrap(ctx, observe.AdminURL(to), admin.BootstrapRequest{
			ClusterID: id,
			MemberID:  s.Pod.Report.MemberID,
		})
	case model.ChangeMembership:
		// Index makes the change a compare-and-swap. "Remove C" may be safe for the observed voters A, B and C, but not
		// after another change has removed B. The leader then rejects it, and the operator plans again.
		to = s.Leader
		err = members.Change(ctx, observe.AdminURL(to), admin.ChangeRequest{
			ClusterID:   id,
			Index:       s.Index,
			AddLearners: s.Add,
			Promote:     s.Promote,
			Remove:      s.Remove,
		})
	case model.TransferLeadership:
		to = s.Leader
		err = members.Transfer(ctx, observe.AdminURL(to), admin.TransferRequest{
			ClusterID: id,
			To:        s.To.Report.MemberID,
		})
	case model.OpenToClients:
		to = s.Leader
		err = members.Open(ctx, observe.AdminURL(to), admin.OpenRequest{
			ClusterID:   id,
			KeepVersion: c.Status.ClusterVersion != "", // set only after an in-place restore
			Standby:     s.Standby,
			Migration:   s.Migration,
		})
	case model.FinalizeUpgrade:
		to = s.Leader
		err = members.Finalize(ctx, observe.AdminURL(to), admin.FinalizeRequest{ClusterID: id, Version: s.Version})
	case model.SetAccess:
		to = s.Pod
		err = members.SetAccess(ctx, observe.AdminURL(to), admin.AccessRequest{ClusterID: id, Access: s.Access})
	case model.RequestMigration:
		to = s.Pod
		err = members.Migrate(ctx, observe.AdminURL(to), admin.MigrateRequest{ClusterID: id, Source: s.Source})
	case model.SetRole:
		to = s.Leader
		s.Request.ClusterID = id
		err = members.SetRole(ctx, observe.AdminURL(to), s.Request)
	default:
		return fmt.Errorf("unknown step %s", step.Kind())
	}
	if err == nil {
		return nil
	}

	what := fmt.Sprintf("request to member %s (%s)", to.Name, step.Kind())
	refusal, refused := errors.AsType[*admin.Error](err)
	permanent := refused && (refusal.Reason == admin.ReasonInvalid || refusal.Reason == admin.ReasonOtherCluster)
	if permanent {
		return fmt.Errorf("%s: %w", what, err)
	}
	// Treat everything else as temporary, and let the next observation sort it out. The other rejections are transient,
	// and if the response was lost, the request may have succeeded.
	return fmt.Errorf("%w: %s: %w", ErrTemporary, what, err)
}

// annotateClaim records in the claim's annotations the ID of the member whose data the claim holds, the claim's own
// UID, and the IDs of the abandoned clusters.
func (a Actor) annotateClaim(ctx context.Context, c *api.RaftCluster, step model.AnnotateClaim) error {
	claim := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: c.Namespace, Name: step.Claim.Name}}
	// In a JSON merge patch, null removes the annotation. The UID in the patch acts as a precondition.
	abandoned := "null"
	if ids := c.Status.AbandonedClusterIDs; len(ids) > 0 {
		abandoned = strconv.Quote(strings.Join(ids, ","))
	}
	patch := fmt.Sprintf(`{"metadata":{"uid":%q,"annotations":{%q:%q,%q:%q,%q:%s}}}`,
		step.Claim.UID, api.AnnotationMember, step.MemberID, api.AnnotationClaim, step.Claim.UID,
		api.AnnotationAbandonedClusters, abandoned)

	err := a.mergePatch(ctx, claim, []byte(patch))
	if apierrors.IsInvalid(err) {
		return fmt.Errorf("%w: claim %s was recreated: %w", ErrChanged, step.Claim.Name, err) // the UID is immutable
	}
	return wrapChanged("annotate claim "+step.Claim.Name, err)
}

// podToStop reads the planned Pod, and checks that neither the Pod nor the StatefulSet has changed. It also returns
// preconditions that restrict a deletion to exactly this Pod.
func (a Actor) podToStop(
	ctx context.Context,
	c *api.RaftCluster,
	planned model.Pod,
	set *model.StatefulSet,
) (*corev1.Pod, *metav1.Preconditions, error) {
	pod, err := a.unchangedPod(ctx, c, planned)
	if err != nil {
		return nil, nil, err
	}
	if err := a.checkTemplate(ctx, c, set); err != nil {
		return nil, nil, err
	}

	// A StatefulSet reuses Pod names. The Pod may be recreated even between the read above and the deletion, and only a
	// precondition that the API server checks can rule that out.
	only := metav1.NewUIDPreconditions(planned.UID)
	return pod, only, nil
}

// deletePod deletes the Pod for which the step was planned, and never a newer Pod of the same name.
func (a Actor) deletePod(ctx context.Context, c *api.RaftCluster, step model.DeletePod) error {
	pod, only, err := a.podToStop(ctx, c, step.Pod, step.StatefulSet)
	if err != nil {
		return err
	}

	options := []client.DeleteOption{client.Preconditions(*only)}
	if step.Force {
		options = append(options, client.GracePeriodSeconds(0))
	}
	return wrapChanged("delete Pod "+pod.Name, a.Objects.Delete(ctx, pod, options...))
}

// evictPod evicts the Pod for which the step was planned, and never a newer Pod of the same name.
func (a Actor) evictPod(ctx context.Context, c *api.RaftCluster, step model.EvictPod) error {
	pod, only, err := a.podToStop(ctx, c, step.Pod, step.StatefulSet)
	if err != nil {
		return err
	}

	err = a.Objects.SubResource("eviction").Create(ctx, pod, &policyv1.Eviction{
		ObjectMeta:    metav1.ObjectMeta{Namespace: pod.Namespace, Name: pod.Name},
		DeleteOptions: &metav1.DeleteOptions{Preconditions: only},
	})
	return wrapChanged("evict Pod "+pod.Name, err)
}

// unchangedPod reads the planned Pod from the API server. It returns ErrChanged if this is no longer the Pod whose
// member was observed. The IP address must match too, because the status request was sent to the observed address, and
// may have been answered by another Pod of the same name that has taken over the address.
func (a Actor) unchangedPod(ctx context.Context, c *api.RaftCluster, planned model.Pod) (*corev1.Pod, error) {
	pod := &corev1.Pod{}
	if err := a.Live.Get(ctx, types.NamespacedName{Namespace: c.Namespace, Name: planned.Name}, pod); err != nil {
		return nil, wrapChanged("read Pod "+planned.Name, err)
	}

	deletedSince := pod.DeletionTimestamp != nil && !planned.Terminating
	if string(pod.UID) != planned.UID || pod.Status.PodIP != planned.IP || deletedSince {
		return nil, fmt.Errorf("%w: Pod %s was recreated, has another address or is being deleted",
			ErrChanged, planned.Name)
	}
	return pod, nil
}

// checkTemplate returns ErrChanged if the StatefulSet has changed since the step was planned, because the Pod would
// then be recreated from a template that the planner has not seen.
func (a Actor) checkTemplate(ctx context.Context, c *api.RaftCluster, planned *model.StatefulSet) error {
	set := &appsv1.StatefulSet{}
	if err := a.Live.Get(ctx, client.ObjectKeyFromObject(c), set); err != nil {
		return wrapChanged("read the StatefulSet", err)
	}
	if string(set.UID) != planned.UID || set.Generation != planned.Generation {
		return fmt.Errorf("%w: the StatefulSet has changed: generation %d, not %d",
			ErrChanged, set.Generation, planned.Generation)
	}
	return nil
}

// livePods lists the cluster's Pods from the API server.
func (a Actor) livePods(ctx context.Context, c *api.RaftCluster) ([]corev1.Pod, error) {
	pods := &corev1.PodList{}
	err := a.Live.List(ctx, pods, client.InNamespace(c.Namespace), client.MatchingLabels(resource.ClusterLabel(c)))
	if err != nil {
		return nil, fmt.Errorf("list the Pods: %w", err)
	}
	return pods.Items, nil
}

// mergePatch sends a JSON merge patch as the operator's field manager.
func (a Actor) mergePatch(ctx context.Context, o client.Object, patch []byte) error {
	return a.Objects.Patch(ctx, o, client.RawPatch(types.MergePatchType, patch), client.FieldOwner(resource.FieldOwner))
}
