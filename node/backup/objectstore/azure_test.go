//go:build integration

package objectstore_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/bloberror"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/sas"
	"github.com/golang-jwt/jwt/v5"

	"raftsman.dev/hack/programs"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/nodetest"
)

// Every Azurite instance has this account, whose key is public.
const (
	azuriteAccount = "devstoreaccount1"
	azuriteKey     = "Eby8vdM02xNOcqFlqUwJPLlmEtlCDXJ1OUzFT50uSRZ6IFsuFq2UVErCz4I6tq/K1SZFPTOtr/KBHBeksoGMGw=="
)

// azurite is a running instance of Microsoft's storage emulator, with TLS and a container named "backups". It accepts
// account keys, SAS tokens and OAuth tokens.
type azurite struct {
	t *testing.T
	// parameters are the query parameters of a working location.
	parameters url.Values
	// admin accesses the container without using the code under test.
	admin *container.Client
}

func startAzurite(t *testing.T) *azurite {
	t.Helper()
	authority := nodetest.NewAuthority(t, "azurite")
	cert, key := authority.SignLoopback("azurite")
	address := nodetest.FreeAddress(t)
	host, port, err := net.SplitHostPort(address)
	noError(t, err)

	programs.Start(t, "azurite-blob",
		"--blobHost", host,
		"--blobPort", port,
		"--cert", tempFile(t, cert),
		"--key", tempFile(t, key),
		"--oauth", "basic",
		"--inMemoryPersistence",
		"--skipApiVersionCheck", // the SDK uses a newer API version than this Azurite supports
		"--disableTelemetry",
		"--silent",
	)

	endpoint := "https://" + address + "/" + azuriteAccount
	credential, err := container.NewSharedKeyCredential(azuriteAccount, azuriteKey)
	noError(t, err)
	admin, err := container.NewClientWithSharedKeyCredential(endpoint+"/backups", credential, &container.ClientOptions{
		ClientOptions: azcore.ClientOptions{
			Transport: &http.Client{Transport: &http.Transport{TLSClientConfig: authority.Client(nil)}},
			Retry:     policy.RetryOptions{MaxRetries: -1},
		},
	})
	noError(t, err)
	nodetest.Eventually(t, "Azurite creates the container", func() error {
		_, err := admin.Create(t.Context(), nil)
		return err
	})

	parameters := url.Values{
		"storageAccount": {azuriteAccount},
		"endpoint":       {endpoint},
		"ca":             {tempFile(t, authority.Cert)},
		"credentials":    {writeSecret(t, t.TempDir(), keyFile, azuriteKey)},
	}
	return &azurite{t: t, parameters: parameters, admin: admin}
}

// open returns the store at path, which is CONTAINER/PREFIX. changes overrides the default parameters.
func (a *azurite) open(path string, changes url.Values) objectstore.Store {
	parameters := maps.Clone(a.parameters)
	maps.Copy(parameters, changes)

	store := open(a.t, "azblob://"+path+"?"+parameters.Encode())
	objectstore.ShortenWaits(store, time.Minute)
	return store
}

// sasToken returns a SAS token for the container, with the permissions that the user guide recommends.
func (a *azurite) sasToken(validFor time.Duration) string {
	permissions := sas.ContainerPermissions{Read: true, Write: true, Delete: true, List: true}
	signed, err := a.admin.GetSASURL(permissions, time.Now().Add(validFor), nil)
	noError(a.t, err)

	u, err := url.Parse(signed)
	noError(a.t, err)
	return u.RawQuery
}

// withSecret returns a credentials parameter that points to a directory with one secret file.
func withSecret(t *testing.T, name, value string) url.Values {
	return url.Values{"credentials": {writeSecret(t, t.TempDir(), name, value)}}
}

func TestAzureContract(t *testing.T) {
	t.Parallel()
	server := startAzurite(t)

	for name, credentials := range map[string]url.Values{
		"key": nil,
		"SAS": withSecret(t, sasFile, "?"+server.sasToken(time.Hour)), // the Azure portal includes the question mark
	} {
		t.Run(name, func(t *testing.T) {
			// The stores share one container, so each check also shows that prefixes isolate them from each other.
			testContract(t, func(t *testing.T) objectstore.Store {
				return server.open("backups/"+t.Name(), credentials)
			})
		})
	}
}

func TestAzureErrorsNameTheRemedy(t *testing.T) {
	t.Parallel()
	server := startAzurite(t)
	otherCA := tempFile(t, nodetest.NewAuthority(t, "other").Cert)
	nowhere := "https://" + nodetest.FreeAddress(t)

	for _, test := range []struct {
		name      string
		container string
		changes   url.Values
		want      string
	}{
		{"wrong key", "backups", withSecret(t, keyFile, "d3Jvbmc="), "correct the credentials"},
		{"wrong SAS", "backups", withSecret(t, sasFile, fakeSAS), "correct the credentials"},
		{"expired SAS", "backups", withSecret(t, sasFile, server.sasToken(-time.Hour)), "the SAS token expired at"},
		{"no credentials", "backups", url.Values{"credentials": {t.TempDir()}}, "no credentials in"},
		{"no container", "missing", nil, "create the container"},
		{"other CA", "backups", url.Values{"ca": {otherCA}}, "specify the server's CA"},
		{"no server", "backups", url.Values{"endpoint": {nowhere}}, "check the endpoint"},
	} {
		t.Run(test.name, func(t *testing.T) {
			store := server.open(test.container, test.changes)
			wantOneLineWithoutSecret(t, wantAllToFail(t, store, test.want)...)

			large := bytes.NewReader(make([]byte, partBytes))
			wantError(t, store.Put(t.Context(), "large", large, partBytes), test.want)
		})
	}
}

// Changed credential files take effect immediately, as when a Secret is updated while a member is running.
func TestAzureRereadsCredentials(t *testing.T) {
	t.Parallel()
	server := startAzurite(t)
	dir := writeSecret(t, t.TempDir(), sasFile, server.sasToken(-time.Hour))
	store := server.open("backups", url.Values{"credentials": {dir}})
	wantError(t, store.PutIfAbsent(t.Context(), "name", []byte("v")), "the SAS token expired")

	writeSecret(t, dir, sasFile, server.sasToken(time.Hour))
	put(t, store, "with the new token", "v")

	writeSecret(t, dir, sasFile, "")
	writeSecret(t, dir, keyFile, azuriteKey)
	put(t, store, "with a key", "v")
}

func TestAzureCredentialsFromTheEnvironment(t *testing.T) {
	server := startAzurite(t)
	t.Setenv("AZURE_STORAGE_ACCOUNT", azuriteAccount)
	t.Setenv(keyFile, azuriteKey)
	t.Setenv(sasFile, "")

	put(t, server.open("backups", url.Values{"storageAccount": nil, "credentials": nil}), "name", "v")
}

// Uncommitted blocks are invisible, but take up space. A failed upload deletes them, even if its context was canceled.
// It must not delete a complete blob with the same name.
func TestAzureAbortsAFailedUpload(t *testing.T) {
	t.Parallel()
	server := startAzurite(t)
	store := server.open("backups", nil)

	uncommitted := func(name string) int {
		list, err := server.admin.NewBlockBlobClient(name).GetBlockList(t.Context(), blockblob.BlockListTypeAll, nil)
		if !bloberror.HasCode(err, bloberror.BlobNotFound) {
			noError(t, err)
		}
		return len(list.UncommittedBlocks)
	}
	cancelInThirdPart := func(name string) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		interrupt := readerFunc(func([]byte) (int, error) {
			nodetest.Eventually(t, "two blocks are staged", func() error {
				if got := uncommitted(name); got != 2 {
					return fmt.Errorf("%d uncommitted blocks, want 2", got)
				}
				return nil
			})
			cancel()
			return 0, ctx.Err()
		})

		stream := io.MultiReader(bytes.NewReader(make([]byte, 2*partBytes)), interrupt)
		wantError(t, store.Put(ctx, name, stream, 3*partBytes), "canceled")
	}

	cancelInThirdPart("new")
	if got := uncommitted("new"); got != 0 {
		t.Errorf("%d uncommitted blocks after the upload, want 0", got)
	}

	put(t, store, "complete", "v")
	cancelInThirdPart("complete")
	wantListing(t, store, "", "complete:1")
}

// tokenServer simulates Microsoft Entra ID, which cannot run locally. It exchanges one particular ServiceAccount token
// for an access token.
type tokenServer struct {
	*httptest.Server
	issued atomic.Int64
}

const (
	entraTenant    = "11111111-1111-1111-1111-111111111111"
	entraClient    = "22222222-2222-2222-2222-222222222222"
	federatedToken = "the-token-of-the-ServiceAccount"
)

func startTokenServer(t *testing.T) *tokenServer {
	s := &tokenServer{}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /"+entraTenant+"/v2.0/.well-known/openid-configuration", s.describe)
	mux.HandleFunc("POST /"+entraTenant+"/oauth2/v2.0/token", s.exchange)

	s.Server = httptest.NewTLSServer(mux)
	t.Cleanup(s.Close)
	return s
}

func (s *tokenServer) describe(w http.ResponseWriter, _ *http.Request) {
	const format = `{"issuer": "%s/v2.0", "authorization_endpoint": "%[1]s/oauth2/v2.0/authorize", ` +
		`"token_endpoint": "%[1]s/oauth2/v2.0/token"}`
	fmt.Fprintf(w, format, s.URL+"/"+entraTenant)
}

func (s *tokenServer) exchange(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	if r.FormValue("client_id") != entraClient || r.FormValue("client_assertion") != federatedToken {
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(w, `{"error": "invalid_request", "error_description": `+
			`"AADSTS700213: No matching federated identity record found.\r\nTrace ID: 1"}`)
		return
	}

	// Azurite checks these JWT claims, but not the signature.
	token, err := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{
		"iss": "https://sts.windows.net/" + entraTenant + "/",
		"aud": "https://storage.azure.com",
		"iat": time.Now().Unix(),
		"nbf": time.Now().Unix(),
		"exp": time.Now().Add(time.Hour).Unix(),
	}).SignedString([]byte("unused"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}

	s.issued.Add(1)
	_ = json.NewEncoder(w).Encode(map[string]any{"access_token": token, "expires_in": 3600}) // the client may be gone
}

// This test sets the same environment variables as Azure's workload identity webhook.
func TestAzureWorkloadIdentity(t *testing.T) {
	server, entra := startAzurite(t), startTokenServer(t)
	openWithIdentity := func() objectstore.Store {
		store := server.open("backups", url.Values{"credentials": nil})
		objectstore.SetIdentityClient(store, entra.Client())
		return store
	}
	t.Setenv(keyFile, "")
	t.Setenv(sasFile, "")

	// Without a configured identity, the error explains how to set one up. The variable keeps the SDK from trying the
	// cloud metadata service and the Azure CLI.
	t.Setenv("AZURE_TOKEN_CREDENTIALS", "WorkloadIdentityCredential")
	wantOneLineWithoutSecret(t, wantAllToFail(t, openWithIdentity(), "azure.workload.identity/use=true")...)

	t.Setenv("AZURE_TOKEN_CREDENTIALS", "prod") // the SDK stops at the first configured credential
	t.Setenv("AZURE_AUTHORITY_HOST", entra.URL+"/")
	t.Setenv("AZURE_TENANT_ID", entraTenant)
	t.Setenv("AZURE_CLIENT_ID", entraClient)
	// A wrong ServiceAccount token is rejected.
	t.Setenv("AZURE_FEDERATED_TOKEN_FILE", tempFile(t, []byte("hunter2")))
	const rejection = "AADSTS700213: No matching federated identity record found; check"
	wantOneLineWithoutSecret(t, wantAllToFail(t, openWithIdentity(), rejection)...)

	// With the right token, all requests share one access token.
	t.Setenv("AZURE_FEDERATED_TOKEN_FILE", tempFile(t, []byte(federatedToken)))
	store := openWithIdentity()
	checkStreams(t, store)
	checkDelete(t, store)
	if got := entra.issued.Load(); got != 1 {
		t.Errorf("%d tokens were issued, want 1 for all requests", got)
	}

	entra.Close()
	wantOneLineWithoutSecret(t, wantAllToFail(t, openWithIdentity(), "check that it is reachable")...)
}
