//go:build integration

// Package integration tests the whole operator against a real API server. etcd, kube-apiserver and
// kube-controller-manager run as child processes on loopback. The operator under test is the real manager with its real
// RBAC role. Only the nodes and the members are simulated (see simulation_test.go).
//
// TestManyClusters runs the operator binary as a separate process with many RaftClusters, and measures it: `make bench
// SUITE=operator`. The package contains only tests.
package integration

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"raftsman.dev/hack/programs"
)

// controlPlane is a Kubernetes control plane for the tests: etcd, API server and controller manager.
type controlPlane struct {
	dir        string
	admin      *rest.Config
	kubeconfig string
	// etcd is the client URL of the API server's store.
	etcd string
	// audit is the file to which the API server writes a line for each request of the operator's own account.
	audit    string
	children []*child
}

// start starts etcd and the API server.
func start(ctx context.Context) (p *controlPlane, err error) {
	dir, err := os.MkdirTemp("", "raftsman-integration-")
	if err != nil {
		return nil, err
	}

	p = &controlPlane{dir: dir}
	defer func() {
		if err != nil {
			err = errors.Join(err, p.stop())
		}
	}()

	ports, err := freePorts(3)
	if err != nil {
		return p, err
	}
	if err := p.startEtcd(ctx, ports[0], ports[1]); err != nil {
		return p, err
	}
	if err := p.startAPI(ctx, ports[0], ports[2]); err != nil {
		return p, err
	}

	return p, nil
}

func (p *controlPlane) startEtcd(ctx context.Context, clients, peers int) error {
	own := fmt.Sprintf("http://127.0.0.1:%d", peers)
	serve := fmt.Sprintf("http://127.0.0.1:%d", clients)
	p.etcd = serve
	return p.run(ctx, "etcd", "--name=test", "--data-dir="+filepath.Join(p.dir, "etcd"), "--unsafe-no-fsync",
		"--listen-client-urls="+serve, "--advertise-client-urls="+serve,
		"--listen-peer-urls="+own, "--initial-advertise-peer-urls="+own, "--initial-cluster=test="+own)
}

func (p *controlPlane) startAPI(ctx context.Context, etcd, port int) error {
	key, token, err := p.secrets()
	if err != nil {
		return err
	}

	policy, err := p.auditPolicy()
	if err != nil {
		return err
	}

	certs := filepath.Join(p.dir, "certs")
	err = p.run(ctx, "kube-apiserver",
		fmt.Sprintf("--etcd-servers=http://127.0.0.1:%d", etcd),
		"--bind-address=127.0.0.1",
		"--advertise-address=127.0.0.1",
		fmt.Sprintf("--secure-port=%d", port),
		"--cert-dir="+certs,
		"--endpoint-reconciler-type=none",
		"--authorization-mode=RBAC",
		"--enable-priority-and-fairness=false",
		"--token-auth-file="+filepath.Join(p.dir, "tokens.csv"),
		"--service-account-issuer=https://kubernetes.default.svc",
		"--service-account-key-file="+key,
		"--service-account-signing-key-file="+key,
		"--service-cluster-ip-range=10.96.0.0/16",
		"--enable-admission-plugins=OwnerReferencesPermissionEnforcement", // as on OpenShift
		// In Kubernetes 1.34 mutating policies are beta, and disabled by default.
		"--feature-gates=MutatingAdmissionPolicy=true",
		"--runtime-config=admissionregistration.k8s.io/v1beta1=true",
		"--audit-policy-file="+policy,
		"--audit-log-path="+p.audit,
	)
	if err != nil {
		return err
	}

	p.admin = &rest.Config{
		Host:            fmt.Sprintf("https://127.0.0.1:%d", port),
		BearerToken:     token,
		QPS:             -1,
		TLSClientConfig: rest.TLSClientConfig{CAFile: filepath.Join(certs, "apiserver.crt")},
	}

	if p.kubeconfig, err = p.writeKubeconfig("admin", token); err != nil {
		return err
	}
	return p.ready(ctx)
}

// writeKubeconfig writes a kubeconfig for this API server with a token.
func (p *controlPlane) writeKubeconfig(name, token string) (path string, err error) {
	path = filepath.Join(p.dir, "kubeconfig-"+name)
	return path, clientcmd.WriteToFile(clientcmdapi.Config{
		Clusters: map[string]*clientcmdapi.Cluster{
			"test": {Server: p.admin.Host, CertificateAuthority: p.admin.CAFile},
		},
		AuthInfos:      map[string]*clientcmdapi.AuthInfo{name: {Token: token}},
		Contexts:       map[string]*clientcmdapi.Context{"test": {Cluster: "test", AuthInfo: name}},
		CurrentContext: "test",
	}, path)
}

// auditPolicy writes the audit policy: it logs each request of the operator's account once, when it is complete. The
// operators inside this process only impersonate that account, so the log does not include their requests.
func (p *controlPlane) auditPolicy() (policy string, err error) {
	p.audit, policy = filepath.Join(p.dir, "audit.log"), filepath.Join(p.dir, "audit.yaml")
	text := "apiVersion: audit.k8s.io/v1\nkind: Policy\nomitStages: [RequestReceived, ResponseStarted]\n" +
		"rules:\n- {level: Metadata, users: ['" + account + "']}\n- {level: None}\n"
	return policy, os.WriteFile(policy, []byte(text), 0o600)
}

// startControllers runs the controllers that create the Pods and claims of StatefulSets and Jobs, count disruptions,
// protect claims in use and collect garbage. It must run after the CRDs are installed, so that the garbage collector
// knows them.
func (p *controlPlane) startControllers(ctx context.Context) error {
	return p.run(ctx, "kube-controller-manager", "--kubeconfig="+p.kubeconfig, "--leader-elect=false",
		"--secure-port=0",
		"--kube-api-qps=500", "--kube-api-burst=500", // the tests do not depend on its rate limit
		"--controllers=statefulset-controller,job-controller,disruption-controller,"+
			"persistentvolumeclaim-protection-controller,garbage-collector-controller,serviceaccount-controller")
}

// secrets creates the key for ServiceAccount tokens and the token of the tests.
func (p *controlPlane) secrets() (key, token string, err error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", "", err
	}

	der, err := x509.MarshalECPrivateKey(private)
	if err != nil {
		return "", "", err
	}

	key = filepath.Join(p.dir, "accounts.key")
	if err := os.WriteFile(key, pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}), 0o600); err != nil {
		return "", "", err
	}

	var bits [16]byte
	if _, err := rand.Read(bits[:]); err != nil {
		return "", "", err
	}

	token = hex.EncodeToString(bits[:])
	return key, token, os.WriteFile(filepath.Join(p.dir, "tokens.csv"),
		[]byte(token+`,admin,admin,"system:masters"`+"\n"), 0o600)
}

// ready waits until the API server is ready. It returns an error if a child process exits first.
func (p *controlPlane) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()

	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()

	var last error
	for {
		if _, last = os.Stat(p.admin.CAFile); last == nil {
			if last = healthy(ctx, p.admin); last == nil {
				return nil
			}
		}
		for _, c := range p.children {
			if c.ended() {
				return fmt.Errorf("%s has ended: %w\n%s", c.name, c.err, c.tail())
			}
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("the API server is not ready after 2m: %w", last)
		case <-tick.C:
		}
	}
}

func healthy(ctx context.Context, config *rest.Config) error {
	c, err := rest.UnversionedRESTClientFor(clientConfig(config))
	if err != nil {
		return err
	}
	return c.Get().AbsPath("/readyz").Do(ctx).Error()
}

// stop ends all child processes in reverse order and removes their files.
func (p *controlPlane) stop() error {
	for i := len(p.children) - 1; i >= 0; i-- {
		p.children[i].kill()
	}
	return os.RemoveAll(p.dir)
}

// child is a child process that is killed when the test process exits.
type child struct {
	name string
	log  string
	cmd  *exec.Cmd
	done chan struct{}
	err  error
}

// run starts a program of the control plane.
func (p *controlPlane) run(ctx context.Context, name string, args ...string) error {
	path, err := programs.Path(ctx, name)
	if err != nil {
		return err
	}

	cmd := exec.Command(path, args...)
	cmd.Env = append(os.Environ(), fmt.Sprint("GOGC=", gcPercent))
	_, err = p.launch(name, cmd)
	return err
}

// launch starts a child process. stop ends it if it is still running.
func (p *controlPlane) launch(name string, cmd *exec.Cmd) (*child, error) {
	c := &child{name: name, log: filepath.Join(p.dir, name+".log"), cmd: cmd, done: make(chan struct{})}
	log, err := os.Create(c.log)
	if err != nil {
		return nil, err
	}

	c.cmd.Stdout, c.cmd.Stderr = log, log
	// The kernel kills the child when the thread that created it exits, so that thread must live until the child has
	// exited.
	c.cmd.SysProcAttr = programs.EndWithParent()
	started := make(chan error)

	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		defer log.Close()
		err := c.cmd.Start()
		started <- err
		if err == nil {
			c.err = c.cmd.Wait()
			close(c.done)
		}
	}()

	if err := <-started; err != nil {
		return nil, fmt.Errorf("start %s: %w", cmd.Path, err)
	}

	p.children = append(p.children, c)
	return c, nil
}

func (c *child) ended() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// stop sends SIGTERM to the process and kills it if it has not ended after the timeout.
func (c *child) stop(timeout time.Duration) error {
	// An error only means that the process has already exited.
	_ = c.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-c.done:
		return c.err
	case <-time.After(timeout):
		c.kill()
		return fmt.Errorf("%s has not ended %s after SIGTERM and was killed; the end of its log:\n%s",
			c.name, timeout, c.tail())
	}
}

func (c *child) kill() {
	// An error only means that the process has already exited.
	_ = c.cmd.Process.Kill()
	<-c.done
}

// tail returns the last part of the child's log.
func (c *child) tail() string {
	text, err := os.ReadFile(c.log)
	if err != nil {
		return err.Error()
	}
	return string(text[max(0, len(text)-3000):])
}

// freePorts returns ports on loopback that are free now.
func freePorts(n int) ([]int, error) {
	var ports []int
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		ports = append(ports, l.Addr().(*net.TCPAddr).Port)
	}
	return ports, nil
}
