package listen

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	testSlots       = 40
	testBufferBytes = 1 << 20
)

func testBuffers(charge func(excess int64)) *Buffers {
	return &Buffers{SendBytes: testBufferBytes, ReceiveBytes: testBufferBytes, Charge: charge}
}

func socketOf(server net.Conn) *net.TCPConn { return server.(*conn).Conn.(*budgetedConn).sender.socket }

// fillSendBuffers opens a port whose clients do not read, and writes to each until that blocks. One slot stays free.
func fillSendBuffers(t *testing.T) (l *Listener, clients, servers []net.Conn) {
	t.Helper()
	l = open(t, Options{MaxConnections: testSlots, Buffers: testBuffers(func(int64) {})})
	for range testSlots - 1 {
		client, server := connect(t, l)
		clients = append(clients, client)
		servers = append(servers, server)
	}

	data := make([]byte, 16<<20)
	var writes errgroup.Group
	for _, server := range servers {
		writes.Go(func() error {
			if err := server.SetWriteDeadline(time.Now().Add(300 * time.Millisecond)); err != nil {
				return err
			}
			if _, err := server.Write(data); !errors.Is(err, os.ErrDeadlineExceeded) {
				return errors.Join(errors.New("the write has not timed out"), err)
			}
			return server.SetWriteDeadline(time.Time{})
		})
	}
	if err := writes.Wait(); err != nil {
		t.Fatal(err)
	}
	return l, clients, servers
}

func TestSendBuffersStayWithinTheBudget(t *testing.T) {
	_, _, servers := fillSendBuffers(t)

	held := 0
	for _, server := range servers {
		send, _ := bufferBytes(socketOf(server))
		held += send
	}
	if held == 0 || held > testBufferBytes {
		t.Errorf("the send buffers hold %d bytes, want 1 to %d", held, testBufferBytes)
	}
}

// TestReaderIsServedBesideFullBuffers: the clients that do not read cannot block a client that does.
func TestReaderIsServedBesideFullBuffers(t *testing.T) {
	l, _, _ := fillSendBuffers(t)
	client, server := connect(t, l)
	if err := client.SetReadDeadline(time.Now().Add(testTimeout)); err != nil {
		t.Fatal(err)
	}

	sent := make([]byte, 2*testBufferBytes)
	rand.Read(sent)
	var write errgroup.Group
	write.Go(func() error {
		_, err := server.Write(sent)
		return err
	})

	received := make([]byte, len(sent))
	if _, err := io.ReadFull(client, received); err != nil {
		t.Fatal(err)
	}
	if err := write.Wait(); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(received, sent) {
		t.Error("the client has received other data than was sent")
	}
}

// TestOnlyALivingClientExceedsItsShare: with only its share, a client with a long round trip would wait seconds for a
// list, and for the lease renewals behind that list.
func TestOnlyALivingClientExceedsItsShare(t *testing.T) {
	l := open(t, Options{MaxConnections: testSlots, Buffers: testBuffers(func(int64) {})})
	client, server := connect(t, l)
	budget := l.budgets.send
	budget.mu.nextMeasurement = time.Now().Add(time.Hour)
	await := func(what string, admits func(bytes int) bool, step func()) {
		for deadline := time.Now().Add(testTimeout); time.Now().Before(deadline); step() {
			budget.assumed.Store(budget.commonLimit)
			if admits(server.(*conn).Conn.(*budgetedConn).sender.admit(maxWriteBytes)) {
				return
			}
		}
		t.Fatalf("the budget does not admit %s", what)
	}

	withinShare := func(bytes int) bool { return bytes <= budget.shareBytes }
	beyondShare := func(bytes int) bool { return bytes > budget.shareBytes }
	await("only the share of a silent client", withinShare, runtime.Gosched)
	await("more for a client that acknowledges", beyondShare, func() {
		sendByte(t, server, client)
		sendByte(t, client, server) // carries the acknowledgement
	})
}

// TestCloseDropsOnlyAnInterruptedWrite: while memory is short, a closed socket keeps only complete data.
func TestCloseDropsOnlyAnInterruptedWrite(t *testing.T) {
	l, clients, servers := fillSendBuffers(t)
	l.budgets.send.mu.nextMeasurement = time.Now().Add(time.Hour)
	l.budgets.send.assumed.Store(testBufferBytes)

	var write errgroup.Group
	write.Go(func() error {
		_, err := servers[0].Write(make([]byte, 16<<20))
		return err
	})
	for c := servers[0].(*conn).Conn.(*budgetedConn); !c.sender.writing.Load(); {
		runtime.Gosched()
	}
	if err := errors.Join(servers[0].Close(), servers[1].Close()); err != nil {
		t.Fatal(err)
	}

	if err := write.Wait(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("the interrupted write returns %v, want %v", err, net.ErrClosed)
	}
	if _, err := io.Copy(io.Discard, clients[0]); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("reading the interrupted write ends with %v, want a reset", err)
	}
	if _, err := io.Copy(io.Discard, clients[1]); err != nil {
		t.Errorf("reading the finished write ends with %v, want no error", err)
	}
}
