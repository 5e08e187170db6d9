package login

import (
	"crypto/sha256"
	"fmt"

	"golang.org/x/crypto/bcrypt"

	"raftsman.dev/node/store/auth"
)

// maxPasswordBytes is how much of a password bcrypt uses.
const maxPasswordBytes = 72

// ErrPasswordTooLong means that a new password has more than 72 bytes.
var ErrPasswordTooLong = bcrypt.ErrPasswordTooLong

// Hash returns the hash of a new password. The error is ErrPasswordTooLong.
// If u is not nil and has this password already, the result is its present hash.
func (s *Service) Hash(u *auth.User, password string) (string, error) {
	// The comparison below ignores further bytes, and could take a longer password for the present password.
	if len(password) > maxPasswordBytes {
		return "", ErrPasswordTooLong
	}
	if u != nil && s.checkPassword(u, password) == nil {
		return u.Hash, nil
	}

	hash, err := bcrypt.GenerateFromPassword([]byte(password), s.cost)
	return string(hash), err
}

// Login checks a password and returns a token. Errors: ErrNotEnabled, ErrFailed or ErrVerifyOnly.
//
// Like Hash it may keep a processor busy for 50 ms, so the caller queues the calls. It must queue all of them. If
// correct passwords did not wait, a client could try passwords at any rate by canceling the logins that do.
func (s *Service) Login(state *auth.State, name, password string) (string, error) {
	if !state.Enabled() {
		return "", ErrNotEnabled
	}
	u := state.User(name)
	if err := s.checkPassword(u, password); err != nil {
		return "", err
	}
	return s.issue(state, u)
}

// checkPassword computes one hash for every failure, so that the time does not reveal which users exist. A correct
// password is hashed only once: etcd's clients log in for every stream, and all at once after an outage.
func (s *Service) checkPassword(u *auth.User, password string) error {
	if u == nil || u.Hash == "" {
		_ = s.compare(s.placeholderHash(), []byte(password)) // only its duration matters
		return ErrFailed
	}

	key := sha256.Sum256([]byte(s.salt + u.Hash + password))
	_, verified := s.passwords.get(key)
	if !verified && s.compare([]byte(u.Hash), []byte(password)) != nil {
		return ErrFailed
	}
	s.passwords.put(key, struct{}{})
	return nil
}

// placeholderHash returns a well-formed bcrypt hash with the configured cost.
func (s *Service) placeholderHash() []byte { return fmt.Appendf(nil, "$2a$%02d$%053d", s.cost, 0) }
