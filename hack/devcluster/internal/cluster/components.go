//go:build linux

package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"raftsman.dev/hack/devcluster/internal/layout"
	"raftsman.dev/hack/devcluster/internal/machine"
	"raftsman.dev/hack/devcluster/internal/process"
)

// apiPort is the port of the API server inside the first node's network namespace.
const apiPort = 6443

// launch starts argv as the process name, in the namespaces and the control group of a node. It inherits files as
// descriptors 3 and up. A program without a path comes from the cache.
func (c *Cluster) launch(node int, name string, argv []string, files ...*os.File) (*process.Process, error) {
	path, err := c.Cache.SearchPath()
	if err != nil {
		return nil, err
	}
	enter, err := c.EnterNode(node, "--cgroup", c.tree.ProcsFile(c.SystemCgroup(node)))
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(enter[0], append(enter[1:], argv...)...)
	cmd.Env, cmd.ExtraFiles = []string{"PATH=" + path}, files
	return c.store.Start(name, cmd)
}

// control starts programs of the control plane. Each process has the name of its program.
func (c *Cluster) control(commands ...[]string) error {
	for _, argv := range commands {
		if _, err := c.launch(0, argv[0], argv); err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) etcd() []string {
	const client, peer = "http://127.0.0.1:2379", "http://127.0.0.1:2380"
	return []string{
		"etcd", "--name=devcluster", "--data-dir=" + c.Path("etcd"), "--log-level=warn",
		"--listen-client-urls=" + client, "--advertise-client-urls=" + client,
		"--listen-peer-urls=" + peer, "--initial-advertise-peer-urls=" + peer, "--initial-cluster=devcluster=" + peer,
		"--watch-progress-notify-interval=5s", // as kubeadm sets it, so that idle watches can resume after a compaction
		"--unsafe-no-fsync",                   // the state of a development cluster need not survive a power failure
	}
}

func (c *Cluster) apiServer() []string {
	pki := func(file string) string { return c.Path("pki", file) }
	return append([]string{
		"kube-apiserver",
		"--etcd-servers=" + c.storeURLs(),
		fmt.Sprintf("--secure-port=%d", apiPort), "--advertise-address=" + c.NodeIP(0).String(),
		"--client-ca-file=" + pki("ca.crt"),
		"--tls-cert-file=" + pki("kube-apiserver.crt"), "--tls-private-key-file=" + pki("kube-apiserver.key"),
		"--kubelet-certificate-authority=" + pki("ca.crt"),
		"--kubelet-client-certificate=" + pki("kubelet-client.crt"),
		"--kubelet-client-key=" + pki("kubelet-client.key"),
		"--kubelet-preferred-address-types=InternalIP",
		"--service-account-issuer=https://kubernetes.default.svc." + layout.Domain,
		"--service-account-key-file=" + pki("service-account.key"),
		"--service-account-signing-key-file=" + pki("service-account.key"),
		"--service-cluster-ip-range=" + c.ServiceRange().String(),
		"--authorization-mode=Node,RBAC", "--enable-admission-plugins=NodeRestriction",
		"--allow-privileged=true", "--profiling=false",
	}, c.State.APIServerFlags...)
}

func (c *Cluster) controllerManager() []string {
	return []string{
		"kube-controller-manager",
		"--kubeconfig=" + c.internalConfig("controller-manager"), "--bind-address=127.0.0.1",
		"--root-ca-file=" + c.Path("pki", "ca.crt"),
		"--service-account-private-key-file=" + c.Path("pki", "service-account.key"),
		"--use-service-account-credentials=true", "--leader-elect=false",
		"--cluster-cidr=" + c.PodRange().String(), "--allocate-node-cidrs=false",
		"--flex-volume-plugin-dir=" + c.Path("no-plugins"), "--profiling=false",
	}
}

func (c *Cluster) scheduler() []string {
	return []string{
		"kube-scheduler",
		"--kubeconfig=" + c.internalConfig("scheduler"), "--bind-address=127.0.0.1", "--leader-elect=false",
		"--profiling=false",
	}
}

func (c *Cluster) provisioner() []string {
	return []string{
		"provisioner",
		"--kubeconfig=" + c.internalConfig("provisioner"), "--name=" + provisionerName, "--root=" + c.Path("volumes"),
	}
}

// internalConfig returns the kubeconfig of a component that runs inside the namespaces.
func (c *Cluster) internalConfig(file string) string { return c.Path("pki", file+".kubeconfig") }

// startForwarder makes the API server reachable on the machine's loopback address. The listening socket comes from the
// machine's network namespace; the process that serves it runs in the namespace of the first node.
func (c *Cluster) startForwarder(listener *os.File) error {
	_, err := c.launch(0, "forwarder", []string{c.self(), "forward", fmt.Sprintf("127.0.0.1:%d", apiPort)}, listener)
	return err
}

// containerdConfig returns the configuration of a node's containerd. It uses the default paths, which belong to the
// node in its mount namespace. Version 2 of the format is the one that both containerd 1.x and 2.x read.
func containerdConfig() string {
	return fmt.Sprintf(`version = 2
root = "/var/lib/containerd"
state = "/run/containerd"
disabled_plugins = [
  "io.containerd.nri.v1.nri",
  "io.containerd.internal.v1.opt",
  "io.containerd.tracing.processor.v1.otlp",
]

[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = %q
  restrict_oom_score_adj = true # a machine may lack the right to lower a score
  disable_apparmor = true       # a profile would be loaded into the machine's kernel and stay there
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = %q
    conf_dir = "/var/lib/cni-config"
  [plugins."io.containerd.grpc.v1.cri".containerd]
    snapshotter = "overlayfs"
  [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
    runtime_type = "io.containerd.runc.v2"
    [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
      SystemdCgroup = false
`, pauseImage, machine.PluginDir())
}

// networkConfig connects each Pod to its node with a separate link, and the node routes between them. This way traffic
// between two Pods of one node passes the rules of kube-proxy too.
func (c *Cluster) networkConfig(node int) string {
	return fmt.Sprintf(`{
  "cniVersion": "1.0.0",
  "name": "devcluster",
  "plugins": [{
    "type": "ptp",
    "ipMasq": false,
    "ipam": {"type": "host-local", "ranges": [[{"subnet": %q}]], "routes": [{"dst": "0.0.0.0/0"}]}
  }]
}
`, c.NodePodRange(node))
}

func (c *Cluster) kubeletConfig(node int) string {
	pki := func(file string) string { return c.Path("pki", file) }
	return fmt.Sprintf(`apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication:
  anonymous: {enabled: false}
  webhook: {enabled: true}
  x509: {clientCAFile: %s}
authorization: {mode: Webhook}
tlsCertFile: %s
tlsPrivateKeyFile: %s
cgroupDriver: cgroupfs
cgroupRoot: %s
failCgroupV1: false
failSwapOn: false
clusterDNS: [%s]
clusterDomain: %s
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
resolvConf: %s
volumePluginDir: %s
# Images were loaded from files and cannot be pulled again, so none is ever garbage-collected. A nearly full disk of
# the machine does not evict Pods.
imageGCHighThresholdPercent: 100
imageGCLowThresholdPercent: 99
evictionHard:
  memory.available: 50Mi
  nodefs.available: 1%%
  imagefs.available: 1%%
  nodefs.inodesFree: 1%%
  imagefs.inodesFree: 1%%
`, pki("ca.crt"), pki(layout.NodeName(node)+"-server.crt"), pki(layout.NodeName(node)+"-server.key"),
		c.PodsCgroup(node), c.DNS(), layout.Domain, c.Path("no-resolv.conf"), c.Path("no-plugins"))
}

func (c *Cluster) proxyConfig(node int) string {
	gates := ""
	if c.Cache.Kubernetes.Minor < 31 {
		gates = "NFTablesProxyMode: true" // on by default since 1.31
	}

	return fmt.Sprintf(`apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: nftables
featureGates: {%s}
clusterCIDR: %s
detectLocalMode: ClusterCIDR
hostnameOverride: %s
healthzBindAddress: 127.0.0.1:10256
metricsBindAddress: 127.0.0.1:10249
clientConnection: {kubeconfig: %s}
# The conntrack settings belong to the machine and are left unchanged.
conntrack: {maxPerCore: 0, min: 0, tcpCloseWaitTimeout: 0s, tcpEstablishedTimeout: 0s}
`, gates, c.PodRange(), layout.NodeName(node), c.internalConfig("kube-proxy"))
}

// writeNode writes the configuration files of a node.
func (c *Cluster) writeNode(node int) error {
	dir := c.NodeDir(node)
	for file, text := range map[string]string{
		"containerd.toml":                    containerdConfig(),
		"kubelet.yaml":                       c.kubeletConfig(node),
		"kube-proxy.yaml":                    c.proxyConfig(node),
		"var-lib/cni-config/10-ptp.conflist": c.networkConfig(node),
	} {
		path := filepath.Join(dir, file)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) startContainerd(node int) error {
	_, err := c.launch(node, onNode("containerd", node), []string{
		"containerd",
		"--config",
		filepath.Join(c.NodeDir(node), "containerd.toml"),
	})
	return err
}

// startNode starts the kubelet and kube-proxy of a node. Its containerd must run already.
func (c *Cluster) startNode(node int) error {
	dir, name := c.NodeDir(node), layout.NodeName(node)
	_, err := c.launch(node, onNode("kubelet", node), []string{
		"kubelet", "--config=" + filepath.Join(dir, "kubelet.yaml"), "--kubeconfig=" + c.internalConfig(name),
		"--hostname-override=" + name, "--node-ip=" + c.NodeIP(node).String(),
	})
	if err != nil {
		return err
	}

	_, err = c.launch(node, onNode("kube-proxy", node), []string{
		"kube-proxy",
		"--config=" + filepath.Join(dir, "kube-proxy.yaml"),
	})
	return err
}
