package pki

import (
	"crypto/sha256"
	"fmt"
	"slices"
)

// The files of a member's TLS directory (--tls-dir). Under the operator they are the keys of one Secret.
const (
	// FileMemberCert and FileMemberKey identify the member on the peer and admin ports. FileMemberCA holds the CAs of
	// members and of the operator.
	FileMemberCert = "member.crt"
	FileMemberKey  = "member.key"
	FileMemberCA   = "member-ca.crt"

	// FileServerCert and FileServerKey identify the client and metrics ports. FileClientCA holds the CAs of clients.
	FileServerCert = "server.crt"
	FileServerKey  = "server.key"
	FileClientCA   = "client-ca.crt"

	// FileFallbackCert and FileFallbackKey identify the same ports to a client that asks for a name (SNI) which this
	// certificate has, and FileServerCert lacks. They may be missing or empty.
	FileFallbackCert = "server-fallback.crt"
	FileFallbackKey  = "server-fallback.key"

	// FileClientMode holds the Mode of the client port.
	FileClientMode = "client-mode"
	// FileClientCRL holds revocation lists for the certificates of clients, or NoRevocationList. It may be missing
	// from the start. It must not be empty, because that is what a failed command leaves behind.
	FileClientCRL = "client.crl"
	// FileClientGrants holds Grants. It may be missing or empty.
	FileClientGrants = "client-grants.json"
)

// Files returns the names of all files of a TLS directory.
func Files() []string {
	return []string{
		FileMemberCert, FileMemberKey, FileMemberCA, FileServerCert, FileServerKey, FileClientCA, FileClientMode,
		FileClientCRL, FileClientGrants, FileFallbackCert, FileFallbackKey,
	}
}

// OptionalFiles returns the names of the files that may be missing.
func OptionalFiles() []string {
	return []string{FileClientCRL, FileClientGrants, FileFallbackCert, FileFallbackKey}
}

// Digest identifies the contents of a TLS directory, given by file name. Members report it, so that the operator knows
// when all of them use an update.
func Digest(files map[string][]byte) string {
	sum := sha256.New()
	for _, name := range Files() {
		optional := slices.Contains(OptionalFiles(), name)
		if optional && len(files[name]) == 0 {
			continue // members that do not know this file report the same digest
		}
		if optional && name != FileClientCRL {
			fmt.Fprint(sum, name) // it must not look like another optional file
		}
		fmt.Fprintf(sum, "%d:%s", len(files[name]), files[name])
	}
	return fmt.Sprintf("%.8x", sum.Sum(nil))
}

// Mode says whether clients use TLS. Members in neighbouring modes work together, so a running cluster can pass through
// them in order.
type Mode string

const (
	// ModeDisable accepts only plain text.
	ModeDisable Mode = "Disable"
	// ModeAllow accepts plain text and TLS.
	ModeAllow Mode = "Allow"
	// ModeRequire accepts only TLS with a valid certificate.
	ModeRequire Mode = "Require"
)
