package e2e

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
	"raftsman.dev/hack/stress/load"
	"raftsman.dev/node/backup/etcdclient"
)

// productionNamespace is the namespace of labelPolicy.
const productionNamespace = "production"

// labelPolicy demands the label team on everything that the chart and the operator create. The exceptions are the
// objects of Kubernetes and Helm.
const labelPolicy = `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: e2e-team}
spec:
  matchConstraints:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: ` + productionNamespace + `}}
    resourceRules:
    - apiGroups: ["", apps, batch, policy, networking.k8s.io, monitoring.coreos.com, raftsman.dev]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources: [pods, services, secrets, serviceaccounts, persistentvolumeclaims, statefulsets, jobs,
        poddisruptionbudgets, networkpolicies, podmonitors, raftclusters, raftbackups, raftbackupschedules]
  matchConditions:
  - name: ours
    expression: object.metadata.name != 'default' && !object.metadata.name.startsWith('sh.helm.')
  validations: [{expression: "object.metadata.?labels.team.hasValue()", message: the label team is missing}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: e2e-team}
spec: {policyName: e2e-team, validationActions: [Deny]}
`

// productionQuota has room for the three members, the dry run of a rollout, one backup and one test.
const productionQuota = `
apiVersion: v1
kind: ResourceQuota
metadata: {name: team}
spec:
  hard: {pods: 6, requests.cpu: 4200m, requests.memory: 4324Mi, limits.memory: 5324Mi, requests.storage: 90Gi}
`

// productionRelease is config/samples/production.yaml as a release of the chart raftcluster.
type productionRelease struct {
	cluster
	// values is the path of the file with the values. secrets are the manifests of the user's Secrets.
	values  string
	secrets []string
	// serverRoot has signed the server certificate, which has only the name of the Service.
	serverRoot []byte
}

// production installs the sample for production where Pod Security, a quota and a policy on labels apply, with its own
// server certificate. It takes backups, enlarges the volumes, rolls back a bad image together with their size, and
// restores the data after the loss of the namespace.
func (s *suite) production(t *testing.T) {
	s.objectStore(t)
	s.client(t)
	s.kubectl(t, "apply", "-f", filepath.Join(s.repo, "controllers/integration/testdata/monitoring-crds.yaml"))
	s.applyForScenario(t, labelPolicy)

	p := s.inNamespace(t, productionNamespace, "production").productionRelease(t)
	p.install(t)
	p.putArchived(t, "installed")
	p.checkClients(t)
	p.checkAccess(t)
	p.backUp(t)

	p.upgrade(t, "spec.storage.size=30Gi")
	p.awaitReady(t, 3)
	p.upgrade(t, "spec.image=localhost/no-such-image:1")
	p.awaitReadyMessage(t, api.ReasonPodBlocked, "no-such-image")

	p.helm(t, "rollback", p.name, "1")
	if live := p.awaitReady(t, 3); live.Spec.Storage.Size.String() != "20Gi" ||
		live.Status.VolumeSize.String() != "30Gi" {
		t.Errorf("after the rollback the spec asks for %s, and the volumes have %s, want 20Gi and 30Gi",
			&live.Spec.Storage.Size, live.Status.VolumeSize)
	}
	p.putArchived(t, "rolled-back")

	s.kubectl(t, "delete", "namespace", p.namespace, "--timeout=3m")
	s.restrict(t, p.namespace)
	p.install(t)
	p.verifiedRestore(t)
	p.checkKeys(t, "installed", "rolled-back")
	p.checkAccess(t)
}

// productionRelease creates the keys, and turns the sample into values. It changes only what the sample leaves to the
// user: image, bucket, recipient, server certificate and the clients' namespace.
func (c cluster) productionRelease(t *testing.T) productionRelease {
	t.Helper()
	text, readErr := os.ReadFile(filepath.Join(c.repo, "config/samples/production.yaml"))
	identity, identityErr := age.GenerateX25519Identity()
	signingKey, _, signingErr := pki.NewSigningKey()
	root, rootErr := pki.NewCA("company", time.Now(), 24*time.Hour)
	if err := errors.Join(readErr, identityErr, signingErr, rootErr); err != nil {
		t.Fatal(err)
	}

	sample := strings.NewReplacer(
		"registry.example/raftsman:"+c.version, c.image,
		"region: eu-central-1", "endpoint: "+s3URL+"\n        pathStyle: true",
		"age1"+strings.Repeat("q", 58), identity.Recipient().String(),
		"# tls:", "tls:",
		"metadata.name: shop", "metadata.name: "+elsewhere,
	).Replace(string(text))

	specs := map[string]map[string]any{}
	for document := range strings.SplitSeq(sample, "\n---\n") {
		var o struct {
			Kind string
			Spec map[string]any
		}
		if err := yaml.Unmarshal([]byte(document), &o); err != nil {
			t.Fatal(err)
		}
		specs[o.Kind] = o.Spec
	}
	unstructured.RemoveNestedField(specs[api.KindBackupSchedule], "backup", "clusterName")

	values, encodeErr := yaml.Marshal(map[string]any{
		"name":       c.name,
		"spec":       specs[api.Kind],
		"schedules":  map[string]any{"nightly": specs[api.KindBackupSchedule]},
		"podMonitor": map[string]any{"enabled": specs["PodMonitor"] != nil},
	})
	server, issueErr := root.Issue(pki.Leaf{Hosts: []string{c.serviceHost()}, Server: true}, time.Now(), 12*time.Hour)
	file := filepath.Join(c.dir, "production.values.yaml") // Helm would split a t.TempDir at the commas of its name
	if err := errors.Join(encodeErr, issueErr, os.WriteFile(file, values, 0o600)); err != nil {
		t.Fatal(err)
	}

	const secret = "{apiVersion: v1, kind: Secret, metadata: {labels: {team: platform}, name: "
	return productionRelease{
		cluster:    c,
		values:     file,
		serverRoot: root.Cert,
		secrets: []string{
			fmt.Sprintf(secret+"s3}, stringData: {AWS_ACCESS_KEY_ID: %s, AWS_SECRET_ACCESS_KEY: %s}}",
				s3User, s3Password),
			fmt.Sprintf(secret+"backup-identity}, stringData: {identity: %q}}", identity),
			fmt.Sprintf(secret+"backup-signing}, stringData: {signing.key: %q}}", signingKey),
			fmt.Sprintf(secret+"production-server}, stringData: {ca.crt: %q, tls.crt: %q, tls.key: %q}}",
				root.Cert, server.Cert, server.Key),
		},
	}
}

func (c cluster) serviceHost() string { return c.name + "." + c.namespace + ".svc" }

func (p productionRelease) chartPath() string { return filepath.Join(p.repo, "charts/raftcluster") }

func (p productionRelease) helm(t *testing.T, args ...string) {
	t.Helper()
	p.say("  helm %s", strings.Join(args, " "))
	args = append(args, "--namespace", p.namespace, "--timeout=4m")
	if _, err := p.k.Run(t.Context(), p.k.Helm, args...); err != nil {
		t.Fatalf("%v\n%s", err, p.describeData(t))
	}
}

// install installs the release into the empty namespace, once quota and policy are in force.
func (p productionRelease) install(t *testing.T) {
	t.Helper()
	p.apply(t, productionQuota, "-n", p.namespace)
	p.kubectl(t, "wait", "-n", p.namespace, "resourcequota/team", "--for=jsonpath={.status.used.pods}=0")
	p.until(t, "the policy is in force", func(ctx context.Context) error {
		_, err := p.k.Run(ctx, p.k.Kubectl, "create", "serviceaccount", "trial", "-n", p.namespace, "--dry-run=server")
		if !strings.Contains(fmt.Sprint(err), "the label team is missing") {
			return fmt.Errorf("an object without the label gets the answer %v", err)
		}
		return nil
	})

	for _, secret := range p.secrets {
		p.apply(t, secret, "-n", p.namespace)
	}
	p.helm(t, "install", p.name, p.chartPath(), "--values", p.values, "--wait")

	nodes := map[string]bool{}
	for _, m := range p.awaitReady(t, 3).Status.Members {
		nodes[m.Node] = true
	}
	if len(nodes) != 3 {
		t.Errorf("the members run on the nodes %v, want three", nodes)
	}
}

// checkClients runs helm test and the plugin, and scrapes a member. It does so by the name in the chart's PodMonitor,
// for which the user's root must be enough, and by the name in the sample's, which the user's certificate lacks.
func (p productionRelease) checkClients(t *testing.T) {
	t.Helper()
	p.helm(t, "test", p.name)
	raft := p.plugin(t)
	raft.expect(t, raft.command(t.Context(), "etcdctl", "--", "get", "installed"), 0, "^installed$")
	raft.expect(t, raft.command(t.Context(), "backup"), 0)

	address, stop, err := p.k.Forward(p.pod(0), resource.MetricsPort)
	if err != nil {
		t.Fatal(err)
	}
	defer stop()

	files := p.secret(t, "metrics")
	for host, roots := range map[string][]byte{p.serviceHost(): p.serverRoot, p.name: files["ca.crt"]} {
		config, err := etcdclient.Config{CA: roots, Cert: files["tls.crt"], Key: files["tls.key"]}.TLS()
		if err != nil {
			t.Fatal(err)
		}

		config.ServerName = host
		if err := scrapeOnce(address, config); err != nil {
			t.Errorf("scrape %s as %s: %v", p.pod(0).Name, host, err)
		}
	}
}

// checkAccess checks that the sample's application can read its own keys, and no others.
func (p productionRelease) checkAccess(t *testing.T) {
	t.Helper()
	p.kubectl(t, "wait", "-n", p.namespace, "raftcluster/"+p.name, "--for=condition=AccessControlled", "--timeout=1m")

	const base = "/certs/production-shop"
	secret := p.secret(t, "shop")
	paths := &load.Credentials{CA: base + ".ca.crt", Cert: base + ".crt", Key: base + ".key"}
	files := load.Files{paths.CA: secret["ca.crt"], paths.Cert: secret["tls.crt"], paths.Key: secret["tls.key"]}
	if _, err := p.callClientPod(t.Context(), clientPod(), http.MethodPost, "/files", files); err != nil {
		t.Fatal(err)
	}

	if _, err := p.etcdctlIn(t.Context(), clientPod(), paths, p.service(), "get", "shop/a"); err != nil {
		t.Errorf("the user shop cannot read its own key: %v", err)
	}
	out, err := p.etcdctlIn(t.Context(), clientPod(), paths, p.service(), "get", "installed")
	if !strings.Contains(out, "permission denied") {
		t.Errorf("the user shop reads another key: got %q and %v, want permission denied", out, err)
	}
}

func scrapeOnce(address string, config *tls.Config) error {
	client := &http.Client{
		Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true},
		Timeout:   time.Minute,
	}
	response, err := client.Get("https://" + address + "/metrics")
	if err != nil {
		return err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	return nil
}

// backUp lets the schedule take a backup now, although every node has a member with anti-affinity.
func (p productionRelease) backUp(t *testing.T) {
	t.Helper()
	p.upgrade(t, "schedules.nightly.schedule=@every 15s")
	p.kubectl(t, "wait", "-n", p.namespace, "raftbackupschedule/"+p.name+"-nightly",
		"--for=jsonpath={.status.lastSuccessfulBackup}", "--timeout=3m")
	p.upgrade(t, "schedules.nightly.suspend=true")
}

// upgrade changes one value, and does not wait for the operator.
func (p productionRelease) upgrade(t *testing.T, value string) {
	t.Helper()
	p.helm(t, "upgrade", p.name, p.chartPath(), "--reuse-values", "--set", value)
}
