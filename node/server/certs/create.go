package certs

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"raftsman.dev/api/pki"
)

// The subdirectories that Create writes.
const (
	// DirMember is the TLS directory that all members use.
	DirMember = "member"
	// DirOperator holds the CredentialFiles for calling the admin port. DirClient holds the CredentialFiles for the
	// user root.
	DirOperator, DirClient = "operator", "client"
	// DirCA holds both CAs with their private keys. Members do not need this directory.
	DirCA = "ca"
)

// The names of the CAs in DirCA.
const (
	memberCA = "member"
	clientCA = "client"
)

// caFiles returns the paths of a CA's certificate and key within a directory that Create has written.
func caFiles(dir, name string) Files {
	base := filepath.Join(dir, DirCA, name)
	return Files{Cert: base + ".crt", Key: base + ".key"}
}

// CredentialFiles returns the paths of the files in a directory that has the layout of a Kubernetes TLS Secret.
func CredentialFiles(dir string) Files {
	return Files{
		Cert: filepath.Join(dir, "tls.crt"),
		Key:  filepath.Join(dir, "tls.key"),
		CA:   filepath.Join(dir, "ca.crt"),
	}
}

// ClientFiles returns the paths of the client's files in dir. If Create or Issue has written dir, they are root's files
// in DirClient. Any other directory must have the layout of CredentialFiles, as IssueUser writes it.
func ClientFiles(dir string) Files {
	root := CredentialFiles(filepath.Join(dir, DirClient))
	if _, err := os.Stat(root.Cert); err == nil {
		return root
	}
	return CredentialFiles(dir)
}

// CALifetime is the minimum validity of the CAs that Create generates. It is long because a certificate cannot outlive
// its CA, so a CA that expired together with its first certificates could not renew them.
const CALifetime = 10 * 365 * 24 * time.Hour

// Create generates two CAs and all certificates for a cluster whose members run on the given hosts, and writes them to
// the new directory dir. It never overwrites anything: if dir exists, the error matches os.ErrExist. Other errors
// identify an invalid flag, or come from the file system.
func Create(dir, cluster string, hosts []string, now time.Time, lifetime time.Duration) error {
	if !regexp.MustCompile(`^[\w.-]+$`).MatchString(cluster) {
		return fmt.Errorf("--cluster is %q: use letters, digits, dots, hyphens and underscores", cluster)
	}
	if err := cmp.Or(checkHosts(hosts), checkOutput(dir, lifetime)); err != nil {
		return err
	}

	cas := map[string]*pki.CA{}
	for _, name := range []string{memberCA, clientCA} {
		ca, err := pki.NewCA("raftsman "+name+" root", now, max(lifetime, CALifetime))
		if err != nil {
			return err
		}
		cas[name] = ca
	}

	files, err := issueAll(cas, cluster, hosts, now, lifetime)
	if err != nil {
		return err
	}
	for name, ca := range cas {
		paths := caFiles("", name)
		files[paths.Cert] = ca.Cert
		files[paths.Key] = ca.Key
	}
	return files.write(dir)
}

// checkHosts validates the names for the server certificates.
func checkHosts(hosts []string) error {
	if len(hosts) == 0 {
		return errors.New("--hosts is empty: list the DNS names and IP addresses at which clients reach the members")
	}

	// The last label must contain a letter, so that a mistyped IP address is not accepted as a DNS name.
	dnsName := regexp.MustCompile(`^(\*\.)?([\w-]+\.)*[\w-]*[[:alpha:]][\w-]*$`)
	for _, host := range hosts {
		if net.ParseIP(host) == nil && !dnsName.MatchString(host) {
			return fmt.Errorf("--hosts contains %q: list DNS names and IP addresses, without scheme and port", host)
		}
	}
	return nil
}

// checkOutput validates the arguments that all kinds of certificates have in common.
func checkOutput(dir string, lifetime time.Duration) error {
	switch {
	case dir == "":
		return errors.New("--dir is missing: specify a new directory for the certificates")
	case lifetime <= 0:
		return fmt.Errorf("--lifetime is %v: it must be positive", lifetime)
	}

	if _, err := os.Lstat(dir); err == nil {
		return fmt.Errorf("%s: %w: specify a new directory, because certificates are never overwritten",
			dir, os.ErrExist)
	}
	return nil
}

// issueAll issues the certificates for DirMember, DirOperator and DirClient, and returns the files by relative path.
func issueAll(
	cas map[string]*pki.CA,
	cluster string,
	hosts []string,
	now time.Time,
	lifetime time.Duration,
) (contents, error) {
	member := pki.Leaf{
		CommonName: "member",
		URI:        pki.Identity{Cluster: cluster, Role: pki.RoleMember}.URI(),
		Hosts:      hosts, // needed for curl on the admin port, and for use with --peer-cert-file
		Server:     true,
		Client:     true,
	}
	operator := pki.Leaf{
		CommonName: "operator",
		URI:        pki.Identity{Cluster: cluster, Role: pki.RoleOperator}.URI(),
		Client:     true,
	}
	server := pki.Leaf{CommonName: "server", Hosts: hosts, Server: true}
	client := pki.Leaf{CommonName: "root", Client: true}

	holders := []struct {
		files Files
		ca    *pki.CA
		leaf  pki.Leaf
	}{
		{Options{Dir: DirMember}.Files(Peer), cas[memberCA], member},
		{Options{Dir: DirMember}.Files(Client), cas[clientCA], server},
		{CredentialFiles(DirOperator), cas[memberCA], operator},
		{CredentialFiles(DirClient), cas[clientCA], client},
	}

	all := contents{}
	for _, h := range holders {
		if err := all.issue(h.files, h.ca, h.leaf, now, lifetime); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// issue adds a new certificate, its key and its CA at the paths in f.
func (c contents) issue(f Files, ca *pki.CA, leaf pki.Leaf, now time.Time, lifetime time.Duration) error {
	pair, err := ca.Issue(leaf, now, lifetime)
	if err != nil {
		return err
	}

	c[f.Cert] = pair.Cert
	c[f.Key] = pair.Key
	c[f.CA] = pki.EncodeCertificates(ca.Certificate) // re-encoded, because the CA's file may contain its key
	return nil
}

// write atomically creates dir with all the files. Only the owner can read them.
func (c contents) write(dir string) error {
	dir = filepath.Clean(dir)
	if err := os.MkdirAll(filepath.Dir(dir), 0o700); err != nil {
		return fmt.Errorf("create directory %s: %w", dir, err)
	}

	temporary, err := os.MkdirTemp(filepath.Dir(dir), ".certs-")
	if err != nil {
		return fmt.Errorf("create directory %s: %w", dir, err)
	}
	defer os.RemoveAll(temporary)

	if err := c.writeSynced(temporary); err != nil {
		return fmt.Errorf("create directory %s: %w", dir, err)
	}

	// The rename fails if another command has created the directory in the meantime.
	if err := os.Rename(temporary, dir); err != nil {
		return fmt.Errorf("create directory %s: %w", dir, err)
	}
	return syncPath(filepath.Dir(dir))
}

// writeSynced writes all files and syncs them. Otherwise a power failure could destroy the only copy of a CA's key
// after other machines have started to use its certificates.
func (c contents) writeSynced(dir string) error {
	for name, data := range c {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, 0o600)); err != nil {
			return err
		}
	}

	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return syncPath(path)
	})
}

func syncPath(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// OperatorConfig returns the TLS config for connecting to the admin ports of the cluster that the operator certificate
// in f identifies. It fails if a file cannot be read or parsed.
func OperatorConfig(f Files) (*tls.Config, error) {
	cert, certErr := os.ReadFile(f.Cert)
	key, keyErr := os.ReadFile(f.Key)
	pair, err := pki.ParseKeyPair(cert, key)
	if err := cmp.Or(certErr, keyErr, err); err != nil {
		return nil, fmt.Errorf("load the operator's certificate %s: %w", f.Cert, err)
	}

	text, err := os.ReadFile(f.CA)
	if err != nil {
		return nil, err
	}

	cas, err := pki.ParseCertificates(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.CA, err)
	}

	id, _ := pki.IdentityOf(pair.Leaf) // without an identity, the config accepts no member
	return pki.DialConfig(id.Cluster, pair, cas, time.Now), nil
}
