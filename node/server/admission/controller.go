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

// ConnectionBytes is charged for each connection: its goroutines, its buffers and the state of TLS.
const ConnectionBytes = 40 << 10

// MaxConnections returns how many connections the given request memory admits. They leave two fifths of it to their
// requests.
func MaxConnections(memoryBytes int64) int { return int(memoryBytes / 5 * 3 / ConnectionBytes) }

// Config holds the limits of a Controller.
type Config struct {
	// MemoryBytes is the request memory: connections, requests, responses, watchers and queued events.
	MemoryBytes int64
	// WriteBytes bounds the writes that are proposed and not applied yet. The last one may exceed it.
	WriteBytes int64
	// WriteTimeout is how long a write may wait before it is proposed.
	WriteTimeout time.Duration
	Connections  int
	Log          logr.Logger
}

// Controller holds the queues and the accounts of a member. Controllers and accounts are safe for concurrent use.
type Controller struct {
	cfg        Config
	memory     *fair.Queue
	processors *fair.Queue
	writes     *fair.Queue
	events     *fair.Ticket
	applier    *fair.Ticket

	reclaim   reclaimer
	logLimits map[string]*logging.Limit // by message
	stalled   atomic.Uint64             // streams that were ended for lack of progress
	dropped   atomic.Uint64             // connections that were refused or displaced

	// A request that finds room does not need this lock. It is taken before the lock of a queue.
	mu struct {
		sync.Mutex
		users       map[fair.User]*user
		connections int
	}
}

// user is a user that has connections.
type user struct {
	fair.User
	messages fair.User    // see Account.MessageSlot
	accounts list.List    // of *Account, the oldest first; under the controller's lock
	waiting  atomic.Int64 // bytes held by requests that wait for the memory of their responses
	watching atomic.Int64 // bytes held by watchers
}

// New creates a controller.
func New(cfg Config) *Controller {
	c := &Controller{
		cfg:        cfg,
		memory:     fair.New("memory", cfg.MemoryBytes, "bytes"),
		processors: fair.New("processors", int64(max(runtime.GOMAXPROCS(0), 2)), "slots"),
		writes:     fair.New("writes", cfg.WriteBytes, "bytes"),
		logLimits: map[string]*logging.Limit{
			refusedMessage: logging.NewLimit(),
			endedMessage:   logging.NewLimit(),
			droppedMessage: logging.NewLimit(),
		},
	}
	c.events = c.memory.Ticket(fair.User{Name: "queued events", Class: fair.Background})
	c.applier = c.processors.Ticket(fair.User{Name: "applier"})
	c.mu.users = map[fair.User]*user{}
	return c
}

// Limit returns the size of the request memory in bytes.
func (c *Controller) Limit() int64 { return c.memory.Capacity() }

// Used returns how many bytes are charged.
func (c *Controller) Used() int64 { return c.memory.Used() }

// MaxResponseBytes returns the most memory that one response may take.
func (c *Controller) MaxResponseBytes() int64 { return c.Limit() / 8 * 7 }

// MaxEventBytes returns the most memory that queued events may take.
func (c *Controller) MaxEventBytes() int64 { return c.Limit() / 4 }

// ChargeEvents adds to the memory of queued events; bytes is negative when events leave the queues.
func (c *Controller) ChargeEvents(bytes int64) { c.events.Add(bytes) }

// RoomForEvents reports whether more events may be queued. A few always may, so that no user can stop all watchers.
func (c *Controller) RoomForEvents() bool {
	return c.events.Held() <= c.Limit()/headroomSmall || c.Limit()-c.Used() >= c.Limit()/headroomResponse
}

// Open creates the account of a connection, which must be closed when the connection ends. disconnect closes the
// connection if it is displaced; with nil it is never displaced. The error matches ErrFull.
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

// What a limit can do to a user.
const (
	refusedMessage = "refused a client because of a limit"
	endedMessage   = "ended a stream whose client does not read or send"
	droppedMessage = "closed a connection in favor of another client"
)

// warn logs what a limit has done to a user.
func (c *Controller) warn(message string, u fair.User, limit error) {
	if omitted, allowed := c.logLimits[message].Allow(); allowed {
		logging.Warn(c.cfg.Log, message, "user", u.Name, "limit", limit.Error(), "omitted", omitted)
	}
}

// RegisterMetrics adds the metrics of the queues and the connections.
func (c *Controller) RegisterMetrics(r *metrics.Registry) {
	fair.RegisterMetrics(r, c.memory, c.processors, c.writes)
	r.Gauge("raftsman_request_memory_bytes",
		"Memory of clients: their connections, requests, unsent responses, watchers and queued events.",
		func() float64 { return float64(c.Used()) })
	r.Gauge("raftsman_request_memory_limit_bytes",
		"Memory that clients may take. Beyond it, requests wait or are rejected.",
		func() float64 { return float64(c.Limit()) })
	r.Counter("raftsman_stalled_streams_ended_total",
		"Streams that were ended because their client did not read or send, and their memory or disk space was needed.",
		c.stalled.Load)
	r.Counter("raftsman_client_connections_dropped_total",
		"Client connections that were refused for lack of memory, or closed in favor of another client.",
		c.dropped.Load)
}
