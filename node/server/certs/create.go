package certs

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"raftsman.dev/api/pki"
)

// The directories that Create makes.
const (
	// DirMember is a TLS directory for all members.
	DirMember = "member"
	// DirOperator holds the CredentialFiles for the admin port, and DirClient the files for the user root.
	DirOperator, DirClient = "operator", "client"
	// DirRoots holds both CAs with their keys. Members do not need them.
	DirRoots = "roots"
)

// CredentialFiles returns the files of a directory that has the form of a Kubernetes TLS Secret.
func CredentialFiles(dir string) Files {
	return Files{
		Cert: filepath.Join(dir, "tls.crt"),
		Key:  filepath.Join(dir, "tls.key"),
		CA:   filepath.Join(dir, "ca.crt"),
	}
}

// Create makes a new directory with two CAs and all certificates of a cluster whose members run at the hosts. It
// never overwrites: if the directory exists, the error matches os.ErrExist. Other errors name an invalid flag, or come
// from the file system.
func Create(dir, cluster string, hosts []string, now time.Time, lifetime time.Duration) error {
	switch {
	case dir == "":
		return errors.New("--dir is missing: name a new directory for the certificates")
	case !regexp.MustCompile(`^[\w.-]+$`).MatchString(cluster):
		return fmt.Errorf("--cluster is %q: use letters, digits, dots, hyphens and underscores", cluster)
	case len(hosts) == 0:
		return errors.New("--hosts is empty: list the DNS names and IP addresses at which clients reach the members")
	case lifetime <= 0:
		return fmt.Errorf("--lifetime is %v: it must be positive", lifetime)
	}

	for _, host := range hosts {
		if net.ParseIP(host) == nil && !regexp.MustCompile(`^(\*\.)?[\w.-]+$`).MatchString(host) {
			return fmt.Errorf("--hosts contains %q: list DNS names and IP addresses, without scheme and port", host)
		}
	}

	if _, err := os.Lstat(dir); err == nil {
		return fmt.Errorf("%s: %w: name a new directory, because certificates are never overwritten", dir, os.ErrExist)
	}

	files, err := issueAll(cluster, hosts, now, lifetime)
	if err != nil {
		return err
	}
	if err := files.write(filepath.Clean(dir)); err != nil {
		return fmt.Errorf("create directory %s: %w", dir, err)
	}

	return nil
}

// issueAll returns the files of Create, by their paths below its directory.
func issueAll(cluster string, hosts []string, now time.Time, lifetime time.Duration) (contents, error) {
	all := contents{}
	cas := map[string]*pki.CA{}
	for _, name := range []string{"member", "client"} {
		ca, err := pki.NewCA("raftsman "+name+" root", now, lifetime)
		if err != nil {
			return nil, err
		}
		cas[name] = ca
		all[filepath.Join(DirRoots, name+".crt")] = ca.Cert
		all[filepath.Join(DirRoots, name+".key")] = ca.Key
	}

	member := pki.Leaf{
		CommonName: "member",
		URI:        pki.Identity{Cluster: cluster, Role: pki.RoleMember}.URI(),
		Hosts:      hosts, // members check no host names, but curl does on the admin port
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
		{Options{Dir: DirMember}.Files(Peer), cas["member"], member},
		{Options{Dir: DirMember}.Files(Client), cas["client"], server},
		{CredentialFiles(DirOperator), cas["member"], operator},
		{CredentialFiles(DirClient), cas["client"], client},
	}
	for _, h := range holders {
		pair, err := h.ca.Issue(h.leaf, now, lifetime)
		if err != nil {
			return nil, err
		}
		all[h.files.Cert] = pair.Cert
		all[h.files.Key] = pair.Key
		all[h.files.CA] = h.ca.Cert
	}
	return all, nil
}

// write creates a directory with all files, or nothing. Only the owner can read it.
func (c contents) write(dir string) error {
	temporary, err := os.MkdirTemp(filepath.Dir(dir), ".certs-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temporary)

	for name, data := range c {
		path := filepath.Join(temporary, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, 0o600)); err != nil {
			return err
		}
	}

	return os.Rename(temporary, dir)
}

// OperatorConfig returns the settings for connections to the admin ports of the cluster that an operator's certificate
// names. It fails if a file cannot be read or parsed.
func OperatorConfig(f Files) (*tls.Config, error) {
	pair, err := tls.LoadX509KeyPair(f.Cert, f.Key)
	if err != nil {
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

	id, _ := pki.IdentityOf(pair.Leaf) // without one, no member is accepted
	return pki.DialConfig(id.Cluster, pair, cas, time.Now), nil
}
