package main

import (
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"raftsman.dev/node/nodetest"
)

// freePorts are flags with which a member can start beside any other.
const freePorts = " --log-level=error --listen-client-urls=http://127.0.0.1:0 --listen-peer-urls=http://127.0.0.1:0 "

// describeFiles returns the mode, the size and the modification time of everything in the working directory.
func describeFiles(t *testing.T) map[string]string {
	files := map[string]string{}
	nodetest.NoError(t, fs.WalkDir(os.DirFS("."), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err == nil {
			files[path] = fmt.Sprint(info.Mode(), info.Size(), info.ModTime())
		}
		return err
	}))
	return files
}

func TestCheckChangesNothing(t *testing.T) {
	t.Chdir(t.TempDir())
	runNode(t, "data")
	wantOutput(t, "raftsman certs --dir=tls", "")
	nodetest.WriteFile(t, "etcd.yaml", []byte("name: b\ndata-dir: new"))
	nodetest.NoError(t, os.MkdirAll("etcd/member/snap", 0o700))
	nodetest.WriteFile(t, "etcd/member/snap/db", []byte("not read"))
	before := describeFiles(t)

	for _, flags := range []string{
		"",
		"--name=a --data-dir=data",
		"--name=renamed --data-dir=data --force-new-cluster",
		"--data-dir=new/nested --tls-dir=tls/member --archive=backups",
		"--data-dir=etcd",
		"--listen-client-urls=unix://socket",
		"--config-file=etcd.yaml",
	} {
		wantOutput(t, "raftsman node --log-level=error --check "+flags, "are valid")
		if after := describeFiles(t); !maps.Equal(after, before) {
			t.Fatalf("%s: the files have changed:\ngot  %v\nwant %v", flags, after, before)
		}
	}
}

// The check needs neither the ports nor the lock of the data directory.
func TestCheckWhileTheMemberRuns(t *testing.T) {
	t.Chdir(t.TempDir())
	flags := fmt.Sprintf("-listen-client-urls http://%s -listen-peer-urls http://%s",
		nodetest.FreeAddress(t), nodetest.FreeAddress(t))
	startEtcd(t, flags).await(t, readyLine)

	out, err := etcdProcess(t, "-check "+flags).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "are valid") {
		t.Errorf("etcd -check: error = %v, output:\n%s\nwant success", err, out)
	}
}

// For each mistake, the check and a real start fail with the same message.
func TestCheckAgreesWithStart(t *testing.T) {
	t.Chdir(t.TempDir())
	ca := nodetest.NewAuthority(t, "ca")
	cert, _ := ca.SignLoopback("server")
	_, otherKey := ca.SignLoopback("other")
	nodetest.WriteFile(t, "server.crt", cert)
	nodetest.WriteFile(t, "other.key", otherKey)
	nodetest.WriteFile(t, "file", []byte("name: [a]"))
	nodetest.NoError(t, os.MkdirAll("damaged/member", 0o700))
	nodetest.WriteFile(t, "damaged/member/identity", []byte("damaged"))

	const tls = "--listen-client-urls=https://127.0.0.1:0 --cert-file=server.crt "
	port := nodetest.FreePort(t)
	client := "--listen-client-urls=http://127.0.0.1:" + port

	for flags, want := range map[string]string{
		"--auto-tls":                       "remove these etcd flags",
		"--election-timeout=1":             "three heartbeat intervals",
		"--config-file=file":               "has a list in line 1",
		"--bcrypt-cost=1":                  "--bcrypt-cost",
		"--data-dir=file":                  "not a directory",
		"--data-dir=damaged":               "identity",
		tls + "--key-file=missing.key":     "missing.key",
		tls + "--key-file=other.key":       "other.key",
		"--listen-client-urls=unix://file": "is not a socket",

		"--name=" + strings.Repeat("n", 300) + " --data-dir=d": "invalid member name",
		"--auth-token=jwt,sign-method=RS256,priv-key=missing":  "--auth-token",

		client + " --listen-peer-urls=http://127.0.0.1:" + port:    "listed twice",
		client + " --listen-metrics-urls=http://localhost:" + port: "listed twice",
	} {
		_, checked := execute(t.Context(), "raftsman node --check"+freePorts+flags)
		_, started := execute(t.Context(), "raftsman node"+freePorts+flags)
		if !strings.Contains(fmt.Sprint(checked), want) {
			t.Errorf("%s: the check's error = %v, want one that contains %q", flags, checked, want)
		}
		if fmt.Sprint(checked) != fmt.Sprint(started) {
			t.Errorf("%s: the errors differ:\ncheck: %v\nstart: %v", flags, checked, started)
		}
	}
}

// `--check && restart` must not replace a working member by one that starts and is useless, or that may not start.
func TestCheckRejectsWhatWouldNotWork(t *testing.T) {
	t.Chdir(t.TempDir())
	runNode(t, "data")
	cert, key := nodetest.NewAuthority(t, "ca").Expired().SignLoopback("server")
	nodetest.WriteFile(t, "server.crt", cert)
	nodetest.WriteFile(t, "server.key", key)

	const check = "raftsman node --check" + freePorts
	wantError(t, check+"--name=b --data-dir=data", `belongs to member "a", not "b"`)
	wantError(t, check+"--listen-client-urls=https://127.0.0.1:0 --cert-file=server.crt --key-file=server.key",
		"server.crt: the certificate has expired")
}

func TestCheckNeedsWriteAccess(t *testing.T) {
	if os.Geteuid() == 0 {
		t.Skip("NOT RUN: root may write everywhere")
	}
	t.Chdir(t.TempDir())
	nodetest.NoError(t, os.Mkdir("read-only", 0o500))

	for _, command := range []string{"raftsman node --check", "raftsman node"} {
		wantError(t, command+freePorts+"--data-dir=read-only/data", "read-only/data", "which has no access")
	}
}

// A running member reads these files only when it needs them, which may be during a failover.
func TestCheckReadsTheFilesForBackups(t *testing.T) {
	t.Chdir(t.TempDir())
	nodetest.WriteFile(t, "junk", []byte("no key"))

	server := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("the check has requested %s from the bucket, want no request", r.URL)
	}))
	defer server.Close()
	bucket := "s3://b?credentials=.&endpoint=" + server.URL

	for flags, want := range map[string]string{
		"--archive=b --archive-signing-key=junk": "--archive-signing-key: read the signing key in junk",
		"--archive=" + bucket + "&ca=junk":       "--archive: location s3://b",
		"--follow=" + bucket + "&typo=1":         "typo",
		"--follow=b --follow-public-key=missing": "--follow-public-key: read the public keys",
		"--follow=b --follow-identity=junk":      "--follow-identity: junk contains no age private keys",
	} {
		wantError(t, "raftsman node --check"+freePorts+flags, "the member would start", want)
	}

	identity := nodetest.NewBackupKeys(t).IdentityFile
	wantOutput(t, "raftsman node --check"+freePorts+"--follow="+bucket+" --follow-identity="+identity, "are valid")
}
