package node

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/replication/activity"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/server/adminport"
	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/certs"
	"raftsman.dev/node/server/clientport"
	"raftsman.dev/node/server/health"
	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/server/listen"
	"raftsman.dev/node/server/login"
)

// servers holds the servers for the client, admin and metrics ports, and the resources that they share.
type servers struct {
	descriptors listen.Descriptors
	admission   *admission.Controller
	certs       *certs.Keeper
	logins      *login.Service
	clients     *clientport.Port
	http        listen.HTTPServers // serves the admin and metrics ports
}

func (s *servers) handshakes(plainClients []string) listen.Handshakes {
	return listen.Handshakes{
		Client:  clientport.Handshake(s.certs, s.admission, plainClients...),
		Peer:    s.certs.Handshake(certs.Peer),
		Metrics: s.certs.Handshake(certs.Metrics),
		Admin:   s.certs.Handshake(certs.Admin),
	}
}

// serve starts the servers of the client, admin and metrics ports.
func (m *Member) serve(guard *intercept.Guard) (err error) {
	probes := m.readiness.Member(clientport.Versions())
	if !m.cfg.Managed { // a load balancer reads this probe, whereas Kubernetes needs the members of a standby ready
		m.readiness.FailOnStandby(probes.Ready)
	}
	pages := newPages(probes)
	m.registerMetrics()

	// The client port serves the metrics too, and may accept clients without a certificate.
	pages.Handle("GET /metrics",
		adminport.RequireCertificate(m.metrics.Handler(), m.servers.certs.RestrictsMetrics,
			"a member with spec.anonymousMetrics"))

	m.servers.clients, err = clientport.Serve(m.clientPortConfig(guard, m.withStatusForClients(pages)))
	if err != nil {
		return err
	}

	m.serveAdminAndMetrics(m.adminNode(), pages, probes)
	return nil
}

// newPages returns the HTTP pages that a member serves in every state: its probes and its version.
func newPages(probes health.Member) *http.ServeMux {
	pages := http.NewServeMux()
	health.Register(pages, probes)
	return pages
}

func (m *Member) clientPortConfig(guard *intercept.Guard, pages http.Handler) clientport.Config {
	return clientport.Config{
		Listener:        m.ports.Client,
		Guard:           guard,
		Name:            m.cfg.Name,
		HTTPHandler:     pages,
		DrainTimeout:    m.cfg.DrainTimeout,
		Backend:         m.clientBackend(),
		Limits:          m.cfg.Limits,
		Admission:       m.servers.admission,
		Keepalive:       m.cfg.Keepalive,
		AdvertisedURLs:  m.cfg.AdvertiseClient,
		HTTPAddresses:   m.cfg.HTTPClients,
		DisableGateway:  m.cfg.DisableGateway,
		HTTPAPINeedsTLS: m.cfg.HTTPNeedsCertificate(),
		OnFailure:       m.storageFailed,
		Log:             m.cfg.Log,
		Metrics:         m.metrics,

		CertificatesNameUsers: m.cfg.CertificatesNameUsers(),
		AuditWrites:           m.cfg.AuditWrites,
	}
}

func (m *Member) clientBackend() clientport.Backend {
	return clientport.Backend{
		Disk:       m.disk,
		Runner:     m.runner,
		Membership: m.membership,
		Upgrade:    m.upgrade,
		Leases:     m.leases,
		Watch:      m.watch,
		Readiness:  m.readiness,
		Certs:      m.servers.certs,
		Clock:      m.clock,
		Logins:     m.servers.logins,
		Abandoned:  m.abandonedClusters(),
		Timeout:    m.cfg.RequestTimeout(),
	}
}

// adminNode returns the backend for the admin port of a running member.
func (m *Member) adminNode() adminport.Member {
	return adminport.Member{
		Identity:      m.adminIdentity(),
		Disk:          m.disk,
		Runner:        m.runner,
		Membership:    m.membership,
		Upgrade:       m.upgrade,
		Bootstrapper:  m.bootstrap,
		Readiness:     m.readiness,
		Transport:     m.transport,
		Clock:         m.clock,
		Archive:       m.archiver.Status,
		ArchiveEnd:    m.archiver.End,
		Damage:        m.repair.Problem,
		Standby:       m.standby,
		StandbyAccess: &m.access,
		Migration:     m.migration,
	}
}

// serveAdminAndMetrics starts the admin and metrics servers, which run in every state of a member. It also starts the
// periodic reloading of the certificates and of the number of processors.
func (m *Member) serveAdminAndMetrics(node admin.Node, pages http.Handler, probes health.Member) {
	m.every(certs.ReloadInterval, m.reloadCertificates())
	m.every(time.Second, m.servers.admission.UpdateProcessors)

	routes := admin.NewHandler(node)
	if !m.cfg.Managed {
		// Without an operator, a member exits if it cannot run fully. It is therefore always a running member here, and
		// m.adminNode can be used in place of node.
		routes = adminport.Standalone(m.adminNode(), m.cfg.TLS().Files(certs.Client).Enabled())
	}
	m.servers.http.Serve(m.ports.Admin, adminport.Protect(routes, m.cfg.KnownHosts(certs.Admin), m.cfg.Log))

	pages = m.withDiagnostics(pages, node)
	pages = health.Restrict(pages, probes, m.servers.certs.MayMonitor)
	if m.etcd != nil {
		pages = health.ExtendStartup(pages, func() bool { return m.bootstrap.Conversion() != "" })
	}
	m.servers.http.Serve(m.ports.Metrics, pages)
}

// withDiagnostics adds the diagnostic endpoints of the metrics port to pages: the status and activity, which the live
// dashboard and the kubectl plugin read, and the profiler.
func (m *Member) withDiagnostics(pages http.Handler, node admin.Node) http.Handler {
	observable := adminport.ReadOnly{Node: node}
	if m.runner != nil {
		observable.Recorder = m.runner.Activity()
	}
	hosts := m.cfg.KnownHosts(certs.Metrics)
	status := admin.NewReadOnlyHandler(observable)
	status = adminport.RequireCertificate(status, m.cfg.RestrictsDiagnostics, "a member with --insecure")

	mux := http.NewServeMux()
	mux.Handle("/", pages)
	mux.Handle("/v1/", adminport.ProtectLoopback(status, hosts))
	if m.cfg.Pprof {
		// etcd serves profiles on its client port, where they are protected by client certificates. A plain-text
		// metrics port must not expose them to more clients than etcd would.
		isRestricted := func() bool {
			needsCertificate := m.cfg.ClientTLS.CA != "" || m.servers.certs.OpensMetrics()
			return m.cfg.RestrictsDiagnostics() || (needsCertificate && !m.cfg.Insecure)
		}
		profiles := adminport.RequireCertificate(health.Profiles(), isRestricted, "a member with --insecure")
		mux.Handle("/debug/pprof/", adminport.ProtectLoopback(profiles, hosts))
	}
	return mux
}

// withStatusForClients adds the read-only status endpoint to the client port's pages, so that `raftsman status` works
// for a member that has no operator and no metrics port. Like the member list, the status is hidden from anonymous
// callers once authentication is enabled.
func (m *Member) withStatusForClients(pages http.Handler) http.Handler {
	if m.cfg.Managed {
		return pages
	}

	otherwise := "a request to the port in --listen-metrics-urls"
	if !m.cfg.HTTPNeedsCertificate() {
		otherwise = "an auth token (add --user, and list this member in --endpoints), or " + otherwise
	}

	authorizer := intercept.Authorizer{Users: m.clientBackend(), Logins: m.servers.logins}
	open := admin.NewReadOnlyHandler(adminport.ReadOnly{Node: m.adminNode()})
	withToken := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		isRestricted := func() bool { return !authorizer.HasLogin(r) }
		adminport.RequireCertificate(open, isRestricted, otherwise).ServeHTTP(w, r)
	})
	passwords := adminport.NewPasswords(m.servers.logins)
	status := passwords.OnStandby(m.disk.Store, open, withToken)
	status = adminport.RequireCertificate(status, m.cfg.HTTPNeedsCertificate, otherwise)

	mux := http.NewServeMux()
	mux.Handle("/", pages)
	mux.Handle("/v1/status", adminport.ProtectLoopback(status, m.cfg.KnownHosts(certs.Client)))
	mux.Handle(admin.RolePath, m.roleHandler(passwords))
	return mux
}

// roleHandler serves `raftsman promote` and `raftsman demote`.
func (m *Member) roleHandler(passwords *adminport.Passwords) http.Handler {
	handler := adminport.RootHandler{
		Member:                m.adminNode(),
		Passwords:             passwords,
		CertificatesNameUsers: m.cfg.CertificatesNameUsers(),
	}.Handler()
	handler = adminport.RequireCertificate(handler, m.cfg.HTTPNeedsCertificate, "a URL in --listen-client-urls")

	hosts := m.cfg.KnownHosts(certs.Client)
	for _, advertised := range m.cfg.AdvertiseClient {
		if u, err := url.Parse(advertised); err == nil {
			hosts = append(hosts, u.Hostname())
		}
	}
	return adminport.Protect(handler, hosts, m.cfg.Log)
}

// sampleActivity records the member's load every second, until ctx ends.
func (m *Member) sampleActivity(ctx context.Context) {
	m.runner.Activity().Sample(ctx, func() activity.Counters {
		writes, bounds := m.servers.clients.WriteLatencies()
		return activity.Counters{Commit: uint64(m.runner.Status().Commit), Writes: writes, LatencyBounds: bounds}
	})
}

func (m *Member) adminIdentity() adminport.Identity {
	return adminport.Identity{
		Identity: m.identity,
		Version:  m.cfg.Version,
		Supports: m.cfg.ClusterVersions,
		TLS:      m.servers.certs.Status,
	}
}

// serveUnusable starts the admin and metrics servers for a member that cannot use its data directory. Both servers
// report the problem.
func (m *Member) serveUnusable(problem error) {
	node := adminport.UnusableMember{
		Identity: m.adminIdentity(),
		Copied:   errors.Is(problem, datadir.ErrCopy),
		Problem:  problem.Error(),
	}
	if copied, ok := errors.AsType[*storage.CopyError](problem); ok {
		node.Last = copied.Last
	}
	probes := health.UnusableMember(problem, clientport.Versions())
	m.serveAdminAndMetrics(node, newPages(probes), probes)
}
