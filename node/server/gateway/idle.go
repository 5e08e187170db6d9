package gateway

import (
	"net"
	"net/http"
	"sync"
	"time"
)

// idleCloser closes connections that have had no request for some time.
//
// It replaces http.Server.IdleTimeout. If an HTTP/2 connection ends during a request, net/http of Go 1.26 first stops
// the idle timer, and then starts it again when it closes the last stream. The timer keeps all buffers of the
// connection until it fires. They count against no limit, so a client that reconnects could exhaust the memory.
type idleCloser struct {
	timeout time.Duration // 0 for none
	timers  sync.Map      // a *time.Timer for each idle net.Conn
}

// setState is an http.Server.ConnState. The last state of a connection is never StateIdle, so no timer outlives it.
func (i *idleCloser) setState(c net.Conn, state http.ConnState) {
	if timer, ok := i.timers.LoadAndDelete(c); ok {
		timer.(*time.Timer).Stop()
	}

	if state == http.StateIdle && i.timeout > 0 {
		i.timers.Store(c, time.AfterFunc(i.timeout, func() { _ = c.Close() }))
	}
}
