package restore

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/wait"
)

// renewalsPerQuietPeriod lets a few renewals fail before another restore takes this restore for lost.
const renewalsPerQuietPeriod = 3

// asOwner claims the location for the new cluster c, and holds the claim while restore runs. It fails with
// catalog.ErrInUse if another cluster has or gets the location.
func (r restorer) asOwner(
	ctx context.Context, c catalog.Claimant, restore func(context.Context) (Result, error),
) (Result, error) {
	reserveErr := r.Reserve(ctx, c)
	switch {
	case errors.Is(reserveErr, catalog.ErrInUse) || errors.Is(reserveErr, catalog.ErrUnreachable) || ctx.Err() != nil:
		return Result{}, errors.Join(reserveErr, ctx.Err())
	// A location that is full, or credentials that may only read, must not prevent a disaster recovery.
	case reserveErr != nil:
		done, err := restore(ctx)
		done.Warnings = append(done.Warnings,
			fmt.Sprint("the location is not claimed yet, so a second restore could start too: ", reserveErr))
		return done, err
	}

	restoring, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for wait.Sleep(restoring, c.QuietPeriod/renewalsPerQuietPeriod) == nil {
			if err := r.Renew(restoring, c.Cluster); errors.Is(err, catalog.ErrInUse) {
				stop(err)
			}
		}
	})
	done, err := restore(restoring)
	stop(nil)
	renewing.Wait()

	// The last renewal also gives the members a whole quiet period to start. Any other failure of a renewal is
	// harmless, because the leader claims the location again.
	if lost := r.Renew(ctx, c.Cluster); errors.Is(lost, catalog.ErrInUse) {
		return Result{}, lost
	}
	return done, err
}
