package tenancy

import "sync"

// Budget is the memory for cached objects. A namespace may hold as much as is still free, so one namespace gets at most
// half of the budget, a second one half of the rest, and a namespace with little always finds room. What gets no room
// is read from the API server at each use.
//
// A Budget is safe for concurrent use. A nil Budget has no limit.
type Budget struct {
	mu   sync.Mutex
	free int64
	held map[string]int64
}

// NewBudget returns a budget of a number of bytes.
func NewBudget(bytes int64) *Budget { return &Budget{free: bytes, held: map[string]int64{}} }

// Take reserves a number of bytes for a namespace, and reports whether it had room for them.
func (b *Budget) Take(namespace string, bytes int64) bool {
	if b == nil {
		return true
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	if b.held[namespace]+bytes > b.free-bytes {
		return false
	}

	b.held[namespace] += bytes
	b.free -= bytes
	return true
}

// Return ends a reservation.
func (b *Budget) Return(namespace string, bytes int64) {
	if b == nil {
		return
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	b.held[namespace] -= bytes
	b.free += bytes
	if b.held[namespace] == 0 {
		delete(b.held, namespace)
	}
}
