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
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/cluster/observe"
)

// maxDelay is the maximum delay between two attempts at the same write.
const maxDelay = time.Minute

// maxRefusal is the maximum length, in bytes, of a stored error message. Messages can be long, because the API server
// lists every invalid field of a template.
const maxRefusal = 4000

// writeBackoff delays repeated writes of Kubernetes objects. The same write is repeated after 1 s, 2 s, 4 s and so on,
// up to maxDelay. It does not matter why the write is needed again: the API server may have rejected it, another
// controller may have reverted it, or admission may have changed the object. A spec change resets the delay.
//
// The state is kept only in memory, so a restart of the operator costs one additional attempt. The zero value is ready
// to use.
type writeBackoff struct {
	mu   sync.Mutex
	last map[string]attempt
}

// attempt describes the last attempt at one write. The next attempt must wait for delay, which ends at until.
type attempt struct {
	until time.Time
	delay time.Duration
	// refusal, permanent and byQuota are as in model.DeferredStep.
	refusal   string
	permanent bool
	byQuota   bool
}

// writeKey identifies a write. It includes the generation, so that a spec change resets the delay.
func writeKey(c *api.RaftCluster, step model.Step) string {
	return fmt.Sprintf("%s %d %s", c.UID, c.Generation, step.RetryKey())
}

// add records an attempt at step, which ended with err, and doubles the delay before the next attempt.
func (b *writeBackoff) add(c *api.RaftCluster, step model.Step, err error, now time.Time) {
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

// deferred reports whether step must still wait for its delay, and returns it together with the error of its last
// attempt.
func (b *writeBackoff) deferred(c *api.RaftCluster, step model.Step, now time.Time) (model.DeferredStep, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	last, attempted := b.last[writeKey(c, step)]

	deferred := model.DeferredStep{Step: step, Refusal: last.refusal, Permanent: last.permanent, ByQuota: last.byQuota}
	return deferred, attempted && now.Before(last.until)
}
