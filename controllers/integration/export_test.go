//go:build integration

package integration

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/programs"
)

// This test runs the real plugin and kubectl, and connects the source's clients to a server with the standby's files.
func TestExportedStandbyHasTheSameClients(t *testing.T) {
	const settings = "replicas: 1, image: 'raftsman:0.4.0', tls: {sharedCASecretName: kamaji}, " +
		"backup: {target: {s3: {bucket: backups, credentialsSecretName: s3}}}, bootstrap: {empty: {}}"
	withAccess := func(entries ...string) string {
		return "{" + settings + ", access: [" + strings.Join(entries, ", ") + "]}"
	}
	const shop = "{user: shop, prefixes: [shop/], certificate: {secretName: shop}, password: {secretName: login}}"
	const early = "{user: root, certificate: {secretName: early}}"
	const late = "{user: root, certificate: {secretName: late}}"

	source := newCluster(t, withAccess(shop, early, late))
	for _, name := range []string{"s3", "login"} {
		source.create(t, &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Namespace: source.namespace, Name: name},
			StringData: map[string]string{"password": name},
		})
	}
	source.runOperator(t)
	source.waitReady(t)

	clients := map[string]map[string][]byte{}
	for _, name := range []string{"demo-client", "shop", "kamaji", "early", "late"} {
		clients[name] = readSecret(t, source.namespace, name).Data
	}
	clients["tenant"] = issueTenant(t, clients["kamaji"])
	source.setSpec(t, withAccess(shop, late))
	source.waitReady(t)

	standby := *source
	standby.namespace += "-b"
	if err := standby.suite.createNamespace(t.Context(), standby.namespace); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { standby.delete(t) })
	standby.runOperator(t)
	applyExport := source.exporter(t)
	mustApplyExport := func(flags ...string) {
		t.Helper()
		if out, err := applyExport(append(flags, "--to", standby.namespace)...); err != nil {
			t.Fatalf("apply the export: %v\n%s", err, out)
		}
	}
	wantRejected := func(rejected ...string) {
		t.Helper()
		standby.waitGone(t, "demo-ca-import", &corev1.Secret{})
		err := wait(t.Context(), waitLimit, "the standby has the source's clients", func() error {
			files := readSecret(t, standby.namespace, "demo-member").Data
			for name, secret := range clients {
				var want error
				if slices.Contains(rejected, name) {
					want = pki.ErrGrantEnded
				}
				if err := handshake(t, files, secret, "demo."+standby.namespace+".svc"); !errors.Is(err, want) {
					return fmt.Errorf("client %s: error = %s, want %s", name, fmt.Sprint(err), fmt.Sprint(want))
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	// The keys are in another namespace than the operator's, so the standby must not generate CAs.
	mustApplyExport("--to-operator", source.namespace)
	standby.waitFor(t, "the missing CAs are reported", func(r *api.RaftCluster) bool {
		return strings.Contains(r.Status.TLS.Problem, "missing in the operator's namespace raftsman-system")
	})
	checkEqual(t, "the standby's CA Secret", standby.caSecret(t).Name, "")

	mustApplyExport("--secrets-only")
	wantRejected("early")
	r := standby.waitNotReady(t, api.ReasonCatchingUp, "waiting for the source")
	checkEqual(t, "the public key", r.Status.Signing.PublicKey, source.get(t).Status.Signing.PublicKey)
	checkEqual(t, "the password", string(readSecret(t, standby.namespace, "login").Data["password"]), "login")
	keys := readSecret(t, "raftsman-system", "raftsman-import."+standby.namespace+".demo")
	checkEqual(t, "the Secret with the imported keys", keys.Name, "")

	source.setSpec(t, withAccess(shop))
	source.waitReady(t)
	mustApplyExport("--secrets-only")
	wantRejected("early", "late")

	// The user forgets --context, and applies the standby's manifest to the source.
	if out, err := applyExport(); err == nil || !strings.Contains(out, "never changes an existing RaftCluster") {
		t.Errorf("applying the export to its source: error = %v, want a rejection:\n%s", err, out)
	}
	source.waitGone(t, "demo-ca-import", &corev1.Secret{})
	checkEqual(t, "the source's spec.standby", source.waitReady(t).Spec.Standby, false)

	// The manifests for the other purposes are valid too. No operator watches their namespace.
	other := *source
	other.namespace += "-c"
	if err := other.suite.createNamespace(t.Context(), other.namespace); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { other.delete(t) })
	for _, purpose := range []string{"rehearsal", "restore", "move"} {
		if out, err := applyExport("--for", purpose, "--to", other.namespace+"/"+purpose); err != nil {
			t.Errorf("apply the export for a %s: %v\n%s", purpose, err, out)
		}
	}
}

// An export for a move includes the schedules, whose backups would fail until the cut-over.
func TestScheduleWaitsForTheCutOver(t *testing.T) {
	c := newCluster(t, "{replicas: 1, image: 'raftsman:0.4.0', backup: {target: {s3: {bucket: backups}}}, "+
		"bootstrap: {migration: {endpoints: ['http://etcd:2379']}}}")
	c.mustApplyKind(t, api.KindBackupSchedule, "yearly",
		"{schedule: '@daily', keep: {count: 1}, backup: {clusterName: demo}}")
	c.runOperator(t)
	c.waitSchedule(t, api.ScheduleReasonSuspended, "is a standby")
}

// exporter builds the plugin, and returns a function that pipes an export of c into kubectl apply.
func (c *cluster) exporter(t *testing.T) func(flags ...string) (string, error) {
	t.Helper()
	plugin := filepath.Join(t.TempDir(), "kubectl-raft")
	build := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", plugin, "../../cmd/kubectl-raft")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the plugin: %v\n%s", err, out)
	}
	kubectl, err := programs.Path(t.Context(), "kubectl")
	if err != nil {
		t.Fatal(err)
	}

	return func(flags ...string) (string, error) {
		t.Helper()
		kubeconfig := "--kubeconfig=" + c.suite.plane.kubeconfig
		var warnings strings.Builder
		export := exec.CommandContext(t.Context(), plugin, "export", c.name, "-n", c.namespace, kubeconfig)
		export.Args = append(export.Args, flags...)
		export.Stderr = &warnings
		text, err := export.Output()
		if err != nil {
			t.Fatalf("export: %v\n%s", err, &warnings)
		}

		const warning = "this export is secret"
		if !strings.HasPrefix(string(text), "# WARNING: "+warning) || !strings.Contains(warnings.String(), warning) {
			t.Errorf("the export does not say that it is secret: %.80s; stderr: %s", text, &warnings)
		}

		apply := exec.CommandContext(t.Context(), kubectl, "apply", "-f", "-", kubeconfig)
		apply.Stdin = strings.NewReader(string(text))
		out, err := apply.CombinedOutput()
		return string(out), err
	}
}

// issueTenant returns a client's Secret with a certificate from the shared CA, as Kamaji creates it.
func issueTenant(t *testing.T, shared map[string][]byte) map[string][]byte {
	t.Helper()
	cas, err := pki.ParseCertificates(shared["ca.crt"])
	if err != nil {
		t.Fatal(err)
	}
	ca, err := pki.ParseCA(pki.KeyPair{Cert: pki.EncodeCertificates(cas[0]), Key: shared["ca.key"]})
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(pki.Leaf{CommonName: "tenant", Client: true}, time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return map[string][]byte{"ca.crt": shared["ca.crt"], "tls.crt": pair.Cert, "tls.key": pair.Key}
}

// handshake connects a client with the given Secret to a server with the files of a members' Secret.
func handshake(t *testing.T, files, secret map[string][]byte, host string) error {
	t.Helper()
	grants, grantsErr := pki.ParseGrants(files[pki.FileClientGrants])
	serverCert, serverErr := tls.X509KeyPair(files[pki.FileServerCert], files[pki.FileServerKey])
	clientCert, clientErr := tls.X509KeyPair(secret["tls.crt"], secret["tls.key"])
	if err := errors.Join(grantsErr, serverErr, clientErr); err != nil {
		return err
	}

	clientCAs, serverCAs := x509.NewCertPool(), x509.NewCertPool()
	clientCAs.AppendCertsFromPEM(files[pki.FileClientCA])
	serverCAs.AppendCertsFromPEM(secret["ca.crt"])

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	dialed, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer dialed.Close()
	accepted, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()

	server := tls.Server(accepted, &tls.Config{
		Certificates:     []tls.Certificate{serverCert},
		ClientAuth:       tls.RequireAndVerifyClientCert,
		ClientCAs:        clientCAs,
		VerifyConnection: func(s tls.ConnectionState) error { return grants.Check(s.VerifiedChains[0]) },
	})
	served := make(chan error, 1)
	go func() { served <- server.HandshakeContext(t.Context()) }()

	config := &tls.Config{Certificates: []tls.Certificate{clientCert}, RootCAs: serverCAs, ServerName: host}
	return errors.Join(tls.Client(dialed, config).HandshakeContext(t.Context()), <-served)
}
