// Package clientport serves the client port: gRPC, and on the same port HTTP with etcd's JSON gateway, probes and
// metrics. It also serves the client requests that other members forward over the peer port, with the same checks and
// limits.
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
	"raftsman.dev/node/server/gate"
	"raftsman.dev/node/server/gateway"
	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/server/listen"
)

// The settings of the gRPC server. Stream workers are reused, so that requests need not grow a new stack. If no
// worker is free, a request gets its own goroutine. Fixed flow-control windows disable gRPC's bandwidth estimation,
// which sends a ping for every few requests. They are large enough for any request.
const (
	streamWorkers = 128
	streamWindow  = 1 << 20
	connWindow    = 4 << 20
	// maxHeaderBytes bounds the headers of a gRPC request; gRPC's default is 16 MiB.
	maxHeaderBytes = 64 << 10
	// minPingInterval is how often other members may ping, and by default clients too.
	minPingInterval = 5 * time.Second
	// handshakeTimeout is how long a client may take for the handshake of HTTP/2 before it is disconnected,
	// as in etcd.
	handshakeTimeout = 10 * time.Second
)

// The limits for HTTP requests on the client port.
const (
	// unreadTimeout is how long a client may leave a response unread.
	unreadTimeout = 20 * time.Second
	// bodyTimeout is how long a client may take to send a request.
	bodyTimeout = 20 * time.Second
	// httpDrainTimeout is how long HTTP requests may continue when the member stops, before the gRPC server interrupts
	// them.
	httpDrainTimeout = time.Second
	// jsonGrowth is how many times larger a request may be in JSON than in protobuf: base64 takes 4 bytes for 3.
	jsonGrowth = 2
	// The limits of an HTTP/2 connection. Its frame and its window are not charged, and default to 1 MiB each.
	httpStreams    = 250
	httpFrameBytes = 16 << 10
	httpWindow     = 64 << 10
)

// Keepalive configures the pings of gRPC connections, as etcd's flags --grpc-keepalive-* do.
type Keepalive struct {
	// MinTime is the least time between two pings of a client. A client that pings more often is disconnected.
	MinTime time.Duration
	// Interval is how long a connection may be silent before the member pings it, and Timeout how long the member then
	// waits for the answer.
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
	// CertificatesNameUsers is intercept.Authorizer.CertificatesNameUsers.
	CertificatesNameUsers bool
	// AdvertisedURLs are the URLs at which clients reach the port.
	AdvertisedURLs []string
	// HTTPAddresses are the addresses of Listener that serve only HTTP. If there are any, the others serve only gRPC.
	HTTPAddresses []string
	// DisableGateway and HTTPAPINeedsTLS are the fields DisableJSON and APINeedsTLS of gateway.Options.
	DisableGateway, HTTPAPINeedsTLS bool
	// Log receives the audit log, and the lines about slow requests.
	Log logr.Logger
	// AuditWrites is intercept.Audit.AllWrites.
	AuditWrites bool
	// Metrics receives the metrics of the port, before the port serves.
	Metrics *metrics.Registry
	// DrainTimeout is how long running requests may continue after Backend.Readiness was disabled.
	DrainTimeout time.Duration
	// OnFailure is called when a server ends with an error although the port was not stopped.
	OnFailure func(error)
}

// Port is the running client port.
type Port struct {
	cfg         Config
	gate        *gate.Gate
	template    serverTemplate    // of the gRPC servers for clients
	gateway     *grpclimit.Server // serves the calls that arrive through the HTTP server
	members     *grpclimit.Server // serves forwarded requests
	http        *http.Server
	authorizer  *intercept.Authorizer
	observer    *intercept.Observer
	closeLeader func() // closes the connection for requests that are forwarded to the leader

	httpKeepAlives chan bool // holds the latest value for switchHTTPKeepAlives
	announce       sync.Once // logs that the member is ready

	accepting     context.Context // ends when the port begins to drain
	stopAccepting context.CancelFunc
	running       context.Context // ends when running calls are interrupted
	interrupt     context.CancelFunc
	serving       sync.WaitGroup
	connected     sync.WaitGroup // the servers that may have gRPC connections of clients
	clientServers atomic.Int32   // how many of them there are

	mu struct {
		sync.Mutex
		listener *handover.Listener // takes new gRPC connections; nil in Starting and Away
	}
}

// Serve starts the servers of the client port. It fails only if the JSON gateway cannot register etcd's services. Later
// errors go to Config.OnFailure.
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

// HealthChecked makes the port follow the member's latest verdict. It does not block.
func (p *Port) HealthChecked() { p.gate.Update() }

// serveMembers serves forwarded requests. It begins once the store has the users that their callers are checked
// against.
func (p *Port) serveMembers() {
	select {
	case <-p.cfg.Backend.Readiness.CaughtUp():
	case <-p.accepting.Done():
		return
	}

	forwarded := p.cfg.Admission.Listener(p.cfg.Backend.Membership.Transport.Requests(), intercept.MemberIdentity)
	p.reportFailure(p.members.Serve(forwarded))
}

// createGRPCServers creates the servers for clients and for forwarded requests, and registers the services. A request
// is decoded, and then passes the observer, the gate, the guard and the authorizer, in this order.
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
		grpc.ChainUnaryInterceptor(cfg.Guard.Unary, p.authorizer.Unary),
		grpc.ChainStreamInterceptor(cfg.Guard.Stream, p.authorizer.Stream),
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.InitialWindowSize(streamWindow),
		grpc.InitialConnWindowSize(connWindow),
	}

	limits := grpclimit.Config{
		Controller:      cfg.Admission,
		Credentials:     acceptedTLS{insecure.NewCredentials()},
		MaxMessageBytes: cfg.Limits.MaxMessageBytes(),
		Traffic:         traffic,
		Status:          cfg.Guard.Finish,
	}
	// Forwarded requests have passed the observer and the gate of the member that forwards them.
	forClients := []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(p.observer.Unary, p.gate.Unary),
		grpc.ChainStreamInterceptor(p.observer.Stream, p.gate.Stream),
	}
	p.template = serverTemplate{
		limits:   limits,
		options:  slices.Concat(forClients, options),
		services: map[*grpc.ServiceDesc]any{},
	}

	limits.Credentials = intercept.MemberCredentials()
	pings := grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
		MinTime:             minPingInterval,
		PermitWithoutStream: true,
	})
	p.members = grpclimit.NewServer(limits, append(options, pings)...)

	servers := etcdapi.Servers{Clients: p.template, Members: p.members}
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

	// No ReadTimeout: a watch reads from its client until it ends. The gateway has a timeout for other requests.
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

// drainWhenDisabled drains the port once the member rejects clients permanently. Errors alone do not move a client to
// another member: it retries on the same connection as long as that is open.
func (p *Port) drainWhenDisabled() {
	select {
	case <-p.running.Done():
	case <-p.cfg.Backend.Readiness.Disabled():
		ctx, cancel := context.WithTimeout(p.running, p.cfg.DrainTimeout)
		defer cancel()
		p.Drain(ctx)
	}
}

// reportFailure calls OnFailure if a server has ended although the port was not stopped.
func (p *Port) reportFailure(err error) {
	stopped := errors.Is(err, grpc.ErrServerStopped) ||
		errors.Is(err, http.ErrServerClosed) ||
		errors.Is(err, net.ErrClosed)
	if err != nil && !stopped {
		p.cfg.OnFailure(fmt.Errorf("serve clients: %w", err))
	}
}

// Drain rejects new requests and waits for the running ones. It interrupts them when ctx ends. Calls may overlap.
func (p *Port) Drain(ctx context.Context) {
	defer context.AfterFunc(ctx, p.interrupt)()
	p.sendGoAway()

	// gRPC cannot end the requests of the JSON gateway gracefully.
	httpCtx, cancel := context.WithTimeout(ctx, httpDrainTimeout)
	defer cancel()
	_ = p.http.Shutdown(httpCtx) // the rest ends with the gateway's server
	p.gateway.GracefulStop()
	p.connected.Wait()

	defer context.AfterFunc(ctx, p.members.Stop)()
	p.members.GracefulStop()
}

// sendGoAway closes the listener of the present gRPC server for good. The lock ensures that enter starts no server
// while the caller waits for Port.connected.
func (p *Port) sendGoAway() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopAccepting()
}

// Close interrupts the requests that still run, and waits until the servers have ended.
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
