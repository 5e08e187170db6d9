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

// TestInaccessibleObject: only an error that lasts while the bucket can be listed is one of the object.
func TestInaccessibleObject(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		status int
		code   string
		// listingFails rejects all requests, and ends lets them succeed from the listing on.
		listingFails, ends bool
		// remedy is the advice for an inaccessible object; "" if it is not one.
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
			if errors.Is(err, objectstore.ErrInaccessible) != (test.remedy != "") || (err == nil) != test.ends {
				t.Errorf("%+v: got %v, want ErrInaccessible only with a remedy, and success only if the fault ends",
					test, err)
			}
			if test.remedy != "" {
				wantError(t, err, test.remedy)
			}
		})
	}
}

// TestInaccessibleFile: one fails when it is opened, and one when it is read. A location that is a file is no object.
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
