package pki

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"regexp"

	"raftsman.dev/api/textfile"
)

// All PEM files are read here. pem.Decode, and every library function that uses it, skips a block that is damaged or
// does not begin at the start of a line. A bundle would then lose a key, a CA or a revocation list without an error.

// boundary matches a block's first or last line, also with other text before it, unless that line is commented out.
var boundary = regexp.MustCompile(`(?m)^([^#\n].*)?-----(BEGIN|END)`)

// decodePEM returns all blocks of a file, which may have none. It fails if a block is damaged. Text between the blocks
// is a comment (RFC 7468).
func decodePEM(file []byte) ([]*pem.Block, error) {
	text := textfile.Clean(file)

	var blocks []*pem.Block
	for boundary.Match(text) {
		block, rest := pem.Decode(text)
		consumed := text[:len(text)-len(rest)]
		if block == nil || len(boundary.FindAll(consumed, -1)) != 2 {
			return nil, fmt.Errorf("PEM block %d is truncated or corrupt, "+
				"or its BEGIN and END markers are not on lines of their own", len(blocks)+1)
		}

		blocks = append(blocks, block)
		text = rest
	}
	return blocks, nil
}

// CleanPEM returns the blocks of a file in the form that every PEM reader understands. It returns a file without
// blocks, such as one in DER, unchanged. It fails if a block is damaged.
func CleanPEM(file []byte) ([]byte, error) {
	blocks, err := decodePEM(file)
	if err != nil {
		return nil, err
	}
	if len(blocks) == 0 {
		return file, nil
	}

	var clean bytes.Buffer
	for _, block := range blocks {
		clean.Write(pem.EncodeToMemory(block))
	}
	return clean.Bytes(), nil
}

// ParseKeyPair parses a certificate chain and its private key. It fails if ParseCertificates rejects the chain, or if
// the key is damaged, encrypted or belongs to another certificate.
func ParseKeyPair(cert, key []byte) (tls.Certificate, error) {
	chain, err := ParseCertificates(cert)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("read the certificate: %w", err)
	}

	key, err = CleanPEM(key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("read the private key: %w", err)
	}
	return tls.X509KeyPair(EncodeCertificates(chain...), key)
}
