package programs

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

const (
	containerdVersion   = "v2.4.2"
	helmVersion         = "v4.3.1"
	kwokVersion         = "v0.8.0"
	prebuiltHelmVersion = "4.2.0"
	versitygwVersion    = "v1.8.0"

	kubernetesBuildTime = "10 minutes on two cores"
	kwokBuildTime       = "3 minutes on two cores"

	// lastMinorWithContainerd1 is the newest minor version whose kubelet is run with containerd 1.x, which Debian has.
	lastMinorWithContainerd1 = 34
)

// bundle is one directory of the cache: the programs that one download or build provides.
type bundle struct {
	name     string
	programs []string
	source   source
}

// single returns a bundle of one program.
func single(name string, from source) bundle {
	return bundle{name: name, programs: []string{name}, source: from}
}

// catalogue lists all bundles. Their sources depend on the release of Kubernetes and on the machine's installers.
func (c Cache) catalogue() []bundle {
	inModule := func(name, pkg string) bundle {
		return single(name, goBuild{module: c.Source, pkg: pkg})
	}
	addon := func(name, takes string) bundle {
		return single(name, goBuild{module: c.addonModule(), pkg: "./" + name, takes: takes})
	}
	pinnedEtcd := func(name string) bundle {
		return single(name, goBuild{module: c.Source + "/" + name, pkg: "go.etcd.io/etcd/server/v3"})
	}

	return []bundle{
		c.kubernetes(),
		c.containerd(),
		c.helm(),
		inModule("etcd", "go.etcd.io/etcd/server/v3"),
		inModule("etcdctl", "go.etcd.io/etcd/etcdctl/v3"),
		inModule("etcdutl", "go.etcd.io/etcd/etcdutl/v3"),
		pinnedEtcd("etcd-3.5"),
		pinnedEtcd("etcd-3.6"),
		prebuiltEtcd("3.4", "3.4.16"),
		// Users run patches that are years old, and etcd has changed its files within each series.
		prebuiltEtcd("3.4.3", "3.4.3"),
		pinnedEtcd("etcd-3.5.16"),
		pinnedEtcd("etcd-3.6.0"),
		pinnedEtcd("etcd-3.7.0"),
		pinnedEtcd("etcd-3.8"),
		inModule("coredns", "./coredns"),
		inModule("provisioner", "./provisioner"),
		inModule("pause", "./pause"),
		addon("network-policies", "2 minutes on two cores"),
		addon("cert-manager", "3 minutes on two cores"),
		single("kubernetes-replicator", goBuild{
			module: c.Source + "/kubernetes-replicator",
			pkg:    "github.com/mittwald/kubernetes-replicator",
		}),
		single("kwok", goInstall{parent: "sigs.k8s.io/kwok/cmd", version: kwokVersion, takes: kwokBuildTime}),
		single("versitygw", goInstall{parent: "github.com/versity/versitygw/cmd", version: versitygwVersion}),
		single("azurite-blob", npm{project: c.Source + "/azurite"}),
		single("kubeadm", condaForge{
			packages:  []string{"kubernetes-node"},
			version:   c.Kubernetes.String(),
			otherwise: fmt.Sprintf("set %s to a prebuilt version", VersionVariable),
		}),
		single("minio", condaForge{
			packages:  []string{"minio-server"},
			version:   "2025.01.20.14.49.07",
			otherwise: "set RAFTSMAN_PROGRAMS to a directory that has minio",
		}),
		single("skopeo", condaForge{
			packages:  []string{"skopeo"},
			version:   "1.22.0",
			otherwise: "put skopeo on PATH",
		}),
		single("docker-registry", debian{pkg: "docker-registry"}),
		{name: "prometheus", programs: []string{"prometheus", "promtool"}, source: debian{pkg: "prometheus"}},
	}
}

// prebuiltEtcd returns the programs etcd-LABEL and etcdctl-LABEL of a release.
func prebuiltEtcd(label, version string) bundle {
	server, client := "etcd-"+label, "etcdctl-"+label
	return bundle{name: server, programs: []string{server, client}, source: condaForge{
		packages:  []string{"etcd"},
		version:   version,
		suffix:    "-" + label,
		otherwise: fmt.Sprintf("set RAFTSMAN_PROGRAMS to a directory that has %s and %s", server, client),
	}}
}

func (c Cache) addonModule() string { return c.Source + "/addons" }

// AddonSources returns the directory of a Go module that the add-ons are built from, and downloads it if necessary.
func (c Cache) AddonSources(ctx context.Context, module string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", "mod", "download", "-json", module)
	cmd.Dir = c.addonModule()
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("download %s: %w\n%s", module, err, out)
	}

	var downloaded struct{ Dir string }
	err = json.Unmarshal(out, &downloaded)
	return downloaded.Dir, err
}

func (c Cache) kubernetes() bundle {
	b := bundle{
		name: "kubernetes-" + c.Kubernetes.String(),
		programs: []string{
			"kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy", "kubelet", "kubectl",
		},
	}

	if c.Kubernetes.Prebuilt {
		b.source = condaForge{
			packages:  []string{"kubernetes-server", "kubernetes-node", "kubernetes-client"},
			version:   c.Kubernetes.String(),
			otherwise: fmt.Sprintf("set %s to one of %s", VersionVariable, Choices()),
		}
		return b
	}

	const set = "-X k8s.io/component-base/version."
	b.source = goBuild{
		module: c.Source + "/kube",
		pkg:    ".",
		ldflags: []string{
			set + "gitVersion=v" + c.Kubernetes.String(),
			set + "gitMajor=1",
			set + fmt.Sprintf("gitMinor=%d", c.Kubernetes.Minor),
		},
		takes: kubernetesBuildTime,
	}
	return b
}

func (c Cache) containerd() bundle {
	b := bundle{
		name:     "containerd",
		programs: []string{"containerd", "containerd-shim-runc-v2", "ctr"},
		source: goInstall{
			parent:  "github.com/containerd/containerd/v2/cmd",
			version: containerdVersion,
			takes:   "2 minutes on two cores",
		},
	}
	if c.Installers.Apt && c.Kubernetes.Minor <= lastMinorWithContainerd1 {
		b.source = debian{pkg: "containerd"}
	}
	return b
}

func (c Cache) helm() bundle {
	if c.Installers.Micromamba {
		return single("helm", condaForge{
			packages:  []string{"kubernetes-helm"},
			version:   prebuiltHelmVersion,
			otherwise: "put helm on PATH",
		})
	}
	return single("helm", goInstall{
		parent:  "helm.sh/helm/v4/cmd",
		version: helmVersion,
		takes:   "3 minutes on two cores",
	})
}

// find returns the bundle that provides a program.
func (c Cache) find(program string) (bundle, error) {
	for _, b := range c.catalogue() {
		if slices.Contains(b.programs, program) {
			return b, nil
		}
	}
	return bundle{}, fmt.Errorf("unknown program %q; choose one of %s", program, strings.Join(Tools(), ", "))
}

// Node lists one program of each bundle that every cluster needs, whatever its store is.
func Node() []string {
	return []string{"kubelet", "containerd", "coredns", "provisioner", "pause"}
}

// Tools lists the names of all programs.
func Tools() []string {
	var names []string
	for _, b := range (Cache{}).catalogue() {
		names = append(names, b.programs...)
	}
	slices.Sort(names)
	return names
}
