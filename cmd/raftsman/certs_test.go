package main

import (
	"crypto/tls"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/api/pki"
	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/server/certs"
)

func runCerts(t *testing.T, flags string) {
	t.Helper()
	_, err := execute(t.Context(), "raftsman certs "+flags)
	nodetest.NoError(t, err)
}

// rootTLS returns a TLS configuration that uses the root user's certificate in dir, and expects the server name host.
func rootTLS(t *testing.T, dir, host string) *tls.Config {
	t.Helper()
	files := certs.CredentialFiles(filepath.Join(dir, certs.DirClient))
	pair, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	nodetest.NoError(t, err)

	text, err := os.ReadFile(files.CA)
	nodetest.NoError(t, err)
	cas, err := pki.ParseCertificates(text)
	nodetest.NoError(t, err)

	return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: pki.NewPool(cas), ServerName: host}
}

// Certificates created with --from must work in a running cluster. A member on a new host can join, and a renewal
// requires neither a restart nor any change to clients.
func TestCertsForARunningCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	runCerts(t, "--dir first --hosts host-a --cluster shop")
	nodetest.NoError(t, os.CopyFS("installed", os.DirFS("first/member")))

	c := nodetest.NewCluster(t)
	c.ClientTLS = rootTLS(t, "first", "host-a")
	c.Bootstrap(func(cfg *node.Config) { cfg.TLSDir = "installed" }, "a")
	nodetest.Put(t, c.KV("a"), "k", "v")

	// Add a member on a new host. A client with the original certificates can read from it.
	runCerts(t, "--from first --dir added --hosts host-d")
	cfg := c.NewConfig("d")
	cfg.TLSDir = "added/member"
	c.Start(cfg)
	c.Join(pb.NewClusterClient(c.Dial("a")), "d")
	c.AwaitReady("d")

	atNewHost := pb.NewKVClient(c.DialTLS("d", rootTLS(t, "first", "host-d")))
	if got := nodetest.Get(t, atNewHost, "k"); got != "v" {
		t.Errorf("value read from the new member = %q, want %q", got, "v")
	}

	// Renew a's certificate. Only the new certificate covers the name "alias", which shows when it has been reloaded.
	runCerts(t, "--from first --dir renewed --hosts host-a,alias")
	nodetest.NoError(t, os.RemoveAll("installed"))
	nodetest.NoError(t, os.Rename("renewed/member", "installed"))
	nodetest.Eventually(t, "the reload", func() error { return c.TryRead("a", rootTLS(t, "first", "alias")) })

	// Both the renewed and the original client certificates work.
	nodetest.NoError(t, c.TryRead("d", rootTLS(t, "renewed", "host-d")))
	nodetest.Put(t, atNewHost, "k", "after the renewal")
}

// The command must never overwrite or copy the CA keys.
func TestCertsProtectsTheCAs(t *testing.T) {
	t.Chdir(t.TempDir())
	runCerts(t, "--dir first")
	before := nodetest.DescribeDir(t, "first")

	wantError(t, "raftsman certs --dir first", "never overwritten")
	wantError(t, "raftsman certs --from first --dir first --hosts d", "never overwritten")
	wantError(t, "raftsman certs --from first --dir next", "needs --hosts")
	wantError(t, "raftsman certs --from first --dir next --hosts d --cluster other", "remove --cluster")
	wantError(t, "raftsman certs --from= --dir next --hosts d", `"--from" flag: it must not be empty`)
	runCerts(t, "--from first --dir next --hosts d")

	if after := nodetest.DescribeDir(t, "first"); after != before {
		t.Errorf("the original directory is now:\n%s\nwant it unchanged:\n%s", after, before)
	}
	if _, err := os.Stat("next/ca"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat(next/ca): error = %v, want ErrNotExist, because the CAs must not be copied", err)
	}
}

// A user's certificate has that user's permissions, and keeps working next to its renewal.
func TestCertsForAUser(t *testing.T) {
	startWithCertificates(t)
	runCerts(t, "--from certs --user u --dir certs/u")
	runCerts(t, "--from certs --user u --dir renewed/u --lifetime 90d")

	for _, dir := range []string{"certs/u", "renewed/u"} {
		wantOutput(t, "raftsman put a 1 --cert-dir "+dir, "OK")
		wantError(t, "raftsman put z 1 --cert-dir "+dir, "permission denied")

		files, err := filepath.Glob(dir + "/*")
		if want := []string{dir + "/ca.crt", dir + "/tls.crt", dir + "/tls.key"}; !slices.Equal(files, want) {
			t.Errorf("the files are %v (error: %v), want %v", files, err, want)
		}
	}

	wantError(t, "raftsman certs --from certs --user u --dir certs/u", "never overwritten")
	wantError(t, "raftsman certs --user u --dir next", "--user needs --from")
	wantError(t, "raftsman certs --from certs --user u --dir next --hosts a", "cannot be combined with --hosts")
	wantError(t, "raftsman certs --from certs/u --user u --dir next", "has created the CAs")
	wantError(t, "raftsman certs --from certs --user u --dir next --lifetime 5000d", "set --lifetime below")
}
