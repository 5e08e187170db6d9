package cluster

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/act"
	"raftsman.dev/controllers/cluster/plan"
)

// maxDelay is the maximum delay between two attempts at the same write.
const maxDelay = time.Minute

// writeBackoff delays repeated writes of Kubernetes objects: the same write is repeated after 1 s, 2 s, 4 s and so on
// up to maxDelay. The reason for the repetition does not matter: the API server rejected the write, another controller
// reverted it, or admission changed the object. A change of the spec resets the delay. The state is lost when the
// process ends, which costs one more attempt. The zero value is ready to use.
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
func (b *writeBackoff) add(c *api.RaftCluster, step plan.Step, err error, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.last == nil {
		b.last = map[string]attempt{}
	}
	maps.DeleteFunc(b.last, func(_ string, a attempt) bool { return now.Sub(a.until) > maxDelay })

	key := writeKey(c, step)
	delay := min(max(2*b.last[key].delay, operationInterval), maxDelay)
	b.last[key] = attempt{until: now.Add(delay), delay: delay, err: err}
}

// deferred reports whether a step must wait, and the error of its last attempt.
func (b *writeBackoff) deferred(c *api.RaftCluster, step plan.Step, now time.Time) (plan.DeferredStep, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	last, attempted := b.last[writeKey(c, step)]

	deferred := plan.DeferredStep{Step: step}
	if last.err != nil {
		deferred.Refusal = strings.ReplaceAll(last.err.Error(), "\n", "; ")
		deferred.Permanent = errors.Is(last.err, act.ErrInvalid)
	}
	return deferred, attempted && now.Before(last.until)
}
