package secrets

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
)

// syncSigningKey describes the key that signs backups, and creates the operator's own if it is missing and create is
// true. It never changes the data of an existing Secret, or deletes it, whatever its owner and contents: stored backups
// depend on that key. Errors of the API server keep the last known public key.
func (s *Set) syncSigningKey(ctx context.Context, create, initialized bool) api.SigningStatus {
	name := resource.SigningSecretName(s.cluster)
	status := api.SigningStatus{PublicKey: s.cluster.Status.Signing.PublicKey}

	secret, err := get(ctx, s.store.Objects, s.cluster.Namespace, name)
	if secret == nil { // the cache lacks a user's Secret, and a Secret that was just created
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

// ErrInvalidKey matches the error for a Secret without a valid signing key.
var ErrInvalidKey = errors.New("cannot use " + resource.SigningKeyFile)

// publicKeyOf returns the public half of the signing key in a Secret. The error matches ErrInvalidKey.
func publicKeyOf(secret *corev1.Secret) (api.PublicKey, error) {
	key, err := pki.ParseSigningKey(secret.Data[resource.SigningKeyFile])
	if err != nil {
		return "", fmt.Errorf("%w of Secret %s: %w; correct it, or delete the Secret to get a new key",
			ErrInvalidKey, secret.Name, err)
	}

	block, _ := pem.Decode(pki.EncodePublicKey(key.Public().(ed25519.PublicKey)))
	return api.PublicKey(base64.StdEncoding.EncodeToString(block.Bytes)), nil
}

// SurvivingKey returns the public key with which an earlier cluster of the same name has signed; empty if its Secret
// was lost. The age of the Secret does not show that: a RaftCluster whose restore has failed leaves a new key behind.
//
// The error matches ErrInvalidKey, or comes from the API server.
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

// labelSigningKey updates spec.commonMetadata on a Secret that the operator has created, and records that an
// initialized cluster uses the key. A failure is only logged, because a problem of the signing key would stop backups.
// The next reconcile tries again.
func (s *Set) labelSigningKey(ctx context.Context, secret *corev1.Secret, initialized bool) {
	common := s.cluster.Spec.CommonMetadata
	created := !resource.HasOwnSigningKey(s.cluster) && resource.IsOrphan(secret, s.cluster.Name)
	lacksMetadata := created && !resource.HasMetadata(secret.ObjectMeta, common)
	firstUse := initialized && metav1.HasAnnotation(secret.ObjectMeta, api.AnnotationUnusedKey)
	if !lacksMetadata && !firstUse {
		return
	}

	next := secret.DeepCopy()
	if lacksMetadata {
		resource.SetMetadata(&next.ObjectMeta, common)
	}
	if firstUse {
		delete(next.Annotations, api.AnnotationUnusedKey)
	}
	if err := s.store.Objects.Update(ctx, next, client.FieldOwner(resource.FieldOwner)); err != nil {
		logr.FromContextOrDiscard(ctx).Error(err, "cannot update the metadata of a Secret", "secret", secret.Name)
	}
}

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
