package scenarios

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"raftsman.dev/hack/e2e/lib/apiserver"
	"raftsman.dev/hack/programs"
	"raftsman.dev/node/nodetest/errtest"
	"raftsman.dev/node/server/certs"
)

const tenantTypes = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Widget, plural: widgets}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
`

const tenantObjects = `
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Namespace, metadata: {name: shop}}
- {apiVersion: v1, kind: Namespace, metadata: {name: shop-preview}}
- {apiVersion: v1, kind: Secret, metadata: {name: db, namespace: shop}, stringData: {password: one}}
- {apiVersion: v1, kind: Secret, metadata: {name: db, namespace: shop-preview}}
- {apiVersion: example.com/v1, kind: Widget, metadata: {name: w, namespace: shop}}
- apiVersion: v1
  kind: Service
  metadata: {name: web, namespace: shop}
  spec: {selector: {app: web}, ports: [{port: 80}]}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: web, namespace: shop}
  spec:
    replicas: 2
    selector: {matchLabels: {app: web}}
    template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: web}]}}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  metadata: {name: shop, namespace: default}
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: admin}
  subjects: [{kind: User, name: former-admin}]
`

// tenant is a Kubernetes control plane whose datastore is a RaftCluster. It has no nodes.
type tenant struct {
	cluster
	kubeconfig string
}

// startTenant starts an API server and a controller manager with --etcd-prefix=/tenant.
func (c cluster) startTenant(t *testing.T) tenant {
	relay, err := c.k.Relay(c.pod(0), 2379)
	errtest.Must(t, err)
	t.Cleanup(func() { errtest.Must(t, relay.Close()) })

	dir := t.TempDir()
	for file, data := range c.secret(t, "client") {
		errtest.Must(t, os.WriteFile(filepath.Join(dir, file), data, 0o600))
	}
	server := apiserver.Start(t, []string{"https://" + relay.Addr().String()}, certs.CredentialFiles(dir),
		"--etcd-prefix=/tenant")

	x := tenant{c, server.WriteKubeconfig(t)}
	c.until(t, "the tenant's API server is ready", func(ctx context.Context) error {
		_, err := x.try(ctx, "get", "--raw=/readyz")
		return err
	})
	programs.Start(t, "kube-controller-manager", "--kubeconfig="+x.kubeconfig, "--secure-port=0",
		"--leader-elect=false", "--flex-volume-plugin-dir="+t.TempDir())
	return x
}

func (x tenant) try(ctx context.Context, args ...string) (string, error) {
	return x.k.Run(ctx, x.k.Kubectl, append([]string{"--kubeconfig=" + x.kubeconfig}, args...)...)
}

func (x tenant) do(t *testing.T, args ...string) string {
	t.Helper()
	out, err := x.try(t.Context(), args...)
	errtest.Must(t, err)
	return out
}

// shop returns the identities of the objects in the namespace shop, and the Secret's data.
func (x tenant) shop(ctx context.Context) (string, error) {
	const kinds = "deployments,replicasets,pods,secrets,services,serviceaccounts,configmaps,widgets"
	return x.try(ctx, "get", "-n", "shop", kinds, "-o",
		`jsonpath={range .items[*]}{.kind} {.metadata.name} {.metadata.uid} {.data.password}{"\n"}{end}`)
}

// undoNamespace follows docs/guides/undo.md: it deletes a namespace on a real API server, compacts the history, and
// brings the namespace back from the archive, while the controller manager keeps running.
func (s *suite) undoNamespace(t *testing.T) {
	s.objectStore(t)
	s.client(t)
	c := s.inNamespace(t, "undo-namespace", name)
	c.runDocs(t, docCredentials)
	c.apply(t, fmt.Sprintf(fresh, c.namespace, c.name,
		"{replicas: 1, backup: {archive: {interval: 1s}, target: "+s3Target+"}}"))
	c.awaitReady(t, 1)

	x := c.startTenant(t)
	c.apply(t, tenantTypes, "--kubeconfig="+x.kubeconfig)
	x.do(t, "wait", "--for=condition=Established", "crd/widgets.example.com")
	c.apply(t, tenantObjects, "--kubeconfig="+x.kubeconfig)

	// The Secret is older than its owner, so the garbage collector deletes it if it returns first.
	owner := x.do(t, "get", "deployment", "-n", "shop", "web", "-o", "jsonpath={.metadata.uid}")
	x.do(t, "patch", "secret", "-n", "shop", "db", "--type=merge", "-p",
		`metadata: {ownerReferences: [{apiVersion: apps/v1, kind: Deployment, name: web, uid: "`+owner+`"}]}`)

	var want string
	c.until(t, "the controllers have created their objects", func(ctx context.Context) (err error) {
		want, err = x.shop(ctx)
		if err == nil && (strings.Count(want, "Pod ") != 2 || strings.Count(want, "\n") < 8) {
			err = fmt.Errorf("the objects are:\n%s", want)
		}
		return err
	})

	// The user's time is too late: the namespace is already marked, although its objects still exist.
	x.do(t, "delete", "namespace", "shop", "shop-preview", "--wait=false")
	marked := time.Now().Truncate(time.Second).Add(time.Second)
	x.do(t, "delete", "rolebinding", "-n", "default", "shop")
	x.do(t, "wait", "--for=delete", "namespace/shop", "namespace/shop-preview", "--timeout=2m")

	prefix := []string{"--kubernetes-namespace shop", "--kubernetes-namespace shop --etcd-prefix /tenant"}
	c.revertByDocs(t, docUndoNamespace, `"/tenant/example.com/widgets/shop/": create 1`,
		prefix[0], prefix[1]+" --dry-run")

	c.archivedUntil(t, time.Now())
	c.put(t, "last", "1")
	leader, err := c.findLeader(t.Context())
	errtest.Must(t, err)
	_, err = c.etcdctl(t.Context(), c.service(), "compaction", fmt.Sprint(leader.Revision))
	errtest.Must(t, err)

	c.revertByDocs(t, docUndoFromArchive, "restored from the archive",
		append(prefix, exampleTime, marked.UTC().Format(time.RFC3339))...)
	clusters := c.kubectl(t, "get", "raftclusters", "-n", c.namespace, "-o", "name")
	if strings.Contains(clusters, "-revert") {
		t.Errorf("the namespace has the clusters %q, want no temporary clone", clusters)
	}
	x.requireShopStays(t, want)
}

// requireShopStays checks that the namespace shop is Active for two minutes, that it then has the wanted objects, and
// that nothing else has come back.
func (x tenant) requireShopStays(t *testing.T, want string) {
	_, err := x.try(t.Context(), "wait", "--for=jsonpath={.status.phase}=Terminating", "namespace/shop", "--timeout=2m")
	if err == nil || !strings.Contains(err.Error(), "timed out") {
		t.Errorf("waiting for the namespace to be Terminating: error = %v, want a timeout", err)
	}
	if phase := x.do(t, "get", "namespace", "shop", "-o", "jsonpath={.status.phase}"); phase != "Active" {
		t.Errorf("the namespace is %s, want Active", phase)
	}

	if got, err := x.shop(t.Context()); got != want || err != nil {
		t.Errorf("the objects are (error %v):\n%s\nwant:\n%s", err, got, want)
	}
	for _, gone := range [][]string{
		{"namespace", "shop-preview"},
		{"secret", "-n", "shop-preview", "db"},
		{"rolebinding", "-n", "default", "shop"},
	} {
		if found := x.do(t, append([]string{"get", "--ignore-not-found", "-o", "name"}, gone...)...); found != "" {
			t.Errorf("%s is back, although it was deleted on purpose", found)
		}
	}
}
