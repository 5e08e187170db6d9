package kubestore

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
	"raftsman.dev/controllers/cluster/authority"
	"raftsman.dev/hack/docpage"
	"raftsman.dev/hack/e2e/lib/apiserver"
	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/hack/recipes"
	"raftsman.dev/node/server/certs"
)

// envTenants names the Raftsman binary, and enables TestTenants.
const envTenants = "RAFTSMAN_KUBESTORE_TENANTS"

// kamaji makes the calls of Kamaji's driver for etcd. It has nothing but the Secret with the shared CA.
type kamaji struct {
	t      *testing.T
	group  *members.Group
	secret map[string][]byte
	root   *clientv3.Client
}

// tenant is a control plane. Its user, its role and its prefix have its name.
type tenant struct {
	apiserver.Server
	name string
	// store has the API server's certificate, which is in files.
	store *clientv3.Client
	files certs.Files
}

func (x tenant) prefix() string { return "/" + x.name + "/" }

// TestTenants runs two API servers on one cluster, undoes a mistake of one, and removes the other. The name of one
// begins with the name of the other.
func TestTenants(t *testing.T) {
	binary := os.Getenv(envTenants)
	if binary == "" {
		t.Skip("NOT RUN: this test starts two API servers: run `make kubestore SUITE=tenants`")
	}

	k := newKamaji(t, binary)
	stays, leaves := k.add("team-a"), k.add("team-ab")
	for _, x := range []tenant{stays, leaves} {
		k.awaitReady(x)
		k.createAndList(x, "of-"+x.name, "of-"+x.name)
	}

	k.checkDenied(stays, leaves.prefix())
	k.checkDenied(leaves, stays.prefix())
	if k.count(leaves.prefix()) == 0 {
		t.Error("the tenant has no keys below its prefix")
	}

	k.undoDeletion(binary, stays, leaves)

	k.remove(leaves)
	if left := k.count(leaves.prefix()); left != 0 {
		t.Errorf("the removed tenant still has %d keys", left)
	}
	k.checkDenied(leaves, leaves.prefix())

	k.awaitReady(stays)
	k.createAndList(stays, "second", "of-team-a second")
}

// newKamaji starts members with the certificates of the client port that the operator computes for the recipe, and
// with authentication enabled.
func newKamaji(t *testing.T, binary string) *kamaji {
	c, err := recipes.Cluster("../../../..", "Kamaji")
	must(t, err)
	name := string(c.Spec.TLS.SharedCASecretName)
	state, err := authority.Next(nil, authority.Input{
		Cluster: c,
		Hosts:   []string{"127.0.0.1"},
		Clients: map[string]pki.Leaf{name: {CommonName: "root", Client: true}},
		Now:     time.Now(),
	})
	must(t, err)

	system := members.Raftsman([]string{binary},
		"--auto-compaction-retention="+string(c.Spec.AutoCompaction.Retention),
		"--watch-progress-notify-interval="+string(c.Spec.WatchProgressNotifyInterval))
	group := startGroup(t, system, members.Limits{})

	// Only the members of an operator accept its requests.
	must(t, group.Kill())
	group.Flags = append(group.Flags, "--managed", "--initial-cluster=")
	must(t, group.Start(t.Context()))

	tlsDir := filepath.Join(group.Dir, "tls")
	for _, file := range []string{pki.FileServerCert, pki.FileServerKey, pki.FileClientCA} {
		must(t, os.WriteFile(filepath.Join(tlsDir, certs.DirMember, file), state.Directory()[file], 0o600))
	}

	operator, err := certs.OperatorConfig(certs.CredentialFiles(filepath.Join(tlsDir, certs.DirOperator)))
	must(t, err)
	adminClient := admin.Client{HTTP: &http.Client{Transport: &http.Transport{TLSClientConfig: operator}}}
	must(t, recipes.Grant(t.Context(), adminClient, "https://"+group.Members[0].Admin, c, ""))

	k := &kamaji{t: t, group: group.Group, secret: state.ClientSecret(name)}
	k.root = k.dial(k.store(pki.KeyPair{Cert: k.secret["tls.crt"], Key: k.secret["tls.key"]}))
	k.await("the members have loaded the certificates", func(ctx context.Context) error {
		_, err := k.root.AuthStatus(ctx)
		return err
	})
	return k
}

func (k *kamaji) await(what string, check func(context.Context) error) {
	k.t.Helper()
	members.Wait{Limit: startTimeout, Attempt: 2 * time.Second, Abort: k.group.Ended}.Require(k.t, what, check)
}

// store writes the files of a client.
func (k *kamaji) store(pair pki.KeyPair) certs.Files {
	files := certs.CredentialFiles(k.t.TempDir())
	must(k.t, errors.Join(
		os.WriteFile(files.CA, k.secret["ca.crt"], 0o600),
		os.WriteFile(files.Cert, pair.Cert, 0o600),
		os.WriteFile(files.Key, pair.Key, 0o600)))
	return files
}

func (k *kamaji) dial(files certs.Files) *clientv3.Client {
	config, err := transport.TLSInfo{TrustedCAFile: files.CA, CertFile: files.Cert, KeyFile: files.Key}.ClientConfig()
	must(k.t, err)

	c, err := clientv3.New(clientv3.Config{Endpoints: k.group.URLs(), TLS: config, Logger: zap.NewNop()})
	must(k.t, err)
	k.t.Cleanup(func() { must(k.t, c.Close()) })
	return c
}

// issue signs a tenant's certificate with the first one of ca.crt. Like Kamaji's, it has an RSA key and lasts ten
// years.
func (k *kamaji) issue(user string) pki.KeyPair {
	root, err := tls.X509KeyPair(k.secret["ca.crt"], k.secret["ca.key"])
	must(k.t, err)
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	must(k.t, err)

	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: user, Organization: []string{"system:masters"}},
		NotBefore:   time.Now(),
		NotAfter:    time.Now().AddDate(10, 0, 0),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, root.Leaf, key.Public(), root.PrivateKey)
	must(k.t, err)

	return pki.KeyPair{
		Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		Key:  pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}),
	}
}

// expect returns a function that checks the error of a call.
func (k *kamaji) expect(want error) func(any, error) {
	return func(_ any, err error) {
		k.t.Helper()
		if !errors.Is(err, want) {
			k.t.Fatalf("got the error %v, want %v", err, want)
		}
	}
}

// add creates the user and the role of a tenant, and starts its API server.
func (k *kamaji) add(name string) tenant {
	ctx, ok := k.t.Context(), k.expect(nil)
	x := tenant{name: name}
	readWrite := clientv3.PermissionType(clientv3.PermReadWrite)

	k.expect(rpctypes.ErrUserNotFound)(k.root.UserGet(ctx, name))
	ok(k.root.UserAddWithOptions(ctx, name, "unused", &clientv3.UserAddOptions{NoPassword: true}))
	k.expect(rpctypes.ErrRoleNotFound)(k.root.RoleGet(ctx, name))
	ok(k.root.RoleAdd(ctx, name))
	ok(k.root.RoleGrantPermission(ctx, name, x.prefix(), clientv3.GetPrefixRangeEnd(x.prefix()), readWrite))
	ok(k.root.UserGrantRole(ctx, name, name))

	x.files = k.store(k.issue(name))
	x.store = k.dial(x.files)
	x.Server = apiserver.Start(k.t, k.group.URLs(), x.files, "--etcd-prefix=/"+name, "--etcd-compaction-interval=0")
	return x
}

// remove deletes the role, the keys and the user of a tenant. Its API server still runs meanwhile.
func (k *kamaji) remove(x tenant) {
	ctx, ok := k.t.Context(), k.expect(nil)
	ok(k.root.RoleDelete(ctx, x.name))
	ok(k.root.Delete(ctx, x.prefix(), clientv3.WithPrefix()))
	ok(k.root.UserDelete(ctx, x.name))
	x.Stop()
}

func (k *kamaji) awaitReady(x tenant) {
	k.await("the API server of "+x.name+" is ready", func(ctx context.Context) error {
		_, err := get(ctx, x.Web, x.URL+"/readyz")
		return err
	})
}

// createAndList creates a ConfigMap, and waits until the API server's cache has exactly the wanted ones. The cache
// learns of the new one by a watch on the store.
func (k *kamaji) createAndList(x tenant, name, want string) {
	configMaps := x.Core.ConfigMaps(metav1.NamespacePublic)
	object := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}}
	k.await("the creation of "+name, func(ctx context.Context) error { // the namespace may not exist yet
		_, err := configMaps.Create(ctx, object, metav1.CreateOptions{})
		return client.IgnoreAlreadyExists(err)
	})

	k.await(x.name+" lists "+want, func(ctx context.Context) error {
		list, err := configMaps.List(ctx, metav1.ListOptions{ResourceVersion: "0"})
		if err != nil {
			return err
		}

		var names []string
		for _, item := range list.Items {
			names = append(names, item.Name)
		}
		if got := strings.Join(names, " "); got != want {
			return fmt.Errorf("it lists %q", got)
		}
		return nil
	})
}

// undoDeletion deletes all keys of a tenant, and brings them back with the tenant's own certificate and the command of
// docs/guides/undo.md. A watcher at its API server must see all objects return.
func (k *kamaji) undoDeletion(binary string, x, other tenant) {
	const objects = 200 // more than one transaction holds
	ctx, cancel := context.WithTimeout(k.t.Context(), startTimeout)
	defer cancel()

	secrets := x.Core.Secrets(metav1.NamespacePublic)
	want := map[string]string{}
	for i := range objects {
		secret := &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("s", i)},
			StringData: map[string]string{"password": rand.Text()},
		}
		created, err := secrets.Create(ctx, secret, metav1.CreateOptions{})
		must(k.t, err)
		want[created.Name] = describeSecret(created)
	}

	done := make(chan struct{})
	undisturbed := make(chan error, 1)
	go func() { undisturbed <- other.updateUntil(ctx, done) }()

	mistake, err := x.store.Delete(ctx, x.prefix(), clientv3.WithPrefix())
	must(k.t, err)
	k.await("the cache has lost the Secrets", func(ctx context.Context) error {
		list, err := secrets.List(ctx, metav1.ListOptions{ResourceVersion: "0"})
		if err == nil && len(list.Items) > 0 {
			return fmt.Errorf("it has %d", len(list.Items))
		}
		return err
	})

	k.revert(binary, x, mistake.Header.Revision-1)
	if got := k.watchNewSecrets(ctx, x, mistake.Header.Revision, objects); !maps.Equal(got, want) {
		k.t.Errorf("the Secrets are %v, want %v", got, want)
	}

	close(done)
	must(k.t, <-undisturbed)
}

func describeSecret(s *corev1.Secret) string { return fmt.Sprintf("%s %s", s.UID, s.Data) }

// watchNewSecrets returns the first n Secrets that were added after a revision. An API server may end a watch after
// any event, so this function resumes after every event, as an informer would.
func (k *kamaji) watchNewSecrets(ctx context.Context, x tenant, after int64, n int) map[string]string {
	received := map[string]string{}
	resume := metav1.ListOptions{ResourceVersion: fmt.Sprint(after)}

	for i := range n {
		events, err := x.Core.Secrets(metav1.NamespacePublic).Watch(ctx, resume)
		must(k.t, err)
		event := <-events.ResultChan()
		events.Stop()
		if event.Type != watch.Added {
			k.t.Fatalf("event %d of %d is %v", i+1, n, event)
		}

		secret := event.Object.(*corev1.Secret)
		received[secret.Name] = describeSecret(secret)
		resume.ResourceVersion = secret.ResourceVersion
	}
	return received
}

func (k *kamaji) revert(binary string, x tenant, revision int64) {
	page, err := docpage.Commands("../../../../docs/guides/undo.md")
	must(k.t, err)
	line := strings.NewReplacer(
		"https://HOST-A:2379", strings.Join(k.group.URLs(), ","),
		"ca.crt", x.files.CA,
		"tls.crt", x.files.Cert,
		"tls.key", x.files.Key,
		"/shop/", x.prefix(),
		"8811", fmt.Sprint(revision),
	).Replace(page["Without the operator"][0])

	cmd := exec.CommandContext(k.t.Context(), binary, strings.Fields(line)[1:]...)
	cmd.Stdin = strings.NewReader("y\n")
	out, err := cmd.CombinedOutput()
	k.t.Logf("%s", out)

	// Meanwhile the API server creates its own objects again, such as its namespaces. These may be skipped.
	if cmd.ProcessState.ExitCode() != 2 {
		must(k.t, err)
	}
}

// updateUntil updates the tenant's ConfigMap again and again. Any other write to it would cause a conflict.
func (x tenant) updateUntil(ctx context.Context, done <-chan struct{}) error {
	configMaps := x.Core.ConfigMaps(metav1.NamespacePublic)
	object, err := configMaps.Get(ctx, "of-"+x.name, metav1.GetOptions{})

	for last := false; err == nil && !last; {
		select {
		case <-done:
			last = true
		default:
		}

		object.Data = map[string]string{"previous": object.ResourceVersion}
		object, err = configMaps.Update(ctx, object, metav1.UpdateOptions{})
	}
	return err
}

// checkDenied checks that the certificate of a tenant gives no access to a prefix, to all keys, or to the users.
func (k *kamaji) checkDenied(x tenant, prefix string) {
	ctx, cancel := context.WithTimeout(k.t.Context(), waitLimit)
	defer cancel()

	denied := k.expect(rpctypes.ErrPermissionDenied)
	denied(x.store.Get(ctx, prefix, clientv3.WithPrefix()))
	denied(x.store.Get(ctx, "", clientv3.WithPrefix()))
	denied(x.store.Put(ctx, prefix+"key", "value"))
	denied(x.store.Delete(ctx, prefix, clientv3.WithPrefix()))
	denied(x.store.UserGrantRole(ctx, x.name, "root"))

	first := <-x.store.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(1))
	if err := first.Err(); err == nil || !strings.Contains(err.Error(), "permission denied") {
		k.t.Errorf("a watch of %s on %s: %d events, %v", x.name, prefix, len(first.Events), err)
	}
}

func (k *kamaji) count(prefix string) int64 {
	r, err := k.root.Get(k.t.Context(), prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	must(k.t, err)
	return r.Count
}
