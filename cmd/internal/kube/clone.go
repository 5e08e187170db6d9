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
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
)

// A clone is a separate single-member RaftCluster that is restored from another cluster's backups. It lets the user
// inspect an earlier state, or test a restore, without affecting the original cluster.

// Source completes r, which selects the state to restore, with the location and the keys of the cluster's backups. If
// r.BackupName refers to a RaftBackup, the location and the public keys are omitted, because the operator reads them
// from that object. Source returns an error if the cluster has no backups, or if an API request fails.
func (c Cluster) Source(ctx context.Context, r api.RestoreOptions) (*api.RestoreOptions, error) {
	// Every restore runs a Job, and a clone would silently lack a template that could not be decoded.
	if err := c.Spec.CheckJobTemplates(); err != nil {
		return nil, err
	}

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
	r.PublicKeys = append(r.PublicKeys, c.publicKeys()...)
	return &r, nil
}

// publicKeys returns the keys that verify the cluster's backups, or nil if its signing key is unknown.
func (c Cluster) publicKeys() (keys []api.PublicKey) {
	if c.Status.Signing.PublicKey == "" {
		return nil
	}
	if own := c.Spec.Backup; own != nil && own.Signing != nil {
		keys = slices.Clone(own.Signing.PreviousPublicKeys)
	}
	return append(keys, c.Status.Signing.PublicKey)
}

// NewClone builds a single-member RaftCluster that restores r, which must come from Source. The clone inherits the
// settings that c's members need to run and to reach the backups. It omits everything that could make it act as c or be
// mistaken for c: the backup settings, the users and certificates in the spec, the Service template, and the labels by
// which deployment tools track their objects.
func (c Cluster) NewClone(name string, r *api.RestoreOptions) *api.RaftCluster {
	clone := c.copyAs(c.key(name))
	metav1.SetMetaDataLabel(&clone.ObjectMeta, api.LabelCloneOf, c.Name)

	spec := &clone.Spec
	spec.Replicas = new(int32(1))
	spec.Bootstrap = api.BootstrapSpec{Restore: &api.RestoreSpec{RestoreOptions: *r}}
	spec.Image = cmp.Or(c.Status.Image, spec.Image) // the image in the spec may be rejected or broken
	spec.DisruptionBudget.Enabled = new(false)
	spec.Storage.Retention.WhenDeleted = api.Delete

	spec.Backup = nil
	spec.Access = nil
	spec.AnonymousAccess = nil
	spec.AnonymousMetrics = nil
	spec.TLS = api.TLSSpec{MinVersion: spec.TLS.MinVersion}
	spec.ServiceTemplate = api.ServiceTemplate{}

	// Share c's ServiceAccount, because cloud workload identities are bound to the ServiceAccount name.
	spec.ServiceAccountName = api.ObjectName(resource.ServiceAccountName(c.RaftCluster))
	spec.ServiceAccountTemplate = api.MetadataTemplate{}

	// Drop the spreading rules, because c's members may already occupy every node that the rules allow.
	pod := &spec.PodTemplate.Spec
	pod.TopologySpreadConstraints = nil
	if pod.Affinity != nil {
		pod.Affinity.PodAntiAffinity = nil
	}
	return clone
}

// copyAs returns a RaftCluster with c's settings, and with volumes that are large enough for c's data. It omits c's
// role, the source of its data, the requests that were meant for c, and the labels by which deployment tools track
// their objects.
func (c Cluster) copyAs(key client.ObjectKey) *api.RaftCluster {
	spec := c.Spec.DeepCopy()
	spec.Bootstrap = api.BootstrapSpec{}
	spec.Paused = false
	spec.Standby = false
	spec.Recovery = nil
	spec.RestoreInPlace = api.RestoreInPlaceSpec{}

	storage := &spec.Storage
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
		m.Labels, m.Annotations = withoutTrackingKeys(m.Labels), withoutTrackingKeys(m.Annotations)
	}

	copied := &api.RaftCluster{
		TypeMeta:   metav1.TypeMeta{APIVersion: api.GroupVersion().String(), Kind: api.Kind},
		ObjectMeta: metav1.ObjectMeta{Namespace: key.Namespace, Name: key.Name, Labels: withoutTrackingKeys(c.Labels)},
		Spec:       *spec,
	}
	if operator := c.Annotations[api.AnnotationOperatorNamespace]; operator != "" {
		metav1.SetMetaDataAnnotation(&copied.ObjectMeta, api.AnnotationOperatorNamespace, operator)
	}
	return copied
}

// withoutTrackingKeys returns a copy of the labels or annotations without the keys by which Helm, Flux, Argo CD, kapp
// and kubectl apply --prune track their objects. Other keys are kept, because an admission policy may require them.
func withoutTrackingKeys(all map[string]string) map[string]string {
	trackingKeys := []string{
		api.LabelInstance, api.LabelManagedBy,
		"helm.sh/", "fluxcd.io/", "argoproj.io/", "k14s.io/", "applyset.kubernetes.io/",
	}

	kept := maps.Clone(all)
	maps.DeleteFunc(kept, func(key, _ string) bool {
		return slices.ContainsFunc(trackingKeys, func(part string) bool { return strings.Contains(key, part) })
	})
	return kept
}

// CreateClone creates object, which must come from NewClone, and waits until it is ready. It calls progress for each
// phase in the meantime. If the restore fails or cannot run (ErrCloneBlocked), CreateClone deletes the
// clone and returns the cause. If ctx is canceled, the clone is left in place. If the clone's name is in use, the error
// matches ErrTrialExists or ErrNameTaken.
func (c Cluster) CreateClone(ctx context.Context, object *api.RaftCluster, progress func(string)) (Cluster, error) {
	clone := Cluster{object, c.client}
	if err := c.checkNoCluster(ctx, object.Name); err != nil {
		return clone, err
	}
	if err := clone.checkNoVolumes(ctx); err != nil {
		return clone, err
	}
	if err := c.client.Objects.Create(ctx, object, fieldOwner); err != nil {
		return clone, fmt.Errorf("create RaftCluster %s: %w", object.Name, err)
	}

	// Wait until the clone is ready or stalled, or has been rejected continuously for rejectionTolerance.
	lastAdmitted := time.Now()
	err := clone.awaitInPhases(ctx, &phaseLog{print: progress, phase: clone.clonePhase}, func() (done bool, _ error) {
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

// ErrCloneBlocked means that Kubernetes cannot run the clone, for example because of a ResourceQuota. It does not
// indicate a problem with the backups.
var ErrCloneBlocked = errors.New("the clone cannot run")

// ErrNameTaken means that the clone's name belongs to a cluster or a claim that the plugin knows nothing about. No
// message may suggest deleting it.
var ErrNameTaken = errors.New("the name is taken")

// ErrTrialExists means that the clone's name belongs to the temporary clone of another command for the same cluster.
var ErrTrialExists = errors.New("another command is using the temporary cluster")

// rejectionTolerance is how long CreateClone keeps waiting while the API server rejects the clone's objects. A
// ResourceQuota takes a few seconds to reflect the deletion of the previous clone.
const rejectionTolerance = 20 * time.Second

// isRejected reports whether the API server rejects an object of a new cluster. A Pod that exists but cannot be
// scheduled does not count: an autoscaler may add a node for it within spec.progressDeadline.
func (c Cluster) isRejected() bool {
	reason := c.condition(api.ConditionProgressing).Reason
	hasNoPod := c.Status.Replicas == 0 && !c.Status.Restore.InProgress()
	return reason == api.ReasonRequestRefused || (reason == api.ReasonPodBlocked && hasNoPod)
}

// cloneFailure returns an error that explains why the clone is stalled or rejected.
func (c Cluster) cloneFailure() error {
	progressing := c.condition(api.ConditionProgressing)
	restore := c.Status.Restore
	switch {
	case restore != nil && restore.JobError != "":
		// Omit the advice in the condition, because it refers to objects that are about to be deleted.
		return errors.New("nothing was restored: " + restore.JobError)
	case api.ClassOf(progressing.Reason) == api.ClassBlocked:
		return fmt.Errorf("%w: %s", ErrCloneBlocked, c.Status.FullMessage(progressing))
	}
	return errors.New(c.stalledMessage())
}

// checkNoCluster returns an error if a RaftCluster with the given name exists. Only a temporary clone has c as its
// owner.
func (c Cluster) checkNoCluster(ctx context.Context, name string) error {
	existing := &api.RaftCluster{}
	if err := c.client.Objects.Get(ctx, c.key(name), existing); err != nil {
		return client.IgnoreNotFound(fmt.Errorf("read RaftCluster %s: %w", name, err))
	}

	isOwner := func(o metav1.OwnerReference) bool { return o.UID == c.UID }
	if existing.Labels[api.LabelCloneOf] == c.Name && slices.ContainsFunc(existing.OwnerReferences, isOwner) {
		return ErrTrialExists
	}
	return fmt.Errorf("%w: RaftCluster %s already exists", ErrNameTaken, name)
}

// checkNoVolumes returns an error if the clone would adopt claims retained from an earlier cluster with the same name.
// Deleting the clone would then delete that cluster's data.
func (c Cluster) checkNoVolumes(ctx context.Context) error {
	var claims corev1.PersistentVolumeClaimList
	if err := c.client.Objects.List(ctx, &claims, client.InNamespace(c.Namespace)); err != nil {
		return fmt.Errorf("list PersistentVolumeClaims: %w", err)
	}

	for _, claim := range claims.Items {
		ordinal, hasPrefix := strings.CutPrefix(claim.Name, resource.ClaimName(c.Name+"-"))
		_, err := strconv.ParseUint(ordinal, 10, 16)
		wouldBeAdopted := hasPrefix && err == nil // the name is data-NAME-N

		// A claim is harmless if it is being deleted, if the garbage collector will delete it with its owner, or if it
		// never held data.
		isKept := claim.DeletionTimestamp == nil && len(claim.OwnerReferences) == 0 && !isUnusedByClone(&claim)
		if wouldBeAdopted && isKept {
			return fmt.Errorf("%w: claim %s may hold the data of an earlier cluster %s or of another program",
				ErrNameTaken, claim.Name, c.Name)
		}
	}
	return nil
}

// isUnusedByClone reports whether the claim was created for a clone that never served clients.
func isUnusedByClone(claim *corev1.PersistentVolumeClaim) bool {
	return claim.Labels[api.LabelCloneOf] != "" && claim.Annotations[api.AnnotationMember] == ""
}

// DeleteClone deletes the clone. It also deletes the clone's claim if the claim is so new that it has no owner
// reference yet. It returns any API server error.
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
