package archive

import (
	"context"
	"errors"
	"fmt"
	"time"

	"raftsman.dev/node/backup/catalog"
)

// verification reads those objects that a restore of the newest state needs, and that this member has not verified yet.
// A large backup takes many minutes, so it runs beside the uploads. Meanwhile the objects count as intact, because
// their writers have read them back. Otherwise each election would make the archive unhealthy.
type verification struct {
	// result receives the outcome of the running verification, and cancel ends it. Both are nil while none runs.
	result chan verificationResult
	cancel context.CancelFunc
	// problem says why the last verification could not finish. The next listing begins another one.
	problem error
}

// verificationResult is the result of VerifyNewest.
type verificationResult struct{ lost, err error }

// start begins to verify a branch, unless a verification runs. b is nil for a new branch.
func (v *verification) start(ctx context.Context, repository catalog.Repository, b *catalog.Branch) {
	if b == nil || v.result != nil {
		return
	}

	ctx, v.cancel = context.WithCancel(ctx)
	result := make(chan verificationResult, 1)
	v.result = result
	go func() {
		lost, err := repository.VerifyNewest(ctx, b)
		result <- verificationResult{lost: lost, err: err}
	}()
}

// stop ends the running verification, and waits for it.
func (v *verification) stop() {
	if v.result != nil {
		v.cancel()
		<-v.result
	}
}

// pollVerification handles the end of the running verification, if it has ended.
func (u *uploader) pollVerification() {
	var result verificationResult
	select {
	case result = <-u.verification.result:
	default:
		return
	}
	u.verification.cancel()
	u.verification = verification{problem: result.err}

	// The pause between two listings may be hours, and the archive is unhealthy until then.
	if retry := time.Now().Add(minListingPause); result.err != nil && retry.Before(u.nextListing) {
		u.nextListing = retry
	}

	if result.lost == nil {
		return
	}
	if !errors.Is(result.lost, catalog.ErrMissing) { // it may have been pruned after the listing
		u.notice("an object of the archive has failed its verification",
			fmt.Sprintf("the archive continues without an object: %v; check the backup storage", result.lost))
	}
	u.relist() // the listing shows whether an older backup is enough
}
