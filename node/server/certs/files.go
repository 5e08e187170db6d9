package certs

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"time"

	"raftsman.dev/api/pki"
)

// Port identifies one of a member's ports, by the name that its flags use.
type Port string

// The ports of a member.
const (
	Client  Port = "client"
	Peer    Port = "peer"
	Metrics Port = "metrics"
	Admin   Port = "admin"
)

// Ports returns all ports.
func Ports() []Port { return []Port{Client, Peer, Metrics, Admin} }

// ListenFlag returns the name of the flag that sets the port's listen URLs.
func (p Port) ListenFlag() string { return "--listen-" + string(p) + "-urls" }

// FileKind identifies one of a port's three TLS files, by the suffix of its flag.
type FileKind string

// The kinds of TLS file.
const (
	CertFile FileKind = "cert-file"
	KeyFile  FileKind = "key-file"
	CAFile   FileKind = "trusted-ca-file"
)

// Flag returns the name of the flag that sets one of the port's files. As in etcd, the client port's flags have no
// prefix.
func (p Port) Flag(kind FileKind) string {
	if p == Client || p == Metrics {
		return "--" + string(kind)
	}
	return "--" + string(p) + "-" + string(kind)
}

// role returns the role that a certificate must have to connect to the port. It returns "" for the client and metrics
// ports.
func (p Port) role() pki.Role {
	switch p {
	case Peer:
		return pki.RoleMember
	case Admin:
		return pki.RoleOperator
	}
	return ""
}

// Files holds the paths of one port's PEM files.
type Files struct {
	// Cert holds the certificate, followed by its intermediate certificates; Key holds its private key.
	Cert, Key string
	// CA holds the CAs that verify the other side's certificate. It is optional for the client port, whose clients then
	// need no certificate.
	CA string
}

// Enabled reports whether the port uses TLS.
func (f Files) Enabled() bool { return f.Cert != "" }

// Options specifies where the certificates are, either in a TLS directory or in individual files, and how they are
// checked. A port without a certificate uses plain text.
type Options struct {
	// Dir is a TLS directory, which contains the files for all ports under the names in pki.Files.
	Dir string
	// These are the individual files, for use without Dir. Admin's files default to Peer's. The metrics port uses
	// Client's files.
	Peer, Admin, Client Files
	// OrdinaryPeers accepts an ordinary certificate, which has no pki.Identity, as a member's certificate, as etcd
	// does.
	OrdinaryPeers bool
	// NoticesOldPeers enables Keeper.OldPeer.
	NoticesOldPeers bool
	// PeerNames restricts which certificates are accepted as members' certificates.
	PeerNames Names
	// AnyPeerAddress accepts a caller on the peer and admin ports even if its certificate was issued for other hosts.
	AnyPeerAddress bool
	// DialsByIP means that the member dials IP addresses from DNS discovery, which certificates cannot list in advance.
	DialsByIP bool
	// Resolver resolves the host names in peer certificates.
	Resolver Resolver
	// PlainMetrics lets the metrics port accept plain text and anonymous clients even though Client is set. It has no
	// effect with Dir.
	PlainMetrics bool
	// AnonymousMetrics does the same in every configuration. It overrides pki.Grants.AnonymousMetrics.
	AnonymousMetrics bool
	// MinVersion is the minimum TLS version on the client and metrics ports. The default is TLS13 with Dir, and
	// otherwise TLS12.
	MinVersion TLSVersion
	// CipherSuites lists the names of the cipher suites that TLS 1.2 may use. The default is all supported suites.
	CipherSuites []string
	// ClientCRL is a file with revocation lists for client certificates. It overrides the corresponding file in Dir.
	ClientCRL string
	// SavedCRL is the path of a copy of Keeper.DirectoryCRL from an earlier run. The file need not exist.
	SavedCRL string
}

// Files returns the paths of the given port's files.
func (o Options) Files(port Port) Files {
	switch {
	case o.Dir != "" && port.role() != "":
		return Files{o.path(pki.FileMemberCert), o.path(pki.FileMemberKey), o.path(pki.FileMemberCA)}
	case o.Dir != "":
		return Files{o.path(pki.FileServerCert), o.path(pki.FileServerKey), o.path(pki.FileClientCA)}
	case port == Peer:
		return o.Peer
	case port == Admin:
		return Files{cmp.Or(o.Admin.Cert, o.Peer.Cert), cmp.Or(o.Admin.Key, o.Peer.Key), cmp.Or(o.Admin.CA, o.Peer.CA)}
	}
	return o.Client
}

func (o Options) path(name string) string { return filepath.Join(o.Dir, name) }

// Validate rejects incomplete and contradictory options, with an error that identifies the flag. It does not read any
// file.
func (o Options) Validate() error {
	if o.MinVersion != "" && o.MinVersion != TLS12 && o.MinVersion != TLS13 {
		return fmt.Errorf("--tls-min-version is %q: it must be %s or %s", o.MinVersion, TLS12, TLS13)
	}
	if _, err := o.cipherSuites(); err != nil {
		return err
	}
	if o.ClientCRL != "" && o.Files(Client).CA == "" {
		return errors.New("--client-crl-file is given without --trusted-ca-file or --tls-dir: " +
			"specify the client CAs, because otherwise the port does not request client certificates")
	}
	if o.PeerNames.isSet() && !o.Files(Peer).Enabled() {
		return errors.New("--peer-cert-allowed-cn and --peer-cert-allowed-hostname need TLS between the members: " +
			"set --peer-cert-file, --peer-key-file and --peer-trusted-ca-file")
	}
	if o.Dir != "" && cmp.Or(o.Peer, o.Admin, o.Client) != (Files{}) {
		return errors.New("--tls-dir holds the certificates of all ports: either remove it, or remove --cert-file, " +
			"--key-file, --trusted-ca-file and their variants --peer-* and --admin-*")
	}
	for _, port := range []Port{Client, Peer, Admin} {
		f := o.Files(port)
		cert := port.Flag(CertFile)
		key := port.Flag(KeyFile)
		ca := port.Flag(CAFile)

		switch {
		case f.Cert != "" && f.Key == "":
			return fmt.Errorf("%s is given without %s: specify the private key file as well", cert, key)
		case f.Cert == "" && f.Key != "":
			return fmt.Errorf("%s is given without %s: specify the certificate file as well", key, cert)
		case f.Cert == "" && f.CA != "":
			return fmt.Errorf("%s is given without %s and %s: a port that requires client certificates needs its "+
				"own certificate",
				ca, cert, key)
		case f.Cert != "" && f.CA == "" && port.role() != "":
			return fmt.Errorf("%s is given without %s: specify the file with the CA that signs the certificates of %ss",
				cert, ca, port.role())
		}
	}
	return nil
}

// describe returns a file's flag and path, for use in an error message.
func (o Options) describe(port Port, kind FileKind, path string) string {
	if o.Dir != "" {
		return "--tls-dir: " + path
	}
	return port.Flag(kind) + " " + path
}

// contents maps file paths to file contents. An optional file that does not exist has no entry.
type contents map[string][]byte

func (c contents) equal(other contents) bool { return maps.EqualFunc(c, other, bytes.Equal) }

// modTimes returns the files' current modification times. A file that no longer exists has no entry.
func (c contents) modTimes() map[string]time.Time {
	times := map[string]time.Time{}
	for path := range c {
		if info, err := os.Stat(path); err == nil {
			times[path] = info.ModTime()
		}
	}
	return times
}

// pause waits between two reads of the files. It returns the context's error if the context ends first.
type pause func(context.Context) error

// readStable reads all files. If they differ from inUse, it pauses and reads them again until two consecutive reads
// agree, so that the result neither mixes two versions nor includes a half-written file.
func (o Options) readStable(ctx context.Context, inUse contents, settle pause) (contents, error) {
	last, lastErr := o.read()
	if lastErr == nil && last.equal(inUse) {
		return last, nil
	}

	for range 4 {
		before := last.modTimes()
		if err := settle(ctx); err != nil {
			return nil, err
		}
		next, err := o.read()

		// Equal contents are not enough. If a program overwrites a file repeatedly, both reads may find it empty.
		untouched := maps.EqualFunc(before, next.modTimes(), time.Time.Equal)
		if untouched && next.equal(last) && (err == nil) == (lastErr == nil) {
			return next, err
		}
		last, lastErr = next, err
	}
	return nil, errors.New("the certificate files change continuously: check the program that writes them")
}

// readSettled returns the files if none has been modified within settleTime, and otherwise nil. A starting member need
// not wait for such files.
func (o Options) readSettled(now time.Time) contents {
	files, err := o.read()
	if err != nil {
		return nil
	}

	for _, modified := range files.modTimes() {
		if now.Sub(modified) < settleTime {
			return nil
		}
	}
	return files
}

func (o Options) read() (contents, error) {
	all := contents{}
	for _, port := range Ports() {
		if err := o.readPort(all, port); err != nil {
			return nil, err
		}
	}
	if err := all.add(o.ClientCRL); err != nil {
		return nil, fmt.Errorf("--client-crl-file %s: %w: use a file that this process can read", o.ClientCRL, err)
	}
	if o.Dir == "" {
		return all, nil
	}

	for _, name := range append(pki.OptionalFiles(), pki.FileClientMode) {
		path := o.path(name)
		if err := all.add(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("--tls-dir: %s: %w: use a file that this process can read", path, err)
		}
	}
	return all, nil
}

// readPort adds the port's certificate, key and CA files to all.
func (o Options) readPort(all contents, port Port) error {
	f := o.Files(port)
	files := []struct {
		kind FileKind
		path string
	}{{CertFile, f.Cert}, {KeyFile, f.Key}, {CAFile, f.CA}}

	for _, file := range files {
		err := all.add(file.path)
		if o.Dir != "" && errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("--tls-dir: %w: specify a directory with a member's files, "+
				"such as the subdirectory %s that `raftsman certs` creates", err, DirMember)
		}
		if err != nil {
			return fmt.Errorf("%s: %w: use a PEM file that this process can read",
				o.describe(port, file.kind, file.path), err)
		}
	}
	return nil
}

// maxFileBytes is the maximum file size. It is several times the size of the largest CA bundles in common use.
const maxFileBytes = 1 << 20

// add reads the file at path into c, unless it has already been read or path is empty. It opens only regular files,
// because reading other kinds could block.
func (c contents) add(path string) error {
	if _, done := c[path]; done || path == "" {
		return nil
	}

	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return errors.New("not a regular file")
	}
	if info.Size() > maxFileBytes {
		return fmt.Errorf("larger than %d bytes", maxFileBytes)
	}

	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	c[path] = data
	return nil
}

// digest returns the pki.Digest of the TLS directory's contents, or "" if there is no TLS directory.
func (o Options) digest(c contents) string {
	if o.Dir == "" {
		return ""
	}
	byName := map[string][]byte{}
	for _, name := range pki.Files() {
		byName[name] = c[o.path(name)]
	}
	return pki.Digest(byName)
}
