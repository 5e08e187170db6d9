package clientport

import (
	"context"
	"errors"
	"net"
	"slices"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"raftsman.dev/node/replication/handover"
	"raftsman.dev/node/replication/wait"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/server/gate"
)

// This file applies the states of package gate to connections. grpc-go sends GOAWAY only when a server stops, or when a
// connection reaches its maximum age. So each stay in Serving or CutOff has a gRPC server of its own.

const (
	// cutOffConnectionAge is how long a client stays connected to a member that is cut off. A load balancer may send it
	// back until its next check of the member, and the client then loses this much more time.
	cutOffConnectionAge = 4 * time.Second
	// maxServersWithWorkers bounds the memory of idle stream workers. One open watch keeps the server of an earlier
	// state alive, so a member that is often unhealthy can have many servers.
	maxServersWithWorkers = 4
	// acceptPause follows a temporary failure to accept a connection, such as a lack of file descriptors.
	acceptPause = 100 * time.Millisecond
)

// enter is gate.Config.Enter.
func (p *Port) enter(state gate.State) {
	p.mu.Lock()
	defer p.mu.Unlock()

	select {
	case <-p.httpKeepAlives: // the value of the previous state is outdated
	default:
	}
	p.httpKeepAlives <- state == gate.Serving

	if p.mu.listener != nil {
		_ = p.mu.listener.Close() // never fails
		p.mu.listener = nil
	}
	if !state.AcceptsConnections() || p.accepting.Err() != nil {
		return
	}

	listener := handover.NewListener(p.accepting, p.cfg.Listener.Addr())
	server := p.newClientServer(state)
	p.mu.listener = listener

	p.clientServers.Add(1)
	p.connected.Go(func() {
		defer p.clientServers.Add(-1)
		defer context.AfterFunc(p.running, server.Stop)()
		_ = server.Serve(listener) // it ends with the listener, and leaves its connections open
		server.GracefulStop()
	})

	if state == gate.Serving {
		// This is etcd's message. Test frameworks wait for its exact text.
		p.announce.Do(func() { p.cfg.Log.Info("ready to serve client requests") })
	}
}

// switchHTTPKeepAlives is HTTP's form of GOAWAY. New connections are always accepted, because probes use them. It has
// its own goroutine, because closing an idle TLS connection can block for seconds.
func (p *Port) switchHTTPKeepAlives() {
	for {
		select {
		case enabled := <-p.httpKeepAlives:
			p.http.SetKeepAlivesEnabled(enabled)
		case <-p.accepting.Done():
			return
		}
	}
}

// newClientServer returns a server for the gRPC connections that are accepted in a state.
func (p *Port) newClientServer(state gate.State) *grpclimit.Server {
	parameters := keepalive.ServerParameters{Time: p.cfg.Keepalive.Interval, Timeout: p.cfg.Keepalive.Timeout}
	if state == gate.CutOff {
		parameters.MaxConnectionAge = cutOffConnectionAge // running calls may still take any time
	}

	var workers uint32
	if p.clientServers.Load() < maxServersWithWorkers {
		workers = streamWorkers
	}

	return p.template.newServer(
		grpc.NumStreamWorkers(workers),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: p.cfg.Keepalive.MinTime}),
		grpc.KeepaliveParams(parameters),
	)
}

// acceptClients passes on the gRPC connections of a listener, until it is closed or fails.
func (p *Port) acceptClients(l net.Listener) error {
	for {
		conn, err := l.Accept()
		if errno, ok := errors.AsType[syscall.Errno](err); ok && errno.Temporary() {
			_ = wait.Sleep(p.accepting, acceptPause)
			continue
		}
		if err != nil {
			return err
		}

		p.serving.Go(func() {
			if held, ok := p.hold(conn); !ok || !p.handOver(held) {
				_ = conn.Close() // it was never served
			}
		})
	}
}

// handOver gives a connection to the server of the present state. It returns false if there is none.
func (p *Port) handOver(conn net.Conn) bool {
	p.mu.Lock()
	listener := p.mu.listener
	p.mu.Unlock()

	return listener != nil && listener.Deliver(conn)
}

// serverTemplate creates gRPC servers that share their options and their services.
type serverTemplate struct {
	limits   grpclimit.Config
	options  []grpc.ServerOption
	services map[*grpc.ServiceDesc]any
}

// RegisterService implements grpc.ServiceRegistrar.
func (t serverTemplate) RegisterService(service *grpc.ServiceDesc, implementation any) {
	t.services[service] = implementation
}

func (t serverTemplate) newServer(more ...grpc.ServerOption) *grpclimit.Server {
	server := grpclimit.NewServer(t.limits, slices.Concat(t.options, more)...)
	for service, implementation := range t.services {
		server.RegisterService(service, implementation)
	}
	return server
}
