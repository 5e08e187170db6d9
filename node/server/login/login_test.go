package login

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"golang.org/x/crypto/bcrypt"

	"raftsman.dev/node/store/auth"
)

// There are two kinds of token. A "simple" token is signed with the cluster's replicated token key and the user's
// password hash, and each use extends its lifetime. A "jwt" token is signed with a configured key, and has a fixed
// lifetime.

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// fixture is a Service with a fake clock and two users: root without a password, and u with the password p.
type fixture struct {
	*Service
	state *auth.State
	clock time.Time
}

func newFixture(token string) *fixture {
	f := &fixture{state: auth.New(), clock: time.Unix(1e9, 0)}
	f.restart(token)
	// SetManaged is the operator's way to enable authentication. It also creates the user root.
	f.change(auth.Change{Op: auth.SetManaged, TokenKey: "k", Managed: auth.Managed{Prefix: "s:", Enabled: true}},
		auth.Change{Op: auth.AddUser, User: "u", Hash: must(f.Hash(nil, "p"))})
	return f
}

// restart replaces the service with a new one that has empty caches, like the service on another member.
func (f *fixture) restart(token string) {
	f.Service = must(New(Config{Token: token, BcryptCost: 4, Now: func() time.Time { return f.clock }}))
}

func (f *fixture) change(all ...auth.Change) {
	for _, c := range all {
		f.state = must(f.state.Apply(&c))
	}
}

func (f *fixture) login() string {
	return must(f.Login(f.state, "u", "p"))
}

// accepts reports whether a request with the token would be authenticated in the current state.
func (f *fixture) accepts(token string) bool {
	caller, _ := f.Verify(f.state, token)
	_, err := f.state.RightsOf(caller)
	return err == nil
}

// keyOptions writes a key pair to files, and returns the --auth-token options that refer to them.
func keyOptions(t *testing.T, key crypto.Signer) (private, public string) {
	write := func(kind string, der []byte) string {
		path := filepath.Join(t.TempDir(), "key")
		return must(path, os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
	}
	private = ",priv-key=" + write("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key)))
	public = ",pub-key=" + write("PUBLIC KEY", must(x509.MarshalPKIXPublicKey(key.Public())))
	return private, public
}

func ecKey() crypto.Signer { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }

// TestJWTSurvivesOtherAuthChanges checks, for each family of signing methods, that a token stays valid until it
// expires, even if users and roles change in the meantime.
func TestJWTSurvivesOtherAuthChanges(t *testing.T) {
	rsaKey := must(rsa.GenerateKey(rand.Reader, 2048))
	for method, key := range map[string]crypto.Signer{
		"RS256": rsaKey,
		"PS384": rsaKey,
		"ES256": ecKey(),
		// HMAC uses the bytes of the key file as its secret, so any file works.
		"HS512": ecKey(),
		"EdDSA": ed25519.NewKeyFromSeed(make([]byte, 32)),
	} {
		private, public := keyOptions(t, key)
		f := newFixture("jwt,sign-method=" + method + private)
		token := f.login()

		f.change(
			auth.Change{Op: auth.AddUser, User: "v"},
			auth.Change{Op: auth.AddRole, Role: "r"},
			auth.Change{Op: auth.GrantRole, User: "u", Role: "r"},
		)
		// Verify on a member that has only the public key. HMAC has no public key.
		if method != "HS512" {
			f.restart("jwt,sign-method=" + method + public)
		}

		f.clock = f.clock.Add(defaultTTL - time.Second)
		if !f.accepts(token) {
			t.Errorf("%s: the token was rejected one second before its expiry, want it accepted", method)
		}

		f.clock = f.clock.Add(time.Second)
		if f.accepts(token) {
			t.Errorf("%s: the token was accepted at its expiry, want it rejected", method)
		}
	}
}

// TestTokenEndsWithItsUser checks the changes that invalidate a token, both on the member that has cached the token and
// on another member. The changes reuse the same password hash and token key, so a signature check is not enough.
func TestTokenEndsWithItsUser(t *testing.T) {
	private, _ := keyOptions(t, ecKey())
	for _, kind := range []string{"simple", "jwt,sign-method=ES256" + private} {
		for _, ops := range [][]auth.Op{
			{auth.ChangePassword},
			{auth.DeleteUser},
			{auth.DeleteUser, auth.AddUser},
			{auth.Disable, auth.Enable},
		} {
			f := newFixture(kind)
			token, hash := f.login(), f.state.User("u").Hash
			if !f.accepts(token) {
				t.Errorf("%s: a fresh token was rejected, want it accepted", kind)
			}

			for _, op := range ops {
				f.change(auth.Change{Op: op, User: "u", Hash: hash, TokenKey: "k"})
			}
			if f.accepts(token) {
				t.Errorf("%s: the cached token was accepted after %v, want it rejected", kind, ops)
			}

			f.restart(kind)
			if f.accepts(token) {
				t.Errorf("%s: another member accepted the token after %v, want it rejected", kind, ops)
			}
		}
	}
}

// TestSimpleTokenExpiresWithoutUse uses a token twice just before it would expire, which extends it each time, and then
// leaves it unused for its whole lifetime.
func TestSimpleTokenExpiresWithoutUse(t *testing.T) {
	f := newFixture("simple")
	token := f.login()
	for i, idle := range []time.Duration{defaultTTL - 1, defaultTTL - 1, defaultTTL} {
		f.clock = f.clock.Add(idle)
		if got, want := f.accepts(token), idle < defaultTTL; got != want {
			t.Fatalf("use %d, after %v without use: accepted = %t, want %t", i, idle, got, want)
		}
	}
}

// TestSimpleTokenNeedsTheTokenKey issues a token in one auth state, and verifies it in another. The token key is set
// when authentication is enabled.
func TestSimpleTokenNeedsTheTokenKey(t *testing.T) {
	f := newFixture("simple")
	f.change(auth.Change{Op: auth.Disable})
	disabled := f.state
	enabled := func(key string) *auth.State {
		return must(disabled.Apply(&auth.Change{Op: auth.Enable, TokenKey: key}))
	}

	// While authentication stays enabled, a change to the managed users must not replace the token key.
	managed := auth.Change{
		Op:       auth.SetManaged,
		TokenKey: "b",
		Managed:  auth.Managed{Prefix: "s:", Enabled: true, Roles: []auth.Role{{Name: "s:a"}}},
	}

	for name, c := range map[string]struct {
		issuer, verifier *auth.State
		err              error
	}{
		"same key":               {enabled("a"), enabled("a"), nil},
		"other key":              {enabled("a"), enabled("b"), auth.ErrInvalidToken},
		"no key":                 {enabled(""), enabled(""), auth.ErrInvalidToken},
		"Enable not applied yet": {enabled("a"), disabled, ErrNewer},
		"managed users changed":  {enabled("a"), must(enabled("a").Apply(&managed)), nil},
	} {
		f.restart("simple")
		f.state = c.issuer
		if _, err := f.Verify(c.verifier, f.login()); !errors.Is(err, c.err) {
			t.Errorf("%s: Verify: error = %v, want %v", name, err, c.err)
		}
	}
}

// TestForgedTokens checks that a token is rejected if any one of its ingredients is wrong or missing. The case "valid"
// shows that the tokens are otherwise built correctly.
func TestForgedTokens(t *testing.T) {
	f := newFixture("simple")
	key, later := simpleKey(f.state, f.state.User("u")), f.clock.Unix()+9

	sign := func(method jwt.SigningMethod, key any, user string, expires any) string {
		return must(jwt.NewWithClaims(method, jwt.MapClaims{
			"username": user,
			"revision": f.state.Revision(),
			"exp":      expires,
		}).SignedString(key))
	}

	for name, token := range map[string]string{
		"valid":         sign(jwt.SigningMethodHS256, key, "u", later),
		"no expiry":     sign(jwt.SigningMethodHS256, key, "u", nil),
		"other key":     sign(jwt.SigningMethodHS256, []byte("p"), "u", later),
		"only the hash": sign(jwt.SigningMethodHS256, []byte(f.state.User("u").Hash), "u", later),
		// Root has no password hash, so its signing key would be the token key alone.
		"no password":  sign(jwt.SigningMethodHS256, []byte(f.state.TokenKey()), "root", later),
		"other user":   sign(jwt.SigningMethodHS256, key, "root", later),
		"empty key":    sign(jwt.SigningMethodHS256, []byte{}, "root", later),
		"other method": sign(jwt.SigningMethodHS512, key, "u", later),
		"no signature": sign(jwt.SigningMethodNone, jwt.UnsafeAllowNoneSignatureType, "u", later),
		"empty":        "",
	} {
		if got, want := f.accepts(token), name == "valid"; got != want {
			t.Errorf("%s: accepted = %t, want %t", name, got, want)
		}
	}
}

// TestNumberOfHashes checks that a correct password is hashed only once, and that every failure costs exactly one hash.
func TestNumberOfHashes(t *testing.T) {
	f := newFixture("simple")
	var hashes atomic.Int64
	f.compare = func(hash, password []byte) error {
		hashes.Add(1)
		return bcrypt.CompareHashAndPassword(hash, password)
	}

	for range 10 {
		f.login()
	}
	if n := hashes.Swap(0); n != 1 {
		t.Errorf("10 logins took %d hashes, want 1", n)
	}

	for _, name := range []string{"u", "root", "unknown"} {
		if _, err := f.Login(f.state, name, ""); !errors.Is(err, ErrFailed) {
			t.Errorf("Login as %s with a wrong password: error = %v, want ErrFailed", name, err)
		}
		if n := hashes.Swap(0); n != 1 {
			t.Errorf("Login as %s with a wrong password took %d hashes, want 1", name, n)
		}
	}

	// bcrypt must really hash against the placeholder, and not reject it as malformed.
	err := bcrypt.CompareHashAndPassword(f.placeholderHash(), nil)
	if !errors.Is(err, bcrypt.ErrMismatchedHashAndPassword) {
		t.Errorf("comparison with the placeholder hash: error = %v, want a mismatch", err)
	}
}

func TestCacheIsBounded(t *testing.T) {
	var c cache[int]
	for i := range 3 * maxCached {
		c.put(digest{byte(i), byte(i >> 8)}, i)
	}
	if n := len(c.newer) + len(c.older); n > maxCached {
		t.Fatalf("the cache has %d entries, want at most %d", n, maxCached)
	}
}

// TestInvalidSettings checks that New rejects invalid settings with an error that says how to correct them.
func TestInvalidSettings(t *testing.T) {
	private, _ := keyOptions(t, ecKey())
	_, otherPublic := keyOptions(t, ecKey())
	for name, c := range map[string]struct {
		cfg     Config
		wantErr string
	}{
		"a bcrypt cost below the minimum": {
			cfg:     Config{BcryptCost: bcrypt.MinCost - 1},
			wantErr: "--bcrypt-cost",
		},
		"an unknown kind of token": {
			cfg:     Config{Token: "other"},
			wantErr: "specify simple",
		},
		"unsigned tokens": {
			cfg:     Config{Token: "jwt,sign-method=none" + private},
			wantErr: "set sign-method",
		},
		"HMAC with only a public key": {
			cfg:     Config{Token: "jwt,sign-method=HS256" + otherPublic},
			wantErr: "key is missing",
		},
		"a TTL without a unit": {
			cfg:     Config{Token: "jwt,ttl=5"},
			wantErr: "positive duration",
		},
		"RSA with an ECDSA key": {
			cfg:     Config{Token: "jwt,sign-method=RS256" + private},
			wantErr: "not a PEM private",
		},
		"keys from two different pairs": {
			cfg:     Config{Token: "jwt,sign-method=ES256" + private + otherPublic},
			wantErr: "one key pair",
		},
	} {
		if _, err := New(c.cfg); err == nil || !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("New with %s: error = %v, want it to contain %q", name, err, c.wantErr)
		}
	}
}
