package objectstore_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"raftsman.dev/node/backup/objectstore"
)

// Get returns ErrInaccessible only if the error persists while the bucket can be listed, which shows that it is
// specific to the object.
func TestInaccessibleObject(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		status int
		code   string
		// listingFails makes the listing fail too. ends makes the fault disappear after the listing.
		listingFails, ends bool
		// remedy is the expected advice if the object counts as inaccessible, and "" otherwise.
		remedy string
	}{
		{status: http.StatusForbidden, code: "InvalidObjectState", remedy: "from cold storage"},
		{status: http.StatusForbidden, code: "AccessDenied", remedy: "use credentials"},
		{status: http.StatusBadRequest, code: "KMS.DisabledException", remedy: "KMS key is enabled"},
		{status: http.StatusNotFound, code: "kms:KeyNotFound", remedy: "KMS key is enabled"},
		{status: http.StatusInternalServerError, code: "InternalError", remedy: "log of the server"},
		{status: http.StatusInternalServerError, code: "InternalError", ends: true},
		{status: http.StatusForbidden, code: "SignatureDoesNotMatch", listingFails: true},
		{status: http.StatusBadRequest, code: "KMS.ThrottlingException"},
		{status: http.StatusServiceUnavailable, code: "SlowDown"},
		{status: http.StatusNotFound, code: "NoSuchKey"},
	} {
		t.Run(test.code, func(t *testing.T) {
			t.Parallel()
			var listed atomic.Bool
			store := openFake(t, func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.URL.Query().Has("list-type") && !test.listingFails:
					listed.Store(true)
					fmt.Fprint(w, "<ListBucketResult><Contents><Key>name</Key></Contents></ListBucketResult>")
				case test.ends && listed.Load():
					serve(w, r, "1", []byte("v"))
				default:
					reject(w, test.status, test.code)
				}
			})

			_, err := download(t.Context(), store)
			if got, want := errors.Is(err, objectstore.ErrInaccessible), test.remedy != ""; got != want {
				t.Errorf("error = %v: matches ErrInaccessible = %t, want %t", err, got, want)
			}
			if (err == nil) != test.ends {
				t.Errorf("error = %v, want success: %t", err, test.ends)
			}
			if test.remedy != "" {
				wantError(t, err, test.remedy)
			}
		})
	}
}

// A file counts as inaccessible if it fails on open (a symlink loop) or on read (a directory). If the location itself
// is a file, the error is not specific to an object.
func TestInaccessibleFile(t *testing.T) {
	loop, unreadable := t.TempDir(), t.TempDir()
	noError(t, os.Symlink("name", filepath.Join(loop, "name")))
	noError(t, os.Mkdir(filepath.Join(unreadable, "name"), 0o700))

	for location, want := range map[string]bool{loop: true, unreadable: true, tempFile(t, nil): false} {
		_, err := download(t.Context(), open(t, location))
		if err == nil || errors.Is(err, objectstore.ErrInaccessible) != want {
			t.Errorf("download %s: got %v, want an error, ErrInaccessible: %v", location, err, want)
		}
	}
}
