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
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/server/gate"
	"raftsman.dev/node/wait"
)

// This file applies the states of package gate to client connections. The port accepts gRPC connections in Serving, and
// in CutOff, where the member is unhealthy but knows of no better member. When such a state ends, the member must send
// an HTTP/2 GOAWAY frame, which makes the clients reconnect.
//
// grpc-go sends GOAWAY only when a server stops or a connection reaches its maximum age. The port therefore creates a
// new gRPC server each time it enters Serving or CutOff, and stops that server gracefully when the state ends.

const (
	// cutOffConnectionAge is how long a client may stay connected to a member that is cut off. It is short because a
	// load balancer may route the client back to this member until its next health check, which costs the client this
	// much time again.
	cutOffConnectionAge = 4 * time.Second
	// maxServersWithWorkers bounds the memory of idle stream workers. A single open watch keeps the server from an
	// earlier state alive, so a member that is often unhealthy can accumulate many servers.
	maxServersWithWorkers = 4
	// acceptPause is the pause after a temporary failure to accept a connection, such as running out of file
	// descriptors.
	acceptPause = 100 * time.Millisecond
)

// enter is called by the gate before each new state. It stops the current gRPC server gracefully, and starts a new
// server if the state accepts connections.
func (p *Port) enter(state gate.State) {
	p.mu.Lock()
	defer p.mu.Unlock()

	select {
	case <-p.httpKeepAlives: // drop the previous state's value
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
		_ = server.Serve(listener) // returns when the listener is closed, and leaves the connections open
		server.GracefulStop()
	})

	if state == gate.Serving {
		// Test frameworks wait for the exact text of etcd's log. Most use this message, but Testcontainers for Node
		// uses "status":"SERVING".
		p.announce.Do(func() { p.cfg.Log.Info("ready to serve client requests", "status", "SERVING") })
	}
}

// switchHTTPKeepAlives turns HTTP keep-alives off while the member is not serving, which is HTTP's equivalent of
// GOAWAY. New HTTP connections are always accepted, because probes need them. It runs on its own goroutine, because
// closing an idle TLS connection can block for seconds.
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

// newClientServer returns a server for the gRPC connections that are accepted in the given state.
func (p *Port) newClientServer(state gate.State) *grpclimit.Server {
	parameters := keepalive.ServerParameters{Time: p.cfg.Keepalive.Interval, Timeout: p.cfg.Keepalive.Timeout}
	if state == gate.CutOff {
		parameters.MaxConnectionAge = cutOffConnectionAge // running calls may still continue indefinitely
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

// acceptClients accepts gRPC connections from l and hands them to the current server, until l is closed or fails.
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
				_ = conn.Close() // nothing was served on it, so the error does not matter
			}
		})
	}
}

// handOver passes a connection to the current state's server. It returns false if there is no such server.
func (p *Port) handOver(conn net.Conn) bool {
	p.mu.Lock()
	listener := p.mu.listener
	p.mu.Unlock()

	return listener != nil && listener.Deliver(conn)
}

// serverTemplate creates gRPC servers that all have the same options and services.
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
