package kube

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
)

// Source completes the selection of a state with the location and the keys of the cluster's backups. A backupName that
// names a RaftBackup needs neither, because the operator reads them from it. It returns an error if the cluster has no
// backups, and the errors of the API server.
func (c Cluster) Source(ctx context.Context, r api.RestoreOptions) (*api.RestoreOptions, error) {
	own := c.Spec.Backup
	if own != nil {
		r.IdentitySecretName = own.Encryption.Identity()
	}

	if r.BackupName != "" {
		backups, err := c.backups(ctx)
		if err != nil {
			return nil, fmt.Errorf("list RaftBackups: %w", err)
		}

		i := slices.IndexFunc(backups, func(b api.RaftBackup) bool { return b.Name == string(r.BackupName) })
		if i >= 0 {
			r.IdentitySecretName = cmp.Or(backups[i].Spec.Encryption.Identity(), r.IdentitySecretName)
			return &r, nil
		}
	}

	switch {
	case own == nil:
		return nil, fmt.Errorf("%s has no spec.backup: set --backup to one of its RaftBackups", c.Name)
	case own.Encryption != nil && r.IdentitySecretName == "":
		return nil, fmt.Errorf("the backups of %s are encrypted: store a private key in a Secret, "+
			"and specify it in spec.backup.encryption.identitySecretName", c.Name)
	case c.Status.Signing.PublicKey == "":
		return nil, fmt.Errorf("%s has no signing key with which to verify its backups: see status.signing", c.Name)
	}

	r.From = own.Target.DirectoryOf(c.Namespace, c.Name)
	if own.Signing != nil {
		r.PublicKeys = append(r.PublicKeys, own.Signing.PreviousPublicKeys...)
	}
	r.PublicKeys = append(r.PublicKeys, c.Status.Signing.PublicKey)
	return &r, nil
}

// NewClone returns a RaftCluster of one member that restores a result of Source. It has what the members of c need to
// run and to reach the backups. It has nothing that would let it pass for c: no backups of its own, no users or
// certificates of the spec, no Service of another type, and no labels by which a deployment tool claims objects.
func (c Cluster) NewClone(name string, r *api.RestoreOptions) *api.RaftCluster {
	spec := c.Spec.DeepCopy()
	spec.Replicas = new(int32(1))
	spec.Bootstrap = api.BootstrapSpec{Restore: &api.RestoreSpec{RestoreOptions: *r}}
	spec.Image = cmp.Or(c.Status.Image, spec.Image) // the image of the spec may be refused or broken
	spec.DisruptionBudget.Enabled = new(false)

	spec.Paused = false
	spec.Recovery = nil
	spec.RestoreInPlace = api.RestoreInPlaceSpec{}

	spec.Backup = nil
	spec.Access = nil
	spec.TLS = api.TLSSpec{MinVersion: spec.TLS.MinVersion}
	spec.ServiceTemplate = api.ServiceTemplate{}

	// A cloud identity is bound to the name of the ServiceAccount.
	spec.ServiceAccountName = api.ObjectName(resource.ServiceAccountName(c.RaftCluster))
	spec.ServiceAccountTemplate = api.MetadataTemplate{}

	// The members of c may already occupy every node that these rules allow.
	pod := &spec.PodTemplate.Spec
	pod.TopologySpreadConstraints = nil
	if pod.Affinity != nil {
		pod.Affinity.PodAntiAffinity = nil
	}

	storage := &spec.Storage
	storage.Retention.WhenDeleted = api.Delete
	if grown := c.Status.VolumeSize; grown != nil && grown.Cmp(storage.Size) > 0 {
		storage.Size = *grown
	}
	if storage.MaxSize != nil && storage.MaxSize.Cmp(storage.Size) < 0 {
		storage.MaxSize = nil
	}

	for _, m := range []*api.Metadata{
		&spec.CommonMetadata, &storage.ClaimTemplate.Metadata,
		&spec.PodTemplate.Metadata, &spec.JobPodTemplate.Metadata,
	} {
		m.Labels, m.Annotations = unclaimed(m.Labels), unclaimed(m.Annotations)
	}

	clone := &api.RaftCluster{
		TypeMeta:   metav1.TypeMeta{APIVersion: api.GroupVersion().String(), Kind: api.Kind},
		ObjectMeta: metav1.ObjectMeta{Namespace: c.Namespace, Name: name, Labels: unclaimed(c.Labels)},
		Spec:       *spec,
	}
	metav1.SetMetaDataLabel(&clone.ObjectMeta, api.LabelCloneOf, c.Name)
	if operator := c.Annotations[api.AnnotationOperatorNamespace]; operator != "" {
		metav1.SetMetaDataAnnotation(&clone.ObjectMeta, api.AnnotationOperatorNamespace, operator)
	}
	return clone
}

// unclaimed returns labels or annotations without those by which Helm, Flux, Argo CD, kapp or kubectl apply --prune
// recognize their objects. A policy may demand the others.
func unclaimed(all map[string]string) map[string]string {
	marks := []string{
		api.LabelInstance, api.LabelManagedBy,
		"helm.sh/", "fluxcd.io/", "argoproj.io/", "k14s.io/", "applyset.kubernetes.io/",
	}

	kept := maps.Clone(all)
	maps.DeleteFunc(kept, func(key, _ string) bool {
		return slices.ContainsFunc(marks, func(mark string) bool { return strings.Contains(key, mark) })
	})
	return kept
}

// CreateClone creates a result of NewClone, and waits until it is ready. It calls progress with each new state before
// that. If the restore fails or cannot run (ErrCloneBlocked), it deletes the clone and returns the cause. If ctx ends,
// the clone stays.
func (c Cluster) CreateClone(ctx context.Context, object *api.RaftCluster, progress func(string)) (Cluster, error) {
	clone := Cluster{object, c.client}
	if err := clone.checkNoVolumes(ctx); err != nil {
		return clone, err
	}
	if err := c.client.Objects.Create(ctx, object, fieldOwner); err != nil {
		return clone, fmt.Errorf("create RaftCluster %s: %w", object.Name, err)
	}

	lastAdmitted := time.Now()
	err := clone.await(ctx, progress, func() (done bool, _ error) {
		if !clone.isRejected() {
			lastAdmitted = time.Now()
		}
		failed := clone.is(api.ConditionStalled) || time.Since(lastAdmitted) > rejectionTolerance
		return failed || clone.is(api.ConditionReady), nil
	})
	if err != nil || clone.is(api.ConditionReady) {
		return clone, err
	}
	return clone, errors.Join(clone.cloneFailure(), clone.DeleteClone(ctx))
}

// ErrCloneBlocked means that Kubernetes does not run a clone, for example because of a quota. The backups may be fine.
var ErrCloneBlocked = errors.New("the clone cannot run")

// rejectionTolerance is how long the API server may reject the objects of a clone. A quota needs some seconds to
// release the objects of the previous clone.
const rejectionTolerance = 20 * time.Second

// isRejected reports whether the API server rejects an object of a new cluster. A Pod that exists but cannot be
// scheduled does not count: an autoscaler may add a node for it within spec.progressDeadline.
func (c Cluster) isRejected() bool {
	reason := c.condition(api.ConditionProgressing).Reason
	hasNoPod := c.Status.Replicas == 0 && !c.Status.Restore.InProgress()
	return reason == api.ReasonRequestRefused || (reason == api.ReasonPodBlocked && hasNoPod)
}

// cloneFailure returns why a clone is stalled or rejected.
func (c Cluster) cloneFailure() error {
	progressing := c.condition(api.ConditionProgressing)
	restore := c.Status.Restore
	switch {
	case restore != nil && restore.JobError != "":
		// The advice in the condition concerns objects that are about to be deleted.
		return errors.New("nothing was restored: " + restore.JobError)
	case progressing.Reason == api.ReasonPodBlocked, progressing.Reason == api.ReasonRequestRefused:
		return fmt.Errorf("%w: %s", ErrCloneBlocked, c.Status.FullMessage(progressing))
	}
	return errors.New(c.stalledMessage())
}

// checkNoVolumes returns an error if a new cluster would adopt volumes that were kept. A clone would delete them with
// itself.
func (c Cluster) checkNoVolumes(ctx context.Context) error {
	var claims corev1.PersistentVolumeClaimList
	if err := c.client.Objects.List(ctx, &claims, client.InNamespace(c.Namespace)); err != nil {
		return fmt.Errorf("list PersistentVolumeClaims: %w", err)
	}

	for _, claim := range claims.Items {
		ordinal, _ := strings.CutPrefix(claim.Name, resource.ClaimName(c.Name+"-"))
		_, err := strconv.ParseUint(ordinal, 10, 16)
		isKept := claim.DeletionTimestamp == nil && len(claim.OwnerReferences) == 0 && !isUnusedByClone(&claim)
		if err == nil && ordinal != claim.Name && isKept {
			return fmt.Errorf("claim %s may hold the data of an earlier cluster %s: delete it, or use another name",
				claim.Name, c.Name)
		}
	}
	return nil
}

// stalledMessage returns the whole message of the condition Stalled, which must be present.
func (c Cluster) stalledMessage() string {
	return c.Status.FullMessage(c.condition(api.ConditionStalled))
}

// isUnusedByClone reports whether a claim was created for a clone that has never served.
func isUnusedByClone(claim *corev1.PersistentVolumeClaim) bool {
	return claim.Labels[api.LabelCloneOf] != "" && claim.Annotations[api.AnnotationMember] == ""
}

// DeleteClone deletes a clone, also one that is so new that it does not own its claim yet. It returns the error of the
// API server.
func (c Cluster) DeleteClone(ctx context.Context) error {
	objects := c.client.Objects
	err := objects.Delete(ctx, c.RaftCluster, client.Preconditions{UID: &c.UID})
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("delete RaftCluster %s: %w", c.Name, err)
	}

	claim := &corev1.PersistentVolumeClaim{}
	err = objects.Get(ctx, c.key(resource.ClaimName(c.Name+"-0")), claim)
	if err == nil && len(claim.OwnerReferences) == 0 && isUnusedByClone(claim) {
		err = objects.Delete(ctx, claim, client.Preconditions{UID: &claim.UID})
	}
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("delete the claim of RaftCluster %s: %w", c.Name, err)
	}
	return nil
}

// is reports whether a condition is True for the current spec.
func (c Cluster) is(kind string) bool {
	condition := meta.FindStatusCondition(c.Status.Conditions, kind)
	return condition != nil && condition.Status == metav1.ConditionTrue && condition.ObservedGeneration == c.Generation
}

// await reads the RaftCluster again and again until check is done or fails. It calls progress with each new message of
// the condition Progressing. The API server may be unreachable meanwhile.
func (c Cluster) await(ctx context.Context, progress func(string), check func() (done bool, _ error)) error {
	const interval = 500 * time.Millisecond
	const operatorDelay = 3 * time.Second // a shorter wait for the operator is not worth a line

	last := ""
	began := time.Now()
	return wait.PollUntilContextCancel(context.WithoutCancel(ctx), interval, true, func(context.Context) (bool, error) {
		state, read := "waiting for the operator", &api.RaftCluster{}
		err := c.client.Objects.Get(ctx, c.key(c.Name), read)
		refused := apierrors.IsNotFound(err) || apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err)

		switch {
		case ctx.Err() != nil:
			return false, errors.New("the command was interrupted")
		case refused:
			return false, fmt.Errorf("read RaftCluster %s: %w", c.Name, err)
		case err != nil:
			state = err.Error()
		case read.Status.ObservedGeneration == read.Generation:
			*c.RaftCluster = *read
			if done, err := check(); done || err != nil {
				return done, err
			}
			if now := meta.FindStatusCondition(c.Status.Conditions, api.ConditionProgressing); now != nil {
				state = c.Status.FullMessage(*now)
			}
		case time.Since(began) < operatorDelay:
			return false, nil
		}

		if state != last {
			last = state
			progress(state)
		}
		return false, nil
	})
}
