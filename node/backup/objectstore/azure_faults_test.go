package objectstore_test

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"raftsman.dev/node/backup/objectstore"
)

// These tests use small fake servers to simulate faults and features that the Azurite emulator lacks. The download
// tests are shared with S3 (see forS3AndAzure). wantAllToFail (contract_test.go) calls every method of a store, and
// checks that each error contains the given text.

const (
	// These are the names of the credential files, and also of the corresponding environment variables.
	keyFile = "AZURE_STORAGE_KEY"
	sasFile = "AZURE_STORAGE_SAS_TOKEN"

	// fakeSAS is a SAS token. "hunter2" stands for a secret in all tests, and must never appear in an error.
	fakeSAS = "sv=2026-06-06&sig=hunter2"
)

// writeSecret writes a secret file with a trailing newline, as an editor would, and returns dir.
func writeSecret(t *testing.T, dir, name, value string) string {
	t.Helper()
	noError(t, os.WriteFile(filepath.Join(dir, name), []byte(value+"\n"), 0o600))
	return dir
}

func openAzureAt(t *testing.T, endpoint, credentials string) objectstore.Store {
	t.Helper()
	parameters := url.Values{"storageAccount": {"example"}, "endpoint": {endpoint}}
	if credentials != "" {
		parameters.Set("credentials", credentials)
	}

	store := open(t, "azblob://backups?"+parameters.Encode())
	objectstore.ShortenWaits(store, time.Minute)
	return store
}

// openFakeAzure returns an Azure store whose requests go to handler. It copies Azure's X-Ms-Range header to the
// standard Range header.
func openFakeAzure(t *testing.T, handler http.HandlerFunc) objectstore.Store {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header["Range"] = r.Header["X-Ms-Range"]
		handler(w, r)
	}))
	t.Cleanup(server.Close)
	return openAzureAt(t, server.URL, writeSecret(t, t.TempDir(), sasFile, fakeSAS))
}

// rejectHead sends an error response without a body.
func rejectHead(w http.ResponseWriter, status int, code string) {
	w.Header().Set("X-Ms-Error-Code", code)
	w.WriteHeader(status)
}

func wantOneLineWithoutSecret(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if text := fmt.Sprint(err); strings.Contains(text, "hunter2") || strings.Contains(text, "\n") {
			t.Errorf("error = %q, want one line without the secret", text)
		}
	}
}

// Errors end up in logs and in the cluster's status, so they must not reveal the SAS token, however the server fails.
func TestAzureErrorsHideTheSASToken(t *testing.T) {
	t.Parallel()
	elsewhere := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("the client followed a redirect to %s, want it to ignore redirects", r.URL)
	}))
	defer elsewhere.Close()

	for name, test := range map[string]struct {
		handler   http.HandlerFunc
		wantError string
	}{
		"the server closes the connection": {
			handler:   func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
			wantError: "and reachable",
		},
		"Azure quotes the signature in its rejection": {
			handler: func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(http.StatusForbidden)
				fmt.Fprint(w, "\uFEFF"+xml.Header) // Azure sends a byte order mark
				fmt.Fprint(w, "<Error><Code>AuthenticationFailed</Code><Message>Failed.\nRequestId:1</Message>"+
					"<AuthenticationErrorDetail>The signature hunter2 is wrong</AuthenticationErrorDetail></Error>")
			},
			wantError: "Failed (AuthenticationFailed); correct the credentials",
		},
		"a proxy quotes the URL in its error page": {
			handler: func(w http.ResponseWriter, r *http.Request) {
				http.Error(w, "a proxy cannot find "+r.URL.String(), http.StatusNotFound)
			},
			wantError: "(status 404); check the endpoint",
		},
		"the server redirects to another server": {
			handler: func(w http.ResponseWriter, r *http.Request) {
				http.Redirect(w, r, elsewhere.URL, http.StatusFound)
			},
			wantError: "(status 302); check the endpoint",
		},
	} {
		t.Run(name, func(t *testing.T) {
			wantOneLineWithoutSecret(t, wantAllToFail(t, openFakeAzure(t, test.handler), test.wantError)...)
		})
	}
}

// Each kind of wrong credentials produces specific advice.
func TestUnusableAzureCredentials(t *testing.T) {
	const wellFormedKey = "a2V5"
	t.Setenv(keyFile, "")
	t.Setenv(sasFile, "")
	dirWith := func(file, value string) string { return writeSecret(t, t.TempDir(), file, value) }

	for name, test := range map[string]struct {
		credentials string // the location's parameter, which should be a directory
		wantAdvice  string
	}{
		"the directory has only S3 credentials": {
			credentials: writeCredentials(t, t.TempDir(), accessKey, secretKey),
			wantAdvice:  "with AZURE_STORAGE_KEY or",
		},
		"the key is a connection string": {
			credentials: dirWith(keyFile, "AccountName=example;AccountKey=hunter2"),
			wantAdvice:  "not a connection string",
		},
		"the SAS token is a whole URL": {
			credentials: dirWith(sasFile, "https://example/backups?sp=r&"+fakeSAS),
			wantAdvice:  "follows the question mark",
		},
		"the SAS token is malformed": {
			credentials: dirWith(sasFile, "hunter2"),
			wantAdvice:  "SAS_TOKEN is not valid",
		},
		"the directory has both a key and a SAS token": {
			credentials: writeSecret(t, dirWith(keyFile, wellFormedKey), sasFile, fakeSAS),
			wantAdvice:  "remove one of them",
		},
		"the parameter is the key file instead of its directory": {
			credentials: filepath.Join(dirWith(keyFile, wellFormedKey), keyFile),
			wantAdvice:  "specify the directory",
		},
		"the fallback to Microsoft Entra ID is used without TLS": {
			credentials: "",
			wantAdvice:  "needs TLS",
		},
	} {
		t.Run(name, func(t *testing.T) {
			store := openAzureAt(t, "http://127.0.0.1:1", test.credentials)
			wantOneLineWithoutSecret(t, wantAllToFail(t, store, test.wantAdvice)...)
		})
	}
}

func TestAzureRejectsAConnectionStringInTheEnvironment(t *testing.T) {
	t.Setenv(keyFile, "")
	t.Setenv(sasFile, "")
	t.Setenv("AZURE_STORAGE_CONNECTION_STRING", "AccountName=example;AccountKey=hunter2")

	store := openAzureAt(t, "https://127.0.0.1:1", "")
	wantOneLineWithoutSecret(t, wantAllToFail(t, store, "set AZURE_STORAGE_KEY to its AccountKey")...)
}

func TestAzureListingReportsAContainerInTheEndpoint(t *testing.T) {
	t.Parallel()
	store := openFakeAzure(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("x-ms-error-code", "BlobNotFound")
		w.WriteHeader(http.StatusNotFound)
	}))

	_, err := store.List(t.Context(), "")
	wantError(t, err, "remove it from the endpoint")
}

// The server closes the connection during a block upload, as it may do when it rejects the block. The error reports a
// missing container if that is the cause, and a connection problem otherwise.
func TestAzureUploadToVanishedContainer(t *testing.T) {
	t.Parallel()
	for code, want := range map[string]string{
		"ContainerNotFound": "create the container",
		"BlobNotFound":      "and reachable",
	} {
		store := openFakeAzure(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPut {
				panic(http.ErrAbortHandler)
			}
			rejectHead(w, http.StatusNotFound, code)
		})
		wantError(t, store.Put(t.Context(), "large", bytes.NewReader(make([]byte, partBytes)), partBytes), want)
	}
}

// These XML fragments describe the state of a blob in a listing. A plain blob has none.
const (
	softDeleted    = "<Deleted>true</Deleted>"
	currentVersion = "<VersionId>9</VersionId><IsCurrentVersion>true</IsCurrentVersion>"
)

func earlierVersion(id int) string { return fmt.Sprintf("<VersionId>%d</VersionId>", id) }

func listedBlob(name, kind string) string {
	return "<Blob><Name>" + name + "</Name>" + kind + "</Blob>"
}

// blobServer returns a handler that lists the given blobs, one per page. Downloading a version returns its ID as the
// content.
func blobServer(listed ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		if query.Get("comp") != "list" {
			serve(w, r, "1", []byte(query.Get("versionid")))
			return
		}

		include := query.Get("include")
		shown := slices.DeleteFunc(slices.Clone(listed), func(blob string) bool {
			hiddenVersion := strings.Contains(blob, "VersionId") && !strings.Contains(include, "versions")
			return hiddenVersion || (strings.Contains(blob, softDeleted) && !strings.Contains(include, "deleted"))
		})
		shown = append(shown, "") // a page may be empty

		page, _ := strconv.Atoi(query.Get("marker")) // 0 for the first page
		next := ""
		if page+1 < len(shown) {
			next = strconv.Itoa(page + 1)
		}
		fmt.Fprintf(w, "<EnumerationResults><Blobs>%s</Blobs><NextMarker>%s</NextMarker></EnumerationResults>",
			shown[page], next)
	}
}

// A listing must either include all pages or fail, because a partial listing would look like an older archive.
func TestAzureListingIsComplete(t *testing.T) {
	t.Parallel()
	pages := blobServer(listedBlob("a", ""), "", listedBlob("b", ""))
	wantListing(t, openFakeAzure(t, pages), "", "a:0", "b:0")

	store := openFakeAzure(t, func(w http.ResponseWriter, r *http.Request) {
		if !r.URL.Query().Has("marker") { // the next page is an empty response
			pages(w, r)
		}
	})
	_, err := store.List(t.Context(), "")
	wantError(t, err, "not a list of blobs")
	_, err = store.GetOriginal(t.Context(), "a")
	wantError(t, err, "not a list of blobs")
}

// GetOriginal returns the oldest version of a blob that still exists. The fake serves a version's ID as its content.
func TestAzureGetOriginal(t *testing.T) {
	t.Parallel()
	first, second := listedBlob("name", earlierVersion(1)), listedBlob("name", earlierVersion(2))
	current := listedBlob("name", currentVersion)
	other := listedBlob("name2", earlierVersion(0))

	wantOriginal(t, openFakeAzure(t, blobServer(first, second, current, other)), "name", "1")
	wantNoOriginal(t, openFakeAzure(t, blobServer(current, other)), "name")
	wantNoOriginal(t, openFakeAzure(t, blobServer(first, second)), "name") // the blob was deleted, not overwritten
}

// FindDeleted finds a blob that has only earlier versions, or is soft-deleted. It ignores the blobs in kept, which
// either still exist or do not match.
func TestAzureFindDeleted(t *testing.T) {
	t.Parallel()
	kept := []string{
		listedBlob("a/overwritten", earlierVersion(1)),
		listedBlob("a/overwritten", currentVersion),
		listedBlob("a/plain", ""),
		listedBlob("a/written-again", ""),
		listedBlob("a/written-again", softDeleted),
		listedBlob("a/z-unrelated", softDeleted),
	}
	matches := func(name string) bool { return !strings.Contains(name, "unrelated") }

	for name, test := range map[string]struct {
		further []string
		want    string
	}{
		"nothing deleted": {},
		"versioning":      {[]string{listedBlob("b", earlierVersion(1)), listedBlob("c", "")}, "b"},
		"soft delete":     {[]string{listedBlob("b", softDeleted)}, "b"},
	} {
		store := openFakeAzure(t, blobServer(slices.Concat(kept, test.further)...))
		got, err := store.FindDeleted(t.Context(), matches)
		if got != test.want || errors.Is(err, objectstore.ErrNotFound) != (test.want == "") {
			t.Errorf("%s: FindDeleted = %q, %v; want %q, or ErrNotFound for none", name, got, err, test.want)
		}
	}
}

// An account with a hierarchical namespace cannot list versions, but can still have soft-deleted blobs.
func TestAzureAccountWithoutVersions(t *testing.T) {
	t.Parallel()
	store := openFakeAzure(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Query().Get("include"), "versions") {
			reject(w, http.StatusConflict, "FeatureNotYetSupportedForHierarchicalNamespaceAccounts")
			return
		}
		blobServer(listedBlob("deleted", softDeleted))(w, r)
	})

	wantNoOriginal(t, store, "name")
	if got, err := store.FindDeleted(t.Context(), func(string) bool { return true }); got != "deleted" {
		t.Errorf("FindDeleted = %q, %v; want the soft-deleted blob", got, err)
	}
}

// Azure runs a request with the API version of its SAS token, unless the parameter api-version specifies another one.
// Blob versions exist since 2019-12-12.
func TestAzureListsVersionsWithAnOldSASToken(t *testing.T) {
	t.Parallel()
	for token, want := range map[string]string{
		"sv=2018-11-09&sig=hunter2":                        "2019-12-12",
		"sv=2015-04-05&sig=hunter2&api-version=2018-03-28": "2019-12-12",
		"sv=2018-11-09&sig=hunter2&api-version=2022-11-02": "2022-11-02",
		fakeSAS: "",
	} {
		signed, err := url.ParseQuery(token)
		noError(t, err)
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			query := r.URL.Query()
			switch {
			case query.Get("sv") != signed.Get("sv"):
				reject(w, http.StatusForbidden, "AuthenticationFailed")
			case strings.Join(query["api-version"], ",") != want:
				reject(w, http.StatusBadRequest, "InvalidQueryParameterValue")
			default:
				blobServer(listedBlob("deleted", earlierVersion(1)))(w, r)
			}
		}))
		t.Cleanup(server.Close)

		wantDeleted(t, openAzureAt(t, server.URL, writeSecret(t, t.TempDir(), sasFile, token)), "deleted")
	}
}

// The container can be listed, but the server rejects reading or deleting one blob. Only a permanent rejection is
// reported as ErrInaccessible.
func TestInaccessibleBlob(t *testing.T) {
	t.Parallel()
	read := func(store objectstore.Store) error {
		_, err := download(t.Context(), store)
		return err
	}
	remove := func(store objectstore.Store) error { return store.Delete(t.Context(), "name") }

	for _, test := range []struct {
		call         func(objectstore.Store) error
		status       int
		code, remedy string
		inaccessible bool
	}{
		{read, http.StatusConflict, "BlobArchived", "rehydrate", true},
		{read, http.StatusForbidden, "AuthorizationPermissionMismatch", "assign the role", true},
		{read, http.StatusInternalServerError, "OperationTimedOut", "try again", false},
		{read, http.StatusNotFound, "BlobNotFound", "no such object", false},
		{remove, http.StatusConflict, "BlobImmutableDueToPolicy", "immutability policy", true},
		{remove, http.StatusServiceUnavailable, "ServerBusy", "try again", false},
	} {
		err := test.call(openFakeAzure(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Query().Get("comp") == "list" {
				blobServer(listedBlob("name", ""))(w, r)
				return
			}
			reject(w, test.status, test.code)
		}))

		wantError(t, err, test.remedy)
		if got := errors.Is(err, objectstore.ErrInaccessible); got != test.inaccessible {
			t.Errorf("%s matches ErrInaccessible: %v, want %v", test.code, got, test.inaccessible)
		}
	}
}
