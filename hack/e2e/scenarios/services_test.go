package scenarios

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"

	"raftsman.dev/hack/e2e/lib/kube"
)

const (
	servicesTag        = "localhost/e2e-services:1"
	s3Namespace        = "object-store"
	s3URL              = "http://s3." + s3Namespace + ".svc:7070"
	s3User, s3Password = "backups", "not-a-secret"
)

// s3Manifest is versitygw over a volume, with the bucket "backups". Its parameters are the namespace, the user and the
// password.
const s3Manifest = `apiVersion: v1
kind: Namespace
metadata: {name: %[1]s}
---
apiVersion: v1
kind: Service
metadata: {namespace: %[1]s, name: s3}
spec: {selector: {app: s3}, ports: [{port: 7070}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {namespace: %[1]s, name: s3}
spec:
  replicas: 1
  selector: {matchLabels: {app: s3}}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
  template:
    metadata: {labels: {app: s3}}
    spec:
      nodeSelector: {kubernetes.io/hostname: node-0}
      securityContext: {runAsUser: 0}
      terminationGracePeriodSeconds: 0
      containers:
      - name: s3
        image: ` + servicesTag + `
        imagePullPolicy: Never
        args: [--access, %[2]s, --secret, %[3]s, --quiet, posix, /buckets]
        readinessProbe: {tcpSocket: {port: 7070}, periodSeconds: 1}
        volumeMounts: [{name: data, mountPath: /buckets/backups, subPath: backups}]
`

// etcdManifest is one member of etcd, as in docs/guides/migration.md, and open to all clients. Its parameter is the
// namespace.
const etcdManifest = `apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {namespace: %[1]s, name: etcd}
spec: {podSelector: {matchLabels: {app: etcd}}, ingress: [{}]}
---
apiVersion: v1
kind: Service
metadata: {namespace: %[1]s, name: etcd}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: etcd}}
---
apiVersion: v1
kind: Pod
metadata: {namespace: %[1]s, name: etcd-0, labels: {app: etcd}}
spec:
  hostname: etcd-0
  subdomain: etcd
  terminationGracePeriodSeconds: 1
  securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
  containers:
  - name: etcd
    image: ` + servicesTag + `
    imagePullPolicy: Never
    command:
    - /etcd
    - --data-dir=/data/etcd
    - --listen-client-urls=http://0.0.0.0:2379
    - --advertise-client-urls=http://etcd-0.etcd:2379
    - --log-level=error
    resources: {requests: {cpu: 100m}, limits: {memory: 512Mi}}
    securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
    readinessProbe: {httpGet: {path: /livez, port: 2379}, periodSeconds: 1}
    volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, emptyDir: {}}]
`

// objectStore loads the image of the services, and starts an empty S3 server until the test ends.
func (s *suite) objectStore(t *testing.T) {
	t.Helper()
	if !s.servicesLoaded {
		var programs []string
		for _, name := range []string{"versitygw", "etcd"} {
			path, err := s.dev.Run(t.Context(), "tool", name)
			if err != nil {
				t.Fatal(err)
			}
			programs = append(programs, "/out/"+name+"="+path)
		}

		err := s.dev.Image(t.Context(), filepath.Join(s.repo, "hack/e2e/images/Dockerfile.services"), servicesTag,
			filepath.Join(s.dir, "services.tar"), programs...)
		if err != nil {
			t.Fatal(err)
		}

		s.servicesLoaded = true
	}

	s.deleteAfterwards(t, s3Namespace)
	s.apply(t, fmt.Sprintf(s3Manifest, s3Namespace, s3User, s3Password))
	s.objectStoreReplicas(t, 1)
}

// objectStoreReplicas starts or kills the S3 server, and waits for that.
func (s *suite) objectStoreReplicas(t *testing.T, n int) {
	t.Helper()
	s.kubectl(t, "scale", "-n", s3Namespace, "statefulset/s3", fmt.Sprint("--replicas=", n))
	s.kubectl(t, "wait", "-n", s3Namespace, "statefulset/s3", fmt.Sprintf(
		"--for=jsonpath={.status.availableReplicas}=%d", n), "--timeout=2m")
}

// killObjectStore kills the process of the S3 server. A new Pod replaces it.
func (s *suite) killObjectStore(ctx context.Context, moment string) error {
	s.say("  SIGKILL to the object store: %s", moment)
	_ = s.dev.Signal(ctx, kube.Pod{Namespace: s3Namespace, Name: "s3-0"}, "KILL") // it may not run yet
	_, err := s.k.Run(ctx, s.k.Kubectl, "delete", "pod", "-n", s3Namespace, "s3-0", "--wait=false",
		"--ignore-not-found")
	return err
}

// inNamespace returns a cluster that does not exist yet, in a new namespace that is deleted when the test ends.
func (s *suite) inNamespace(t *testing.T, namespace, name string) cluster {
	t.Helper()
	s.deleteAfterwards(t, namespace)
	s.restrict(t, namespace)
	return cluster{suite: s, namespace: namespace, name: name}
}
