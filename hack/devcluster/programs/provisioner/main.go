// Command provisioner is the volume provisioner of a development cluster. A volume is the directory --root/NODE/VOLUME.
// NODE is the node that the scheduler has chosen for the first Pod of the claim; the node affinity of the volume names
// it. Every user can write the directory, so that Pods need not run as root. Kubernetes itself enforces the access mode
// ReadWriteOncePod. Claims can be expanded: the volume gets its new size within a second.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/sig-storage-lib-external-provisioner/v13/controller"
)

// open is the mode of a volume's directory. The process in the Pod may run as any user.
const open = 0o777

// directories creates and deletes volumes. The nodes share one machine, so one provisioner serves all of them.
type directories struct {
	root string
}

// Provision creates the directory of a volume on the node that the scheduler has chosen.
func (d directories) Provision(
	_ context.Context,
	o controller.ProvisionOptions,
) (*core.PersistentVolume, controller.ProvisioningState, error) {
	if o.SelectedNodeName == "" {
		return nil, controller.ProvisioningFinished, errors.New(
			"no node was selected: the storage class must have volumeBindingMode WaitForFirstConsumer")
	}
	if o.PVC.Spec.Selector != nil {
		return nil, controller.ProvisioningFinished, errors.New(
			"a claim with a selector cannot be provisioned: remove spec.selector")
	}

	path := filepath.Join(d.root, o.SelectedNodeName, o.PVName)
	if err := os.MkdirAll(path, 0o755); err != nil {
		return nil, controller.ProvisioningFinished, fmt.Errorf("create volume %s: %w", o.PVName, err)
	}
	if err := os.Chmod(path, open); err != nil { // the umask restricts MkdirAll's mode
		return nil, controller.ProvisioningFinished, fmt.Errorf("make volume %s writable for every user: %w",
			o.PVName, err)
	}

	return d.volume(o, path), controller.ProvisioningFinished, nil
}

// volume returns the local PersistentVolume for the directory.
func (d directories) volume(o controller.ProvisionOptions, path string) *core.PersistentVolume {
	here := core.NodeSelectorRequirement{
		Key:      core.LabelHostname,
		Operator: core.NodeSelectorOpIn,
		Values:   []string{o.SelectedNodeName},
	}
	return &core.PersistentVolume{
		ObjectMeta: meta.ObjectMeta{Name: o.PVName},
		Spec: core.PersistentVolumeSpec{
			PersistentVolumeReclaimPolicy: *o.StorageClass.ReclaimPolicy,
			AccessModes:                   o.PVC.Spec.AccessModes,
			VolumeMode:                    o.PVC.Spec.VolumeMode,
			MountOptions:                  o.StorageClass.MountOptions,
			Capacity: core.ResourceList{
				core.ResourceStorage: o.PVC.Spec.Resources.Requests[core.ResourceStorage],
			},
			PersistentVolumeSource: core.PersistentVolumeSource{Local: &core.LocalVolumeSource{Path: path}},
			NodeAffinity: &core.VolumeNodeAffinity{Required: &core.NodeSelector{
				NodeSelectorTerms: []core.NodeSelectorTerm{{MatchExpressions: []core.NodeSelectorRequirement{here}}},
			}},
		},
	}
}

// Delete removes the directory of a volume. It ignores volumes outside of root, which belong to others.
func (d directories) Delete(_ context.Context, v *core.PersistentVolume) error {
	if v.Spec.Local == nil {
		return &controller.IgnoredError{Reason: "volume " + v.Name + " is not a local volume"}
	}
	rel, err := filepath.Rel(d.root, v.Spec.Local.Path)
	if err != nil || !filepath.IsLocal(rel) || rel == "." {
		return &controller.IgnoredError{Reason: "volume " + v.Name + " is outside of " + d.root}
	}
	return os.RemoveAll(v.Spec.Local.Path)
}

func run(ctx context.Context, kubeconfig, name, root string) error {
	if kubeconfig == "" || name == "" || !filepath.IsAbs(root) {
		return errors.New("--kubeconfig, --name and an absolute --root are needed")
	}

	config, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		return fmt.Errorf("read kubeconfig %s: %w", kubeconfig, err)
	}

	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return fmt.Errorf("create a client from %s: %w", kubeconfig, err)
	}

	go resize(ctx, client, name)
	controller.NewProvisionController(ctx, client, name, directories{root: root},
		controller.LeaderElection(false), // each cluster has only one provisioner
	).Run(ctx)
	return nil
}

func main() {
	kubeconfig := flag.String("kubeconfig", "", "the cluster's kubeconfig `file`")
	name := flag.String("name", "", "the provisioner `name` in storage classes")
	root := flag.String("root", "", "the `directory` that holds the volumes of all nodes")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *kubeconfig, *name, *root); err != nil {
		fmt.Fprintln(os.Stderr, "provisioner:", err)
		os.Exit(1)
	}
}
