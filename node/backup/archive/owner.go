package archive

import (
	"context"
	"errors"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/store/kv"
)

// minClaimPause is the shortest pause between two claims, unless watchOwner has found a new record. The claims repair
// lost records, and make a claim final.
const minClaimPause = 15 * time.Second

// claimIfDue claims the location (see catalog.Repository.Claim), and reports the owner in the status. It returns an
// error only if the location fails, because a cluster archives whether or not it is the owner.
func (u *uploader) claimIfDue(ctx context.Context) error {
	began := time.Now()
	if began.Before(u.nextClaim) {
		return nil
	}

	cluster := u.member.Cluster()
	owner, err := u.repository.Claim(ctx, u.claimant())
	if errors.Is(err, catalog.ErrUnreachable) {
		return err
	}
	// Only a guest lists whole archives, which may take long.
	u.nextClaim = time.Now().Add(minClaimPause)
	if !owner.Includes(cluster) {
		u.nextClaim = u.nextClaim.Add(min(pausePerListing*time.Since(began), maxListingPause))
	}

	before := u.status.Ownership
	u.status.Ownership = u.describeOwnership(owner, err)
	if u.status.Ownership.Problem != "" && before.Problem == "" {
		logging.Warn(u.member.Log, "this cluster does not own the archive's location",
			"cause", u.status.Ownership.Problem)
	}

	// The owner decides which history a restore chooses, and a listing checks that.
	if u.owner.Number != 0 && u.owner.Number != owner.Number {
		u.relist()
	}
	u.owner = owner
	u.claimed.Store(int64(owner.LastNumber))
	return nil
}

// IsReplaced reports whether the location records a standby that was promoted in this cluster's place. It returns false
// if a is nil.
func (a *Archiver) IsReplaced(ctx context.Context) (bool, error) {
	if a == nil {
		return false, nil
	}
	repository, err := a.openRepository()
	if err != nil {
		return false, err
	}

	o, err := repository.Owner(ctx)
	return err == nil && a.claimant().IsReplaced(o), err
}

func (a *Archiver) claimant() catalog.Claimant {
	return catalog.Claimant{
		Cluster:     a.member.Cluster(),
		Abandoned:   a.member.Abandoned,
		QuietPeriod: admin.QuietPeriod(a.cfg.Interval),
		Contests:    true,
		Role:        roleOf(a.member.Store.Standby()),
	}
}

func roleOf(s kv.Standby) catalog.Role {
	source := catalog.Source{Cluster: format.ClusterOfBranch(s.Note.Branch), Until: time.Unix(s.Note.Until, 0)}
	switch {
	case isHandingOver(s): // without a source, because a promotion that is not finished may still be refused
		return catalog.Closed()
	case s.Active:
		return catalog.Following(source)
	}
	return catalog.Serving(source, int(s.Branch))
}

func (u *uploader) describeOwnership(owner format.Ownership, claimErr error) admin.Ownership {
	o := admin.Ownership{Owner: owner.Cluster, Caveat: u.repository.OwnerCaveat(owner)}
	notOwner := u.repository.CheckOwner(owner, u.member.Cluster(), true) // only a guest leaves it unclaimed
	switch {
	case claimErr != nil && owner.Cluster != u.member.Cluster():
		o.Problem = claimErr.Error()
	case notOwner != nil:
		o.Problem = notOwner.Error()
	}
	return o
}
