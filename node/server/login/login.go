// Package login checks passwords, and issues and verifies tokens. A login writes nothing to the log.
//
// Both kinds of tokens are JWTs with etcd's claims: username, revision and exp. A token is valid if its revision lies
// between the user's number (see package auth) and the current auth revision.
//
//   - A "simple" token is signed with HMAC-SHA256. The key is auth.State.TokenKey followed by the user's password hash.
//     Both are replicated, so every member can verify the token, also after a restart or a snapshot, without
//     configuration. As in etcd, each use extends its life on the member that receives it.
//   - A "jwt" token is signed with a configured key and has a fixed life.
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

// Errors of a login.
var (
	ErrNotEnabled = errors.New("authentication is not enabled")
	ErrFailed     = errors.New("invalid user name or password")
	ErrVerifyOnly = errors.New("this member cannot issue tokens: add priv-key to its --auth-token")
)

// Config holds the settings of a Service. They have the meaning of etcd's flags.
type Config struct {
	// Token is "simple", the default, or "jwt,sign-method=METHOD,priv-key=FILE,pub-key=FILE,ttl=DURATION".
	Token string
	// TTLSeconds is how long a simple token stays valid without use. Default 300.
	TTLSeconds uint32
	// BcryptCost is the cost of new password hashes, 4 to 31. Default 10.
	BcryptCost int
	// Now is the clock. Default time.Now.
	Now func() time.Time
}

// Service is safe for concurrent use.
type Service struct {
	signer signer
	now    func() time.Time
	tokens cache[claims] // verified tokens

	cost      int
	compare   func(hash, password []byte) error // bcrypt's
	passwords cache[struct{}]                   // verified pairs of a hash and a password
	salt      string                            // of the keys in passwords
}

// New checks the settings and reads the key files. The error names the flag and says how to correct it.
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

// maxCached bounds the entries of a cache. A full cache of tokens takes about 3 MiB.
const maxCached = 1 << 14

// digest is the SHA-256 of a secret. Caches do not hold the secret itself.
type digest = [sha256.Size]byte

// cache is a bounded map. When half of its entries are new, it drops the older half.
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
