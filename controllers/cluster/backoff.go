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
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/cluster/plan"
)

// maxDelay is the maximum delay between two attempts at the same write.
const maxDelay = time.Minute

// maxRefusal is the maximum length of a kept error, in bytes. The API server lists every invalid field of a template.
const maxRefusal = 4000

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
	// refusal, permanent and byQuota are as in plan.DeferredStep.
	refusal   string
	permanent bool
	byQuota   bool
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
	next := attempt{
		until:     now.Add(delay),
		delay:     delay,
		permanent: errors.Is(err, act.ErrInvalid),
		byQuota:   observe.ExceedsQuota(err),
	}
	if err != nil {
		next.refusal = observe.Truncate(strings.ReplaceAll(err.Error(), "\n", "; "), maxRefusal)
	}
	b.last[key] = next
}

// deferred reports whether a step must wait, and the error of its last attempt.
func (b *writeBackoff) deferred(c *api.RaftCluster, step plan.Step, now time.Time) (plan.DeferredStep, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	last, attempted := b.last[writeKey(c, step)]

	deferred := plan.DeferredStep{Step: step, Refusal: last.refusal, Permanent: last.permanent, ByQuota: last.byQuota}
	return deferred, attempted && now.Before(last.until)
}
