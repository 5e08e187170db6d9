package objectstore_test

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"raftsman.dev/node/backup/objectstore"
)

// entriesPerPage is the size of a page in a listing of Amazon S3.
const entriesPerPage = 1000

// pagedServer returns a handler that lists the entries. parameter is the query parameter that selects the page, and
// layout formats a page from its entries and the next page's marker.
func pagedServer(entries []string, parameter string, layout func(page, next string) string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		start, _ := strconv.Atoi(r.URL.Query().Get(parameter)) // 0 for the first page
		end := min(start+entriesPerPage, len(entries))
		next := ""
		if end < len(entries) {
			next = strconv.Itoa(end)
		}
		fmt.Fprint(w, layout(strings.Join(entries[start:end], ""), next))
	}
}

func s3Versions(page, next string) string {
	return fmt.Sprintf("<ListVersionsResult><IsTruncated>%t</IsTruncated><NextKeyMarker>%s</NextKeyMarker>%s"+
		"</ListVersionsResult>", next != "", next, page)
}

func azureBlobs(page, next string) string {
	return fmt.Sprintf("<EnumerationResults><Blobs>%s</Blobs><NextMarker>%s</NextMarker></EnumerationResults>",
		page, next)
}

func deleteMarker(key string) string {
	return "<DeleteMarker><Key>" + key + "</Key><IsLatest>true</IsLatest></DeleteMarker>"
}

func noncurrentVersion(key string) string {
	return "<Version><Key>" + key + "</Key><IsLatest>false</IsLatest></Version>"
}

// numbered returns count entries, whose names sort before "backups".
func numbered(count int, entry func(name string) string) (all []string) {
	for i := range count {
		all = append(all, entry(fmt.Sprintf("archive/%08d", i)))
	}
	return all
}

func wantDeleted(t *testing.T, store objectstore.Store, want string) {
	t.Helper()
	got, err := store.FindDeleted(t.Context(), func(string) bool { return true })
	if got != want || errors.Is(err, objectstore.ErrNotFound) != (want == "") {
		t.Errorf("FindDeleted = %q, %v; want %q, or ErrNotFound for none", got, err, want)
	}
}

// Pruning leaves a delete marker for each delta, and these are listed before the backups. FindDeleted must look past
// any number of them, and must not take them for deleted data.
func TestS3FindDeletedBehindManyMarkers(t *testing.T) {
	t.Parallel()
	const backup = "backups/nightly.json"
	for _, count := range []int{9_999, 10_000, 30_999} {
		expired := numbered(count, deleteMarker)
		wantDeleted(t, openFake(t, pagedServer(expired, "key-marker", s3Versions)), "")

		entries := slices.Concat(expired, []string{deleteMarker(backup), noncurrentVersion(backup)})
		wantDeleted(t, openFake(t, pagedServer(entries, "key-marker", s3Versions)), backup)
	}
}

// Some servers list all versions of a page before its markers. Other names then separate the entries of one object.
func TestS3FindDeletedWithSeparateMarkers(t *testing.T) {
	t.Parallel()
	const backup = "backups/nightly.json"
	expired := numbered(10_400, deleteMarker)
	entries := slices.Concat(expired[:9_900], []string{noncurrentVersion(backup)}, expired[9_900:])
	entries = append(entries, deleteMarker(backup))
	wantDeleted(t, openFake(t, pagedServer(entries, "key-marker", s3Versions)), backup)
}

func TestAzureFindDeletedBehindManyBlobs(t *testing.T) {
	t.Parallel()
	const backup = "backups/nightly.json"
	live := numbered(12_000, func(name string) string { return listedBlob(name, "") })
	wantDeleted(t, openFakeAzure(t, pagedServer(live, "marker", azureBlobs)), "")

	entries := append(live, listedBlob(backup, softDeleted))
	wantDeleted(t, openFakeAzure(t, pagedServer(entries, "marker", azureBlobs)), backup)
}
