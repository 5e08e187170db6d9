package secrets

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/authority"
	"raftsman.dev/controllers/resource"
)

// The CA Secret stores the authority.State of one RaftCluster, including the CA keys. It is in the operator's
// namespace, so Kubernetes does not garbage-collect it with the RaftCluster, and the operator deletes it in Release.

// These labels and api.LabelCluster identify the RaftCluster to which a CA Secret belongs. They replace an owner
// reference, which cannot cross namespaces.
const (
	labelNamespace = "raftsman.dev/cluster-namespace"
	labelUID       = "raftsman.dev/cluster-uid"
)

// ErrNoCAs means that the operator has not created the CAs of a RaftCluster yet.
var ErrNoCAs = errors.New("the RaftCluster has no CAs yet")

// CASecretName returns the name of the Secret in the operator's namespace that holds the CAs of a RaftCluster.
func CASecretName(cluster client.ObjectKey) string {
	return "raftsman-ca." + cluster.Namespace + "." + cluster.Name
}

func caSecret(namespace string, c *api.RaftCluster, data authority.Data) *corev1.Secret {
	return &corev1.Secret{
		Data: data,
		ObjectMeta: metav1.ObjectMeta{
			Namespace: namespace,
			Name:      CASecretName(client.ObjectKeyFromObject(c)),
			Labels: map[string]string{
				api.LabelManagedBy: resource.FieldOwner,
				api.LabelCluster:   c.Name,
				labelNamespace:     c.Namespace,
				labelUID:           string(c.UID),
			},
		},
	}
}

// getCASecret returns the cluster's CA Secret from the operator's namespace, or nil if it does not exist. It returns an
// error that matches errForeign if an unrelated Secret has that name.
func getCASecret(
	ctx context.Context,
	from client.Reader,
	namespace string,
	cluster client.ObjectKey,
) (*corev1.Secret, error) {
	secret, err := get(ctx, from, namespace, CASecretName(cluster))
	// A Secret is unrelated only if it neither has the operator's label nor contains valid CAs.
	if secret != nil && secret.Labels[labelNamespace] != cluster.Namespace && authority.Decode(secret.Data) == nil {
		return nil, foreignSecretError(namespace+"/"+secret.Name, "the RaftCluster")
	}
	return secret, err
}

// CheckCAs returns nil if this operator's CAs match the members' certificates, or if the members have no certificates.
// Otherwise it returns ErrNoCAs, the error from reading the Secrets, or an error that reports the CAs as outdated.
// Using outdated CAs would undo a rotation or a revocation.
func (s *Set) CheckCAs() error {
	member := s.memberSecret()
	switch {
	// s.state is the decoded CA Secret. The members' Secret holds the certificates that the members mount.
	case s.err != nil:
		return s.err
	case member == nil:
		return nil
	case s.state == nil:
		return ErrNoCAs
	case !authority.Contains(member.Data, s.state.Directory()):
		return fmt.Errorf("the CAs in Secret %s/%s do not match the members' certificates: copy them again",
			s.caSecret.Namespace, s.caSecret.Name)
	}
	return nil
}

// PodIssuer returns the CA that currently signs the cluster's client certificates, and the certificate template for
// Pods that run as account. namespace is the operator's namespace. The certificates may be valid for up to
// authority.PodCertificateLifetime.
//
// It returns ErrNoCAs if the CAs do not exist yet, or if the ServiceAccount has no grant yet. A grant (pki.Grants) is
// the record through which the ServiceAccount's certificates can later be revoked. PodIssuer returns another error
// if the CA Secret cannot be read or has another owner.
func PodIssuer(
	ctx context.Context, live client.Reader, namespace string, c *api.RaftCluster, account pki.ServiceAccount,
) (*pki.CA, pki.Leaf, error) {
	state, _, err := ownState(ctx, live, namespace, c)
	if err != nil {
		return nil, pki.Leaf{}, err
	}

	leaf, granted := state.PodLeaf(account)
	if !granted { // a certificate without a grant could not be revoked
		return nil, pki.Leaf{}, fmt.Errorf("%w for ServiceAccount %s", ErrNoCAs, account.Name)
	}
	return state.ClientIssuer.CA, leaf, nil
}

// ownState returns the state of cluster c, and the CA Secret that stores it. It returns ErrNoCAs if there is no state,
// or only the state of an earlier cluster with the same name.
func ownState(
	ctx context.Context, live client.Reader, namespace string, c *api.RaftCluster,
) (*authority.State, *corev1.Secret, error) {
	secret, err := getCASecret(ctx, live, namespace, client.ObjectKeyFromObject(c))
	if err != nil {
		return nil, nil, err
	}

	if secret != nil && secret.Labels[labelUID] == string(c.UID) {
		if state := authority.Decode(secret.Data); state != nil {
			return state, secret, nil
		}
	}
	return nil, nil, ErrNoCAs
}

// Release deletes the cluster's CA Secret and ClusterTrustBundle if the RaftCluster no longer exists. It returns any
// API server error other than NotFound.
//
// Release keeps both objects if the members' Secret still exists without an owner, as after kubectl delete
// --cascade=orphan. The members may then still be running, and a new RaftCluster can adopt them.
func (s *Store) Release(ctx context.Context, cluster client.ObjectKey) error {
	// Read the CA Secret first. If a new RaftCluster takes it over after the checks below, its resource version changes
	// and the deletion fails.
	secret, caErr := getCASecret(ctx, s.Live, s.Namespace, cluster)
	if live, err := s.getCluster(ctx, cluster); live != nil || err != nil {
		return err
	}

	s.http.forget(cluster)
	if errors.Is(caErr, errForeign) {
		return nil
	}
	if secret == nil {
		return caErr
	}

	member, err := get(ctx, s.Live, cluster.Namespace, resource.MemberSecretName(cluster.Name))
	if err != nil {
		return err
	}
	if member != nil && resource.IsOrphan(member, cluster.Name) {
		return nil
	}

	if err := s.deleteTrustBundle(ctx, cluster); err != nil {
		// Delete the ClusterTrustBundle first, because ReleaseAll finds it only through the CA Secret.
		return err
	}
	return deleteSecret(ctx, s.Objects, secret)
}

// ReleaseAll calls Release for every RaftCluster in namespace that has a CA Secret. An empty namespace means all
// namespaces. This cleans up after RaftClusters that were deleted while no operator was running. The operator uses no
// finalizer for this purpose, because a finalizer would block such a deletion.
//
// RaftClusters for which exists returns true are skipped without a request to the API server. ReleaseAll continues
// after an error, and returns all errors.
func (s *Store) ReleaseAll(ctx context.Context, namespace string, exists func(client.ObjectKey) bool) error {
	list := &metav1.PartialObjectMetadataList{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "SecretList"}}
	err := s.Live.List(ctx, list, client.InNamespace(s.Namespace), client.HasLabels{labelNamespace, api.LabelCluster})
	if err != nil {
		return fmt.Errorf("list the CAs in namespace %s: %w", s.Namespace, err)
	}

	var errs []error
	for _, secret := range list.Items {
		cluster := client.ObjectKey{Namespace: secret.Labels[labelNamespace], Name: secret.Labels[api.LabelCluster]}
		watched := namespace == "" || cluster.Namespace == namespace
		if watched && !exists(cluster) {
			errs = append(errs, s.Release(ctx, cluster))
		}
	}

	return errors.Join(errs...)
}

// getCluster returns the RaftCluster's metadata from the API server, or nil if it does not exist.
func (s *Store) getCluster(ctx context.Context, key client.ObjectKey) (*metav1.PartialObjectMetadata, error) {
	live := &metav1.PartialObjectMetadata{
		TypeMeta: metav1.TypeMeta{APIVersion: api.GroupVersion().String(), Kind: api.Kind},
	}
	if err := s.Live.Get(ctx, key, live); err != nil {
		return nil, client.IgnoreNotFound(fmt.Errorf("read RaftCluster %s: %w", key, err))
	}
	return live, nil
}

// deleteSecret deletes secret unless it has changed since it was read.
func deleteSecret(ctx context.Context, objects client.Writer, secret *corev1.Secret) error {
	err := objects.Delete(ctx, secret, client.Preconditions{
		UID:             &secret.UID,
		ResourceVersion: &secret.ResourceVersion,
	})
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("delete Secret %s/%s: %w", secret.Namespace, secret.Name, err)
	}
	return nil
}
