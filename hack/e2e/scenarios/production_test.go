package scenarios

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	kubeversion "k8s.io/apimachinery/pkg/util/version"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
	"raftsman.dev/hack/e2e/lib/load"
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

// production installs the sample for production with its own server certificate, where a policy on labels applies
// beside the rules of every deployment. It takes backups, enlarges the volumes, rolls back a bad image together with
// their size, and survives a lower memory limit.
func (s *suite) production(t *testing.T) {
	s.objectStore(t)
	s.kubectl(t, "apply", "-f", filepath.Join(s.repo, "controllers/integration/testdata/monitoring-crds.yaml"))
	s.applyForScenario(t, labelPolicy)

	d := s.newDeployment(t, productionNamespace, "production")
	d.set(t, "{spec: {tls: {serverSecretName: server}}, podMonitor: {enabled: true}}")
	serverRoot := d.addServerCertificate(t)
	d.addSecret("s3", fmt.Sprintf("AWS_ACCESS_KEY_ID: %s, AWS_SECRET_ACCESS_KEY: %s", s3User, s3Password))
	d.awaitLabelPolicy(t)
	d.upgrade(t, "--wait")
	d.restartApplication(t)

	d.kubectl(t, "apply", "-n", d.namespace, "--dry-run=server", "-f",
		filepath.Join(s.repo, "config/samples/podmonitor.yaml"))
	d.checkNodes(t)
	d.putArchived(t, "installed")
	d.checkClients(t, serverRoot)
	d.checkAccess(t)
	d.checkOpenPorts(t, []int{clientPort}, nil)
	d.backUp(t)
	d.rollBack(t)
	d.lowerMemoryLimit(t)
	d.checkAfterGuide(t)
}

// addServerCertificate adds the Secret "server", with only the name of the Service, and returns its CA.
func (d *deployment) addServerCertificate(t *testing.T) []byte {
	t.Helper()
	root, err := pki.NewCA("company", time.Now(), 24*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	server, err := root.Issue(pki.Leaf{Hosts: []string{d.serviceHost()}, Server: true}, time.Now(), 12*time.Hour)
	if err != nil {
		t.Fatal(err)
	}

	d.addSecret("server", fmt.Sprintf("ca.crt: %q, tls.crt: %q, tls.key: %q", root.Cert, server.Cert, server.Key))
	return root.Cert
}

func (c cluster) serviceHost() string { return c.name + "." + c.namespace + ".svc" }

func (d *deployment) awaitLabelPolicy(t *testing.T) {
	t.Helper()
	d.until(t, "the policy is in force", func(ctx context.Context) error {
		_, err := d.k.Run(ctx, d.k.Kubectl, "create", "serviceaccount", "trial", "-n", d.namespace, "--dry-run=server")
		if !strings.Contains(fmt.Sprint(err), "the label team is missing") {
			return fmt.Errorf("an object without the label gets the answer %v", err)
		}
		return nil
	})
}

func (d *deployment) checkNodes(t *testing.T) {
	t.Helper()
	nodes := map[string]bool{}
	for _, m := range d.awaitReady(t, 3).Status.Members {
		nodes[m.NodeName] = true
	}
	if len(nodes) != 3 {
		t.Errorf("the members run on the nodes %v, want three", nodes)
	}
}

// rollBack enlarges the volumes, rolls out a bad image, and returns to the first revision of the release while the
// quota has room for no further Pod.
func (d *deployment) rollBack(t *testing.T) {
	t.Helper()
	setPodQuota := func(pods int) {
		d.kubectl(t, "patch", "-n", d.namespace, "resourcequota/team", "--type=merge", "-p",
			fmt.Sprintf("spec: {hard: {pods: %d}}", pods))
		d.kubectl(t, "wait", "-n", d.namespace, "resourcequota/team",
			fmt.Sprint("--for=jsonpath={.status.hard.pods}=", pods))
	}

	d.upgrade(t, "--set=spec.storage.size=30Gi", "--wait")
	d.upgrade(t, "--set=spec.storage.size=30Gi", "--set=spec.image=localhost/no-such-image:1")
	d.awaitCause(t, "no-such-image")

	setPodQuota(3)
	d.helm(t, "rollback", d.name, "1", "--wait")
	if live := d.awaitReady(t, 3); live.Spec.Storage.Size.String() != "20Gi" ||
		live.Status.VolumeSize.String() != "30Gi" {
		t.Errorf("after the rollback the spec asks for %s, and the volumes have %s, want 20Gi and 30Gi",
			&live.Spec.Storage.Size, live.Status.VolumeSize)
	}

	// A running member is not stopped without room for its successor. That is no fault of the spec.
	d.upgrade(t, "--set=spec.logLevel=Debug")
	d.awaitCause(t, "exceeded quota: team")
	if live := d.get(t); live.Status.Reason != api.ReasonRequestRefused {
		t.Errorf("a full quota has the reason %s", live.Status.Reason)
	}
	d.upgrade(t, "--wait")
	setPodQuota(6)
}

// lowerMemoryLimit resizes the Pod of a member in place, as the Vertical Pod Autoscaler does. The member must then
// answer large lists within its new limit.
func (d *deployment) lowerMemoryLimit(t *testing.T) {
	t.Helper()
	if !d.kubernetes.AtLeast(kubeversion.MustParse("1.34.0")) {
		d.say("  NOT RUN: a memory limit can be lowered in place since Kubernetes 1.34")
		return
	}

	fill := load.Job{
		Endpoints:  []string{d.service()},
		TLS:        d.credentials(t),
		Prefix:     "large",
		Keys:       55 * 16,
		ValueBytes: 64 << 10,
	}
	if _, err := d.callClientPod(t.Context(), clientPod(), http.MethodPost, "/fill", fill); err != nil {
		t.Fatal(err)
	}

	member := d.follower(t)
	pod := "pod/" + d.pod(member).Name
	d.kubectl(t, "patch", "-n", d.namespace, pod, "--subresource=resize", "-p",
		"spec: {containers: [{name: member, resources: {requests: {memory: 160Mi}, limits: {memory: 160Mi}}}]}")
	d.kubectl(t, "wait", "-n", d.namespace, pod, "--timeout=2m",
		"--for=jsonpath={.status.containerStatuses[0].resources.limits.memory}=160Mi")
	d.awaitReady(t, 3)
	incarnations := d.incarnations(t, 3)

	var lists sync.WaitGroup
	for range 2 {
		lists.Go(func() {
			// A member with so little memory may refuse the list. It must not die of it.
			out, err := d.etcdctlIn(t.Context(), clientPod(), fill.TLS, d.memberURL(member), "get", "--prefix", "large")
			d.say("  a list at the smaller member: %d bytes, error %.300v", len(out), err)
		})
	}
	lists.Wait()
	d.sameIncarnations(t, incarnations)
}

// checkClients runs helm test and the plugin, and scrapes a member. It does so by the name in the chart's PodMonitor,
// for which the user's root must be enough, and by the name in the sample's, which the user's certificate lacks.
func (d *deployment) checkClients(t *testing.T, serverRoot []byte) {
	t.Helper()
	d.helm(t, "test", d.name)
	raft := d.plugin(t)
	raft.expect(t, raft.command(t.Context(), "etcdctl", "--", "get", "installed"), 0, "^installed$")
	raft.expect(t, raft.command(t.Context(), "backup"), 0)

	address, stop, err := d.k.Forward(d.pod(0), resource.MetricsPort)
	if err != nil {
		t.Fatal(err)
	}
	defer stop()

	files := d.secret(t, "metrics")
	for host, roots := range map[string][]byte{d.serviceHost(): serverRoot, d.name: files["ca.crt"]} {
		config, err := etcdclient.Config{CA: roots, Cert: files["tls.crt"], Key: files["tls.key"]}.TLS()
		if err != nil {
			t.Fatal(err)
		}

		config.ServerName = host
		if err := scrapeOnce(address, config); err != nil {
			t.Errorf("scrape %s as %s: %v", d.pod(0).Name, host, err)
		}
	}
}

// checkAccess checks that the sample's application can read its own keys, and no others.
func (d *deployment) checkAccess(t *testing.T) {
	t.Helper()
	if _, err := d.etcdctlIn(t.Context(), clientPod(), d.application, d.service(), "get", "shop/a"); err != nil {
		t.Errorf("the user shop cannot read its own key: %v", err)
	}
	out, err := d.etcdctlIn(t.Context(), clientPod(), d.application, d.service(), "get", "installed")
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
func (d *deployment) backUp(t *testing.T) {
	t.Helper()
	d.upgrade(t, "--set=schedules.nightly.schedule=@every 15s")
	d.kubectl(t, "wait", "-n", d.namespace, "raftbackupschedule/"+d.name+"-nightly",
		"--for=jsonpath={.status.lastSuccessfulBackup}", "--timeout=3m")
	d.set(t, "schedules: {nightly: {suspend: true}}")
	d.checkAfterGuide(t)

	// Neither a suspended schedule nor a hibernated or paused cluster blocks a deployment.
	d.upgrade(t, "--set=spec.replicas=0", "--wait")
	d.checkKstatus(t)
	d.upgrade(t, "--wait")
	d.upgrade(t, "--set=spec.paused=true", "--wait")
	d.upgrade(t, "--wait")
}
