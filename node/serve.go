package node

import (
	"errors"
	"net/http"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/server/adminport"
	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/certs"
	"raftsman.dev/node/server/clientport"
	"raftsman.dev/node/server/etcdapi"
	"raftsman.dev/node/server/health"
	"raftsman.dev/node/server/listen"
	"raftsman.dev/node/server/login"
)

// servers holds the servers of the client, admin and metrics ports, and the limits that they share.
type servers struct {
	descriptors listen.Descriptors
	quota       *admission.Quota // memory of clients' requests and responses
	certs       *certs.Keeper
	logins      *login.Service
	clients     *clientport.Port
	http        listen.HTTPServers // of the admin and metrics ports
}

func (s *servers) handshakes() listen.Handshakes {
	return listen.Handshakes{
		Client:  clientport.Handshake(s.certs, s.quota),
		Peer:    s.certs.Handshake(certs.Peer),
		Metrics: s.certs.Handshake(certs.Metrics),
		Admin:   s.certs.Handshake(certs.Admin),
	}
}

// serve starts the servers of the client, admin and metrics ports.
func (m *Member) serve(guard *etcdapi.Guard) (err error) {
	pages, probes := http.NewServeMux(), m.readiness.Member(clientport.Versions())
	health.Register(pages, probes)

	pages.Handle("GET /metrics", health.Metrics(health.Sources{
		Disk:      m.disk,
		Runner:    m.runner,
		Transport: m.transport,
		Quota:     m.servers.quota,
		Watch:     m.watch,
		Certs:     m.servers.certs,
		Archive:   m.archiver.Status,
	}))

	port := clientport.Config{
		Listener:     m.ports.Client,
		Guard:        guard,
		HTTPHandler:  pages,
		DrainTimeout: m.cfg.DrainTimeout,
		Backend: clientport.Backend{
			Disk:       m.disk,
			Runner:     m.runner,
			Membership: m.membership,
			Leases:     m.leases,
			Watch:      m.watch,
			Readiness:  m.readiness,
			Certs:      m.servers.certs,
			Logins:     m.servers.logins,
		},
		Limits:         m.cfg.Limits,
		Quota:          m.servers.quota,
		AdvertisedURLs: m.cfg.AdvertiseClient,
		OnFailure:      m.storageFailed,
		AuditLog:       m.cfg.Log,
	}

	if m.servers.clients, err = clientport.Serve(port); err != nil {
		return err
	}

	node := adminport.Member{
		Identity:   m.adminIdentity(),
		Disk:       m.disk,
		Runner:     m.runner,
		Membership: m.membership,
		Readiness:  m.readiness,
		Archive:    m.archiver.Status,
	}
	if m.cfg.Managed {
		node.BeginMigration = m.beginMigration
	}

	m.serveAdminAndMetrics(node, pages, probes)
	return nil
}

// serveAdminAndMetrics starts the two ports that a member serves in every state, and the reloading of certificates.
func (m *Member) serveAdminAndMetrics(node admin.Node, pages http.Handler, probes health.Member) {
	m.every(certs.ReloadInterval, m.servers.certs.Reload)
	m.servers.http.Serve(m.ports.Admin, adminport.Protect(admin.NewHandler(node), m.cfg.AdminHosts(), m.cfg.Log))
	if m.cfg.Pprof {
		pages = health.WithProfiles(pages) // only here, not on the client port
	}
	m.servers.http.Serve(m.ports.Metrics, health.Restrict(pages, probes, m.servers.certs.MayMonitor))
}

func (m *Member) adminIdentity() adminport.Identity {
	return adminport.Identity{Identity: m.identity, Version: m.cfg.Version, TLS: m.servers.certs.Status}
}

// serveUnusable starts the admin and metrics ports of a member that cannot use its data directory. Both report the
// problem.
func (m *Member) serveUnusable(problem error) {
	pages, probes := http.NewServeMux(), health.UnusableMember(problem, clientport.Versions())
	health.Register(pages, probes)
	m.serveAdminAndMetrics(adminport.UnusableMember{
		Identity: m.adminIdentity(),
		Copied:   errors.Is(problem, datadir.ErrCopy),
		Problem:  problem.Error(),
	}, pages, probes)
}
