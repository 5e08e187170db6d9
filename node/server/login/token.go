package login

import (
	"crypto/sha256"
	"errors"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"raftsman.dev/node/store/auth"
)

// This file issues and verifies auth tokens. Both of etcd's token types are JWTs here:
//   - A "simple" token is signed with a key that is derived from the replicated auth state. Each use extends its
//     lifetime, but only in the cache of verified tokens, s.tokens, on the member that receives it.
//   - A "jwt" token is signed with a configured private key, and has a fixed lifetime.
//
// The auth revision counts changes to users and roles. A user's Number is the auth revision at which that user's tokens
// were last invalidated, for example by a password change. A token that is issued here carries the Number as its
// revision.

// ErrNewer means that a token may have been issued in a later auth state than this member has. It may become valid once
// the member has caught up.
var ErrNewer = errors.New("the token is newer than this member's state")

// holder holds the JWT claims that identify a token's user.
type holder struct {
	User     string `json:"username"`
	Revision uint64 `json:"revision"`
}

// payload is the content of a token.
type payload struct {
	holder
	jwt.RegisteredClaims
}

// claims holds what a verified token proves: who the caller is, and until when.
type claims struct {
	caller  auth.Caller
	expires time.Time
}

// simpleKey returns the signing key for a user's simple tokens. The password hash alone would not be secret enough,
// because snapshots in etcd's format contain it.
func simpleKey(state *auth.State, u *auth.User) []byte { return []byte(state.TokenKey() + u.Hash) }

func (s *Service) issue(state *auth.State, u *auth.User) (string, error) {
	key := s.signer.private
	if s.signer.simple {
		key = simpleKey(state, u)
	}
	if key == nil {
		return "", ErrVerifyOnly
	}

	p := payload{holder: holder{User: u.Name, Revision: u.Number}}
	p.ExpiresAt = jwt.NewNumericDate(s.now().Add(s.signer.ttl + time.Second - 1)) // round up to whole seconds
	return jwt.NewWithClaims(s.signer.method, p).SignedString(key)
}

// Verify checks a token and returns its caller. Use auth.State.RightsOf to check that this user still exists. On
// failure, it returns auth.InvalidCaller together with ErrNewer or auth.ErrInvalidToken.
func (s *Service) Verify(state *auth.State, token string) (auth.Caller, error) {
	key, now := sha256.Sum256([]byte(token)), s.now()
	c, ok := s.tokens.get(key)
	if !ok || !now.Before(c.expires) {
		var err error
		if c, err = s.parse(state, token); err != nil {
			return auth.InvalidCaller(), err
		}
	}

	if s.signer.simple {
		c.expires = now.Add(s.signer.ttl)
	}

	s.tokens.put(key, c)
	return c.caller, nil
}

// Extend extends the lifetime of a simple token that Verify has accepted, unless the token has already expired.
func (s *Service) Extend(token string) {
	if !s.signer.simple {
		return
	}

	key, now := sha256.Sum256([]byte(token)), s.now()
	if c, ok := s.tokens.get(key); ok && now.Before(c.expires) {
		c.expires = now.Add(s.signer.ttl)
		s.tokens.put(key, c)
	}
}

func (s *Service) parse(state *auth.State, token string) (claims, error) {
	if err := s.checkSignature(state, token); err != nil {
		return claims{}, err
	}

	var p payload
	key := func(*jwt.Token) (any, error) { return s.keyFor(state, p.holder) }
	_, err := jwt.ParseWithClaims(token, &p, key,
		jwt.WithValidMethods([]string{s.signer.method.Alg()}),
		jwt.WithExpirationRequired(),
		jwt.WithTimeFunc(s.now))
	if errors.Is(err, ErrNewer) {
		return claims{}, ErrNewer
	}
	if err != nil {
		return claims{}, auth.ErrInvalidToken
	}

	u := state.User(p.User)
	return claims{caller: auth.Caller{Name: u.Name, Number: u.Number}, expires: p.ExpiresAt.Time}, nil
}

// keyFor returns the key for verifying a token whose claims, h, have not been verified yet. A token's revision must be
// at least its user's Number, which is raised to invalidate the user's tokens, and at most the current auth revision.
func (s *Service) keyFor(state *auth.State, h holder) (any, error) {
	u := state.User(h.User)
	switch {
	case h.Revision > state.Revision():
		return nil, ErrNewer
	case u == nil || h.Revision < u.Number:
		return nil, auth.ErrInvalidToken
	case !s.signer.simple:
		return s.signer.public, nil
	// Authentication is disabled here, but this member may not have applied the command that enables it. The revision
	// cannot show that, because auth.Enable sets the token key without incrementing the revision.
	case !state.Enabled():
		return nil, ErrNewer
	case state.TokenKey() == "" || u.Hash == "":
		return nil, auth.ErrInvalidToken
	default:
		return simpleKey(state, u), nil
	}
}
