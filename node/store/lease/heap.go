package lease

import (
	"container/heap"
	"time"
)

// queue is a min-heap of leases for container/heap, ordered by the time at which each lease must next be examined. Ties
// are broken by ID, so that the order does not depend on the insertion order. Each lease stores its index in the heap.
type queue []queueEntry

type queueEntry struct {
	wake time.Duration
	l    *lease
}

// notQueued is the index of a lease that is not in the queue.
const notQueued = -1

func (q queue) Len() int { return len(q) }

func (q queue) Less(i, j int) bool {
	return q[i].wake < q[j].wake || (q[i].wake == q[j].wake && q[i].l.ID < q[j].l.ID)
}

func (q queue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].l.queueIndex, q[j].l.queueIndex = int32(i), int32(j)
}

// Push implements heap.Interface.
func (q *queue) Push(x any) {
	p := x.(queueEntry)
	p.l.queueIndex = int32(len(*q))
	*q = append(*q, p)
}

// Pop implements heap.Interface.
func (q *queue) Pop() any {
	last := len(*q) - 1
	p := (*q)[last]
	(*q)[last] = queueEntry{}
	*q = (*q)[:last]
	p.l.queueIndex = notQueued
	return p
}

func (q *queue) push(l *lease, wake time.Duration) { heap.Push(q, queueEntry{wake, l}) }

// postpone changes the wake time of the lease at the head of the queue.
func (q *queue) postpone(wake time.Duration) {
	(*q)[0].wake = wake
	heap.Fix(q, 0)
}
