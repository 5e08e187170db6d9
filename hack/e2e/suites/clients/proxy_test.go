package clients

import (
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// proxy forwards TCP connections.
type proxy struct {
	listener net.Listener
	target   atomic.Pointer[string] // the address for new connections
	slow     atomic.Bool            // limits each connection to slowBytesPerSecond
	cut      atomic.Bool            // closes each connection instead of forwarding its data
}

// startProxy returns a proxy that listens until the test ends.
func startProxy(t *testing.T, address, target string) *proxy {
	listener, err := net.Listen("tcp", address)
	must(t, err)
	t.Cleanup(func() { _ = listener.Close() })

	p := &proxy{listener: listener}
	p.target.Store(&target)
	go p.forwardConnections()
	return p
}

// proxyPeers restarts the members with a proxy before each peer port.
func (g *group) proxyPeers() map[*member]*proxy {
	g.kill(g.members...)

	proxies := map[*member]*proxy{}
	for _, m := range g.members {
		hidden := strings.Replace(m.Peer, "127.0.0.1", "127.0.0.2", 1)
		m.Command = append(m.Command,
			"--listen-peer-urls=http://"+hidden, "--initial-advertise-peer-urls=http://"+m.Peer)
		proxies[m] = startProxy(g.t, m.Peer, hidden)
	}

	g.start(g.members...)
	g.identify()
	g.lead(g.members[0])
	return proxies
}

func (p *proxy) forwardConnections() {
	for {
		in, err := p.listener.Accept()
		if err != nil {
			return
		}

		out, err := net.Dial("tcp", *p.target.Load())
		if err != nil {
			_ = in.Close()
			continue
		}
		go p.forwardBytes(in, out)
		go p.forwardBytes(out, in)
	}
}

func (p *proxy) forwardBytes(from, to net.Conn) {
	defer to.Close()

	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer)
		if err != nil || p.cut.Load() {
			return
		}
		if p.slow.Load() {
			<-time.After(time.Duration(n) * time.Second / slowBytesPerSecond)
		}
		if _, err := to.Write(buffer[:n]); err != nil {
			return
		}
	}
}
