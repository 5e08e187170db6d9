package sim

import (
	"context"
	"errors"
	"fmt"

	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/limit"
)

// writeAtLimits proposes transactions with very tight limits on their work (about one unit per visited key) and on
// their response size, so that a single key decides whether they are rejected. If members count differently, their
// stores diverge and the state checker fails the run. Each transaction first puts a unique marker key, which must not
// exist if the transaction is rejected.
func (h *host) writeAtLimits() {
	w := h.w
	for range 1 + w.rng.IntN(6) {
		marker := fmt.Appendf(nil, "limited-%016x", w.rng.Uint64())
		p, err := h.propose(h.limitedCommand(marker))
		if err != nil {
			return
		}

		await(w, p.Done(), func(o replica.Outcome) {
			switch {
			case errors.Is(o.Result.Err, limit.ErrWork):
				w.count("write rejected: work")
			case errors.Is(o.Result.Err, limit.ErrResponseBytes):
				w.count("write rejected: response")
			default:
				return
			}
			h.checkNotWritten(marker)
		})
	}
}

// limitedCommand returns a transaction that puts the marker key, and then reads or deletes the marker keys that sort
// before it.
func (h *host) limitedCommand(marker []byte) command.Command {
	const scanWork = 100 // the work that is charged for an empty range
	rng, first := h.w.rng, []byte("limited-")

	put := command.Op{Put: &command.PutRequest{Key: marker, Value: make([]byte, rng.IntN(700))}}
	scan := command.Op{Range: &command.RangeRequest{
		Key:   first,
		End:   marker,
		Limit: rng.Int64N(3),
		Order: command.SortOrder(rng.IntN(3)),
	}}
	switch rng.IntN(3) {
	case 0:
		scan = command.Op{Delete: &command.DeleteRequest{Key: first, End: marker, PrevKV: rng.IntN(2) == 0}}
	case 1:
		scan.Range.Revision = h.store.Revision()
	}

	// The transaction needs the work for the range plus a little for each key, so these limits are sometimes just
	// enough.
	return command.Command{
		Limits: command.Limits{
			Work:          scanWork + rng.IntN(16),
			FreePass:      rng.IntN(4) == 0,
			ResponseBytes: rng.IntN(3000),
		},
		Txn: command.Txn{Success: []command.Op{put, scan}},
	}
}

// checkNotWritten fails the run if the host's store contains key. It does nothing if the store cannot be read.
func (h *host) checkNotWritten(key []byte) {
	if h.store == nil {
		return
	}
	res, err := h.store.Read(context.Background(), command.Txn{
		Success: []command.Op{{Range: &command.RangeRequest{Key: key}}},
	})
	if err == nil && res.Responses[0].Range.Count > 0 {
		h.w.fail("member %d has the key %s of a rejected transaction", h.id, key)
	}
}
