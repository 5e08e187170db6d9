package pki

import (
	"crypto/sha256"
	"fmt"
	"slices"
)

// The files of a member's TLS directory (--tls-dir). Under the operator they are the keys of one Secret.
const (
	// FileMemberCert and FileMemberKey identify the member on the peer and admin ports. FileMemberCA holds the CAs that
	// sign member and operator certificates.
	FileMemberCert = "member.crt"
	FileMemberKey  = "member.key"
	FileMemberCA   = "member-ca.crt"

	// FileServerCert and FileServerKey are the server certificate for the client and metrics ports. FileClientCA holds
	// the CAs that sign client certificates.
	FileServerCert = "server.crt"
	FileServerKey  = "server.key"
	FileClientCA   = "client-ca.crt"

	// FileFallbackCert and FileFallbackKey are a second server certificate for the same ports. It is used if a client
	// asks for a name (SNI) that only this certificate covers. The files may be missing or empty.
	FileFallbackCert = "server-fallback.crt"
	FileFallbackKey  = "server-fallback.key"

	// FileClientMode holds the Mode of the client port.
	FileClientMode = "client-mode"
	// FileClientCRL holds revocation lists for client certificates, or the text NoRevocationList. A directory need not
	// have this file. However, an empty file is invalid, because it is the typical result of a failed command.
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

// Digest returns a hash of a TLS directory's contents, which are given by file name. Members report it, so that the
// operator knows when all of them have loaded an update.
func Digest(files map[string][]byte) string {
	sum := sha256.New()
	for _, name := range Files() {
		optional := slices.Contains(OptionalFiles(), name)
		if optional && len(files[name]) == 0 {
			// A release can thus add an optional file without changing the digest of the directories that lack it.
			continue
		}
		if optional && name != FileClientCRL {
			fmt.Fprint(sum, name) // tells the optional files apart; one of them, the CRL, can do without its name
		}
		fmt.Fprintf(sum, "%d:%s", len(files[name]), files[name])
	}
	return fmt.Sprintf("%.8x", sum.Sum(nil))
}

// Mode specifies whether clients use TLS. Members in adjacent modes are compatible, so a running cluster can move
// through the modes in order.
type Mode string

const (
	// ModeDisable accepts only plain text.
	ModeDisable Mode = "Disable"
	// ModeAllow accepts plain text and TLS.
	ModeAllow Mode = "Allow"
	// ModeRequire accepts only TLS with a valid certificate.
	ModeRequire Mode = "Require"
)
