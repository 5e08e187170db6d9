package login

import (
	"cmp"
	"crypto"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"raftsman.dev/api/pki"
)

// defaultTTL is the default lifetime for both kinds of token, as in etcd.
const defaultTTL = 5 * time.Minute

// signer holds the method, lifetime and keys for signing and verifying tokens, as configured with --auth-token.
type signer struct {
	simple          bool
	method          jwt.SigningMethod
	ttl             time.Duration
	private, public any // nil for simple tokens; private is also nil if another program issues the tokens
}

func newSigner(cfg Config) (s signer, err error) {
	if cfg.Token == "" || cfg.Token == "simple" {
		return signer{
			simple: true,
			method: jwt.SigningMethodHS256,
			ttl:    cmp.Or(time.Duration(cfg.TTLSeconds)*time.Second, defaultTTL),
		}, nil
	}

	options, ok := strings.CutPrefix(cfg.Token, "jwt,")
	if !ok {
		return s, errors.New("specify simple, or jwt,sign-method=METHOD,priv-key=FILE")
	}

	s.ttl = defaultTTL
	var private, public []byte
	for option := range strings.SplitSeq(options, ",") {
		name, value, _ := strings.Cut(option, "=")
		switch name {
		case "sign-method":
			s.method = jwt.GetSigningMethod(value)
		case "priv-key":
			private, err = os.ReadFile(value)
		case "pub-key":
			public, err = os.ReadFile(value)
		case "ttl":
			s.ttl, err = time.ParseDuration(value)
			if err != nil || s.ttl <= 0 {
				err = errors.New("specify a positive duration, such as 5m")
			}
		default:
			err = errors.New("the options are sign-method, priv-key, pub-key and ttl")
		}
		if err != nil {
			return s, fmt.Errorf("option %q: %w", option, err)
		}
	}

	if err := s.setKeys(private, public); err != nil {
		return s, err
	}
	return s, s.checkKeys()
}

func (s *signer) setKeys(private, public []byte) error {
	switch s.method.(type) {
	case *jwt.SigningMethodHMAC:
		if len(private) > 0 { // as in etcd, every byte of the file is a part of the key
			s.private, s.public = private, private
		}
		return nil
	case *jwt.SigningMethodRSA, *jwt.SigningMethodRSAPSS:
		return parseKeys(s, private, public, jwt.ParseRSAPrivateKeyFromPEM, jwt.ParseRSAPublicKeyFromPEM)
	case *jwt.SigningMethodECDSA:
		return parseKeys(s, private, public, jwt.ParseECPrivateKeyFromPEM, jwt.ParseECPublicKeyFromPEM)
	case *jwt.SigningMethodEd25519:
		return parseKeys(s, private, public, jwt.ParseEdPrivateKeyFromPEM, jwt.ParseEdPublicKeyFromPEM)
	}
	return errors.New("set sign-method to EdDSA, or to RS, PS, ES or HS followed by 256, 384 or 512")
}

func parseKeys[A, B any](
	s *signer,
	private, public []byte,
	parsePrivate func([]byte) (A, error),
	parsePublic func([]byte) (B, error),
) (err error) {
	if private != nil {
		if s.private, err = parsePEM(private, parsePrivate); err != nil {
			return fmt.Errorf("priv-key is not a PEM private key for %s: %w", s.method.Alg(), err)
		}
		s.public = s.private.(crypto.Signer).Public()
	}
	if public != nil {
		if s.public, err = parsePEM(public, parsePublic); err != nil {
			return fmt.Errorf("pub-key is not a PEM public key for %s: %w", s.method.Alg(), err)
		}
	}
	return nil
}

func parsePEM[T any](file []byte, parse func([]byte) (T, error)) (key T, err error) {
	clean, err := pki.CleanPEM(file)
	if err != nil {
		return key, err
	}
	return parse(clean)
}

// checkKeys signs and verifies a test message, so that unsuitable keys are detected at startup instead of at the first
// login.
func (s *signer) checkKeys() error {
	if s.public == nil {
		return errors.New("the key is missing: set priv-key to a file that contains it")
	}
	if s.private == nil {
		return nil
	}

	signature, err := s.method.Sign("", s.private)
	if err = cmp.Or(err, s.method.Verify("", signature, s.public)); err != nil {
		return fmt.Errorf("priv-key and pub-key must be one key pair for %s: %w", s.method.Alg(), err)
	}
	return nil
}
