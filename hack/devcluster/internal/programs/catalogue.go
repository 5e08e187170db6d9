package programs

import "slices"

// KubernetesVersion is the release that the programs module requires.
const KubernetesVersion = "1.37.2"

const (
	containerdPrograms = "github.com/containerd/containerd/v2/cmd/"
	containerdVersion  = "v2.4.2"
	helmVersion        = "v4.3.1"
	versitygwVersion   = "v1.8.0"
)

// Program is one build. It creates a file with the name of the program.
type Program struct {
	Name    string
	Package string // import path; empty for our own programs, each in the folder of its name in the programs module
	Version string // if the programs module does not require its module
	Ldflags string // in addition to those for all programs
	Note    string // printed when the build starts
}

// catalogue lists all programs, the one with the longest build first.
func catalogue() []Program {
	const version = " -X k8s.io/component-base/version."
	return []Program{
		{
			Name: "kube", Note: "all of Kubernetes; the first build takes about 9 minutes on two cores",
			Ldflags: version + "gitVersion=v" + KubernetesVersion + version + "gitMajor=1" + version + "gitMinor=37",
		},
		{Name: "etcd", Package: "go.etcd.io/etcd/server/v3"},
		{Name: "etcdctl", Package: "go.etcd.io/etcd/etcdctl/v3"},
		{Name: "etcdutl", Package: "go.etcd.io/etcd/etcdutl/v3"},
		{Name: "coredns"},
		{Name: "provisioner"},
		{Name: "pause"},
		{Name: "containerd", Package: containerdPrograms + "containerd", Version: containerdVersion},
		{Name: "containerd-shim-runc-v2", Package: containerdPrograms + "containerd-shim-runc-v2", Version: containerdVersion},
		{Name: "ctr", Package: containerdPrograms + "ctr", Version: containerdVersion},
		{Name: "helm", Package: "helm.sh/helm/v4/cmd/helm", Version: helmVersion},
		{Name: "versitygw", Package: "github.com/versity/versitygw/cmd/versitygw", Version: versitygwVersion},
	}
}

// links are the programs that kube contains; each is a symbolic link to it.
func links() []string {
	return []string{"kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy", "kubelet", "kubectl"}
}

// Node lists the programs that every cluster needs.
func Node() []string {
	return []string{"kube", "etcd", "coredns", "provisioner", "pause", "containerd", "containerd-shim-runc-v2", "ctr"}
}

// Tools lists the names that Tool accepts.
func Tools() []string {
	names := links()
	for _, p := range catalogue() {
		names = append(names, p.Name)
	}
	slices.Sort(names)
	return names
}
