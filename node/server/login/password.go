package login

import (
	"crypto/sha256"
	"fmt"

	"golang.org/x/crypto/bcrypt"

	"raftsman.dev/node/store/auth"
)

// maxPasswordBytes is how many bytes of a password bcrypt uses.
const maxPasswordBytes = 72

// ErrPasswordTooLong means that a new password is longer than 72 bytes.
var ErrPasswordTooLong = bcrypt.ErrPasswordTooLong

// Hash returns the hash for a new password, or ErrPasswordTooLong. If u is not nil and already has this password, Hash
// returns u's current hash.
func (s *Service) Hash(u *auth.User, password string) (string, error) {
	// Check the length first. The comparison below ignores the excess bytes, so it could mistake a longer password for
	// the current one.
	if len(password) > maxPasswordBytes {
		return "", ErrPasswordTooLong
	}
	if u != nil && s.checkPassword(u, password) == nil {
		return u.Hash, nil
	}

	hash, err := bcrypt.GenerateFromPassword([]byte(password), s.cost)
	return string(hash), err
}

// Login checks a password and returns a token. The error is ErrNotEnabled, ErrFailed or ErrVerifyOnly.
//
// Like Hash, Login may use 50 ms of CPU time, so the caller must queue the calls. It must queue all of them, including
// those with a cached password. If correct passwords skipped the queue, a client could test passwords at any rate by
// canceling every login that has to wait.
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

// checkPassword verifies a user's password. Every failure costs one bcrypt hash, so that the timing does not reveal
// which users exist. A correct password is cached after the first hash, because etcd clients log in for every stream,
// and all log in at once after an outage.
func (s *Service) checkPassword(u *auth.User, password string) error {
	if u == nil || u.Hash == "" {
		_ = s.compare(s.placeholderHash(), []byte(password)) // only the duration matters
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
