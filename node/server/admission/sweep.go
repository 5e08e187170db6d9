package admission

import (
	"cmp"
	"maps"
	"slices"
)

// stalledShare: last responses without progress may take one part in stalledShare of the quota, for all clients
// together.
const stalledShare = 4

// Sweep disconnects the clients of responses that have made no progress since the previous call. For the last responses
// of streams it does so only until the remaining ones take no more than their share of the quota, beginning with the
// clients that have the most bytes of them. Sweep must be called once per SweepInterval.
func (q *Quota) Sweep() {
	slow, suspects := q.nextPeriod()
	var bytes int64
	for _, n := range suspects {
		bytes += n
	}

	largestFirst := func(a, b *Account) int { return cmp.Compare(suspects[b], suspects[a]) }
	for _, a := range slices.SortedFunc(maps.Keys(suspects), largestFirst) {
		if bytes <= q.limit/stalledShare {
			break
		}
		bytes -= suspects[a]
		slow = append(slow, a)
	}

	for _, a := range slow {
		q.disconnected.Add(1)
		a.disconnect()
	}
}

// nextPeriod begins a period for all accounts that can be disconnected. It returns those whose clients do not read
// (slow), and those whose clients may not read (suspects), with the bytes of their last responses that make no
// progress.
func (q *Quota) nextPeriod() (slow []*Account, suspects map[*Account]int64) {
	suspects = map[*Account]int64{}
	q.mu.Lock()
	defer q.mu.Unlock()

	for a := range q.mu.accounts {
		if a.disconnect == nil {
			continue
		}
		responses, lastResponses := a.nextPeriod()
		switch {
		case responses > 0:
			slow = append(slow, a)
		case lastResponses > 0:
			suspects[a] = lastResponses
		}
	}

	return slow, suspects
}
