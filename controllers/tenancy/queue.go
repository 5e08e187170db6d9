package tenancy

import (
	"slices"
	"sync"

	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// The types of a controller's work queue.
type (
	retryLimiter = workqueue.TypedRateLimiter[reconcile.Request]
	retryQueue   = workqueue.TypedRateLimitingInterface[reconcile.Request]
)

// Workers returns the options of a controller that reconciles a number of objects of one namespace at the same time.
// It has one more worker than that, so a namespace with many or slow reconciles does not hold up the others. retries
// may be nil for the default.
func Workers(perNamespace int, retries retryLimiter) controller.Options {
	return controller.Options{
		MaxConcurrentReconciles: perNamespace + 1,
		SkipNameValidation:      new(true), // each watched namespace has its own controllers
		RateLimiter:             retries,
		NewQueue: func(name string, retries retryLimiter) retryQueue {
			fair := &fairQueue{
				TypedInterface: workqueue.NewTypedWithConfig(workqueue.TypedQueueConfig[reconcile.Request]{Name: name}),
				limit:          perNamespace,
				lanes:          map[string]*lane{},
			}
			delayed := workqueue.NewTypedDelayingQueueWithConfig(
				workqueue.TypedDelayingQueueConfig[reconcile.Request]{Name: name, Queue: fair})
			return workqueue.NewTypedRateLimitingQueueWithConfig(retries,
				workqueue.TypedRateLimitingQueueConfig[reconcile.Request]{DelayingQueue: delayed})
		},
	}
}

// fairQueue admits at most limit requests of each namespace to a work queue, until they are done.
type fairQueue struct {
	workqueue.TypedInterface[reconcile.Request]
	limit int

	mu    sync.Mutex
	lanes map[string]*lane // by namespace
}

// lane is the requests of one namespace. A request that is added while it is admitted also waits, because its reconcile
// may have begun before the change.
type lane struct {
	admitted  map[reconcile.Request]bool
	waiting   []reconcile.Request
	isWaiting map[reconcile.Request]bool
}

// Add implements workqueue.TypedInterface.
func (q *fairQueue) Add(r reconcile.Request) {
	q.mu.Lock()
	defer q.mu.Unlock()

	l := q.lanes[r.Namespace]
	if l == nil {
		l = &lane{admitted: map[reconcile.Request]bool{}, isWaiting: map[reconcile.Request]bool{}}
		q.lanes[r.Namespace] = l
	}
	if !l.isWaiting[r] {
		l.isWaiting[r] = true
		l.waiting = append(l.waiting, r)
	}
	q.admitLocked(l)
}

// Done implements workqueue.TypedInterface.
func (q *fairQueue) Done(r reconcile.Request) {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.TypedInterface.Done(r)
	l := q.lanes[r.Namespace]
	delete(l.admitted, r)
	q.admitLocked(l)
	if len(l.admitted) == 0 {
		delete(q.lanes, r.Namespace)
	}
}

func (q *fairQueue) admitLocked(l *lane) {
	for len(l.admitted) < q.limit {
		i := slices.IndexFunc(l.waiting, func(r reconcile.Request) bool { return !l.admitted[r] })
		if i < 0 {
			return
		}

		r := l.waiting[i]
		l.waiting = slices.Delete(l.waiting, i, i+1)
		delete(l.isWaiting, r)
		l.admitted[r] = true
		q.TypedInterface.Add(r)
	}
}
