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
	c.mu.Lock()
	defer c.mu.Unlock()

	now := c.now()
	before := c.mu.learners[to]
	if before.at.IsZero() {
		c.mu.learners[to] = delivery{commit: commit, at: now, done: now}
		return 0
	}

	speed := before.speedAt(now, commit)
	seconds := float64(raft.PayloadBytes(next.Entries)) / c.rate
	if speed > 0 {
		seconds = min(seconds, float64(len(next.Entries))/(catchUpGain*speed))
	}

	delay := max(0, time.Duration(seconds*float64(time.Second))-now.Sub(before.done))
	c.mu.learners[to] = delivery{commit: commit, at: now, done: now.Add(delay), speed: speed}
	return delay
}

// speedAt returns the moving average of the commit index's speed at a later time.
func (d delivery) speedAt(now time.Time, commit raft.Index) float64 {
	seconds := max(now.Sub(d.at).Seconds(), 1e-6)
	recent := float64(commit-d.commit) / seconds
	return d.speed + (recent-d.speed)*min(1, seconds)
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
