package admission

import (
	"sync"
	"sync/atomic"
	"time"

	"raftsman.dev/node/store/turn"
)

// ConnectionBytes is charged for each connection: its goroutines, its buffers and the state of TLS.
const ConnectionBytes = 40 << 10

// MaxConnections returns how many connections a quota of the given bytes admits. They leave two fifths of it to their
// requests.
func MaxConnections(limit int64) int { return int(limit / 5 * 3 / ConnectionBytes) }

// Rank says how large a share an identity gets under pressure.
type Rank uint8

// The ranks. Each may hold eight times as much as the one before.
const (
	RankAnonymous Rank = iota // authentication is enabled, and the caller is not known as a user
	RankUser
	RankRoot
)

// weigh makes the amounts of different ranks comparable.
func (r Rank) weigh(amount int64) int64 { return amount << (3 * (RankRoot - r)) }

// Identity is the owner of connections. All connections of an identity have one share of the quota.
type Identity struct {
	Name string
	Rank Rank
}

// share is what an identity holds. The quota's lock guards the fields that change.
type share struct {
	Identity
	accounts map[*Account]struct{}
	used     int64
	waiting  int64         // bytes held by requests that wait in Reservation.Await
	turn     chan struct{} // holds an element while one of these requests measures its response and waits for room
	retrying atomic.Int64  // number of requests that wait for room

	writeTurns [lanes]chan struct{} // each holds an element while a write is next in that lane of the Gate
	work       *turn.Share
}

// Quota is a limit on the memory of clients. Quotas and accounts are safe for concurrent use.
type Quota struct {
	limit          int64
	maxConnections int
	turns          turn.Shares[Identity]

	reserved atomic.Int64 // by all accounts; written under the lock
	events   atomic.Int64
	planned  atomic.Int64  // reserved, but not allocated yet
	stalled  atomic.Uint64 // connections that were closed for lack of progress
	dropped  atomic.Uint64 // connections that were refused or displaced

	mu struct {
		sync.Mutex
		shares      map[Identity]*share
		connections int
		opened      uint64
		heap        heap
	}
}

// New creates a quota with limits in bytes and in connections.
func New(limit int64, maxConnections int) *Quota {
	q := &Quota{limit: limit, maxConnections: maxConnections}
	q.mu.shares = map[Identity]*share{}
	return q
}

// Limit returns the limit in bytes.
func (q *Quota) Limit() int64 { return q.limit }

// Used returns how many bytes are charged.
func (q *Quota) Used() int64 { return q.reserved.Load() + q.events.Load() }

// MaxResponseBytes returns the most memory that one response may take.
func (q *Quota) MaxResponseBytes() int64 { return q.limit / 10 * 9 }

// MaxEventBytes returns the most memory that queued events may take.
func (q *Quota) MaxEventBytes() int64 { return q.limit / 4 }

// ChargeEvents adds to the memory of queued events; bytes is negative when events leave the queues.
func (q *Quota) ChargeEvents(bytes int64) { q.events.Add(bytes) }

// RoomForEvents reports whether more events may be queued. A few always may, so that no identity can stop all watchers.
func (q *Quota) RoomForEvents() bool {
	return q.events.Load() <= q.limit/spareQuiet || q.limit-q.Used() >= q.limit/spareResponse
}

// Open creates the account of a connection, which must be closed when the connection ends. disconnect closes the
// connection if it is displaced or stalls; with nil it is never displaced. The error is ErrFull.
func (q *Quota) Open(id Identity, disconnect func()) (*Account, error) {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.mu.opened++
	q.mu.connections++
	a := &Account{quota: q, number: q.mu.opened, opened: time.Now(), disconnect: disconnect}
	a.joinLocked(id)

	hasPlace := q.mu.connections <= q.maxConnections || a.displaceLocked(byConnections, 0)
	if !hasPlace || !a.takeLocked(ConnectionBytes, spareQuiet, true) {
		a.closeLocked()
		q.dropped.Add(1)
		return nil, ErrFull
	}
	return a, nil
}

// measure is what identities compete for.
type measure struct {
	ofShare   func(*share) int64
	ofAccount func(*Account) int64
}

var (
	byMemory = measure{
		ofShare:   func(s *share) int64 { return s.used },
		ofAccount: func(a *Account) int64 { return a.used },
	}
	byConnections = measure{
		ofShare:   func(s *share) int64 { return int64(len(s.accounts)) },
		ofAccount: func(*Account) int64 { return 1 },
	}
)

// displaceLocked closes a connection in favor of a, which wants more of a measure. It reports whether there is one that
// the rules of the package allow it to close.
func (a *Account) displaceLocked(m measure, more int64) bool {
	own := a.share.Load()
	loser := a.quota.largestShareLocked(m)
	if loser.Rank.weigh(m.ofShare(loser)) <= own.Rank.weigh(m.ofShare(own)+more) {
		loser = own
	}

	mayBeAdministrator := own.Rank != RankUser && a.used+more <= quietBytes
	if loser == own && !mayBeAdministrator {
		return false
	}

	return a.quota.dropLocked(loser.largestAccount(m, a))
}

// largestShareLocked returns the share that holds the most for its rank; nil if there is no connection.
func (q *Quota) largestShareLocked(m measure) (largest *share) {
	for _, s := range q.mu.shares {
		if largest == nil || s.Rank.weigh(m.ofShare(s)) > largest.Rank.weigh(m.ofShare(largest)) {
			largest = s
		}
	}
	return largest
}

// dropLocked closes the connection of an account, and reports whether there is one.
func (q *Quota) dropLocked(victim *Account) bool {
	if victim == nil {
		return false
	}

	victim.closeLocked()
	q.dropped.Add(1)
	go victim.cutOff() // it may take locks that the caller holds
	return true
}

// largestAccount returns the largest account that can be displaced, and of equal ones the oldest; nil if there is none.
func (s *share) largestAccount(m measure, except *Account) (largest *Account) {
	precedes := func(a, b *Account) bool {
		if m.ofAccount(a) != m.ofAccount(b) {
			return m.ofAccount(a) > m.ofAccount(b)
		}
		return a.number < b.number
	}

	for a := range s.accounts {
		if a == except || a.disconnect == nil {
			continue
		}
		if largest == nil || precedes(a, largest) {
			largest = a
		}
	}
	return largest
}
