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
	"raftsman.dev/node/store/kv"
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
	Member    Member
	Passwords *Passwords
	// CertificatesNameUsers is as in intercept.Authorizer.
	CertificatesNameUsers bool
}

// Handler returns the HTTP handler.
func (h RootHandler) Handler() http.Handler {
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
		if err := h.Passwords.check(r.Context(), state, name, password); err != nil {
			return err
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

// Passwords checks the passwords that callers send as HTTP basic authentication.
type Passwords struct {
	logins *login.Service
	// checking has a token while a password is checked, so that guesses take at most one processor.
	checking chan struct{}
}

// NewPasswords returns the Passwords of a member.
func NewPasswords(logins *login.Service) *Passwords {
	return &Passwords{logins: logins, checking: make(chan struct{}, 1)}
}

func (p *Passwords) check(ctx context.Context, state *auth.State, name, password string) error {
	select {
	case p.checking <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	_, err := p.logins.Login(state, name, password)
	<-p.checking

	if err != nil {
		return errors.New(admin.WrongPassword)
	}
	return nil
}

// OnStandby lets any user's password stand in for the auth token that a standby does not issue. A request to a standby
// that has a correct password goes to loggedIn. A request without a password, or to another cluster, goes to otherwise.
func (p *Passwords) OnStandby(store *kv.Store, loggedIn, otherwise http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		state := store.Auth()
		name, password, hasPassword := r.BasicAuth()
		if !hasPassword || !state.Enabled() || !store.IsStandby() {
			otherwise.ServeHTTP(w, r)
			return
		}

		if err := p.check(r.Context(), state, name, password); err != nil {
			writeError(w, http.StatusForbidden, err.Error())
			return
		}
		loggedIn.ServeHTTP(w, r)
	})
}
