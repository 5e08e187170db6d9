package adminport

import (
	"net/http"

	"raftsman.dev/api/admin"
)

// Standalone returns the handler of the admin port for a member without an operator. It has only what `raftsman local`
// needs: the status, and changes of the membership and of the leader.
//
// On the client port these need the role root, and the admin port must be no way around that. So its caller needs a
// certificate, unless the client port has neither TLS nor authentication. Other callers get the read-only status.
func Standalone(m Member, clientsUseTLS bool) http.Handler {
	full := admin.NewHandler(m)
	readOnly := admin.NewReadOnlyHandler(ReadOnly{Node: m})

	isAdministrator := func(r *http.Request) bool {
		everyoneIsRoot := !clientsUseTLS && !m.Disk.Store.Auth().Enabled()
		return !isAnonymous(r) || everyoneIsRoot // the handshake has verified any certificate
	}

	status := func(w http.ResponseWriter, r *http.Request) {
		if isAdministrator(r) {
			full.ServeHTTP(w, r)
		} else {
			readOnly.ServeHTTP(w, r)
		}
	}

	change := func(w http.ResponseWriter, r *http.Request) {
		// After a restart, the store may not have applied the entry that enables authentication yet.
		err := m.Runner.Barrier(r.Context())

		switch {
		case err != nil:
			refuse(w, http.StatusServiceUnavailable, "nothing was changed: "+err.Error())
		case isAdministrator(r):
			full.ServeHTTP(w, r)
		default:
			refuse(w, http.StatusForbidden, "the client port is protected, and this port has no TLS: "+
				"use etcdctl as root, or give the member certificates for its peer port")
		}
	}

	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/status", status)
	mux.HandleFunc("POST /v1/change", change)
	mux.HandleFunc("POST /v1/transfer", change)
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		refuse(w, http.StatusNotFound,
			"without --managed, this port serves only GET /v1/status, POST /v1/change and POST /v1/transfer")
	})
	return mux
}
