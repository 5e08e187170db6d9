package objectstore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/runtime"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
)

// These are the names of both the secret files and the environment variables. The Azure CLI uses the same variables.
const (
	azureKeyName        = "AZURE_STORAGE_KEY"
	azureSASName        = "AZURE_STORAGE_SAS_TOKEN"
	azureConnectionName = "AZURE_STORAGE_CONNECTION_STRING"
)

// blobVersionsSince is the first version of Azure's API that can list and read blob versions. Terraform signs container
// tokens with an earlier version.
const blobVersionsSince = "2019-12-12"

// azureSecret holds an account key or a shared access signature (SAS). If both are empty, requests use a Microsoft
// Entra ID identity.
type azureSecret struct{ key, sasToken string }

// readSecret reads the secret from the credentials directory, or from the environment if no directory is configured.
func (c *azureContainer) readSecret() (azureSecret, error) {
	if c.credentials == "" {
		secret := azureSecret{key: os.Getenv(azureKeyName), sasToken: os.Getenv(azureSASName)}
		if secret == (azureSecret{}) && os.Getenv(azureConnectionName) != "" {
			return secret, fmt.Errorf("%s is not supported: set %s to its AccountKey, or unset it to use an identity",
				azureConnectionName, azureKeyName)
		}
		return secret, nil
	}

	key, keyErr := c.credentials.read(azureKeyName)
	token, tokenErr := c.credentials.read(azureSASName)
	if err := cmp.Or(keyErr, tokenErr); err != nil {
		return azureSecret{}, unreadable("credentials", err)
	}
	if key == "" && token == "" {
		return azureSecret{}, fmt.Errorf("no credentials in %s: create the Secret or the file, with %s or %s",
			c.credentials, azureKeyName, azureSASName)
	}
	return azureSecret{key: key, sasToken: token}, nil
}

// sasExpiry returns the current SAS token's expiry time, and whether that time has passed. This improves error
// messages, because Azure returns the same error code for expired and invalid tokens.
func (c *azureContainer) sasExpiry() (_ time.Time, expired bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	token, _ := url.ParseQuery(strings.TrimPrefix(c.secret.sasToken, "?")) // validated by newClient
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04Z", time.DateOnly} {
		if expiry, err := time.Parse(layout, token.Get("se")); err == nil {
			return expiry, time.Now().After(expiry)
		}
	}
	return time.Time{}, false
}

// client returns a client for the current secret. It reads the secret on every call, so that a rotated secret takes
// effect with the next request.
func (c *azureContainer) client() (*container.Client, error) {
	secret, err := c.readSecret()
	if err != nil {
		return nil, err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == nil || secret != c.secret {
		c.secret = secret
		c.current, err = c.newClient(secret)
	}
	return c.current, err
}

func (c *azureContainer) newClient(secret azureSecret) (*container.Client, error) {
	address := c.endpoint.JoinPath(c.name).String()

	switch {
	case secret.key != "" && secret.sasToken != "":
		return nil, fmt.Errorf("the credentials have both %s and %s: remove one of them", azureKeyName, azureSASName)

	case secret.key != "":
		key, err := container.NewSharedKeyCredential(c.account, secret.key)
		if err != nil {
			return nil, fmt.Errorf("%s is not valid (%w): correct the credentials, "+
				"with an access key of the storage account and not a connection string", azureKeyName, err)
		}
		return container.NewClientWithSharedKeyCredential(address, key, c.clientOptions(c.transport))

	case secret.sasToken != "":
		// Omit the parser's error, because it quotes part of the token.
		token, err := url.ParseQuery(strings.TrimPrefix(secret.sasToken, "?"))
		if err != nil || !token.Has("sig") || !token.Has("sv") || strings.Contains(secret.sasToken, "://") {
			return nil, fmt.Errorf("%s is not valid: correct the credentials, "+
				"with only the part of a SAS URL that follows the question mark", azureSASName)
		}
		// Azure runs a request with the token's API version (sv) instead of the SDK's, unless api-version overrides it.
		if cmp.Or(token.Get("api-version"), token.Get("sv")) < blobVersionsSince {
			token.Set("api-version", blobVersionsSince)
		}
		signing := sasTransport{next: c.transport, token: token.Encode()}
		return container.NewClientWithNoCredential(address, c.clientOptions(signing))

	case c.endpoint.Scheme != "https":
		return nil, fmt.Errorf("an identity of Microsoft Entra ID needs TLS: use an https:// endpoint, or specify %s",
			azureKeyName)
	}

	identity, err := azidentity.NewDefaultAzureCredential(&azidentity.DefaultAzureCredentialOptions{
		ClientOptions: azcore.ClientOptions{Transport: c.identityClient, Retry: c.retryOptions()},
		// AZURE_AUTHORITY_HOST is set by the administrator, and validating it would require access to Azure's public
		// cloud.
		DisableInstanceDiscovery: true,
	})
	if err != nil {
		return nil, err
	}
	return container.NewClient(address, azureIdentity{identity}, c.clientOptions(c.transport))
}

func (c *azureContainer) clientOptions(transport http.RoundTripper) *container.ClientOptions {
	client := &http.Client{
		Transport: transport,
		// Azure never redirects, and following a redirect would send the SAS token to another server.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return &container.ClientOptions{ClientOptions: azcore.ClientOptions{Transport: client, Retry: c.retryOptions()}}
}

func (c *azureContainer) retryOptions() policy.RetryOptions {
	return policy.RetryOptions{MaxRetries: maxAttempts - 1, RetryDelay: c.resumePause}
}

// sasTransport adds a SAS token to each request. The SDK expects the token in the client's URL instead, but net/http
// quotes that URL in its errors, which end up in logs and in the cluster's status.
type sasTransport struct {
	next  http.RoundTripper
	token string
}

func (t sasTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	signed := r.Clone(r.Context())
	signed.URL.RawQuery = strings.TrimPrefix(r.URL.RawQuery+"&"+t.token, "&")
	return t.next.RoundTrip(signed)
}

// azureIdentity replaces the SDK's multi-line credential errors with a single line that includes advice.
type azureIdentity struct{ azcore.TokenCredential }

func (i azureIdentity) GetToken(ctx context.Context, options policy.TokenRequestOptions) (azcore.AccessToken, error) {
	token, err := i.TokenCredential.GetToken(ctx, options)
	if err == nil || ctx.Err() != nil {
		return token, ctx.Err()
	}

	failure, attempted := errors.AsType[*azidentity.AuthenticationFailedError](err)
	if !attempted {
		return token, fmt.Errorf("no credentials found: specify a Secret or a directory that contains them, "+
			"set %s or %s, or use workload identity, which needs the Pod label azure.workload.identity/use=true "+
			"and the ServiceAccount annotation azure.workload.identity/client-id", azureKeyName, azureSASName)
	}
	return token, fmt.Errorf("cannot get a token from Microsoft Entra ID: %s; check that it is reachable, and that "+
		"the client ID and the federated credential of the identity match the ServiceAccount", tokenFailure(failure))
}

// tokenFailure returns a one-line reason for a failed token request.
func tokenFailure(failure *azidentity.AuthenticationFailedError) string {
	var body struct {
		Description string `json:"error_description"`
	}
	if failure.RawResponse != nil {
		payload, _ := runtime.Payload(failure.RawResponse) // without a description, the SDK's text is used
		_ = json.Unmarshal(payload, &body)
	}

	// The SDK's text has an indented entry for each credential type that it tried. The last entry describes the
	// failure.
	entries := strings.Split(strings.ReplaceAll(failure.Error(), "\n\t\t", " "), "\n\t")
	reason := cmp.Or(body.Description, entries[len(entries)-1])

	// Cut off the trailing IDs and time, which would change the cluster's status on every attempt.
	reason, _, _ = strings.Cut(reason, "Trace ID:")
	return strings.TrimSuffix(strings.Join(strings.Fields(reason), " "), ".")
}
