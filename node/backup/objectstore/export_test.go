package objectstore

import (
	"net/http"
	"time"
)

// SyncDir syncs a directory.
var SyncDir = syncDir

// MaxResumes is the number of requests without progress after which a download fails.
const MaxResumes = maxResumes

// ShortenWaits sets the stall timeout and removes the retry pauses of an S3 or Azure store. Call it before the store is
// used.
func ShortenWaits(store Store, stallTimeout time.Duration) {
	store.(interface{ shortenWaits(time.Duration) }).shortenWaits(stallTimeout)
}

func (r *remote) shortenWaits(stallTimeout time.Duration) {
	r.stallTimeout = stallTimeout
	r.resumePause = time.Microsecond
}

// SetIdentityClient replaces the HTTP client that an Azure store uses to request tokens. Call it before the store is
// used.
func SetIdentityClient(store Store, client *http.Client) {
	store.(*azureContainer).identityClient = client
}
