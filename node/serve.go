package node

import (
	"errors"
	"net/http"

	"raftsman.dev/node/admin"
	"raftsman.dev/node/admin/server"
	"raftsman.dev/node/auth/login"
	"raftsman.dev/node/certs"
	"raftsman.dev/node/clientport"
	"raftsman.dev/node/datadir"
	"raftsman.dev/node/etcdapi"
	"raftsman.dev/node/health"
	"raftsman.dev/node/listen"
	"raftsman.dev/node/quota"
)

// servers holds the servers of the client, admin and metrics ports, and the limits that they share.
type servers struct {
	descriptors listen.Descriptors
	quota       *quota.Quota    // memory of clients' requests and responses
	certs       *certs.Reloader // of the client port; nil without TLS
	logins      *login.Service
	clients     *clientport.Port
	http        listen.HTTPServers // of the admin and metrics ports
}

// serve starts the servers of the client, admin and metrics ports.
func (m *Member) serve(guard *etcdapi.Guard) (err error) {
	pages := http.NewServeMux()
	health.Register(pages, m.readiness.Member(clientport.Versions()))
	pages.Handle("GET /metrics", health.Metrics(health.Sources{
		Disk: m.disk, Runner: m.runner, Transport: m.transport, Quota: m.servers.quota, Watch: m.watch,
	}))
	port := clientport.Config{
		Listener: m.ports.Client, Guard: guard, HTTPHandler: pages,
		Backend: clientport.Backend{
			Disk: m.disk, Runner: m.runner, Membership: m.membership, Leases: m.leases, Watch: m.watch, Readiness: m.readiness, Certs: m.servers.certs,
			Logins: m.servers.logins,
		},
		Limits: m.cfg.Limits, Quota: m.servers.quota, AdvertisedURLs: m.cfg.AdvertiseClient, OnFailure: m.storageFailed, AuditLog: m.cfg.Log,
	}
	if m.servers.clients, err = clientport.Serve(port); err != nil {
		return err
	}
	m.servers.http.Serve(m.ports.Admin, admin.NewHandler(server.Member{
		Identity: m.adminIdentity(), Disk: m.disk, Runner: m.runner, Membership: m.membership, Readiness: m.readiness,
	}))
	metrics := http.Handler(pages)
	if m.cfg.Pprof {
		metrics = health.WithProfiles(pages) // only here, not on the client port
	}
	m.servers.http.Serve(m.ports.Metrics, metrics)
	return nil
}

func (m *Member) adminIdentity() server.Identity {
	return server.Identity{Identity: m.identity, Version: m.cfg.Version}
}

// serveUnusable starts the admin and metrics ports of a member that cannot use its data directory. Both report the problem.
func (m *Member) serveUnusable(problem error) {
	m.servers.http.Serve(m.ports.Admin, admin.NewHandler(server.UnusableMember{Identity: m.adminIdentity(), Copied: errors.Is(problem, datadir.ErrCopy), Problem: problem.Error()}))
	pages := http.NewServeMux()
	health.Register(pages, health.UnusableMember(problem, clientport.Versions()))
	m.servers.http.Serve(m.ports.Metrics, pages)
}
