package sim

import (
	"errors"
	"fmt"
	"strings"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/store/command"
)

// Operation is one client request, as the client observed it. The linearizability check runs on these records. Times
// are virtual.
type Operation struct {
	Client       int
	Key          string
	Kind         Kind
	Value        string // the value written or read
	Expected     string // for Swap: the expected value
	Swapped      bool   // for Swap: whether the key held the expected value
	Call, Return int64
	// Unknown is set if the client received no reply, or a reply with an unknown outcome. The operation may have
	// happened, or may still happen.
	Unknown bool
}

// Kind is the type of an Operation. Swap is a compare-and-swap.
type Kind uint8

// The kinds of operations.
const (
	Put Kind = iota
	Get
	Swap
)

// String returns the name of the kind.
func (k Kind) String() string { return [...]string{"put", "get", "swap"}[k] }

// client is a simulated client that sends one request at a time, each to a random member. It uses two kinds of keys.
// All clients read and write the "shared-" keys. Each "own-" key is written only once, which lets the final checks
// verify that no write was lost or applied twice.
type client struct {
	w         *World
	id        int
	pending   *Operation
	member    *host
	history   []Operation
	lastRead  map[string]string // the value last read from each key, used for compare-and-swap
	requestID int               // identifies the current request, so that late replies are ignored
	retry     *Operation        // a request with an unknown outcome that will be retried
	ownKeys   []string          // the "own-" keys whose writes were acknowledged
	lastWrite ackedWrite
}

// ackedWrite is the last write that a member acknowledged to a client. That member's own store must contain the write.
type ackedWrite struct {
	member     *host
	runID      int
	key, value string
}

// addClient starts a client, which sends its first request within a second.
func (w *World) addClient(id int) *client {
	c := &client{w: w, id: id, lastRead: map[string]string{}}
	w.after(w.between(0, second), c.sendRequest)
	return c
}

// sharedKeys is the number of keys that all clients write. The clients switch to new keys after keyLifetime, because
// the cost of the linearizability check grows steeply with the number of unknown outcomes on one key.
const (
	sharedKeys  = 3
	keyLifetime = 10 * second
)

// sendRequest sends the next request to a random running member.
func (c *client) sendRequest() {
	// Clients stop at the end of the chaos phase.
	if c.w.noFaults {
		return
	}

	up := c.w.runningHosts()
	if len(up) == 0 {
		c.w.after(500*millisecond, c.sendRequest)
		return
	}

	c.member = pick(c.w, up)
	if c.member.diverged {
		c.w.count("request rejected: state differs")
		c.scheduleNext()
		return
	}

	op := c.chooseRequest()
	c.pending = op
	requested := c.requestID
	c.w.after(c.w.between(5*second, 20*second), func() { c.timeOut(requested) })

	switch op.Kind {
	case Put:
		c.propose(command.Txn{Success: put(op.Key, op.Value)})
	case Swap:
		c.propose(swap(op.Key, op.Expected, op.Value))
	default:
		c.read()
	}
}

// chooseRequest chooses the next request. It sometimes retries a request with an unknown outcome. The retry is
// idempotent, because no other request writes the same value.
func (c *client) chooseRequest() *Operation {
	w := c.w
	if retry := c.retry; retry != nil {
		c.retry = nil
		w.count("request repeated")
		w.checker.repeated[retry.Key] = true
		return &Operation{
			Client:   c.id,
			Key:      retry.Key,
			Kind:     retry.Kind,
			Value:    retry.Value,
			Expected: retry.Expected,
			Call:     w.now,
		}
	}

	key := fmt.Sprintf("shared-%d-%d", w.now/keyLifetime, w.rng.IntN(sharedKeys))
	op := &Operation{Client: c.id, Key: key, Value: fmt.Sprintf("%d.%d", c.id, c.requestID), Call: w.now}
	switch w.rng.IntN(6) {
	case 0:
		op.Key = "own-" + op.Value // written only once, so every member must have it at the end
	case 1: // a put of the shared key
	case 2:
		op.Kind, op.Expected = Swap, c.lastRead[key]
	case 3:
		op.Kind, op.Value = Get, ""
		if len(c.ownKeys) > 0 {
			op.Key = pick(w, c.ownKeys)
		}
	default:
		op.Kind, op.Value = Get, ""
	}

	return op
}

// timeOut gives up on the given request, if it is still pending.
func (c *client) timeOut(requested int) {
	if c.requestID == requested {
		c.w.count("client gave up")
		c.unknown()
	}
}

// swap returns a transaction that writes value if the key holds the expected value. An empty expected value means that
// the key must not exist.
func swap(key, expected, value string) command.Txn {
	is := command.Compare{Key: []byte(key), Target: command.CompareValue, Value: []byte(expected)}
	if expected == "" {
		is = command.Compare{Key: []byte(key), Target: command.CompareVersion}
	}
	return command.Txn{Compares: []command.Compare{is}, Success: put(key, value)}
}

// put returns the operations of a transaction that writes one key.
func put(key, value string) []command.Op {
	return []command.Op{{Put: &command.PutRequest{Key: []byte(key), Value: []byte(value)}}}
}

// propose sends the pending write, and records it as answered, unknown or rejected.
func (c *client) propose(txn command.Txn) {
	p, err := c.member.propose(command.Command{Txn: txn})
	if err != nil {
		c.rejected()
		return
	}
	awaitAnswer(c, p.Done(), func(o replica.Outcome) {
		if errors.Is(o.Err, outcome.ErrNoSpace) { // count this even if the outcome is unknown
			c.w.count("write rejected: no space")
		}
		switch {
		case o.Err == nil:
			c.pending.Swapped = o.Result.Succeeded
			if c.pending.Swapped && c.pending.Kind == Swap {
				c.w.count("compare-and-swap")
			}
			if o.Result.Succeeded && !c.member.alteration.active && !c.member.diverged {
				write := timedWrite{revision: o.Result.Revision, sent: c.pending.Call, acked: c.w.now}
				c.w.clocks.writes = append(c.w.clocks.writes, write)
			}
			c.answered()
		case errors.Is(o.Err, outcome.ErrUnknown) || errors.Is(o.Err, outcome.ErrStopped):
			c.unknown()
		default:
			c.rejected()
		}
	})
}

// read performs the pending linearizable read. A read that fails is not recorded.
func (c *client) read() {
	rules := c.w.checker.rules
	read := rules.ReadBegan()
	awaitAnswer(c, c.member.barrier(), func(err error) {
		if err != nil {
			c.scheduleNext()
			return
		}

		rules.ReadGranted(c.member.id, read, raft.Index(c.member.checked.applied))
		value, ok := c.member.readLocal(c.pending.Key)
		if !ok {
			c.scheduleNext() // the member has stopped
			return
		}

		c.w.count("linearizable read")
		c.pending.Value = value
		c.lastRead[c.pending.Key] = value
		c.answered()
	})
}

// awaitAnswer calls f with the reply to the pending request, unless the client has timed out by then. If the member's
// process has exited in the meantime, the outcome is recorded as unknown instead.
func awaitAnswer[T any](c *client, answer <-chan T, f func(T)) {
	requested, runID := c.requestID, c.member.runID
	await(c.w, answer, func(x T) {
		switch {
		// If the client has moved on to another request, the reply is dropped.
		case c.requestID != requested:
		case c.member.runID != runID:
			c.unknown()
		default:
			f(x)
		}
	})
}

// answered records a request with a known outcome, and continues with the next request. It sometimes also checks a
// serializable read on the same member.
func (c *client) answered() {
	op := c.pending
	if (c.member.alteration.active || c.member.diverged) && op.Kind != Put {
		c.unknown() // reads from an altered store are not checked
		return
	}

	op.Return = c.w.now
	if op.Kind == Put && strings.HasPrefix(op.Key, "own-") {
		c.w.checker.acked[op.Key] = op.Value
		c.ownKeys = append(c.ownKeys, op.Key)
		c.lastWrite = ackedWrite{member: c.member, runID: c.member.runID, key: op.Key, value: op.Value}
	}

	c.history = append(c.history, *op)
	c.scheduleNext()
	c.readSerializable(op.Key)
}

// rejected records a write that certainly has no effect, and continues with the next request.
func (c *client) rejected() {
	if key := c.pending.Key; strings.HasPrefix(key, "own-") && !c.w.checker.repeated[key] {
		c.w.checker.rejected = append(c.w.checker.rejected, key)
	}
	c.scheduleNext()
}

// unknown records the pending request as having an unknown outcome, and continues with the next request.
func (c *client) unknown() {
	c.recordUnknown()
	c.scheduleNext()
}

// recordUnknown records a write that may take effect at any time until the end of the run, and sometimes decides to
// retry it. Unanswered reads are not recorded.
func (c *client) recordUnknown() {
	if op := c.pending; op.Kind != Get {
		op.Unknown = true
		c.history = append(c.history, *op)
		if strings.HasPrefix(op.Key, "own-") {
			c.w.checker.unanswered = append(c.w.checker.unanswered, op.Key)
		}
		if c.w.rng.IntN(3) == 0 {
			c.retry = op
		}
	}
}

// scheduleNext ends the request and schedules the next one.
func (c *client) scheduleNext() {
	c.pending = nil
	c.requestID++
	c.w.after(c.w.between(0, 100*millisecond), c.sendRequest)
}
