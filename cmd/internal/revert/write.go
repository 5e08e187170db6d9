package revert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/cmd/internal/output"
)

const (
	// maxBatchKeys equals the default of --max-txn-ops.
	maxBatchKeys = 128
	// maxBatchBytes is only a third of the default of --max-request-bytes, because a large transaction delays other
	// writes. A larger value is written in a transaction of its own.
	maxBatchBytes = 512 << 10
)

// write is one planned write, which restores a key's old value or deletes the key.
type write struct {
	key, value []byte
	deletes    bool
	// ifRevision is the mod revision that the key must still have, or 0 if the key must not exist.
	ifRevision int64
	// isAlone requests a separate transaction, and thus a separate revision, for this key. See writer.flush.
	isAlone bool
}

// result returns the content of the key after the write, or nil if the write deletes the key.
func (w write) result() *mvccpb.KeyValue {
	if w.deletes {
		return nil
	}
	return &mvccpb.KeyValue{Value: w.value}
}

// writer executes the writes of a plan. It must not read past revisions, because they may have been compacted by now.
type writer struct {
	plan     *plan
	reverted atomic.Int64

	mu      sync.Mutex // guards the fields below, because flush commits concurrently
	skipped int
	// isSkipped holds the skipped keys of a namespace.
	isSkipped map[string]bool
	// lastRevision is the highest revision in any transaction response.
	lastRevision int64
}

// apply executes a confirmed plan, and prints the result.
func (p *plan) apply(ctx context.Context) error {
	// Read the current revision, because the confirmation may have taken minutes. If the user later undoes this revert,
	// that should not also undo what other clients wrote in the meantime.
	now, err := p.target.at(0, "").read(ctx, &pb.RangeRequest{Key: []byte(p.target.firstKey), CountOnly: true})
	if err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}

	// Print these lines before the first write, so that the user has them even if the process is killed.
	before := now.GetHeader().GetRevision()
	fmt.Fprintf(p.out, "Revision %d is the state before this revert.\n", before)
	fmt.Fprintf(p.out, "If the revert is interrupted, resume it with:\n  %s --keep-after %d\n",
		p.hints.resume, p.base.revision)

	w := writer{plan: p, skipped: p.counts.skips(), isSkipped: map[string]bool{}}
	writeAll := w.writeAll
	if p.spool.isRanked {
		writeAll = w.writeNamespace
	}
	if err := writeAll(ctx); err != nil {
		return fmt.Errorf("the revert is incomplete, after at least %d of %s: %w",
			w.reverted.Load(), output.Count(p.counts.writes(), "key"), cmp.Or(context.Cause(ctx), err))
	}

	fmt.Fprintf(p.out, "Reverted %s, skipped %d.\n", output.Count(w.reverted.Load(), "key"), w.skipped)
	// Removing a namespace is left to Kubernetes, because the controllers add objects to it at once.
	if w.reverted.Load() > 0 && !p.createsNamespace {
		fmt.Fprintf(p.out, "To undo this revert, and any other writes to these keys while it ran, use:\n"+
			"  %s --to-revision %d --keep-after %d\n", p.hints.base, before, w.lastRevision)
	}
	if w.skipped > 0 {
		return exitSkipped
	}
	return nil
}

// writeAll reads the planned writes from the spool, and commits them in batches.
func (w *writer) writeAll(ctx context.Context) error {
	var batch []write
	batchBytes := 0

	for range w.plan.counts.writes() {
		next, err := w.plan.spool.next()
		if err != nil {
			return err
		}
		w.printProgress()

		size := 2*len(next.key) + len(next.value) // the key appears in both the compare and the operation
		if len(batch) == maxBatchKeys || batchBytes+size > maxBatchBytes {
			if err := w.flush(ctx, batch); err != nil {
				return err
			}
			batch, batchBytes = nil, 0
		}
		batch = append(batch, next)
		batchBytes += size
	}

	return w.flush(ctx, batch)
}

func (w *writer) printProgress() {
	w.plan.out.progressf("reverted %d of %d keys so far", w.reverted.Load(), w.plan.counts.writes())
}

// flush writes a batch, using a separate transaction for each Kubernetes object and one transaction for all other keys.
//
// Kubernetes assumes that each revision changes only one object. An API server closes a watch that falls behind during
// a burst. If the informer has by then received 50 of the 128 objects in revision 9, it resumes after revision 9 and
// never sees the other 78. Other keys share a transaction to use few revisions, so that a cluster that retains a fixed
// number of revisions still has the history needed to undo the revert.
func (w *writer) flush(ctx context.Context, batch []write) error {
	var transactions errgroup.Group
	var shared []write
	for _, next := range batch {
		if next.isAlone {
			transactions.Go(func() error { return w.commit(ctx, []write{next}) })
		} else {
			shared = append(shared, next)
		}
	}

	err := w.commit(ctx, shared)
	return cmp.Or(transactions.Wait(), err)
}

// commit writes a batch in one transaction. If a compare fails or the request exceeds the cluster's limits, commit
// splits the batch in half recursively until it has isolated the keys that cannot be written. One nested transaction
// per key would save these requests, but etcd does not enforce its storage quota on nested puts.
func (w *writer) commit(ctx context.Context, batch []write) error {
	if len(batch) == 0 {
		return nil
	}

	r, err := w.send(ctx, batch)
	switch {
	case err != nil && !exceedsLimit(err):
		return fmt.Errorf("write to %s: %w", w.plan.target.name, withRemedy(err))

	case r.GetSucceeded():
		w.reverted.Add(int64(len(batch)))
		return nil

	case len(batch) > 1:
		half := len(batch) / 2
		if err := w.commit(ctx, batch[:half]); err != nil {
			return err
		}
		return w.commit(ctx, batch[half:])

	case err != nil: // the value fits into a plain put, but not together with a compare
		w.skip(batch[0].key, status.Convert(err).Message()+": raise the cluster's limit, or put this key yourself")
		return nil
	}
	return w.checkConflict(ctx, batch[0])
}

// send sends the transaction for a batch, with retries.
func (w *writer) send(ctx context.Context, batch []write) (*pb.TxnResponse, error) {
	r, err := retry(ctx, func(ctx context.Context) (*pb.TxnResponse, error) {
		return w.plan.target.kv.Txn(ctx, transaction(batch))
	})

	// Record the revision even if a compare failed, because an earlier attempt whose response was lost may have written
	// the keys.
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lastRevision = max(w.lastRevision, r.GetHeader().GetRevision())
	return r, err
}

// checkConflict handles a key whose compare has failed. If the key already has the intended content, for example from
// an earlier attempt whose response was lost, it counts as reverted. Otherwise it is skipped.
func (w *writer) checkConflict(ctx context.Context, failed write) error {
	live, err := w.plan.target.at(0, "").get(ctx, string(failed.key))
	if err != nil {
		return err
	}

	if sameContent(live, failed.result()) {
		w.reverted.Add(1)
	} else {
		w.skip(failed.key, w.plan.changedReason())
	}
	return nil
}

func (w *writer) skip(key []byte, reason string) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.skipped++
	if w.plan.createsNamespace {
		w.isSkipped[string(key)] = true
	}
	w.plan.printSkipped(key, reason)
}

// exceedsLimit reports whether a request was rejected as too large. The gRPC code alone is ambiguous: a failed
// authentication has the same code as a member's size limits, and NOSPACE has the same code as gRPC's size limit.
func exceedsLimit(err error) bool {
	if errors.Is(err, rpctypes.ErrGRPCRequestTooLarge) || errors.Is(err, rpctypes.ErrGRPCTooManyOps) {
		return true
	}

	byRaftsman := status.Code(err) == codes.InvalidArgument && strings.Contains(err.Error(), "the limit")
	byGRPC := strings.Contains(err.Error(), "message larger than max")
	return byRaftsman || byGRPC
}

// transaction returns a transaction that performs all writes in the batch if none of the keys has changed.
func transaction(batch []write) *pb.TxnRequest {
	txn := &pb.TxnRequest{}
	for _, w := range batch {
		unchanged := &pb.Compare{
			Key:         w.key,
			Target:      pb.Compare_MOD,
			Result:      pb.Compare_EQUAL,
			TargetUnion: &pb.Compare_ModRevision{ModRevision: w.ifRevision},
		}
		txn.Compare = append(txn.Compare, unchanged)

		op := &pb.RequestOp{}
		if w.deletes {
			op.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: w.key}}
		} else {
			op.Request = &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: w.key, Value: w.value}}
		}
		txn.Success = append(txn.Success, op)
	}
	return txn
}
