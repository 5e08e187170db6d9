package objectstore_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"raftsman.dev/node/backup/objectstore"
)

// clearAWSEnvironment removes all AWS settings from the environment, and returns the new, empty home directory.
func clearAWSEnvironment(t *testing.T) (home string) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	home = t.TempDir()
	t.Setenv("HOME", home)
	return home
}

// roleService simulates AWS STS, the Pod Identity agent or the instance metadata service.
type roleService struct{ *httptest.Server }

func startRoleService(t *testing.T, handler http.HandlerFunc) roleService {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return roleService{server}
}

// attach makes the store request its role's credentials from s. The client cannot connect to any other address, so that
// no test can reach a real service.
func (s roleService) attach(store objectstore.Store) objectstore.Store {
	provider := objectstore.RoleProvider(store)
	provider.Endpoint = s.URL
	provider.Client = &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, s.Listener.Addr().String())
		},
	}}
	return store
}

// openStore returns a store that gets its credentials from s, and sends its other requests to handler.
func (s roleService) openStore(t *testing.T, handler http.HandlerFunc) objectstore.Store {
	return s.attach(openFakeWith(t, url.Values{"credentials": nil}, handler))
}

// usePodIdentity sets the variables that EKS Pod Identity injects into a Pod.
func (s roleService) usePodIdentity(t *testing.T) {
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", s.URL)
	t.Setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", tempFile(t, []byte("hunter2")))
}

// If the Pod has an identity that does not work, the error names the service and its reason.
func TestErrorsOfRoleServices(t *testing.T) {
	const role = "arn:aws:iam::111122223333:role/backups"
	useIRSA := func(_ roleService, t *testing.T) {
		t.Setenv("AWS_ROLE_ARN", role)
		t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", tempFile(t, []byte("hunter2")))
	}
	denies := func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, `<ErrorResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">`+
			"<Error><Code>AccessDenied</Code><Message>Not authorized.</Message></Error></ErrorResponse>")
	}

	for name, test := range map[string]struct {
		configure func(roleService, *testing.T)
		handler   http.HandlerFunc
		want      string
	}{
		"STS denies the role": {useIRSA, denies, "AWS STS for the role " + role + ": Not authorized (AccessDenied)"},
		"STS is unreachable": {
			configure: useIRSA,
			handler:   func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
			want:      "check that STS is reachable",
		},
		"the token file is missing": {
			configure: func(_ roleService, t *testing.T) {
				t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", filepath.Join(t.TempDir(), "token"))
			},
			handler: denies,
			want:    "token: no such file",
		},
		"the agent denies the role": {roleService.usePodIdentity, denies, "Pod Identity or ECS: 403 Forbidden"},
		"the Pod has no identity":   {func(roleService, *testing.T) {}, http.NotFound, "no credentials found"},
	} {
		t.Run(name, func(t *testing.T) {
			clearAWSEnvironment(t)
			service := startRoleService(t, test.handler)
			test.configure(service, t)
			store := service.openStore(t, func(_ http.ResponseWriter, r *http.Request) {
				t.Errorf("the store sent %s %s without credentials", r.Method, r.URL)
			})

			for _, err := range wantAllToFail(t, store, test.want) {
				wantOneLineWithoutSecret(t, err)
				if strings.Contains(fmt.Sprint(err), "check the endpoint") {
					t.Errorf("error = %v, want it not to blame the object store", err)
				}
			}
		})
	}
}

// flakyAgent is a Pod Identity agent that rejects its second request. The session token is the number of the request.
type flakyAgent struct {
	lifetime time.Duration
	requests atomic.Int64
}

func (a *flakyAgent) handle(w http.ResponseWriter, _ *http.Request) {
	number := a.requests.Add(1)
	if number == 2 {
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	fmt.Fprintf(w, `{"AccessKeyId": "id", "SecretAccessKey": "key", "Token": "%d", "Expiration": %q}`,
		number, time.Now().Add(a.lifetime).Format(time.RFC3339))
}

// openStore returns a store whose credentials are due for renewal before every request, and its last session token.
func (a *flakyAgent) openStore(t *testing.T) (objectstore.Store, *atomic.Value) {
	clearAWSEnvironment(t)
	service := startRoleService(t, a.handle)
	service.usePodIdentity(t)

	var token atomic.Value
	store := service.openStore(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		token.Store(r.Header.Get("X-Amz-Security-Token"))
		acceptUpload(w, r)
	})
	objectstore.RoleProvider(store).ExpiryWindow = 2 * time.Hour
	return store, &token
}

// An upload continues with credentials that are still valid. The renewal is repeated after a pause.
func TestFailedRenewalKeepsValidCredentials(t *testing.T) {
	agent := &flakyAgent{lifetime: time.Hour}
	store, token := agent.openStore(t)

	noError(t, putLarge(t.Context(), store))
	if got := token.Load(); got != "1" {
		t.Errorf("session token after the failed renewal = %v, want 1", got)
	}

	objectstore.EndRenewalPause(store)
	noError(t, store.Put(t.Context(), "small", strings.NewReader("v"), 1))
	if got := token.Load(); got != "3" {
		t.Errorf("session token after the pause = %v, want 3", got)
	}
}

// Expired credentials are not kept, because the object store's rejection would hide the cause.
func TestFailedRenewalOfExpiredCredentials(t *testing.T) {
	agent := &flakyAgent{lifetime: -time.Minute}
	store, _ := agent.openStore(t)
	upload := func() error { return store.Put(t.Context(), "small", strings.NewReader("v"), 1) }

	noError(t, upload())
	wantError(t, upload(), "Pod Identity or ECS: 500")
	noError(t, upload())
}
