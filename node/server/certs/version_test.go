package certs_test

import (
	"crypto/tls"
	"strings"
	"testing"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/server/certs"
)

func TestVersionsAndCiphers(t *testing.T) {
	cluster := nodetest.NewCluster(t)
	one := nodetest.NewAuthority(t, "one")
	cert, key := one.SignLoopback("a")
	cluster.BootstrapWithTLS("a", cluster.WriteTLSFiles("a", cert, key, nil), one.Client(nil))

	// HTTP/1.1, because a client of HTTP/2 would itself refuse CBC.
	handshake := func(version uint16, suites ...uint16) error {
		client := one.Client(nil)
		client.MinVersion = version
		client.MaxVersion = version
		client.CipherSuites = suites

		conn, err := tls.Dial("tcp", cluster.Member("a").ClientAddress(), client)
		if err != nil {
			return err
		}
		return conn.Close()
	}

	nodetest.NoError(t, handshake(tls.VersionTLS12, tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256))
	if handshake(tls.VersionTLS12, tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA) == nil {
		t.Error("a CBC cipher was accepted")
	}

	cluster.Stop("a")
	cfg := cluster.Config("a")
	cfg.TLSMinVersion = certs.TLS13
	cluster.Start(cfg)

	nodetest.NoError(t, handshake(tls.VersionTLS13))
	if handshake(tls.VersionTLS12) == nil {
		t.Error("TLS 1.2 was accepted")
	}

	cfg = cluster.NewConfig("b")
	cfg.TLSMinVersion = "TLS1.1"
	if _, err := node.Start(cfg); err == nil || !strings.Contains(err.Error(), "--tls-min-version") {
		t.Errorf("an unknown version: %v", err)
	}
}
