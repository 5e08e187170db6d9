package scenarios

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"testing"
	"time"

	"raftsman.dev/hack/e2e/lib/kube"
	"raftsman.dev/hack/e2e/lib/load"
)

// clientPod returns the Pod in which the clients of most scenarios run.
func clientPod() kube.Pod { return kube.Pod{Namespace: elsewhere, Name: "client"} }

// clientManifest is a Pod of the clients' image. Its parameters are namespace, name, and the source of the volume at
// /certs.
const clientManifest = `apiVersion: v1
kind: Namespace
metadata:
  name: %[1]s
  labels: {pod-security.kubernetes.io/enforce: restricted}
---
apiVersion: v1
kind: Pod
metadata: {namespace: %[1]s, name: %[2]s}
spec:
  nodeSelector: {kubernetes.io/hostname: node-0} # this node is never stopped
  automountServiceAccountToken: false
  securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
  terminationGracePeriodSeconds: 1
  containers:
  - name: client
    image: ` + clientTag + `
    imagePullPolicy: Never
    securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
    resources: {requests: {cpu: 200m}} # so that Pods without a request do not delay its measurements
    readinessProbe: {httpGet: {path: /ready, port: 8080}, periodSeconds: 1}
    volumeMounts: [{name: certs, mountPath: /certs}]
  volumes: [{name: certs, %[3]s}]
`

const emptyVolume = "emptyDir: {medium: Memory}"

// client creates the clients' Pod if necessary.
func (s *suite) client(t *testing.T) {
	t.Helper()
	s.startClient(t, clientPod(), emptyVolume)
}

// startClient applies clientManifest and waits until the Pod is ready.
func (s *suite) startClient(t *testing.T, p kube.Pod, volume string) {
	t.Helper()
	s.apply(t, fmt.Sprintf(clientManifest, p.Namespace, p.Name, volume))
	s.kubectl(t, "wait", "-n", p.Namespace, "--for=condition=Ready", "pod/"+p.Name, "--timeout=120s")
}

// callClientPod sends a request to a Pod of the clients' image and returns the response.
func (s *suite) callClientPod(ctx context.Context, p kube.Pod, method, path string, body any) ([]byte, error) {
	text, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}

	request, err := http.NewRequestWithContext(ctx, method, s.k.URL(p, orderPort)+path, bytes.NewReader(text))
	if err != nil {
		return nil, err
	}

	answer, err := s.k.HTTP().Do(request)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()

	got, err := io.ReadAll(answer.Body)
	if err == nil && answer.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s: %s: %s", method, path, answer.Status, got)
	}
	return got, err
}

// post sends a request to a Pod of the clients' image and decodes the response.
func (s *suite) post(t *testing.T, p kube.Pod, path string, request, response any) {
	t.Helper()
	text, err := s.callClientPod(t.Context(), p, http.MethodPost, path, request)
	if err == nil {
		err = json.Unmarshal(text, response)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// oneFrom performs one operation with the Go client in a Pod, on a new connection.
func (s *suite) oneFrom(t *testing.T, p kube.Pod, o load.One) (answer load.Answer) {
	t.Helper()
	if o.Timeout == 0 {
		o.Timeout = 10 * time.Second
	}
	s.post(t, p, "/one", o, &answer)
	return answer
}

// etcdctlIn runs etcdctl in a Pod and returns its output.
func (s *suite) etcdctlIn(
	ctx context.Context,
	p kube.Pod,
	files *load.Credentials,
	endpoint string,
	args ...string,
) (string, error) {
	command := []string{
		"exec", "-n", p.Namespace, p.Name, "--", "/etcdctl", "--endpoints=" + endpoint, "--dial-timeout=10s",
		"--command-timeout=10s",
	}
	if files != nil {
		command = append(command, "--cacert="+files.CA, "--cert="+files.Cert, "--key="+files.Key)
	}
	return s.k.Run(ctx, s.k.Kubectl, append(command, args...)...)
}

// copyCredentials copies the cluster's Secret for clients into the clients' Pod, which cannot mount a Secret of another
// namespace. It returns nil for clients that use plain text.
func (c cluster) copyCredentials(ctx context.Context) (*load.Credentials, error) {
	if c.plainClients {
		return nil, nil
	}

	secret, err := c.k.Secret(ctx, c.namespace, c.name+"-client")
	if err != nil {
		return nil, err
	}

	base := "/certs/" + c.certifiedName()
	paths := &load.Credentials{CA: base + ".ca.crt", Cert: base + ".pem", Key: base + ".pem"}
	files := load.Files{paths.CA: secret["ca.crt"], paths.Cert: slices.Concat(secret["tls.key"], secret["tls.crt"])}
	_, err = c.callClientPod(ctx, clientPod(), http.MethodPost, "/files", files)
	return paths, err
}

// credentials is copyCredentials. The test fails if that does.
func (c cluster) credentials(t *testing.T) *load.Credentials {
	t.Helper()
	paths, err := c.copyCredentials(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

// doAsRoot performs one operation with the Go client in the clients' Pod, as root.
func (c cluster) doAsRoot(t *testing.T, o load.One) load.Answer {
	t.Helper()
	o.TLS = c.credentials(t)
	return c.oneFrom(t, clientPod(), o)
}

// etcdctl runs etcdctl in the clients' Pod, as root.
func (c cluster) etcdctl(ctx context.Context, endpoint string, args ...string) (string, error) {
	paths, err := c.copyCredentials(ctx)
	if err != nil {
		return "", err
	}
	return c.etcdctlIn(ctx, clientPod(), paths, endpoint, args...)
}

// secret returns the data of the cluster's Secret NAME-suffix.
func (c cluster) secret(t *testing.T, suffix string) map[string][]byte {
	t.Helper()
	return c.secretNamed(t, c.name+"-"+suffix)
}

// secretNamed returns the data of a Secret in the cluster's namespace.
func (c cluster) secretNamed(t *testing.T, name string) map[string][]byte {
	t.Helper()
	data, err := c.k.Secret(t.Context(), c.namespace, name)
	if err != nil {
		t.Fatal(err)
	}
	return data
}
