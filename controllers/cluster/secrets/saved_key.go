package secrets

import (
	"context"
	"crypto/ed25519"
	"fmt"

	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
)

// SavedKey returns the public half of the signing key in the Secret that a restore's signingSecretName specifies. If
// the Secret is missing or has no valid key, problem says so. Any error comes from the API server.
func SavedKey(
	ctx context.Context, live client.Reader, namespace string, name api.ObjectName,
) (_ api.PublicKey, problem string, _ error) {
	const remedy = "or correct the restore's signingSecretName"

	secret, err := get(ctx, live, namespace, string(name))
	if err != nil {
		return "", "", err
	}
	if secret == nil {
		return "", fmt.Sprintf("the Secret %s does not exist: create it, %s", name, remedy), nil
	}

	key, err := pki.ParseSigningKey(secret.Data[resource.SigningKeyFile])
	if err != nil {
		// The parser's advice would be to create a key, which could verify nothing.
		return "", fmt.Sprintf("the Secret %s has no valid Ed25519 private key in %s: store the saved key there, %s",
			name, resource.SigningKeyFile, remedy), nil
	}
	return api.PublicKey(pki.PublicKeyLine(key.Public().(ed25519.PublicKey))), "", nil
}
