// Package login checks passwords, and issues and verifies auth tokens. A login writes nothing to the Raft log.
//
// There are two kinds of token, and both are JWTs with etcd's claims: username, revision and exp. A token is valid if
// its revision is at least the user's number (auth.User.Number, which is raised to invalidate the user's tokens), and
// at most the current auth revision.
//
//   - A "simple" token is signed with HMAC-SHA256. The key is auth.State.TokenKey followed by the user's password hash.
//     Both are replicated, so every member can verify the token without configuration, even after a restart or a
//     snapshot. As in etcd, each use extends the token's lifetime on the member that receives it.
//   - A "jwt" token is signed with a configured key, and has a fixed lifetime.
package login

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/crypto/bcrypt"
)

// Errors that Login returns.
var (
	ErrNotEnabled = errors.New("authentication is not enabled")
	ErrFailed     = errors.New("invalid user name or password")
	ErrVerifyOnly = errors.New("this member cannot issue tokens: add priv-key to its --auth-token")
)

// Config holds a Service's settings. They have the same meaning as the corresponding etcd flags.
type Config struct {
	// Token is "simple", the default, or "jwt,sign-method=METHOD,priv-key=FILE,pub-key=FILE,ttl=DURATION".
	Token string
	// TTLSeconds is how long an unused simple token stays valid. The default is 300.
	TTLSeconds uint32
	// BcryptCost is the bcrypt cost for new password hashes, from 4 to 31. The default is 10.
	BcryptCost int
	// Now returns the current time. The default is time.Now.
	Now func() time.Time
}

// Service checks passwords, and issues and verifies tokens. It is safe for concurrent use.
type Service struct {
	signer signer
	now    func() time.Time
	tokens cache[claims] // verified tokens

	cost      int
	compare   func(hash, password []byte) error // bcrypt.CompareHashAndPassword; tests replace it
	passwords cache[struct{}]                   // verified pairs of a hash and a password
	salt      string                            // random salt for the keys in passwords
}

// New validates the settings and reads the key files. The error identifies the flag and explains how to correct it.
func New(cfg Config) (*Service, error) {
	s := &Service{
		now:     cfg.Now,
		cost:    cmp.Or(cfg.BcryptCost, bcrypt.DefaultCost),
		salt:    rand.Text(),
		compare: bcrypt.CompareHashAndPassword,
	}
	if s.now == nil {
		s.now = time.Now
	}

	if s.cost < bcrypt.MinCost || s.cost > bcrypt.MaxCost {
		return nil, fmt.Errorf("--bcrypt-cost is %d: it must be %d to %d", s.cost, bcrypt.MinCost, bcrypt.MaxCost)
	}

	var err error
	if s.signer, err = newSigner(cfg); err != nil {
		return nil, fmt.Errorf("--auth-token: %w", err)
	}
	return s, nil
}

// maxCached is the maximum number of entries in a cache. A full token cache takes about 3 MiB.
const maxCached = 1 << 14

// digest is the SHA-256 hash of a secret. The caches use it as their key, so that they never hold the secret itself.
type digest = [sha256.Size]byte

// cache is a bounded map with two generations. When the newer generation reaches half of maxCached, the older
// generation is dropped.
type cache[V any] struct {
	mu           sync.Mutex
	newer, older map[digest]V
}

func (c *cache[V]) get(key digest) (V, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v, ok := c.newer[key]
	if !ok {
		v, ok = c.older[key]
	}
	return v, ok
}

func (c *cache[V]) put(key digest, v V) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.newer == nil || len(c.newer) >= maxCached/2 {
		c.newer, c.older = map[digest]V{}, c.newer
	}
	c.newer[key] = v
}
