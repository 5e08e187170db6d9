package raft

import (
	"cmp"
	"fmt"
	"math/rand/v2"
)

// Config configures a Core. ID and Incarnation identify the member and its current run. The other settings affect only
// performance and timeouts, never the replicated data.
type Config struct {
	ID          MemberID
	Incarnation Incarnation
	// ElectionTicks is the base election timeout. Each actual timeout is chosen at random between one and two times
	// this value, so that members rarely campaign together and split the vote (thesis §3.4). Default 10.
	ElectionTicks int
	// HeartbeatTicks is the interval between heartbeats. It must be less than ElectionTicks. Default 1.
	HeartbeatTicks int
	// MaxAppendBytes limits the payload of one append. An entry that exceeds the limit is sent alone. Default 1 MiB.
	MaxAppendBytes int
	// MaxInflightMessages and MaxInflightBytes limit the unacknowledged appends to one peer (thesis §10.2.2), so that a
	// slow peer does not fill the leader's memory. Defaults 256 and 16 MiB.
	MaxInflightMessages int
	MaxInflightBytes    int
	// MaxUncommittedBytes limits the total payload of the leader's uncommitted entries. Further proposals are rejected
	// with RefusedBusy. A single entry may exceed the limit. Default 64 MiB.
	MaxUncommittedBytes int
	// TailBytes limits the total payload of the applied entries that stay in memory for lagging followers. Older
	// entries are read from disk. Default 32 MiB.
	TailBytes int
	// CaughtUpLag is the number of entries by which a learner may trail the leader's commit index and still be
	// promoted. The missing entries must also fit into MaxAppendBytes. Default 64.
	CaughtUpLag Index
	// Rand randomizes the election timeouts. It is required. The caller seeds it and must not use it afterwards.
	Rand *rand.Rand
}

// Default sets all fields that are zero to their defaults.
func (c *Config) Default() {
	c.ElectionTicks = cmp.Or(c.ElectionTicks, 10)
	c.HeartbeatTicks = cmp.Or(c.HeartbeatTicks, 1)
	c.MaxAppendBytes = cmp.Or(c.MaxAppendBytes, 1<<20)
	c.MaxInflightMessages = cmp.Or(c.MaxInflightMessages, 256)
	c.MaxInflightBytes = cmp.Or(c.MaxInflightBytes, 16<<20)
	c.MaxUncommittedBytes = cmp.Or(c.MaxUncommittedBytes, 64<<20)
	c.TailBytes = cmp.Or(c.TailBytes, 32<<20)
	c.CaughtUpLag = cmp.Or(c.CaughtUpLag, 64)
}

// Validate returns an error if the configuration is invalid.
func (c *Config) Validate() error {
	switch {
	case c.ID == 0:
		return fmt.Errorf("raft: the member ID is zero")
	case c.Incarnation == 0:
		return fmt.Errorf("raft: the incarnation is zero; the first start of a data directory is incarnation 1")
	case c.Rand == nil:
		return fmt.Errorf("raft: a random source is required to spread election timeouts")
	case c.HeartbeatTicks < 1 || c.ElectionTicks <= c.HeartbeatTicks:
		return fmt.Errorf("raft: the election timeout (%d ticks) must be longer than the heartbeat interval (%d ticks)",
			c.ElectionTicks, c.HeartbeatTicks)
	case c.MaxAppendBytes < 1 || c.MaxInflightMessages < 1 || c.MaxInflightBytes < 1 || c.MaxUncommittedBytes < 1 ||
		c.TailBytes < 1:
		return fmt.Errorf("raft: bounds must be positive")
	}
	return nil
}
