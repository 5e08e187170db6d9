package kube

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	clientscheme "k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/portforward"
	"k8s.io/client-go/transport/spdy"
	"k8s.io/klog/v2"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// Cluster is a Kubernetes cluster that is used only through its API server.
type Cluster struct {
	Kubeconfig string
	Kubectl    string // paths of the programs
	Helm       string
	API        client.WithWatch
	Core       kubernetes.Interface
	// AdminTLS returns the configuration for the admin port of a member.
	AdminTLS func(context.Context, *corev1.Pod) (*tls.Config, error)
	config   *rest.Config
	http     *http.Client
}

// Open connects to the cluster of a kubeconfig.
func Open(kubeconfig string) (*Cluster, error) {
	config, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		return nil, fmt.Errorf("read kubeconfig %s: %w", kubeconfig, err)
	}

	config.QPS, config.Burst = 200, 400
	log.SetLogger(logr.Discard())  // otherwise the client library prints a warning
	klog.SetLogger(logr.Discard()) // and an error for every forwarded connection that ends
	c := &Cluster{Kubeconfig: kubeconfig, config: config}
	scheme := runtime.NewScheme()
	if err := errors.Join(clientscheme.AddToScheme(scheme), api.AddToScheme(scheme)); err != nil {
		return nil, err
	}
	if c.http, err = rest.HTTPClientFor(config); err != nil {
		return nil, err
	}

	if c.Core, err = kubernetes.NewForConfigAndClient(config, c.http); err != nil {
		return nil, err
	}

	c.API, err = client.NewWithWatch(config, client.Options{Scheme: scheme, HTTPClient: c.http, Mapper: mapper()})
	return c, err
}

// Run runs kubectl or helm on the cluster and returns its combined output.
func (c *Cluster) Run(ctx context.Context, program string, args ...string) (string, error) {
	return c.RunWith(ctx, "", program, args...)
}

// RunWith is Run with the given standard input.
func (c *Cluster) RunWith(ctx context.Context, input, program string, args ...string) (string, error) {
	if program == c.Kubectl && strings.HasPrefix(input, "{") {
		input = "---\n" + input // otherwise kubectl 1.30 reads YAML in flow style as JSON
	}

	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+c.Kubeconfig)
	cmd.Stdin = strings.NewReader(input)
	text, err := cmd.CombinedOutput()
	if err != nil {
		return string(text), fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args, " "), err, text)
	}
	return strings.TrimSpace(string(text)), nil
}

// URL returns the URL of a Pod's port through the proxy of the API server, for HTTP.
func (c *Cluster) URL(p Pod, port int) string {
	return fmt.Sprintf("%s/api/v1/namespaces/%s/pods/http:%s:%d/proxy",
		strings.TrimSuffix(c.config.Host, "/"), p.Namespace, p.Name, port)
}

// HTTP returns the client for URLs that URL returns.
func (c *Cluster) HTTP() *http.Client { return c.http }

// adminPort is the port for a member's status. memberTimeout is the time limit for its response.
const (
	adminPort     = 2382
	memberTimeout = 5 * time.Second
)

// Member returns the status of a member.
func (c *Cluster) Member(ctx context.Context, p Pod, options admin.StatusOptions) (status admin.Status, err error) {
	err = c.withAdmin(ctx, p, func(client admin.Client, url string) (err error) {
		ctx, cancel := context.WithTimeout(ctx, memberTimeout)
		defer cancel()
		status, err = client.Status(ctx, url, options)
		return err
	})
	if err != nil {
		return status, fmt.Errorf("status of %s: %w", p.Name, err)
	}
	return status, nil
}

// Transfer requests a leadership transfer from the leader.
func (c *Cluster) Transfer(ctx context.Context, leader Pod, request admin.TransferRequest) error {
	return c.withAdmin(ctx, leader, func(client admin.Client, url string) error {
		return client.Transfer(ctx, url, request)
	})
}

// withAdmin calls do with a client for a member's admin port. It forwards the port, because the proxy of the API server
// cannot present a client certificate.
func (c *Cluster) withAdmin(ctx context.Context, p Pod, do func(client admin.Client, url string) error) error {
	pod, err := c.Core.CoreV1().Pods(p.Namespace).Get(ctx, p.Name, metav1.GetOptions{})
	if err != nil {
		return err
	}

	config, err := c.AdminTLS(ctx, pod)
	if err != nil {
		return err
	}

	address, stop, err := c.Forward(p, adminPort)
	if err != nil {
		return err
	}
	defer stop()

	return do(admin.Client{
		HTTP: &http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}},
	}, "https://"+address)
}

// Secret returns the data of a Secret.
func (c *Cluster) Secret(ctx context.Context, namespace, name string) (map[string][]byte, error) {
	secret, err := c.Core.CoreV1().Secrets(namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return nil, err
	}
	return secret.Data, nil
}

// Forward forwards a port on this machine's loopback address to a Pod's port until stop is called. The connection goes
// through the Pod's node, so it also works if the Pod is isolated from other Pods.
func (c *Cluster) Forward(p Pod, port int) (address string, stop func(), err error) {
	carrier, upgrader, err := spdy.RoundTripperFor(c.config)
	if err != nil {
		return "", nil, err
	}

	url := c.Core.CoreV1().RESTClient().Post().Resource("pods").Namespace(p.Namespace).Name(p.Name).SubResource(
		"portforward").URL()
	dialer := spdy.NewDialer(upgrader, &http.Client{Transport: carrier}, http.MethodPost, url)
	end := make(chan struct{})
	ready := make(chan struct{})
	failed := make(chan error, 1)
	forwarder, err := portforward.NewOnAddresses(dialer, []string{"127.0.0.1"}, []string{fmt.Sprintf("0:%d", port)},
		end, ready, io.Discard, io.Discard)
	if err != nil {
		return "", nil, err
	}

	go func() { failed <- forwarder.ForwardPorts() }()
	stop = func() {
		close(end)
		<-failed
	}

	select {
	case <-ready:
	case err := <-failed:
		return "", nil, fmt.Errorf("forward port %d of %s: %w", port, p.Name, err)
	}

	ports, err := forwarder.GetPorts()
	if err != nil {
		stop()
		return "", nil, err
	}

	return fmt.Sprintf("127.0.0.1:%d", ports[0].Local), stop, nil
}

// Logs returns the lines of a Pod's log, after the lines of its previous container if there was one.
func (c *Cluster) Logs(ctx context.Context, p Pod) ([]string, error) {
	pod, err := c.Core.CoreV1().Pods(p.Namespace).Get(ctx, p.Name, metav1.GetOptions{})
	if err != nil {
		return nil, err
	}

	var all []string
	for _, previous := range []bool{true, false} {
		if previous && (len(pod.Status.ContainerStatuses) == 0 || pod.Status.ContainerStatuses[0].RestartCount == 0) {
			continue
		}
		text, err := c.Core.CoreV1().Pods(p.Namespace).GetLogs(p.Name,
			&corev1.PodLogOptions{Previous: previous}).DoRaw(ctx)
		if err != nil {
			return nil, fmt.Errorf("log of %s: %w", p.Name, err)
		}
		all = append(all, strings.Split(string(text), "\n")...)
	}

	return all, nil
}

// Pods returns the Pods that match the label selector.
func (c *Cluster) Pods(ctx context.Context, namespace, selector string) ([]corev1.Pod, error) {
	list, err := c.Core.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{LabelSelector: selector})
	if err != nil {
		return nil, err
	}
	return list.Items, nil
}
