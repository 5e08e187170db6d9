package certs

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"testing"
	"time"

	"raftsman.dev/api/pki"
)

// TestRenewedCAKeepsConnections checks that a CA is identified by its name and key. Changing its dates keeps
// connections open, but changing its key closes them.
func TestRenewedCAKeepsConnections(t *testing.T) {
	f := newFixture(t)
	ca := must(pki.NewCA("company", f.clock, time.Hour))
	f.writeAndReload(pki.FileClientCA, string(ca.Cert))

	leaf := must(ca.Issue(pki.Leaf{CommonName: "root", Client: true}, f.clock, time.Hour))
	client := anonymous()
	client.Certificates = []tls.Certificate{must(tls.X509KeyPair(leaf.Cert, leaf.Key))}
	c := must(f.connect(Client, client))

	// Renew the CA: sign its certificate again with the same key and a later start date.
	f.clock = f.clock.Add(time.Minute)
	pair := must(tls.X509KeyPair(ca.Cert, ca.Key))
	pair.Leaf.NotBefore = f.clock
	renewed := must(x509.CreateCertificate(rand.Reader, pair.Leaf, pair.Leaf, pair.Leaf.PublicKey, pair.PrivateKey))
	f.writeAndReload(pki.FileClientCA, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: renewed})))
	if !isOpen(c) {
		t.Error("renewing the CA closed the connection, want it to stay open")
	}

	// Replace it with a CA that has the same name but a new key.
	f.writeAndReload(pki.FileClientCA, string(must(pki.NewCA("company", f.clock, time.Hour)).Cert))
	if isOpen(c) {
		t.Error("the connection stayed open after its CA was replaced by one with a new key, want it closed")
	}
}
