package sim

import (
	"context"
	"fmt"
	"strings"

	"raftsman.dev/node/store/command"
)

// readKey reads a key from the store of a host, which is the simulated machine of one member.
//
// It also detects a write that was applied twice. Clients write each key with the prefix "own-" only once, so such a
// key must have version 1, unless its client has retried the write (checker.repeated). Otherwise readKey returns an
// error.
func (h *host) readKey(key string) (value string, revision int64, err error) {
	res, err := h.store.Read(context.Background(), command.Txn{
		Success: []command.Op{{Range: &command.RangeRequest{Key: []byte(key)}}},
	})
	if err != nil {
		return "", 0, err
	}

	kvs := res.Responses[0].Range.KVs
	if len(kvs) == 0 {
		return "", 0, nil
	}

	found := kvs[0]
	if found.Version > 1 && strings.HasPrefix(key, "own-") && !h.w.checker.repeated[key] {
		return "", 0, fmt.Errorf("%s was written once but has version %d", key, found.Version)
	}
	return string(found.Value), int64(found.ModRevision), nil
}

// readLocal is like readKey, but also checks that the key's revision never goes backwards within one run of the
// process. ok is false if the read has failed, which crashes the process or fails the simulation.
func (h *host) readLocal(key string) (value string, ok bool) {
	value, revision, err := h.readKey(key)
	if h.stoppedBy(err) {
		return "", false
	}
	if revision < h.readRevisions[key] {
		h.w.fail("member %d returns %s at revision %d after it returned revision %d",
			h.id, key, revision, h.readRevisions[key])
	}
	h.readRevisions[key] = revision
	return value, true
}

// readSerializable reads the given key, one time in three, from the member that answered the client's last request. It
// also checks that this member returns the last write that it acknowledged to the client.
func (c *client) readSerializable(key string) {
	h := c.member
	// Skip a member that is down or paused, and a member whose store is known to be wrong: it has diverged from the
	// majority, or the simulator has silently altered one of its rows.
	serves := h.up() && !h.diverged && c.w.now >= h.pausedUntil
	if !serves || h.alteration.active || c.w.rng.IntN(3) > 0 {
		return
	}
	if _, ok := h.readLocal(key); !ok {
		return
	}

	// The check applies only if the same process has acknowledged the write. After a restart, the store may lag.
	if k := c.lastWrite; k.member == h && k.runID == h.runID {
		if got, ok := h.readLocal(k.key); ok && got != k.value {
			c.w.fail("member %d returns %q for %s after it acknowledged %q", h.id, got, k.key, k.value)
		}
		c.w.count("serializable read")
	}
}
