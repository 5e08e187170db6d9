package clients

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
	"raftsman.dev/hack/recipes"
	"raftsman.dev/node/server/certs"
)

// recipePassword is the password of the users of followRecipe.
const recipePassword = "the-password"

// followRecipe gives a group of Raftsman the users of a recipe in docs/guides/recipes.md, and its client mode if that
// is Require. It returns the name of the first user.
func (g *group) followRecipe(heading string) (user string) {
	g.t.Helper()
	c, err := recipes.Cluster("../../../..", heading)
	if err != nil {
		g.t.Fatal(err)
	}
	if c.Spec.TLS.Clients == "" {
		g.requireCertificates()
	}

	// Only the members of an operator accept its requests.
	g.kill(g.members...)
	for _, m := range g.members {
		m.Command = append(m.Command, "--managed", "--initial-cluster=")
	}
	g.start(g.members...)
	g.identify()

	err = recipes.Grant(g.t.Context(), admin.Client{}, "http://"+g.members[0].Admin, c, recipePassword)
	if err != nil {
		g.t.Fatal(err)
	}
	return c.Spec.Access[0].User
}

// requireCertificates restarts the members with mutual TLS 1.3 on the client port. The group's own clients are root.
func (g *group) requireCertificates() {
	g.t.Helper()
	var err error
	if g.root, err = pki.NewCA("clients", time.Now(), time.Hour); err != nil {
		g.t.Fatal(err)
	}

	hosts := []string{"127.0.0.1", "localhost"}
	server := g.issue(pki.Leaf{CommonName: "server", Hosts: hosts, Server: true}, g.t.TempDir())
	client := g.issue(pki.Leaf{CommonName: "root", Client: true}, g.t.TempDir())
	pair, err := tls.LoadX509KeyPair(client.Cert, client.Key)
	if err != nil {
		g.t.Fatal(err)
	}
	g.tls = &tls.Config{
		RootCAs:      pki.NewPool([]*x509.Certificate{g.root.Certificate}),
		Certificates: []tls.Certificate{pair},
	}

	g.kill(g.members...)
	for _, m := range g.members {
		m.Command = append(m.Command, "--tls-min-version=TLS1.3", "--client-cert-auth",
			"--listen-client-urls=https://"+m.Client, "--advertise-client-urls=https://"+m.Client,
			"--cert-file="+server.Cert, "--key-file="+server.Key, "--trusted-ca-file="+server.CA)
	}
	g.start(g.members...)
	g.identify()
}

// issue writes a certificate of the group's root into a directory. All users may read it, as a program may run as
// another.
func (g *group) issue(leaf pki.Leaf, dir string) certs.Files {
	g.t.Helper()
	pair, err := g.root.Issue(leaf, time.Now(), time.Hour)
	files := certs.CredentialFiles(dir)

	err = errors.Join(err,
		os.WriteFile(files.CA, g.root.Cert, 0o644),
		os.WriteFile(files.Cert, pair.Cert, 0o644),
		os.WriteFile(files.Key, pair.Key, 0o644))
	if err != nil {
		g.t.Fatal(err)
	}
	return files
}
