package adminport

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
	"raftsman.dev/node/server/login"
	"raftsman.dev/node/store/auth"
)

// SetRole implements admin.Node.
func (m Member) SetRole(ctx context.Context, request admin.RoleRequest) error {
	if err := m.checkJoined(request.ClusterID); err != nil {
		return err
	}
	return m.Standby.Request(ctx, request)
}

// Migrate implements admin.Node. The member copies the source whenever it leads a standby that was opened for that.
func (m Member) Migrate(_ context.Context, request admin.MigrateRequest) error {
	if err := m.checkJoined(request.ClusterID); err != nil {
		return err
	}
	m.Migration.SetSource(request.Source)
	return nil
}

// RootHandler serves the status and admin.RolePath to the root user on the client port of a member without an operator.
// A standby accepts no gRPC connection and issues no tokens, so the caller presents a client certificate, or a password
// as HTTP basic authentication.
type RootHandler struct {
	Member Member
	Logins *login.Service
	// CertificatesNameUsers is as in intercept.Authorizer.
	CertificatesNameUsers bool

	// checking has a token while a password is checked, so that guesses take at most one processor.
	checking chan struct{}
}

// Handler returns the HTTP handler.
func (h RootHandler) Handler() http.Handler {
	h.checking = make(chan struct{}, 1)
	routes := admin.NewHandler(h.Member)

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Catch up first. After a restart, the store may not yet have applied the entry that enables authentication.
		if err := h.Member.Runner.Barrier(r.Context()); err != nil {
			writeError(w, http.StatusServiceUnavailable, "nothing was changed: "+err.Error())
			return
		}
		if err := h.checkRoot(r); err != nil {
			writeError(w, http.StatusForbidden, fmt.Sprintf("only the root role may do this: %v", err))
			return
		}

		if r.Method == http.MethodGet {
			r = r.Clone(r.Context())
			r.URL.Path = "/v1/status"
			r.URL.RawQuery = ""
		}
		routes.ServeHTTP(w, r)
	})
}

func (h RootHandler) checkRoot(r *http.Request) error {
	state := h.Member.Disk.Store.Auth()
	if !state.Enabled() {
		// A standby without data does not know yet whether its source has authentication.
		if r.Method != http.MethodGet && !h.Member.Disk.Store.Standby().IsComplete() {
			return errors.New("the standby has not loaded its data and its users yet")
		}
		return nil
	}

	var caller auth.Caller
	if name, password, hasPassword := r.BasicAuth(); hasPassword {
		select {
		case h.checking <- struct{}{}:
		case <-r.Context().Done():
			return r.Context().Err()
		}
		_, err := h.Logins.Login(state, name, password)
		<-h.checking
		if err != nil {
			return errors.New("the user name or the password is wrong")
		}
		caller.Name = name
	} else if h.CertificatesNameUsers && r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		caller.Name = pki.UserOf(r.TLS.VerifiedChains[0][0])
	}

	rights, err := state.RightsOf(caller)
	if err != nil {
		return err
	}
	return rights.CheckRoot()
}
