// Package clientport serves the client port. The port carries gRPC, and also HTTP for etcd's JSON gateway, probes and
// metrics. The package also serves the client requests that other members forward over the peer port, with the same
// checks and limits.
package clientport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"

	"raftsman.dev/node/metrics"
	"raftsman.dev/node/replication/handover"
	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/server/etcdapi"
	"raftsman.dev/node/server/etcdapi/forwarding"
	"raftsman.dev/node/server/gate"
	"raftsman.dev/node/server/gateway"
	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/server/listen"
)

// Settings of the gRPC server. Stream workers are reused goroutines, which spare requests the cost of growing a new
// stack. If no worker is free, a request gets its own goroutine. The flow-control windows are large enough for any
// request. Fixing their size disables gRPC's bandwidth estimation, which would send a ping every few requests.
const (
	streamWorkers = 128
	streamWindow  = 1 << 20
	connWindow    = 4 << 20
	// maxHeaderBytes limits the headers of a gRPC request. gRPC's default is 16 MiB.
	maxHeaderBytes = 64 << 10
	// minPingInterval is the minimum interval between pings from other members, and the default minimum for clients.
	minPingInterval = 5 * time.Second
	// handshakeTimeout is how long a client may take for the HTTP/2 handshake before it is disconnected, as in etcd.
	handshakeTimeout = 10 * time.Second
)

// Limits for HTTP requests on the client port.
const (
	// unreadTimeout is how long a client may leave a response unread.
	unreadTimeout = 20 * time.Second
	// bodyTimeout is how long a client may take to send a request.
	bodyTimeout = 20 * time.Second
	// httpDrainTimeout is how long HTTP requests may continue after the member has begun to stop. The gRPC server then
	// interrupts them.
	httpDrainTimeout = time.Second
	// jsonGrowth is how many times larger a request may be in JSON than in protobuf, because base64 encodes 3 bytes as
	// 4.
	jsonGrowth = 2
	// Limits for each HTTP/2 connection. Its frame buffer and receive window are not charged to the request memory, so
	// they are set far below their defaults of 1 MiB each.
	httpStreams    = 250
	httpFrameBytes = 16 << 10
	httpWindow     = 64 << 10
)

// Keepalive configures pings on gRPC connections, like etcd's --grpc-keepalive-* flags.
type Keepalive struct {
	// MinTime is the minimum interval between a client's pings. A client that pings more often is disconnected.
	MinTime time.Duration
	// Interval is how long a connection may be idle before the member pings the client. Timeout is how long the member
	// then waits for the reply.
	Interval, Timeout time.Duration
}

// Default sets the fields that are zero to etcd's defaults.
func (k *Keepalive) Default() {
	k.MinTime = cmp.Or(k.MinTime, minPingInterval)
	k.Interval = cmp.Or(k.Interval, 2*time.Hour)
	k.Timeout = cmp.Or(k.Timeout, 20*time.Second)
}

// Config configures a Port.
type Config struct {
	Listener net.Listener
	Backend  Backend
	Guard    *intercept.Guard
	// Name is the member's name.
	Name string
	// HTTPHandler serves HTTP requests that are not for the JSON gateway.
	HTTPHandler http.Handler
	Limits      etcdapi.Limits
	Admission   *admission.Controller
	Keepalive   Keepalive
	// CertificatesNameUsers makes a client's certificate identify its user; see intercept.Authorizer.
	CertificatesNameUsers bool
	// AdvertisedURLs are the URLs at which clients reach the port.
	AdvertisedURLs []string
	// HTTPAddresses lists the addresses of Listener that serve only HTTP. If there are any, the other addresses serve
	// only gRPC.
	HTTPAddresses []string
	// DisableGateway turns the JSON gateway off, and HTTPAPINeedsTLS restricts it to TLS connections. See DisableJSON
	// and APINeedsTLS in gateway.Options.
	DisableGateway, HTTPAPINeedsTLS bool
	// Log receives the audit log and the warnings about slow requests.
	Log logr.Logger
	// AuditWrites adds every write to the audit log; see intercept.Audit.
	AuditWrites bool
	// Metrics is the registry for the port's metrics. They are registered before the port starts serving.
	Metrics *metrics.Registry
	// DrainTimeout is how long running requests may continue after Backend.Readiness has been disabled.
	DrainTimeout time.Duration
	// OnFailure is called if a server exits with an error while the port is not being stopped.
	OnFailure func(error)
}

// Port is the running client port. It has one HTTP server and several gRPC servers: one for calls through the JSON
// gateway, one for forwarded requests, and the servers for clients.
//
// The gate decides from the member's health whether the port accepts clients. To move clients to another member, the
// port stops its current gRPC server gracefully, which sends GOAWAY. A stopped server cannot be reused, so Port.enter
// creates a new one from template each time the gate starts accepting connections.
type Port struct {
	cfg         Config
	gate        *gate.Gate
	template    serverTemplate    // for creating the clients' gRPC servers
	gateway     *grpclimit.Server // serves the calls that arrive through the HTTP server
	members     *grpclimit.Server // serves forwarded requests
	http        *http.Server
	authorizer  *intercept.Authorizer
	observer    *intercept.Observer
	closeLeader func() // closes the connections for forwarding requests to the leader

	httpKeepAlives chan bool // whether HTTP connections may be reused; read by switchHTTPKeepAlives
	announce       sync.Once // for logging once that the member is ready

	accepting     context.Context // canceled when the port starts to drain
	stopAccepting context.CancelFunc
	running       context.Context // canceled to interrupt running calls
	interrupt     context.CancelFunc
	serving       sync.WaitGroup
	connected     sync.WaitGroup // the gRPC servers that may still have client connections
	clientServers atomic.Int32   // the number of those servers

	mu struct {
		sync.Mutex
		listener *handover.Listener // feeds the current server for clients; nil while the gate accepts no connections
	}
}

// Serve starts the client port's servers. It fails only if the JSON gateway cannot register etcd's services. Later
// errors are passed to Config.OnFailure.
func Serve(cfg Config) (*Port, error) {
	p := &Port{cfg: cfg, httpKeepAlives: make(chan bool, 1)}
	p.running, p.interrupt = context.WithCancel(context.Background())
	p.accepting, p.stopAccepting = context.WithCancel(p.running)
	p.gate = gate.New(gate.Config{
		Name:   cfg.Name,
		Member: cfg.Backend.Readiness,
		Enter:  p.enter,
		Finish: cfg.Guard.Finish,
	})

	p.createGRPCServers()
	if err := p.createHTTPServer(); err != nil {
		return nil, err
	}

	port := gateway.Split(cfg.Admission.Listener(cfg.Listener, p.authorizer.IdentityOf), handshakeTimeout)
	if len(cfg.HTTPAddresses) > 0 {
		port.IsForHTTP = func(c net.Conn) bool { return slices.Contains(cfg.HTTPAddresses, listen.AddressOf(c)) }
	}

	p.serving.Go(port.Serve)
	p.serving.Go(func() { p.gate.Start(p.accepting) })
	p.serving.Go(func() { p.reportFailure(p.acceptClients(port.GRPC())) })
	p.serving.Go(func() { p.reportFailure(p.http.Serve(port.HTTP())) })
	p.serving.Go(p.switchHTTPKeepAlives)
	p.serving.Go(p.serveMembers)
	p.serving.Go(p.drainWhenDisabled)
	return p, nil
}

// HealthChecked applies the member's latest health verdict to the port. It does not block.
func (p *Port) HealthChecked() { p.gate.Update() }

// serveMembers serves forwarded requests. It starts only once the member has caught up, because the callers are checked
// against the users in the store.
func (p *Port) serveMembers() {
	select {
	case <-p.cfg.Backend.Readiness.CaughtUp():
	case <-p.accepting.Done():
		return
	}

	forwarded := p.cfg.Admission.Listener(p.cfg.Backend.Membership.Transport.Requests(), intercept.MemberIdentity)
	p.reportFailure(p.members.Serve(forwarded))
}

// createGRPCServers creates the servers for clients and for forwarded requests, and registers the services. After a
// request is decoded, it passes through these interceptors in order:
//
//  1. The observer records metrics and logs slow calls.
//  2. The gate rejects calls that another member can serve better.
//  3. The guard enforces a client's requirement for a leader, and converts errors to gRPC statuses.
//  4. The authorizer identifies the caller and checks its permissions.
func (p *Port) createGRPCServers() {
	cfg := p.cfg
	services := cfg.Backend.services()
	services.LeaderLost = p.gate.LeaderLost
	services.RejectsRenewals = p.gate.RejectsRenewals
	services.Log = cfg.Log
	services.Audit = intercept.NewAudit(cfg.Log)
	services.Audit.AllWrites = cfg.AuditWrites
	p.observer = intercept.NewObserver(cfg.Log, cfg.Backend.work)
	traffic := &grpclimit.Traffic{}
	p.authorizer = &intercept.Authorizer{
		Users:                 cfg.Backend,
		Logins:                services.Logins,
		Audit:                 services.Audit,
		CertificatesNameUsers: cfg.CertificatesNameUsers,
	}

	options := []grpc.ServerOption{
		grpc.ChainStreamInterceptor(cfg.Guard.Stream, p.authorizer.Stream),
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.StaticConnWindowSize(connWindow),
	}

	limits := grpclimit.Config{
		Controller:      cfg.Admission,
		Credentials:     acceptedTLS{insecure.NewCredentials()},
		MaxMessageBytes: cfg.Limits.MaxMessageBytes(),
		MaxTxnOps:       cfg.Limits.TxnOps,
		Traffic:         traffic,
		Status:          cfg.Guard.Finish,

		UnaryInterceptors: []grpc.UnaryServerInterceptor{cfg.Guard.Unary, p.authorizer.Unary},
	}
	// Forwarded requests skip the observer and the gate, because they have passed both on the forwarding member.
	unaryForClients := []grpc.UnaryServerInterceptor{p.observer.Unary, p.gate.Unary}
	forClients := []grpc.ServerOption{grpc.ChainStreamInterceptor(p.observer.Stream, p.gate.Stream)}
	p.template = serverTemplate{
		limits:   limits,
		options:  slices.Concat(forClients, options),
		services: map[*grpc.ServiceDesc]any{},
	}
	p.template.limits.UnaryInterceptors = slices.Concat(unaryForClients, limits.UnaryInterceptors)

	// The template keeps its own copy of limits. The server for forwarded requests has other credentials.
	limits.Credentials = intercept.MemberCredentials()
	pings := grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
		MinTime:             minPingInterval,
		PermitWithoutStream: true,
	})
	p.members = grpclimit.NewServer(limits, append(options, pings)...)

	servers := forwarding.Servers{Clients: p.template, Members: p.members}
	p.closeLeader = etcdapi.Register(servers, services, cfg.Limits)
	healthpb.RegisterHealthServer(p.template, cfg.Backend.Readiness.GRPC())
	p.gateway = p.template.newServer()

	p.observer.AddMethods(p.gateway.GetServiceInfo())
	p.observer.RegisterMetrics(cfg.Metrics)
	cfg.Guard.RegisterMetrics(cfg.Metrics)
	traffic.RegisterMetrics(cfg.Metrics)
	services.Audit.RegisterMetrics(cfg.Metrics)
	registerVersion(cfg.Metrics)
}

// createHTTPServer creates the server for the JSON gateway and for Config.HTTPHandler.
func (p *Port) createHTTPServer() error {
	handler, err := gateway.Handler(gateway.Options{
		GRPC:            p.gateway,
		HTTPHandler:     p.cfg.HTTPHandler,
		MaxRequestBytes: int64(jsonGrowth * p.cfg.Limits.MaxMessageBytes()),
		WriteTimeout:    unreadTimeout,
		ReadTimeout:     bodyTimeout,
		AdvertisedURLs:  p.cfg.AdvertisedURLs,
		DisableJSON:     p.cfg.DisableGateway,
		APINeedsTLS:     p.cfg.HTTPAPINeedsTLS,
	})
	if err != nil {
		return fmt.Errorf("serve the JSON gateway: %w", err)
	}

	// ReadTimeout is not set, because a watch keeps reading from its client until it ends. The gateway has its own
	// timeout for other requests.
	p.http = &http.Server{
		Handler:           listen.ExitOnPanic(admission.Handler(handler)),
		ConnContext:       admission.ConnContext,
		ReadHeaderTimeout: handshakeTimeout,
		IdleTimeout:       2 * time.Minute,
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams:          httpStreams,
			MaxReadFrameSize:              httpFrameBytes,
			MaxReceiveBufferPerConnection: httpWindow,
		},
		ErrorLog: log.New(io.Discard, "", 0), // it would log only errors that clients cause
	}
	gateway.Prepare(p.http)
	return nil
}

// drainWhenDisabled drains the port once the member permanently rejects clients. Errors alone would not make a client
// switch to another member, because it keeps retrying on the same connection as long as that is open.
func (p *Port) drainWhenDisabled() {
	select {
	case <-p.running.Done():
	case <-p.cfg.Backend.Readiness.Disabled():
		ctx, cancel := context.WithTimeout(p.running, p.cfg.DrainTimeout)
		defer cancel()
		p.Drain(ctx)
	}
}

// reportFailure calls OnFailure with the error of a server that has exited, unless the server was stopped on purpose.
func (p *Port) reportFailure(err error) {
	stopped := errors.Is(err, grpc.ErrServerStopped) ||
		errors.Is(err, http.ErrServerClosed) ||
		errors.Is(err, net.ErrClosed)
	if err != nil && !stopped {
		p.cfg.OnFailure(fmt.Errorf("serve clients: %w", err))
	}
}

// Drain rejects new requests and waits for the running requests to finish. It interrupts them when ctx ends. It may be
// called concurrently.
func (p *Port) Drain(ctx context.Context) {
	defer context.AfterFunc(ctx, p.interrupt)()
	p.sendGoAway()

	// Drain the HTTP server first, because gRPC cannot end the JSON gateway's requests gracefully.
	httpCtx, cancel := context.WithTimeout(ctx, httpDrainTimeout)
	defer cancel()
	_ = p.http.Shutdown(httpCtx) // stopping the gateway's server ends any remaining requests
	p.gateway.GracefulStop()
	p.connected.Wait()

	defer context.AfterFunc(ctx, p.members.Stop)()
	p.members.GracefulStop()
}

// sendGoAway cancels p.accepting. That closes the current gRPC server's listener, which makes that server send GOAWAY,
// and keeps Port.enter from starting another server. enter holds the same lock, so no server can start after sendGoAway
// has returned, and the caller can safely wait for p.connected.
func (p *Port) sendGoAway() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopAccepting()
}

// Close interrupts any running requests, and waits until all servers have exited.
func (p *Port) Close() {
	p.sendGoAway()
	p.interrupt()
	_ = p.http.Close()
	p.gateway.Stop()
	p.members.Stop()
	p.closeLeader()

	p.connected.Wait()
	p.serving.Wait()
}
