package sim

import (
	"context"
	"fmt"
)

// checkFinalStates runs after all faults have ended. It checks that every member has the expected writes, and that all
// stores have the same hash.
func (c *stateChecker) checkFinalStates(members []*host) error {
	var hash uint64
	for i, h := range members {
		if err := c.checkWrites(h); err != nil {
			return err
		}

		h.checkStoreInvariants()
		sum, at, err := h.store.Hash(context.Background())
		if err != nil {
			return err
		}

		if i == 0 {
			hash = sum
		} else if sum != hash {
			return fmt.Errorf("at index %d member %d has state %x, member %d has %x",
				at, h.id, sum, members[0].id, hash)
		}
	}
	return nil
}

// checkWrites checks the keys that clients wrote only once. The member must have every acknowledged write and no
// rejected write. No write may have been applied twice, which readKey reports as an error.
func (c *stateChecker) checkWrites(h *host) error {
	for key, want := range c.acked {
		if got, _, err := h.readKey(key); err != nil || got != want {
			return fmt.Errorf("member %d has %q for %s (error: %v), but %q was acknowledged", h.id, got, key, err, want)
		}
	}
	for _, key := range c.rejected {
		if got, _, err := h.readKey(key); err != nil || got != "" {
			return fmt.Errorf("member %d has %q for %s (error: %v), but the write was rejected", h.id, got, key, err)
		}
	}
	for _, key := range c.unanswered {
		if _, _, err := h.readKey(key); err != nil {
			return fmt.Errorf("member %d: %w", h.id, err)
		}
	}
	return nil
}

// hasRecovered reports whether the member has recovered from all damage: its store is intact, and each lost log entry
// was repaired, replaced, truncated or covered by a snapshot. A lost entry is one whose content is damaged on disk.
func (c *stateChecker) hasRecovered(h *host) bool {
	status := h.replica.BasicStatus()
	// log is the simulator's own record of the member's log, and log.covered is the index of the last snapshot.
	log := &h.checked.log
	quarantined, err := h.dir.HasQuarantinedStore()

	storeRecovered := err == nil && !quarantined && !h.storeCorrupt && !status.Rebuilding
	logRecovered := status.Lost == 0 && log.nextLost(log.covered) == 0
	return storeRecovered && logRecovered
}
