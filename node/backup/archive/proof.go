package archive

import (
	"context"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/catalog"
)

// The status reports which period of the archive the verified backups have proven, which each listing determines.
// However, a large archive is listed only every few hours, and must not offer a damaged period for that long. Between
// listings, the uploader therefore looks for new verified backups.

// proofState tracks the verified backups since the last listing.
type proofState struct {
	watch catalog.ProofWatch
	// listed and checked are the times of the last listing, and of the last check or listing.
	listed, checked time.Time
}

// resetProof takes the proof of the branch b, which is nil for a new branch, from a listing.
func (u *uploader) resetProof(c *catalog.Catalog, b *catalog.Branch) {
	u.proof = proofState{watch: c.WatchProofs(), listed: time.Now(), checked: time.Now()}
	u.status.Proof = admin.ArchiveProof{}
	if b != nil {
		u.status.Proof = catalog.Summarize(b.Proof())
	}
}

// checkProofIfDue brings the next listing forward if there is a new verified backup. Only a problem is worth an
// immediate listing, because listings delay the uploads.
func (u *uploader) checkProofIfDue(ctx context.Context) {
	p := &u.proof
	if time.Now().After(u.nextListing) || time.Since(p.checked) < minListingPause {
		return
	}

	p.checked = time.Now()
	for _, proof := range u.repository.NewProofs(ctx, p.watch) {
		if proof.Problem() != "" {
			u.relist()
			return
		}
		u.nextListing = p.listed.Add(u.nextListing.Sub(p.listed) / earlyListings)
	}
}
