package login

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"strings"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/limit"
)

// The bounds of a simple token follow from the longest name of a user.
const (
	// maxSimpleBytes: JSON has up to 6 bytes for a byte of the name, which are 8 in base64. The rest is below 256.
	maxSimpleBytes = 8*limit.NameBytes + 256
	// maxSimpleBrackets bounds the nesting of the claims: they are one object, and a name may consist of brackets.
	maxSimpleBrackets = 1 + limit.NameBytes
)

// checkSignature returns nil if a token is signed with the right key, and otherwise ErrNewer or auth.ErrInvalidToken.
//
// It must precede the JWT library, which decodes a token into maps and lists before it verifies it. Any caller can send
// a token, and 27 KB of nested lists take megabytes of stack. A bound on the length would not be enough, and would
// refuse the large tokens of other issuers.
func (s *Service) checkSignature(state *auth.State, token string) error {
	parts := strings.SplitN(token, ".", 3) // header, claims, signature
	tooLong := s.signer.simple && len(token) > maxSimpleBytes
	if len(parts) < 3 || tooLong {
		return auth.ErrInvalidToken
	}

	signature, err := base64.RawURLEncoding.DecodeString(parts[2])
	if err != nil {
		return auth.ErrInvalidToken
	}

	key := s.signer.public
	if s.signer.simple {
		if key, err = s.simpleKeyFor(state, parts[1]); err != nil {
			return err
		}
	}

	signed := token[:strings.LastIndexByte(token, '.')]
	if s.signer.method.Verify(signed, signature, key) != nil {
		return auth.ErrInvalidToken
	}
	return nil
}

// simpleKeyFor returns the key for the unverified claims of a simple token. It decodes only the two that select the
// key. The decoder skips all others without recursion.
func (s *Service) simpleKeyFor(state *auth.State, encodedClaims string) (any, error) {
	text, err := base64.RawURLEncoding.DecodeString(encodedClaims)
	brackets := bytes.Count(text, []byte("{")) + bytes.Count(text, []byte("["))
	if err != nil || brackets > maxSimpleBrackets {
		return nil, auth.ErrInvalidToken
	}

	var h holder
	if json.Unmarshal(text, &h) != nil {
		return nil, auth.ErrInvalidToken
	}
	return s.keyFor(state, h)
}
