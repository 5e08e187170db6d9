package secrets

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/pem"
	"fmt"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
)

// syncSigningKey describes the key that signs backups, and creates the operator's own if it is missing and create is
// true. It never changes the data of an existing Secret, or deletes it, whatever its owner and contents: stored backups
// depend on that key. Errors of the API server keep the last known public key.
func (s *Set) syncSigningKey(ctx context.Context, create bool) api.SigningStatus {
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
		secret, err = s.createSigningKey(ctx)
	case secret != nil && create:
		s.labelSigningKey(ctx, secret)
	}
	if err != nil && !apierrors.IsAlreadyExists(err) && !apierrors.IsConflict(err) {
		status.Problem = err.Error()
	}
	if secret == nil {
		return status
	}

	key, err := pki.ParseSigningKey(secret.Data[resource.SigningKeyFile])
	if err != nil {
		return api.SigningStatus{
			Problem: fmt.Sprintf("cannot use %s of Secret %s: %v; correct it, or delete the Secret to get a new key",
				resource.SigningKeyFile, name, err),
		}
	}

	block, _ := pem.Decode(pki.EncodePublicKey(key.Public().(ed25519.PublicKey)))
	return api.SigningStatus{PublicKey: api.PublicKey(base64.StdEncoding.EncodeToString(block.Bytes))}
}

// labelSigningKey updates spec.commonMetadata on a Secret that the operator has created. A failure is only logged,
// because a problem of the signing key would stop backups. The next reconcile tries again.
func (s *Set) labelSigningKey(ctx context.Context, secret *corev1.Secret) {
	common := s.cluster.Spec.CommonMetadata
	created := !resource.HasOwnSigningKey(s.cluster) && resource.IsOrphan(secret, s.cluster.Name)
	if !created || resource.HasMetadata(secret.ObjectMeta, common) {
		return
	}

	next := secret.DeepCopy()
	resource.SetMetadata(&next.ObjectMeta, common)
	if err := s.store.Objects.Update(ctx, next, client.FieldOwner(resource.FieldOwner)); err != nil {
		logr.FromContextOrDiscard(ctx).Error(err, "cannot update the metadata of a Secret", "secret", secret.Name)
	}
}

func (s *Set) createSigningKey(ctx context.Context) (*corev1.Secret, error) {
	private, public, err := pki.NewSigningKey()
	if err != nil {
		return nil, err
	}

	secret := resource.SigningSecret(s.cluster, private, public)
	if err := s.store.Objects.Create(ctx, secret, client.FieldOwner(resource.FieldOwner)); err != nil {
		return nil, fmt.Errorf("create Secret %s/%s: %w", secret.Namespace, secret.Name, err)
	}
	return secret, nil
}
