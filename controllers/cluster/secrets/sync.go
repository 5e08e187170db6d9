package secrets

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/authority"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/resource"
)

// The "state" (authority.State) holds all CAs, certificates and keys of a cluster, and is stored in the CA Secret in
// the operator's namespace. The Secrets in the cluster's namespace are copies of parts of the state: the members'
// Secret, which the Pods mount as their TLS directory, and one Secret for each client. Each reconcile advances the
// state by one step, and then updates the copies.

// reminderInterval is how often annotatePods updates the annotation of a Pod whose member still reports old TLS files.
const reminderInterval = 5 * time.Second

// Result is the outcome of Sync.
type Result struct {
	TLS     model.TLS
	Signing api.SigningStatus
	// Issued is true if a new member or server certificate was written to the members' Secret.
	Issued bool
	// Repaired lists the Secrets that were missing or modified, and have been restored.
	Repaired []string
	// InProgress is true while a change is on its way to the members, so that the next step may soon be possible.
	InProgress bool
}

// Sync stores the next state, copies it into the cluster's Secrets, and prompts the kubelets to reload them. If one
// write fails, Sync still attempts the other writes, using the state that is actually stored.
func (s *Set) Sync(ctx context.Context, want model.Spec, seen model.Observation, now time.Time) (r Result) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	// s.err is the error from reading the Secrets. The writes update s, so before and after show what they have
	// changed.
	before := s.input(seen, now)
	isOnlyOutdated := func(name string) bool { return s.found[name] != nil && !wasEdited(s.found[name]) }
	damaged := slices.DeleteFunc(s.damaged(), isOnlyOutdated)
	errs := []error{s.err}
	if s.err == nil && s.mayWrite(want, seen) {
		errs = s.writeAll(ctx, before)
	}
	after := s.input(seen, now)

	r.TLS = authority.Describe(s.state, after)
	if s.err != nil { // keep the last known status, because the certificates still expire
		r.TLS.Status = *s.cluster.Status.TLS.DeepCopy()
		r.TLS.Status.Problem = ""
		r.TLS.Unreadable = true
	}

	changed := func(file string) bool { return !bytes.Equal(before.Directory[file], after.Directory[file]) }
	r.Issued = changed(pki.FileMemberCert) || changed(pki.FileServerCert)

	if seen.Persisted.Initialized { // before then, a missing Secret may simply not have been written yet
		remaining := s.damaged()
		r.Repaired = slices.DeleteFunc(damaged, func(name string) bool { return slices.Contains(remaining, name) })
	}

	digest := pki.Digest(after.Directory)
	reportsOldFiles := func(p model.Pod) bool { return p.Report != nil && isBehind(p, digest) }
	r.InProgress = after.Directory != nil && slices.ContainsFunc(seen.Pods, reportsOldFiles)

	r.addErrors(errs)
	r.Signing = s.syncSigningKey(ctx, s.mayWrite(want, seen), seen.Persisted.Initialized)
	return r
}

// damaged returns the names of the wanted Secrets that are missing, or differ from the stored state.
func (s *Set) damaged() (names []string) {
	if s.err != nil || s.state == nil {
		return nil
	}

	stored := map[string]authority.Data{resource.MemberSecretName(s.cluster.Name): s.state.Directory()}
	for name := range s.state.Clients {
		if _, wanted := s.clients[name]; wanted {
			stored[name] = s.state.ClientSecret(name)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(stored)) {
		if have := s.found[name]; have == nil || !authority.Contains(originalData(have), stored[name]) {
			names = append(names, name)
		}
	}
	return names
}

// writeAll stores the next state and then writes its copies. It returns the result of each write, which may be nil.
//
// In the opposite order, a crash could leave the members with certificates from a CA whose key was never stored.
func (s *Set) writeAll(ctx context.Context, in authority.Input) []error {
	errs := []error{s.advance(ctx, in)}
	if s.state == nil {
		return errs
	}
	errs = append(errs, s.publish(ctx)...)
	errs = append(errs, s.annotatePods(ctx, in.Seen.Pods, in.Now)...)
	return append(errs, s.publishTrustBundle(ctx))
}

// addErrors reports errs in the status, except for conflicts, which the next reconcile resolves.
func (r *Result) addErrors(errs []error) {
	for _, err := range errs {
		switch {
		case err == nil:
		case apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err):
			r.InProgress = true
		case errors.Is(err, errForeign):
			r.TLS.Refuse(err.Error())
		default:
			r.TLS.Warn(err.Error())
			r.TLS.Pending = r.TLS.Status.Problem
		}
	}
}

// mayWrite reports whether the operator is allowed to write the cluster's Secrets. The first certificates are not
// issued while the cluster is paused, or while objects of a deleted RaftCluster of the same name remain (seen.Garbage).
// Once a cluster has certificates, a pause does not stop their renewal, because they would expire. A cluster that is
// too old gets no new files, because its members may be unable to read them.
func (s *Set) mayWrite(want model.Spec, seen model.Observation) bool {
	if want.Deleting || model.TooOld(want, seen) != "" {
		return false
	}
	hadCertificates := s.state != nil || s.memberSecret() != nil || s.cluster.Status.TLS.Clients != ""
	return hadCertificates || (!want.Paused && len(seen.Garbage) == 0)
}

// advance computes the next state and stores it in the CA Secret.
func (s *Set) advance(ctx context.Context, in authority.Input) error {
	next, err := authority.Next(s.state, in)
	if err != nil || next == nil {
		return err
	}

	data, err := next.Encode()
	if err != nil {
		return fmt.Errorf("encode the CAs: %w", err)
	}

	written, err := s.write(ctx, s.caSecret, caSecret(s.store.Namespace, s.cluster, data), s.store.Metadata)
	if err != nil {
		return err
	}

	s.caSecret, s.state = written, next
	return s.finishImport(ctx, in)
}

// publish makes the Secrets in the cluster's namespace match the state.
func (s *Set) publish(ctx context.Context) []error {
	errs := []error{s.publishOne(ctx, resource.MemberSecretName(s.cluster.Name), s.state.Directory())}
	for _, name := range slices.Sorted(maps.Keys(s.state.Clients)) {
		if _, wanted := s.clients[name]; wanted {
			errs = append(errs, s.publishOne(ctx, name, s.state.ClientSecret(name)))
		} else if secret := s.owned(name); secret != nil {
			errs = append(errs, deleteSecret(ctx, s.store.Objects, secret))
		}
	}
	return errs
}

// publishOne creates or updates the named Secret. It takes over a Secret that belongs to a deleted RaftCluster of the
// same name, which Kubernetes is about to garbage-collect.
func (s *Set) publishOne(ctx context.Context, name string, data authority.Data) error {
	want, named := resource.Secret(s.cluster, name, data), "the RaftCluster"
	if names := s.keyNames[name]; names != nil {
		renameKeys(want, names)
		named = "the Secret in the spec"
	}
	recordData(want)

	have := s.found[name]
	if have != nil && s.owned(name) == nil {
		owner := metav1.GetControllerOf(have)
		ofPredecessor := owner != nil && owner.Kind == api.Kind && owner.Name == s.cluster.Name
		if !ofPredecessor {
			return foreignSecretError(name, named)
		}
	}

	written, err := s.write(ctx, have, want, resource.SecretMetadata(s.cluster, name))
	if err != nil {
		return err
	}

	s.found[name] = written
	return nil
}

// write creates the Secret want, or updates the existing Secret have if necessary. It fails if the Secret has changed
// since it was read. It keeps the keys, labels and annotations that others have added. common holds the user's
// additional labels and annotations.
func (s *Set) write(ctx context.Context, have, want *corev1.Secret, common api.Metadata) (*corev1.Secret, error) {
	if have != nil && s.isUpToDate(have, want) && resource.HasMetadata(have.ObjectMeta, common) {
		return have, nil
	}
	failed := func(err error) error { return fmt.Errorf("write Secret %s/%s: %w", want.Namespace, want.Name, err) }
	if err := s.checkCluster(ctx); err != nil {
		return nil, failed(err)
	}

	if have == nil {
		resource.SetMetadata(&want.ObjectMeta, common)
		if err := s.store.Objects.Create(ctx, want, client.FieldOwner(resource.FieldOwner)); err != nil {
			return nil, failed(err)
		}
		return want, nil
	}

	next := have.DeepCopy()
	resource.SetMetadata(&next.ObjectMeta, common)
	next.Labels = labels.Merge(next.Labels, want.Labels)
	delete(next.Annotations, api.AnnotationKeyNames)
	next.Annotations = labels.Merge(next.Annotations, want.Annotations)
	next.OwnerReferences = want.OwnerReferences
	next.Data = authority.Data{}
	maps.Copy(next.Data, have.Data)
	for _, key := range recordedKeys(have) { // remove the old names of renamed keys
		delete(next.Data, key)
	}
	maps.Copy(next.Data, want.Data)
	if err := s.store.Objects.Update(ctx, next, client.FieldOwner(resource.FieldOwner)); err != nil {
		return nil, failed(err)
	}
	return next, nil
}

// isUpToDate reports whether have contains and records the data of want, and belongs to this RaftCluster by label or by
// owner reference.
func (s *Set) isUpToDate(have, want *corev1.Secret) bool {
	hasOwner := want.OwnerReferences == nil || metav1.IsControlledBy(have, s.cluster)
	hasData := authority.Contains(have.Data, want.Data) && maps.Equal(recordedKeys(have), recordedKeys(want))
	hasRecord := have.Annotations[api.AnnotationWrittenData] == want.Annotations[api.AnnotationWrittenData]
	return hasOwner && have.Labels[labelUID] == want.Labels[labelUID] && hasData && hasRecord
}

// checkCluster returns a conflict error if the cached RaftCluster is outdated. Acting on an outdated RaftCluster could
// publish an old client mode, or restore the owner reference of a Secret that a deletion has just orphaned.
func (s *Set) checkCluster(ctx context.Context) error {
	c := s.cluster
	live, err := s.store.getCluster(ctx, client.ObjectKeyFromObject(c))
	if err != nil {
		return err
	}

	isOurs := live != nil && live.UID == c.UID && live.DeletionTimestamp == nil && !s.mayHaveMoved(live)
	// The generation covers only the spec, so compare the annotation that requests a CA rotation separately.
	rotation := c.Annotations[api.AnnotationRotateCAs]
	if isOurs && live.Generation == c.Generation && live.Annotations[api.AnnotationRotateCAs] == rotation {
		return nil
	}
	clusters := api.GroupVersion().WithResource("raftclusters").GroupResource()
	return apierrors.NewConflict(clusters, c.Name, errors.New("it has changed"))
}

// mayHaveMoved reports whether another operator may have adopted the RaftCluster since it was observed.
func (s *Set) mayHaveMoved(live metav1.Object) bool {
	requested := live.GetAnnotations()[api.AnnotationOperatorNamespace]
	return requested != "" && requested != s.store.Namespace && live.GetResourceVersion() != s.cluster.ResourceVersion
}

// annotatePods updates an annotation on each Pod whose member has not loaded the current members' Secret. Any change to
// a Pod makes the kubelet refresh the Pod's Secret volumes immediately, instead of within a minute. The kubelet may see
// the Pod change before the Secret change, so the annotation is updated again as long as the member reports old files.
func (s *Set) annotatePods(ctx context.Context, pods []model.Pod, now time.Time) (errs []error) {
	secret := s.memberSecret()
	if secret == nil {
		return nil
	}

	digest := pki.Digest(secret.Data)
	for _, p := range pods {
		value := reloadAnnotation(p, digest, secret.ResourceVersion, now)
		if !isBehind(p, digest) || p.TLSAnnotation == value {
			continue
		}

		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: s.cluster.Namespace, Name: p.Name}}
		patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%q}}}`, api.AnnotationTLSDigest, value)
		err := s.store.Objects.Patch(ctx, pod, client.RawPatch(types.MergePatchType, patch),
			client.FieldOwner(resource.FieldOwner))
		if client.IgnoreNotFound(err) != nil {
			errs = append(errs, fmt.Errorf("annotate Pod %s: %w", p.Name, err))
		}
	}

	return errs
}

// reloadAnnotation returns the value for the annotation of Pod p. Each change of the value prompts one refresh.
func reloadAnnotation(p model.Pod, digest, secretVersion string, now time.Time) string {
	// Include the Secret's resource version, because restoring an edited Secret does not change the digest.
	value := digest + "-" + secretVersion

	// Add the time, so that the value changes every reminderInterval, but only while the member responds and reports
	// no problem with its TLS files.
	if p.Report != nil && p.Report.TLS != nil && p.Report.TLS.Problem == "" {
		value += fmt.Sprint("-", now.Truncate(reminderInterval).Unix())
	}
	return value
}

// isBehind reports whether Pod p is running but its member has not reported the TLS files with the given digest.
func isBehind(p model.Pod, digest string) bool {
	return p.Running && !p.Terminating && !authority.Uses(p, digest)
}
