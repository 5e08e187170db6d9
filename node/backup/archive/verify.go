package archive

import (
	"context"
	"errors"
	"fmt"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/check"
)

// verification downloads and checks the backup and the deltas that a restore of the newest state needs, unless this
// member has already verified them. A large backup takes many minutes, so this runs concurrently with the uploads.
//
// Until it finishes, the objects are assumed to be intact, because their writers read them back after uploading.
// Otherwise, every election would make the archive unhealthy.
type verification struct {
	// result receives the outcome of the running verification, and cancel aborts it. Both are nil if no verification is
	// running.
	result chan verificationResult
	cancel context.CancelFunc
	// problem is the error that prevented the last verification from finishing. The uploader periodically lists the
	// objects in the backup location, and each such listing starts another verification.
	problem error
}

// verificationResult holds the results of check.VerifyNewest. lost describes an object that is unusable, whereas
// err means that the verification could not finish.
type verificationResult struct{ lost, err error }

// start starts verifying the branch b in the background, unless a verification is already running. b is nil for a new
// branch, which has nothing to verify.
func (v *verification) start(ctx context.Context, repository catalog.Repository, b *catalog.Branch) {
	if b == nil || v.result != nil {
		return
	}

	ctx, v.cancel = context.WithCancel(ctx)
	result := make(chan verificationResult, 1)
	v.result = result
	go func() {
		lost, err := check.VerifyNewest(ctx, repository, b)
		result <- verificationResult{lost: lost, err: err}
	}()
}

// stop cancels the running verification, if any, and waits for it to finish.
func (v *verification) stop() {
	if v.result != nil {
		v.cancel()
		<-v.result
	}
}

// pollVerification handles the result of the running verification if it has finished. It does not block.
func (u *uploader) pollVerification() {
	var result verificationResult
	select {
	case result = <-u.verification.result:
	default:
		return
	}
	u.verification.cancel()
	u.verification = verification{problem: result.err}

	// Retry a failed verification soon. The next listing may be hours away, and the archive is unhealthy until then.
	if retry := time.Now().Add(minListingPause); result.err != nil && retry.Before(u.nextListing) {
		u.nextListing = retry
	}

	if result.lost == nil {
		return
	}
	if !errors.Is(result.lost, catalog.ErrMissing) { // a missing object may just have been pruned
		u.notice("an object of the archive has failed its verification",
			fmt.Sprintf("the archive continues without an object: %v; check the backup storage", result.lost))
	}
	u.relist() // the listing shows whether an older backup can be used instead
}
