package objectstore

import (
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// minio-go's pauses between attempts are global, so ShortenWaits cannot remove them.
func init() { minio.DefaultRetryUnit = time.Millisecond }

// MaxAttempts is the number of times that the client libraries send a request.
const MaxAttempts = maxAttempts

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

// RoleProvider returns the provider of IAM role credentials of an S3 store without explicit credentials.
func RoleProvider(store Store) *credentials.IAM {
	providers := store.(*bucket).provider.(*providerChain).providers
	return providers[len(providers)-1].(*credentials.IAM)
}

// EndRenewalPause lets an S3 store repeat a failed renewal of its credentials at once.
func EndRenewalPause(store Store) {
	store.(*bucket).provider.(*providerChain).nextRenewal = time.Time{}
}

// GoogleAuthorization returns the Authorization header for a request to Google Cloud Storage.
func GoogleAuthorization(r *http.Request, id, secret string) string {
	return googleAuthorization(r, credentials.Value{AccessKeyID: id, SecretAccessKey: secret})
}
