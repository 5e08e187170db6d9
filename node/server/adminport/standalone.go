package adminport

import (
	"net/http"

	"raftsman.dev/api/admin"
)

// Standalone returns the admin port's handler for a member without an operator. It serves only what `raftsman local`
// needs: the status, membership changes and leadership transfers.
//
// On the client port these operations require the root role, and the admin port must not be a way around that. The
// caller therefore needs a certificate, unless the client port has neither TLS nor authentication. Other callers get
// only the read-only status.
func Standalone(m Member, clientsUseTLS bool) http.Handler {
	full := admin.NewHandler(m)
	readOnly := admin.NewReadOnlyHandler(ReadOnly{Node: m})

	isAdministrator := func(r *http.Request) bool {
		everyoneIsRoot := !clientsUseTLS && !m.Disk.Store.Auth().Enabled()
		return !isAnonymous(r) || everyoneIsRoot // the handshake has already verified any certificate
	}

	status := func(w http.ResponseWriter, r *http.Request) {
		if isAdministrator(r) {
			full.ServeHTTP(w, r)
		} else {
			readOnly.ServeHTTP(w, r)
		}
	}

	change := func(w http.ResponseWriter, r *http.Request) {
		// Catch up first. After a restart, the store may not yet have applied the entry that enables authentication.
		err := m.Runner.Barrier(r.Context())

		switch {
		case err != nil:
			writeError(w, http.StatusServiceUnavailable, "nothing was changed: "+err.Error())
		case isAdministrator(r):
			full.ServeHTTP(w, r)
		default:
			writeError(w, http.StatusForbidden, "the client port is protected, and this port has no TLS: "+
				"use etcdctl as root, or give the member certificates for its peer port")
		}
	}

	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/status", status)
	mux.HandleFunc("POST /v1/change", change)
	mux.HandleFunc("POST /v1/transfer", change)
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		writeError(w, http.StatusNotFound,
			"without --managed, this port serves only GET /v1/status, POST /v1/change and POST /v1/transfer")
	})
	return mux
}
