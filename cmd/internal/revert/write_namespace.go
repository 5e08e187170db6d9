package revert

import (
	"context"
	"time"

	"raftsman.dev/node/wait"
)

// This file writes the plan for a deleted namespace. The order lets the controllers keep running:
//
//  1. The objects return one at a time, in the order of their creation. Otherwise the garbage collector would delete a
//     Pod whose ReplicaSet is still missing.
//  2. An object can be older than its owner, if it was adopted. The objects that were deleted meanwhile therefore
//  return
//     once more, now that their owners exist.
//  3. The Namespace returns last. Until then, the API server accepts only deletions in it, so no controller can create
//     an object in place of a missing object, such as an empty PersistentVolumeClaim.

const (
	// settleTime is how long the controllers get to react to the restored objects.
	settleTime = 2 * time.Second
	// maxRepairs is how often a deleted object is restored again. Kubernetes may have a good reason to delete it.
	maxRepairs = 2
)

// writeNamespace executes the writes of a ranked spool, whose last write is the Namespace if that is missing.
func (w *writer) writeNamespace(ctx context.Context) error {
	writes := w.plan.counts.writes()
	for i := range writes {
		if i == writes-1 && w.plan.createsNamespace {
			if err := w.settle(ctx, i); err != nil {
				return err
			}
		}

		next, err := w.plan.spool.at(i)
		if err != nil {
			return err
		}
		w.printProgress()
		if err := w.commit(ctx, []write{next}); err != nil {
			return err
		}
	}
	return nil
}

// settle repeats the first writes of the spool until Kubernetes no longer undoes any of them. It reports the objects
// that are still deleted after maxRepairs as skipped.
func (w *writer) settle(ctx context.Context, writes int) error {
	for round, hasRepaired := 0, true; hasRepaired; round++ {
		if err := wait.Sleep(ctx, settleTime); err != nil {
			return err
		}

		hasRepaired = false
		for i := range writes {
			w.plan.out.progressf("checked %d of %d objects so far", i, writes)
			repair, err := w.repairFor(ctx, i)
			switch {
			case err != nil:
				return err
			case repair == nil:
			case round == maxRepairs:
				w.reverted.Add(-1)
				w.skip(repair.key, "Kubernetes keeps deleting it")
			default:
				hasRepaired = true
				if _, err := w.send(ctx, []write{*repair}); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// repairFor returns the write that restores the spool's write i again, or nil if its object is intact. A deletion
// changes an object instead of removing it, if the object has finalizers.
func (w *writer) repairFor(ctx context.Context, i int) (*write, error) {
	planned, err := w.plan.spool.at(i)
	if err != nil || !w.plan.selection.namespace.hasObject(string(planned.key)) || w.isSkipped[string(planned.key)] {
		return nil, err
	}

	live, err := w.plan.target.at(0, "").get(ctx, string(planned.key))
	if err != nil || sameContent(live, planned.result()) {
		return nil, err
	}
	planned.ifRevision = live.GetModRevision()
	return &planned, nil
}
