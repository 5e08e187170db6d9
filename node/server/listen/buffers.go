package listen

import (
	"maps"
	"net"
	"slices"
	"sync"
	"time"
)

// remeasureAfter is the pause between two measurements of buffers that are short of memory.
const remeasureAfter = 50 * time.Millisecond

// Buffers limits the memory that the kernel holds for all TCP connections of a port together.
type Buffers struct {
	// SendBytes limits the data that clients have not acknowledged; see sendBudget.
	SendBytes int64
	// ReceiveBytes limits the data that the member has not read, except at the start of a burst; see receiveBudget.
	ReceiveBytes int64
	// Charge is called with the memory by which the receive buffers exceed ReceiveBytes, whenever that changes.
	Charge func(excess int64)
}

// budgets enforces Buffers.
type budgets struct {
	send    *sendBudget
	receive *receiveBudget
	mu      struct {
		sync.Mutex
		sockets map[*net.TCPConn]struct{}
	}
}

func newBudgets(limits Buffers, slots int) *budgets {
	b := &budgets{}
	b.mu.sockets = map[*net.TCPConn]struct{}{}
	b.send = newSendBudget(limits.SendBytes, slots, func() int64 {
		send, _ := b.measure()
		return send
	})
	b.receive = &receiveBudget{bytes: limits.ReceiveBytes, charge: limits.Charge, measure: func() int64 {
		_, receive := b.measure()
		return receive
	}}
	return b
}

// measure returns the memory in the buffers of all open sockets.
func (b *budgets) measure() (send, receive int64) {
	b.mu.Lock()
	sockets := slices.Collect(maps.Keys(b.mu.sockets))
	b.mu.Unlock()

	for _, socket := range sockets {
		s, r := bufferBytes(socket)
		send += int64(s)
		receive += int64(r)
	}
	return send, receive
}

// add returns a connection that uses the socket within the budgets.
func (b *budgets) add(socket *net.TCPConn) net.Conn {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.sockets[socket] = struct{}{}

	return &budgetedConn{
		Conn:     socket,
		budgets:  b,
		sender:   sender{socket: socket, budget: b.send},
		receiver: receiver{socket: socket, budget: b.receive},
	}
}

// budgetedConn is a connection that keeps to its port's budgets. It allows one Read and one Write at a time.
type budgetedConn struct {
	net.Conn
	budgets  *budgets
	sender   sender
	receiver receiver
}

// NetConn returns the underlying connection, like tls.Conn.NetConn.
func (c *budgetedConn) NetConn() net.Conn { return c.Conn }

func (c *budgetedConn) Read(b []byte) (int, error)  { return c.receiver.read(b) }
func (c *budgetedConn) Write(b []byte) (int, error) { return c.sender.write(b) }

func (c *budgetedConn) Close() error {
	c.budgets.mu.Lock()
	delete(c.budgets.mu.sockets, c.sender.socket)
	c.budgets.mu.Unlock()

	c.sender.prepareClose()
	return c.Conn.Close()
}
