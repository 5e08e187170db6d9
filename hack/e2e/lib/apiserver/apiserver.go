// Package apiserver runs a real kube-apiserver for a test, on a store that the test provides.
package apiserver

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	machinery "k8s.io/apimachinery/pkg/runtime"
	coreclient "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientconfig "k8s.io/client-go/tools/clientcmd/api"

	"raftsman.dev/hack/programs"
	"raftsman.dev/node/nodetest/errtest"
	"raftsman.dev/node/server/certs"
)

// Server is a kube-apiserver without the rest of a cluster, and the clients of its administrator.
type Server struct {
	URL    string
	Config *rest.Config
	Web    *http.Client
	Core   coreclient.CoreV1Interface
	Stop   func()
}

// Start starts the API server of the version in KUBERNETES on a store. It does not wait until it responds.
func Start(t *testing.T, store []string, files certs.Files, flags ...string) Server {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	errtest.Must(t, err)
	port := strconv.Itoa(listener.Addr().(*net.TCPAddr).Port)
	errtest.Must(t, listener.Close())

	dir := t.TempDir()
	token := rand.Text()
	tokens := filepath.Join(dir, "tokens.csv")
	errtest.Must(t, os.WriteFile(tokens, []byte(token+",admin,admin,system:masters\n"), 0o600))

	key, err := rsa.GenerateKey(rand.Reader, 2048)
	errtest.Must(t, err)
	signer := filepath.Join(dir, "service-account.key")
	block := &pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}
	errtest.Must(t, os.WriteFile(signer, pem.EncodeToMemory(block), 0o600))

	server := Server{URL: "https://127.0.0.1:" + port}
	server.Stop = programs.Start(t, "kube-apiserver", append(flags,
		"--etcd-servers="+strings.Join(store, ","),
		"--etcd-cafile="+files.CA, "--etcd-certfile="+files.Cert, "--etcd-keyfile="+files.Key,
		"--bind-address=127.0.0.1", "--secure-port="+port, "--cert-dir="+dir, "--token-auth-file="+tokens,
		"--advertise-address=192.0.2.1", "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.96.0.0/16",
		"--service-account-issuer=https://kubernetes.default.svc",
		"--service-account-key-file="+signer, "--service-account-signing-key-file="+signer)...)

	server.Config = &rest.Config{
		Host:            server.URL,
		BearerToken:     token,
		QPS:             -1,                                   // the tests set their own pace
		TLSClientConfig: rest.TLSClientConfig{Insecure: true}, // the API server signs its own certificate
		ContentConfig:   rest.ContentConfig{ContentType: machinery.ContentTypeProtobuf},
	}
	server.Web, err = rest.HTTPClientFor(server.Config)
	errtest.Must(t, err)
	server.Core, err = coreclient.NewForConfigAndClient(server.Config, server.Web)
	errtest.Must(t, err)
	return server
}

// WriteKubeconfig writes the administrator's kubeconfig, and returns its path.
func (s Server) WriteKubeconfig(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "kubeconfig")
	errtest.Must(t, clientcmd.WriteToFile(clientconfig.Config{
		Clusters:       map[string]*clientconfig.Cluster{"test": {Server: s.URL, InsecureSkipTLSVerify: true}},
		AuthInfos:      map[string]*clientconfig.AuthInfo{"admin": {Token: s.Config.BearerToken}},
		Contexts:       map[string]*clientconfig.Context{"test": {Cluster: "test", AuthInfo: "admin"}},
		CurrentContext: "test",
	}, path))
	return path
}
