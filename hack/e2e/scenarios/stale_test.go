package scenarios

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
	"raftsman.dev/hack/e2e/lib/kube"
	"raftsman.dev/hack/e2e/lib/load"
)

// unmanagedNamespace holds three members without an operator. They use their Pods' IPs as addresses in the membership.
// When all Pods are replaced, all these addresses are wrong, and the members can find each other only through the DNS
// name of the headless Service.
const unmanagedNamespace = `apiVersion: v1
kind: Namespace
metadata:
  name: unmanaged
  labels: {pod-security.kubernetes.io/enforce: restricted}
---
apiVersion: v1
kind: Service
metadata: {name: peers, namespace: unmanaged}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: unmanaged}
  ports: [{name: client, port: 2379}, {name: peer, port: 2380}]
`

const unmanagedSet = `---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: %[1]s, namespace: unmanaged}
spec:
  replicas: %[2]d
  serviceName: peers
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: unmanaged, set: %[1]s}}
  template:
    metadata: {labels: {app: unmanaged, set: %[1]s}}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 5
      securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: member
        image: %[3]s
        imagePullPolicy: Never
        args:
        - node
        - --name=$(POD_NAME)
        - --data-dir=/var/lib/raftsman
        - --listen-client-urls=https://0.0.0.0:2379
        - --listen-peer-urls=https://0.0.0.0:2380
        - --listen-metrics-urls=https://0.0.0.0:2381
        - --listen-admin-urls=https://0.0.0.0:2382
        - --initial-advertise-peer-urls=https://$(POD_IP):2380
        - --advertise-client-urls=https://$(POD_IP):2379
        - --discover=peers.unmanaged.svc:2380
        - --tls-dir=/etc/raftsman/tls
        %[4]s
        env:
        - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
        volumeMounts: [{name: data, mountPath: /var/lib/raftsman}, {name: tls, mountPath: /etc/raftsman/tls}]
      volumes: [{name: tls, secret: {secretName: peers-member}}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 100Mi}}}
`

// unmanaged returns the cluster in unmanagedNamespace. It has no RaftCluster, but Secrets with the usual names.
func (s *suite) unmanaged() cluster { return cluster{suite: s, namespace: "unmanaged", name: "peers"} }

// createCertificates creates the Secrets of the unmanaged cluster with `raftsman certs`.
func (c cluster) createCertificates(t *testing.T) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "tls")
	_, err := c.k.Run(t.Context(), filepath.Join(c.dir, "raftsman"), "certs", "--dir="+dir,
		"--cluster="+c.certifiedName(), "--hosts=*.peers.unmanaged.svc")
	if err != nil {
		t.Fatal(err)
	}
	for _, holder := range []string{"member", "operator", "client"} {
		c.kubectl(t, "create", "secret", "generic", "-n", c.namespace, c.name+"-"+holder,
			"--from-file="+filepath.Join(dir, holder))
	}
}

func unmanagedPods() []kube.Pod {
	return []kube.Pod{
		{Namespace: "unmanaged", Name: "first-0"},
		{Namespace: "unmanaged", Name: "other-0"},
		{Namespace: "unmanaged", Name: "other-1"},
	}
}

// staleAddresses forms a cluster without an operator, replaces all their Pods, and waits until they have found each
// other.
func (s *suite) staleAddresses(t *testing.T) {
	s.client(t)
	c := s.unmanaged()
	s.apply(t, unmanagedNamespace)

	t.Cleanup(func() {
		_, err := s.k.Run(context.Background(), s.k.Kubectl, "delete", "namespace", "unmanaged", "--timeout=90s")
		if err != nil {
			t.Error(err)
		}
	})

	c.createCertificates(t)
	alone := "- --initial-cluster=first-0=https://$(POD_IP):2380"
	s.apply(t,
		fmt.Sprintf(unmanagedSet, "first", 1, s.image, alone)+fmt.Sprintf(unmanagedSet, "other", 2, s.image, ""))
	s.joinWithEtcdctl(t)
	old := s.addresses(t)
	firstURL := "https://first-0.peers.unmanaged.svc:2379"
	if a := c.doAsRoot(t, load.One{Endpoints: []string{firstURL}, Key: "k", Value: "before"}); a.Error != "" {
		t.Fatalf("put: %s", a.Error)
	}

	s.say("  replacing all Pods")
	s.kubectl(t, "delete", "pods", "-n", "unmanaged", "-l", "app=unmanaged", "--timeout=60s")
	known := map[string]bool{}
	for _, p := range unmanagedPods() {
		s.until(t, p.Name+" has a leader", func(ctx context.Context) error {
			m, err := s.k.Member(ctx, p, admin.StatusOptions{Quorum: true})
			switch {
			case err != nil:
				return err
			case m.Membership == nil || len(m.Membership.Members) != 3:
				return fmt.Errorf("its membership is %+v", m.Membership)
			}

			for _, x := range m.Membership.Members {
				known[strings.TrimSuffix(x.PeerAddress, ":2380")] = true
			}

			if !m.Quorate || m.Leader == "" {
				return fmt.Errorf("its role is %s, its leader %q", m.Role, m.Leader)
			}
			return nil
		})
	}

	now := s.addresses(t)
	for ip := range now {
		if old[ip] || known[ip] {
			t.Errorf("%s is still an address in the membership: this test checks nothing", ip)
		}
	}

	for ip := range known {
		if !old[ip] {
			t.Errorf("the membership contains %s, which was never the address of a member", ip)
		}
	}

	for _, p := range unmanagedPods() {
		at := fmt.Sprintf("https://%s.peers.unmanaged.svc:2379", p.Name)
		if a := c.doAsRoot(t, load.One{Endpoints: []string{at}, Key: "k"}); a.Value != "before" {
			t.Errorf("get at %s: %+v", p.Name, a)
		}
		if a := c.doAsRoot(t, load.One{Endpoints: []string{at}, Key: "after/" + p.Name, Value: "v"}); a.Error != "" {
			t.Errorf("put at %s: %s", p.Name, a.Error)
		}
	}
}

// addresses returns the IPs of the Pods.
func (s *suite) addresses(t *testing.T) map[string]bool {
	t.Helper()
	ips := map[string]bool{}

	s.until(t, "three Pods have addresses", func(ctx context.Context) error {
		pods, err := s.k.Pods(ctx, "unmanaged", "app=unmanaged")
		if err != nil {
			return err
		}

		clear(ips)
		for _, p := range pods {
			if p.Status.PodIP != "" && p.DeletionTimestamp == nil {
				ips[p.Status.PodIP] = true
			}
		}

		if len(ips) != 3 {
			return fmt.Errorf("%d Pods have addresses", len(ips))
		}
		return nil
	})

	return ips
}

// joinWithEtcdctl adds the other members to the first member's cluster with etcdctl, first as learners and then as
// voters.
func (s *suite) joinWithEtcdctl(t *testing.T) {
	t.Helper()
	etcdctl := func(ctx context.Context, args ...string) (string, error) {
		return s.unmanaged().etcdctl(ctx, "https://first-0.peers.unmanaged.svc:2379", args...)
	}
	s.until(t, "the first member serves requests", func(ctx context.Context) error {
		_, err := etcdctl(ctx, "put", "first", "v")
		return err
	})

	for _, p := range unmanagedPods()[1:] {
		id := ""
		s.until(t, p.Name+" reports its ID", func(ctx context.Context) error {
			m, err := s.k.Member(ctx, p, admin.StatusOptions{})
			id = m.MemberID
			return err
		})

		pod := s.kubectl(t, "get", "pod", "-n", p.Namespace, p.Name, "-o", "jsonpath={.status.podIP}")
		s.until(t, p.Name+" is added", func(ctx context.Context) error {
			text, err := etcdctl(ctx, "member", "add", p.Name, "--learner", "--peer-urls=https://"+pod+":2380")
			if err != nil && strings.Contains(text, "already exists") {
				return nil
			}
			return err
		})

		s.until(t, p.Name+" is promoted", func(ctx context.Context) error {
			_, err := etcdctl(ctx, "member", "promote", id)
			if err == nil {
				return nil
			}
			m, asked := s.k.Member(ctx, p, admin.StatusOptions{})
			if asked == nil && m.Role != admin.RoleLearner && m.Membership != nil {
				return nil // an earlier promotion succeeded, but its response was lost
			}
			return err
		})
	}
}
