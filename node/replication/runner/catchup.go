package runner

import (
	"sync"
	"time"

	"raftsman.dev/node/raft"
)

const (
	// catchUpBytes bounds the entries that a learner that catches up gets at a time.
	catchUpBytes = 256 << 10
	// catchUpShare divides the rate of snapshots: a learner gets old entries at an eighth of it. It must write, sync
	// and apply them, which costs far more than the installation of a snapshot.
	catchUpShare = 8
	// catchUpGain is the minimum number of old entries that a learner gets for each entry that is committed meanwhile.
	// The delay never makes it slower than that, however fast clients write.
	catchUpGain = 3
)

// catchUp limits the rate at which learners get old entries of the log. Without a limit, a learner would get
// everything that was written during its snapshot at the full speed of disk and network. That would slow clients down
// if members share a disk or a network. No quorum waits for a learner. Entries to voters are never delayed.
type catchUp struct {
	rate float64 // bytes a second
	now  func() time.Time
	mu   struct {
		sync.Mutex
		learners map[raft.MemberID]delivery
	}
}

// delivery is the last delivery of entries to a learner.
type delivery struct {
	commit raft.Index // the commit index at that time
	at     time.Time
	done   time.Time // at plus the delay
	speed  float64   // of the commit index, in entries a second, over about the last second
}

func newCatchUp(snapshotRate int, now func() time.Time) *catchUp {
	c := &catchUp{rate: float64(snapshotRate) / catchUpShare, now: now}
	c.mu.learners = map[raft.MemberID]delivery{}
	return c
}

// delay returns how long to delay the next entries to a learner.
func (c *catchUp) delay(to raft.MemberID, next raft.Span, commit raft.Index) time.Duration {
	from := next.Prev.Index + 1
	last := next.Prev.Index
	bytes := 0
	for i := range next.Entries {
		last, bytes = next.Entries[i].Index, bytes+len(next.Entries[i].Payload)
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	before, now := c.mu.learners[to], c.now()
	d := delivery{commit: commit, at: now, done: now, speed: before.speed}
	if before.at.IsZero() {
		c.mu.learners[to] = d
		return 0
	}

	since := max(now.Sub(before.at).Seconds(), 1e-6)
	d.speed += (float64(commit-before.commit)/since - before.speed) * min(1, since)
	takes := float64(bytes) / c.rate
	if d.speed > 0 {
		takes = min(takes, float64(last-from+1)/(catchUpGain*d.speed))
	}

	delay := max(0, time.Duration(takes*float64(time.Second))-now.Sub(before.done))
	d.done = now.Add(delay)
	c.mu.learners[to] = d
	return delay
}

// retain drops all learners that are not in the membership.
func (c *catchUp) retain(m raft.Membership) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range c.mu.learners {
		if _, ok := m.Find(id); !ok {
			delete(c.mu.learners, id)
		}
	}
}
