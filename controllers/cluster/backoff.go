package cluster

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	api "raftsman.dev/api/v1alpha1"
	"raftsman.dev/controllers/cluster/act"
	"raftsman.dev/controllers/cluster/plan"
)

// maxDelay is the maximum delay between two attempts at the same write.
const maxDelay = time.Minute

// writeBackoff delays repeated writes of Kubernetes objects: the same write is repeated after 1 s, 2 s, 4 s and so on up to
// maxDelay. The reason for the repetition does not matter: the API server rejected the write, another controller reverted
// it, or admission changed the object. A change of the spec resets the delay. The state is lost when the process ends, which
// costs one more attempt. The zero value is ready to use.
type writeBackoff struct {
	mu   sync.Mutex
	last map[string]attempt
}

// attempt is the last attempt at one write.
type attempt struct {
	until time.Time
	delay time.Duration
	err   error
}

func writeKey(c *api.RaftCluster, step plan.Step) string {
	return fmt.Sprintf("%s %d %s", c.UID, c.Generation, step.RetryKey())
}

// add records an attempt and its result.
func (s *writeBackoff) add(c *api.RaftCluster, step plan.Step, err error, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == nil {
		s.last = map[string]attempt{}
	}
	for key, b := range s.last {
		if now.Sub(b.until) > maxDelay {
			delete(s.last, key)
		}
	}
	key := writeKey(c, step)
	delay := min(max(2*s.last[key].delay, operationInterval), maxDelay)
	s.last[key] = attempt{until: now.Add(delay), delay: delay, err: err}
}

// deferred reports whether a step must wait, and the error of its last attempt.
func (s *writeBackoff) deferred(c *api.RaftCluster, step plan.Step, now time.Time) (plan.DeferredStep, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b, ok := s.last[writeKey(c, step)]
	p := plan.DeferredStep{Step: step}
	if b.err != nil {
		p.Refusal, p.Permanent = strings.ReplaceAll(b.err.Error(), "\n", "; "), errors.Is(b.err, act.ErrInvalid)
	}
	return p, ok && now.Before(b.until)
}
