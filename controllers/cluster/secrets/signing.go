package secrets

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
)

// Backups and the archive are signed with a key that is stored in a Secret in the cluster's namespace. The Secret
// outlives the RaftCluster, so that a recreated cluster can verify its predecessor's backups. This file creates the
// key, unless the user provides one, and reports its public half for the status.

// syncSigningKey returns the status of the backup signing key. If create is true, it may write: it generates a key if
// the Secret is missing and the user provides none, and updates the metadata of an existing Secret.
//
// It never changes the data of an existing Secret or deletes it, whatever its owner and contents, because stored
// backups depend on that key. After an API server error, the status keeps the last known public key.
func (s *Set) syncSigningKey(ctx context.Context, create, initialized bool) api.SigningStatus {
	name := resource.SigningSecretName(s.cluster)
	status := api.SigningStatus{PublicKey: s.cluster.Status.Signing.PublicKey}

	secret, err := get(ctx, s.store.Objects, s.cluster.Namespace, name)
	if secret == nil { // user-provided and newly created Secrets are not in the cache
		secret, err = get(ctx, s.store.Live, s.cluster.Namespace, name)
	}

	missing := secret == nil && err == nil
	switch {
	case missing && resource.HasOwnSigningKey(s.cluster):
		err = fmt.Errorf("the Secret %s does not exist: create it, or correct spec.backup.signing.secretName", name)
	case missing && create:
		secret, err = s.createSigningKey(ctx, initialized)
	case secret != nil && create:
		s.labelSigningKey(ctx, secret, initialized)
	}
	// AlreadyExists and Conflict only mean that another write came first, which the next reconcile will see.
	if err != nil && !apierrors.IsAlreadyExists(err) && !apierrors.IsConflict(err) {
		status.Problem = err.Error()
	}
	if secret == nil {
		return status
	}

	key, err := publicKeyOf(secret)
	if err != nil {
		return api.SigningStatus{Problem: err.Error()}
	}
	return api.SigningStatus{PublicKey: key}
}

// ErrInvalidKey is wrapped by the error for a Secret that contains no valid signing key.
var ErrInvalidKey = errors.New("cannot use " + resource.SigningKeyFile)

// publicKeyOf returns the public half of the signing key in secret. Any error matches ErrInvalidKey.
func publicKeyOf(secret *corev1.Secret) (api.PublicKey, error) {
	key, err := pki.ParseSigningKey(secret.Data[resource.SigningKeyFile])
	if err != nil {
		return "", fmt.Errorf("%w of Secret %s: %w; correct it, or specify another Secret in "+
			"spec.backup.signing.secretName", ErrInvalidKey, secret.Name, err)
	}

	block, _ := pem.Decode(pki.EncodePublicKey(key.Public().(ed25519.PublicKey)))
	return api.PublicKey(base64.StdEncoding.EncodeToString(block.Bytes)), nil
}

// SurvivingKey returns the public key with which an earlier cluster of the same name signed its backups, or "" if that
// key's Secret was lost.
//
// An existing Secret need not hold that key. If the original was lost, a RaftCluster whose restore then failed has
// generated a new key and left it behind. The operator therefore annotates a generated key as unused until a cluster is
// initialized with it, and SurvivingKey ignores such a key.
//
// Any error either matches ErrInvalidKey or comes from the API server.
func SurvivingKey(ctx context.Context, live client.Reader, c *api.RaftCluster) (api.PublicKey, error) {
	secret, err := get(ctx, live, c.Namespace, resource.SigningSecretName(c))
	if secret == nil {
		return "", err
	}

	key, err := publicKeyOf(secret)
	if err != nil || secret.Annotations[api.AnnotationUnusedKey] == string(key) {
		return "", err
	}
	return key, nil
}

// labelSigningKey applies spec.commonMetadata to secret if the operator created it, and removes the unused-key
// annotation once the cluster is initialized. A failure is only logged, because reporting it as a signing key problem
// would stop backups. The next reconcile tries again.
func (s *Set) labelSigningKey(ctx context.Context, secret *corev1.Secret, initialized bool) {
	next := secret.DeepCopy()
	// The operator's Secret has the operator's labels but no owner, so that it outlives the RaftCluster.
	if !resource.HasOwnSigningKey(s.cluster) && resource.IsOrphan(secret, s.cluster.Name) {
		resource.SetMetadata(&next.ObjectMeta, s.cluster.Spec.CommonMetadata)
		resource.PreventPruning(&next.ObjectMeta)
	}
	if initialized {
		delete(next.Annotations, api.AnnotationUnusedKey)
	}
	if maps.Equal(next.Labels, secret.Labels) && maps.Equal(next.Annotations, secret.Annotations) {
		return
	}

	if err := s.store.Objects.Update(ctx, next, client.FieldOwner(resource.FieldOwner)); err != nil {
		logr.FromContextOrDiscard(ctx).Error(err, "cannot update the metadata of a Secret", "secret", secret.Name)
	}
}

// createSigningKey generates a signing key and stores it in a new Secret. If the cluster is not initialized yet, the
// Secret is annotated as unused (see SurvivingKey).
func (s *Set) createSigningKey(ctx context.Context, initialized bool) (*corev1.Secret, error) {
	private, public, err := pki.NewSigningKey()
	if err != nil {
		return nil, err
	}

	secret := resource.SigningSecret(s.cluster, private, public)
	if !initialized {
		key, err := publicKeyOf(secret)
		if err != nil {
			return nil, err
		}
		metav1.SetMetaDataAnnotation(&secret.ObjectMeta, api.AnnotationUnusedKey, string(key))
	}

	if err := s.store.Objects.Create(ctx, secret, client.FieldOwner(resource.FieldOwner)); err != nil {
		return nil, fmt.Errorf("create Secret %s/%s: %w", secret.Namespace, secret.Name, err)
	}
	return secret, nil
}
