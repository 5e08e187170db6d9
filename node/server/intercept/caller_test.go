package intercept

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"raftsman.dev/node/server/login"
	"raftsman.dev/node/store/auth"
)

// laggingUsers is a member that has not applied the committed state yet.
type laggingUsers struct {
	applied, committed *auth.State
	hasQuorum          bool
}

func (u *laggingUsers) AuthState() *auth.State { return u.applied }

func (u *laggingUsers) CatchUp(context.Context) error {
	if !u.hasQuorum {
		return errors.New("no leader")
	}
	u.applied = u.committed
	return nil
}

func TestHasLoginOnLaggingMember(t *testing.T) {
	logins, err := login.New(login.Config{Token: "simple", BcryptCost: bcrypt.MinCost})
	if err != nil {
		t.Fatal(err)
	}
	hash, err := logins.Hash(nil, "p")
	if err != nil {
		t.Fatal(err)
	}

	applied := newAuditedMember(t, true).state
	committed, err := applied.Apply(&auth.Change{Op: auth.AddUser, User: "u", Hash: hash})
	if err != nil {
		t.Fatal(err)
	}
	token, err := logins.Login(committed, "u", "p")
	if err != nil {
		t.Fatal(err)
	}

	// The accepted token comes last, because logins remembers it.
	for _, c := range []struct {
		name, header    string
		hasQuorum, want bool
	}{
		{name: "no token", hasQuorum: true},
		{name: "forged token", header: token + "x", hasQuorum: true},
		{name: "new token without a quorum", header: token},
		{name: "new token", header: bearerPrefix + token, hasQuorum: true, want: true},
	} {
		users := &laggingUsers{applied: applied, committed: committed, hasQuorum: c.hasQuorum}
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/v1/status", nil)
		r.Header.Set("Authorization", c.header)

		if got := (&Authorizer{Users: users, Logins: logins}).HasLogin(r); got != c.want {
			t.Errorf("%s: HasLogin = %v, want %v", c.name, got, c.want)
		}
	}
}
