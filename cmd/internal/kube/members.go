package kube

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	corev1 "k8s.io/api/core/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/cmd/internal/status"
	"raftsman.dev/controllers/resource"
	"raftsman.dev/node/backup/etcdclient"
)

// keyCA is the key under which a client certificate Secret stores the CA certificates.
const keyCA = "ca.crt"

// certificate reads the client certificate from the Secret whose name is the cluster name followed by suffix.
func (c Cluster) certificate(ctx context.Context, suffix string) (etcdclient.Config, error) {
	var secret corev1.Secret
	if err := c.client.Objects.Get(ctx, c.key(c.Name+suffix), &secret); err != nil {
		return etcdclient.Config{}, fmt.Errorf("read Secret %s: %w", c.Name+suffix, err)
	}

	data := secret.Data
	if len(data[keyCA]) == 0 || len(data[corev1.TLSCertKey]) == 0 {
		return etcdclient.Config{}, fmt.Errorf("the Secret %s has no certificate: check the operator", secret.Name)
	}
	return etcdclient.Config{CA: data[keyCA], Cert: data[corev1.TLSCertKey], Key: data[corev1.TLSPrivateKeyKey]}, nil
}

// tlsConfig returns a TLS configuration for connecting to any member with the client certificate that suffix selects.
func (c Cluster) tlsConfig(ctx context.Context, suffix string) (*tls.Config, error) {
	files, err := c.certificate(ctx, suffix)
	if err != nil {
		return nil, err
	}

	config, err := files.TLS()
	if err != nil {
		return nil, fmt.Errorf("use Secret %s: %w", c.Name+suffix, err)
	}
	config.ServerName = c.Name + "." + c.Namespace + ".svc"
	return config, nil
}

// metricsPorts is an HTTP client for the members' metrics ports.
type metricsPorts struct {
	http   *http.Client
	scheme string
}

// url returns the base URL of the member's metrics port.
func (p metricsPorts) url(member string) string { return p.scheme + "://" + member }

// metricsPorts returns a client that reaches the metrics ports by port-forwarding. If the client certificate cannot be
// read, it falls back to plain HTTP if the cluster allows that, and returns an error otherwise.
func (c Cluster) metricsPorts(ctx context.Context) (metricsPorts, error) {
	config, err := c.tlsConfig(ctx, "-metrics")
	transport := &http.Transport{
		TLSClientConfig: config,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			member, _, _ := strings.Cut(address, ":")
			return c.client.Dial(ctx, c.key(member), resource.MetricsPort)
		},
		TLSHandshakeTimeout: 2 * c.client.timeout(), // a handshake continues after its request is canceled
	}

	ports := metricsPorts{http: &http.Client{Transport: transport}, scheme: "https"}
	if err != nil && c.Status.TLS.AnonymousMetrics {
		ports.scheme = "http"
		return ports, nil
	}
	return ports, err
}

func (c Cluster) clientsUseTLS() bool { return c.Status.TLS.Clients != api.TLSDisable }

// ChooseMember returns the name of a responsive member, preferably one with the given role. It returns an error if no
// member responds.
func (c Cluster) ChooseMember(ctx context.Context, role string) (string, error) {
	best := bestMember(c.Inspect(ctx).Members, role)
	if best == "" && c.DesiredReplicas() == 0 {
		return "", c.hibernatedError()
	}
	if best == "" {
		return "", fmt.Errorf("no member of %s answers: see kubectl raft status -n %s %[1]s", c.Name, c.Namespace)
	}
	return best, nil
}

// bestMember returns the name of the member that is most likely to serve a request, or "" if no member responds.
func bestMember(members []status.Member, role string) string {
	best, bestScore := "", 0
	for _, m := range members {
		hasData := m.Role != strings.ToLower(string(api.RoleUnjoined))

		// The criteria are in order of importance. The score is the number of leading criteria that the member meets.
		score := 0
		for _, criterion := range []bool{m.NoAnswerReason == "", hasData, m.Ready, m.Role == role} {
			if !criterion {
				break
			}
			score++
		}
		if score > bestScore {
			best, bestScore = m.Name, score
		}
	}

	return best
}

// DialRoot connects to the member's client port as the etcd user root. It fails if the Secret NAME-client cannot be
// read.
func (c Cluster) DialRoot(ctx context.Context, member string) (*grpc.ClientConn, error) {
	security := insecure.NewCredentials()
	if c.clientsUseTLS() {
		config, err := c.tlsConfig(ctx, "-client")
		if err != nil {
			return nil, err
		}
		security = credentials.NewTLS(config)
	}

	dial := func(ctx context.Context, _ string) (net.Conn, error) {
		return c.client.Dial(ctx, c.key(member), resource.ClientPort)
	}
	return grpc.NewClient("passthrough:///"+member,
		grpc.WithTransportCredentials(security), grpc.WithContextDialer(dial))
}

// ForwardClients forwards a loopback port to the client port of each member until ctx is done. It writes the root
// user's certificate to dir, and returns the environment variables that make etcdctl use those ports and that
// certificate. It calls onError when an individual connection fails.
func (c Cluster) ForwardClients(
	ctx context.Context,
	members []string,
	dir string,
	onError func(error),
) (environment []string, err error) {
	host := "http://127.0.0.1"
	if c.clientsUseTLS() {
		// Use a host name, not an IP address, so that the client sends SNI. If a user-provided server certificate does
		// not cover the requested name, the member then presents its own certificate instead.
		host = "https://localhost"
		if environment, err = c.writeRootCertificate(ctx, dir); err != nil {
			return nil, err
		}
	}

	var endpoints []string
	for _, member := range members {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, fmt.Errorf("open a local port for %s: %w", member, err)
		}
		context.AfterFunc(ctx, func() { _ = listener.Close() })

		go c.acceptClients(ctx, listener, member, onError)
		endpoints = append(endpoints, fmt.Sprint(host, ":", listener.Addr().(*net.TCPAddr).Port))
	}

	return append(environment, "ETCDCTL_ENDPOINTS="+strings.Join(endpoints, ",")), nil
}

// writeRootCertificate writes the root user's client certificate to dir, and returns the matching etcdctl variables.
func (c Cluster) writeRootCertificate(ctx context.Context, dir string) (environment []string, err error) {
	files, err := c.certificate(ctx, "-client")
	if err != nil {
		return nil, err
	}

	for name, content := range map[string][]byte{"CACERT": files.CA, "CERT": files.Cert, "KEY": files.Key} {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			return nil, err
		}
		environment = append(environment, "ETCDCTL_"+name+"="+path)
	}
	return environment, nil
}

func (c Cluster) acceptClients(ctx context.Context, listener net.Listener, member string, onError func(error)) {
	for {
		local, err := listener.Accept()
		if err != nil {
			return
		}

		go func() {
			defer local.Close()
			if err := c.forwardClient(ctx, local, member); err != nil && ctx.Err() == nil {
				onError(fmt.Errorf("%s: %w", member, err))
			}
		}()
	}
}

// forwardClient relays one local connection to the member's client port. It returns an error only if the connection
// fails before the member has sent any data.
func (c Cluster) forwardClient(ctx context.Context, local net.Conn, member string) error {
	remote, err := c.client.Dial(ctx, c.key(member), resource.ClientPort)
	if err != nil {
		return err
	}
	defer remote.Close()

	go func() {
		_, _ = io.Copy(remote, local)
		_ = remote.Close()
	}()
	if received, err := io.Copy(local, remote); received == 0 {
		return err
	}
	return nil
}
