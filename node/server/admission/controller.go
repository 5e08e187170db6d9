package admission

import (
	"container/list"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/logging"
	"raftsman.dev/node/metrics"
	"raftsman.dev/node/server/admission/fair"
)

// ConnectionBytes is the memory that is charged for each connection. It covers goroutines, buffers and TLS state.
const ConnectionBytes = 40 << 10

// MaxConnections returns the connection limit for the given amount of request memory. The limit leaves two fifths of
// the memory for requests.
func MaxConnections(memoryBytes int64) int { return int(memoryBytes / 5 * 3 / ConnectionBytes) }

// Config holds the limits of a Controller.
type Config struct {
	// MemoryBytes is the size of the request memory, which holds connections, requests, responses, watchers and queued
	// watch events. SetLimit can reduce it.
	MemoryBytes int64
	// WriteBytes limits the total size of the writes that have been proposed but not yet applied. The last admitted
	// write may exceed the limit.
	WriteBytes int64
	// WriteTimeout is how long a write may wait in the write queue.
	WriteTimeout time.Duration
	// Connections is the maximum number of client connections.
	Connections int
	Log         logr.Logger
}

// Controller holds a member's three admission queues, for memory, processors and writes, and the accounts of all client
// connections. A queue shares its resource fairly between users, and a ticket records how much of the resource one
// holder has taken. Controller and Account are safe for concurrent use.
type Controller struct {
	cfg        Config
	memory     *fair.Queue
	processors *fair.Queue
	writes     *fair.Queue
	// events accounts for the memory of queued watch events. applier accounts for the processor of the goroutine that
	// applies log entries to the store.
	events  *fair.Ticket
	applier *fair.Ticket

	reclaim   reclaimer
	logLimits map[string]*logging.Limit // rate limits, by log message
	stalled   atomic.Uint64             // number of streams that were ended for lack of progress
	dropped   atomic.Uint64             // number of connections that were rejected or evicted

	// mu guards the set of users and their connections. A request that fits into the memory does not take this lock.
	// Lock order: mu before the lock of any queue.
	mu struct {
		sync.Mutex
		users       map[fair.User]*user
		connections int
		// maxConnections is Config.Connections, or less after SetLimit.
		maxConnections int
	}
}

// user is the state of a user who has at least one connection.
type user struct {
	fair.User
	messages fair.User    // separate share for encoding and decoding; see Account.MessageSlot
	accounts list.List    // of *Account, oldest first; guarded by the controller's lock
	waiting  atomic.Int64 // bytes held by requests that are waiting for response memory
	watching atomic.Int64 // bytes held by watchers
}

// New creates a controller.
func New(cfg Config) *Controller {
	c := &Controller{
		cfg:        cfg,
		memory:     fair.New("memory", cfg.MemoryBytes, "bytes"),
		processors: fair.New("processors", processorSlots(), "slots"),
		writes:     fair.New("writes", cfg.WriteBytes, "bytes"),
		logLimits: map[string]*logging.Limit{
			rejectedMessage: logging.NewLimit(),
			endedMessage:    logging.NewLimit(),
			droppedMessage:  logging.NewLimit(),
		},
	}
	c.events = c.memory.Ticket(fair.User{Name: "queued events", Class: fair.Background})
	c.applier = c.processors.Ticket(fair.User{Name: "applier"})
	c.mu.users = map[fair.User]*user{}
	c.mu.maxConnections = cfg.Connections
	return c
}

func processorSlots() int64 { return int64(max(runtime.GOMAXPROCS(0), 2)) }

// UpdateProcessors resizes the processor queue to the current number of processors. Call it periodically, because Go
// changes that number when the container's CPU limit changes, as it does if a Pod is resized in place.
func (c *Controller) UpdateProcessors() { c.processors.SetCapacity(processorSlots()) }

// Limit returns the current size of the request memory in bytes.
func (c *Controller) Limit() int64 { return c.memory.Capacity() }

// FullLimit returns the size of the request memory while SetLimit has not reduced it.
func (c *Controller) FullLimit() int64 { return c.cfg.MemoryBytes }

// SetLimit resizes the request memory to at most FullLimit, and with it the limits on responses and connections. Call
// it periodically, because the result also depends on the open connections.
//
// Those connections stay open even if there are too many for the new size. They then keep their memory, and an eighth
// of FullLimit remains for their requests. Otherwise idle connections could leave no memory for any request, not even
// for one that revokes a lease.
func (c *Controller) SetLimit(bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	full := c.FullLimit()
	c.mu.maxConnections = c.cfg.Connections
	if bytes < full {
		c.mu.maxConnections = min(c.cfg.Connections, MaxConnections(bytes))
	}

	forOpenConnections := int64(c.mu.connections)*ConnectionBytes + full/8
	c.memory.SetCapacity(min(max(bytes, forOpenConnections), full))
}

// Used returns how many bytes of the request memory are in use.
func (c *Controller) Used() int64 { return c.memory.Used() }

// MaxResponseBytes returns the maximum memory for a single response.
func (c *Controller) MaxResponseBytes() int64 { return c.Limit() / 8 * 7 }

// MaxEventBytes returns the maximum memory for queued watch events.
func (c *Controller) MaxEventBytes() int64 { return c.Limit() / 4 }

// ChargeEvents adds bytes to the memory that is charged for queued watch events. The argument is negative when events
// leave the queues.
func (c *Controller) ChargeEvents(bytes int64) { c.events.Add(bytes) }

// RoomForEvents reports whether more watch events may be queued. That is the case while at least 1/16 of the request
// memory is free (headroomResponse). In addition, events may always take 1/64 of it (headroomSmall), so that a user who
// fills the memory cannot stop all watchers.
func (c *Controller) RoomForEvents() bool {
	return c.events.Held() <= c.Limit()/headroomSmall || c.Limit()-c.Used() >= c.Limit()/headroomResponse
}

// Open creates the account for a new connection. The caller must close the account when the connection ends. The
// controller calls disconnect to evict the connection; if disconnect is nil, the connection is never evicted. The error
// matches ErrFull.
func (c *Controller) Open(owner fair.User, disconnect func()) (*Account, error) {
	a := &Account{
		controller: c,
		memory:     c.memory.Ticket(owner),
		opened:     time.Now(),
		disconnect: disconnect,
		login:      make(chan struct{}, 1),
	}

	c.mu.Lock()
	a.joinLocked(owner)
	err := c.limitConnectionsLocked(a)
	c.mu.Unlock()

	if err == nil {
		err = a.Reserve(ConnectionBytes)
	}
	if err != nil {
		a.Close()
		c.dropped.Add(1)
		return nil, err
	}
	return a, nil
}

// Log messages for the three ways in which the controller enforces a limit.
const (
	rejectedMessage = "refused a client because of a limit"
	endedMessage    = "ended a stream whose client does not read or send"
	droppedMessage  = "closed a connection in favor of another client"
)

// warn logs, with rate limiting, that a limit was enforced against the user.
func (c *Controller) warn(message string, u fair.User, limit error) {
	if omitted, allowed := c.logLimits[message].Allow(); allowed {
		logging.Warn(c.cfg.Log, message, "user", u.Name, "limit", limit.Error(), "omitted", omitted)
	}
}

// RegisterMetrics registers the queue and connection metrics.
func (c *Controller) RegisterMetrics(r *metrics.Registry) {
	fair.RegisterMetrics(r, c.memory, c.processors, c.writes)
	r.Gauge("raftsman_request_memory_bytes",
		"Memory of clients: their connections, requests, unsent responses, watchers and queued events.",
		func() float64 { return float64(c.Used()) })
	r.Gauge("raftsman_request_memory_limit_bytes",
		"Memory that clients may take. Beyond it, requests wait or are rejected. Leases and other data reduce it.",
		func() float64 { return float64(c.Limit()) })
	r.Counter("raftsman_stalled_streams_ended_total",
		"Streams that were ended because their client did not read or send, and their memory or disk space was needed.",
		c.stalled.Load)
	r.Counter("raftsman_client_connections_dropped_total",
		"Client connections that were refused for lack of memory, or closed in favor of another client.",
		c.dropped.Load)
}
