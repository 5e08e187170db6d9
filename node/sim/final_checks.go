package sim

import (
	"context"
	"fmt"
)

// checkFinalStates checks the group after all faults have ended: every member has all acknowledged writes, and all
// states are equal.
func (c *stateChecker) checkFinalStates(members []*host) error {
	var hash uint64
	for i, h := range members {
		for key, want := range c.acked {
			got, _, err := h.readKey(key)
			if err != nil || got != want {
				return fmt.Errorf("member %d has %q for %s (error: %v), but %q was acknowledged",
					h.id, got, key, err, want)
			}
		}

		h.checkStore()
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

// hasRecovered reports whether a member has recovered everything that it lost: each lost entry was repaired, replaced,
// truncated or covered by a snapshot.
func (c *stateChecker) hasRecovered(h *host) bool {
	status := h.replica.BasicStatus()
	log := &h.checked.log
	quarantined, err := h.dir.HasQuarantinedStore()

	storeRecovered := err == nil && !quarantined && !h.storeCorrupt && !status.Rebuilding
	logRecovered := status.Lost == 0 && log.nextLost(log.covered) == 0
	return storeRecovered && logRecovered
}
