package pki

import (
	"encoding/pem"
	"maps"
	"testing"
)

// version1List is the output of `openssl ca -gencrl` without the setting crlnumber. It revokes the serial number 42.
const version1List = `-----BEGIN X509 CRL-----
MIGnME8wCgYIKoZIzj0EAwIwDTELMAkGA1UEAwwCY2EXDTI3MDEwNTE1NDk0NVoX
DTI3MDEwNjE1NDk0NVowFDASAgEqFw0yNzAxMDEwMDAwMDBaMAoGCCqGSM49BAMC
A0gAMEUCIF+82DFa7GK0dJkB+ucJXsWraWOZjMh3bUc4O6cE8AH+AiEA5h1B5zja
eZG/BqqQ2Dv3F1iQvHmtLwB7DE+hweFEb6w=
-----END X509 CRL-----
`

func TestParseRevokedReadsVersion1(t *testing.T) {
	block, _ := pem.Decode([]byte(version1List))
	for format, file := range map[string][]byte{"PEM": []byte(version1List), "DER": block.Bytes} {
		if got, err := ParseRevoked(file); err != nil || !maps.Equal(got, Revoked{"42": true}) {
			t.Errorf("%s: got %v (error: %v), want only the serial number 42", format, got, err)
		}
	}

	for size := range len(block.Bytes) {
		if _, err := ParseRevoked(block.Bytes[:size]); err == nil {
			t.Errorf("a list that is truncated to %d bytes was accepted", size)
		}
	}
}
