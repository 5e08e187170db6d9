//go:build linux

// Package cluster starts, manages and removes a development cluster.
//
// A cluster consists only of processes. Each node has the holder of its namespaces, containerd, the kubelet and
// kube-proxy. The first node also runs etcd (or members of Raftsman), the API server, the controller manager, the
// scheduler and the volume provisioner. A forwarder makes the API server reachable on the machine's loopback address.
// All processes run below one control group, write their logs to the cluster's directory and are recorded there. This
// identifies the remains of a cluster that ended uncleanly, so that they can be removed.
package cluster

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"raftsman.dev/hack/devcluster/internal/api"
	"raftsman.dev/hack/devcluster/internal/cgroup"
	"raftsman.dev/hack/devcluster/internal/layout"
	"raftsman.dev/hack/devcluster/internal/lock"
	"raftsman.dev/hack/devcluster/internal/process"
	"raftsman.dev/hack/devcluster/internal/programs"
)

// State is the persistent state of a cluster.
type State struct {
	Slot    int   `json:"slot"`
	Nodes   int   `json:"nodes"`
	Port    int   `json:"port"`    // of the API server on the machine's loopback address
	Ready   bool  `json:"ready"`   // up has completed
	Stopped []int `json:"stopped"` // nodes that were stopped with stop-node

	Kubernetes string `json:"kubernetes"` // its version, such as 1.34.3

	Store          string   `json:"store"`          // store of the API server: StoreEtcd or StoreRaftsman
	MembersStopped []int    `json:"membersStopped"` // members of the store that were stopped with stop-member
	APIServerFlags []string `json:"apiServerFlags"` // additional flags of the API server

	ProcessesStopped []string `json:"processesStopped"` // processes that were stopped with stop-process

	Addons []string `json:"addons"` // add-ons that are enabled
}

// Cluster is a development cluster, running or not.
type Cluster struct {
	layout.Cluster
	State State
	Out   io.Writer // progress, one line each
	Cache programs.Cache
	tree  cgroup.Tree
	store process.Store
	api   *api.Client // with the administrator's certificate
}

// Open returns the cluster with the given name. If it does not exist, State is zero and Exists returns false.
func Open(name string, programCache programs.Cache, out io.Writer) (*Cluster, error) {
	if err := layout.CheckName(name); err != nil {
		return nil, err
	}
	tree, err := cgroup.Find()
	if err != nil {
		return nil, err
	}
	c := &Cluster{Cluster: layout.Cluster{Base: layout.Root, Name: name}, Out: out, Cache: programCache, tree: tree}
	c.store = process.Store{Records: c.Path("processes"), Logs: c.Path("log")}
	c.api = api.New(c.server, c.Path("pki", "ca.crt"), c.Path("pki", "admin.crt"), c.Path("pki", "admin.key"))
	if err := c.restore(); err != nil {
		return nil, err
	}

	// A cluster of a version that is no longer supported can still be removed.
	if cache, err := c.Cache.For(c.State.Kubernetes); err == nil {
		c.Cache = cache
	}
	return c, nil
}

// ChooseKubernetes selects the version of Kubernetes for Up. With an empty version, an existing cluster keeps its own.
// It returns an error if the version is not available, or if the cluster runs with another one.
func (c *Cluster) ChooseKubernetes(version string) error {
	cache, err := c.Cache.For(cmp.Or(version, c.State.Kubernetes))
	if err != nil {
		return err
	}
	if c.Running() && cache.Kubernetes.String() != c.State.Kubernetes {
		return fmt.Errorf(
			"cluster %s runs Kubernetes %s, not %s: remove it first with `down` or `make quickstart-down`",
			c.Name, c.State.Kubernetes, cache.Kubernetes)
	}

	c.Cache = cache
	return nil
}

// restore reads the stored state.
func (c *Cluster) restore() (err error) {
	c.State, err = readState(c.stateFile())
	c.Slot = c.State.Slot
	return err
}

func (c *Cluster) stateFile() string { return c.Path("cluster.json") }

// readState reads a state file. It returns the zero State if the file is missing or was truncated by a power failure.
func readState(file string) (State, error) {
	var s State
	data, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return s, err
	}
	if json.Unmarshal(data, &s) != nil {
		return State{}, nil
	}

	if s.Store == "" {
		s.Store = StoreEtcd // the file is older than this field
	}
	return s, nil
}

func (c *Cluster) saveState() error {
	data, err := json.MarshalIndent(c.State, "", "  ")
	if err != nil {
		return err
	}
	part := c.stateFile() + ".part"
	if err := os.WriteFile(part, data, 0o644); err != nil {
		return err
	}
	return os.Rename(part, c.stateFile())
}

// lock locks out other processes that change clusters until the returned function is called, and reads the state of the
// cluster again, because another process may have changed it. It locks the parent of the directory of all clusters,
// which remains when the last cluster is removed.
func (c *Cluster) lock() (unlock func(), err error) {
	if unlock, err = lock.Directory(filepath.Dir(c.Base)); err != nil {
		return nil, err
	}
	return unlock, c.restore()
}

// Change runs do on the running cluster. No other process changes a cluster at the same time.
func (c *Cluster) Change(do func() error) error {
	unlock, err := c.lock()
	if err != nil {
		return err
	}
	defer unlock()
	if err := c.MustRun(); err != nil {
		return err
	}
	return do()
}

// takeSlot chooses a slot for a new cluster that no other cluster of the machine has.
func (c *Cluster) takeSlot() error {
	others, err := filepath.Glob(filepath.Join(c.Base, "*", "cluster.json"))
	if err != nil {
		return err
	}

	taken := map[int]bool{}
	for _, file := range others {
		s, err := readState(file)
		if err != nil {
			return err
		}
		taken[s.Slot] = true
	}

	c.Slot, err = layout.FreeSlot(taken)
	c.State.Slot = c.Slot
	return err
}

// Exists reports whether the cluster has files or control groups.
func (c *Cluster) Exists() bool {
	_, err := os.Stat(c.Dir())
	return err == nil || c.tree.Exists(c.Cgroup())
}

// expected returns the names of all processes of a running cluster.
func (c *Cluster) expected() []string {
	names := append(c.storeProcesses(),
		"kube-apiserver", "kube-controller-manager", "kube-scheduler", "provisioner", "forwarder")
	for n := range c.State.Nodes {
		names = append(names, onNode("holder", n))
		if !slices.Contains(c.State.Stopped, n) {
			names = append(names, nodeProcesses(n)...)
		}
	}
	for _, addon := range c.State.Addons {
		for _, n := range c.addonNodes(addon) {
			names = append(names, onNode(addon, n))
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return slices.Contains(c.State.ProcessesStopped, name) })
}

// onNode returns the name of the process that runs a program on a node.
func onNode(program string, node int) string { return program + "-" + layout.NodeName(node) }

// nodeProcesses returns the names of a node's processes, except for the holder.
func nodeProcesses(node int) []string {
	return []string{onNode("containerd", node), onNode("kubelet", node), onNode("kube-proxy", node)}
}

// dead returns the expected processes that do not run.
func (c *Cluster) dead() []string {
	var dead []string
	for _, name := range c.expected() {
		if r, err := c.store.Get(name); err != nil || !r.Alive() {
			dead = append(dead, name)
		}
	}
	return dead
}

// Running reports whether the cluster has started completely and all its processes still run.
func (c *Cluster) Running() bool { return c.State.Ready && len(c.dead()) == 0 }

// MustRun returns an error if the cluster does not run.
func (c *Cluster) MustRun() error {
	if !c.Exists() {
		return fmt.Errorf("cluster %s does not exist: run `up` first", c.Name)
	}
	if !c.State.Ready {
		return fmt.Errorf("cluster %s has not started completely: run `up` again to restart it", c.Name)
	}
	if dead := c.dead(); len(dead) > 0 {
		return fmt.Errorf("cluster %s does not run (%s ended): run `up` to restart it",
			c.Name, strings.Join(dead, ", "))
	}
	return nil
}

// server returns the URL of the API server on the machine's loopback address.
func (c *Cluster) server() string { return fmt.Sprintf("https://127.0.0.1:%d", c.State.Port) }

// self returns the path of the cluster's own copy of this program. The copy remains if the original is rebuilt or
// deleted.
func (c *Cluster) self() string { return c.Path("bin", "devcluster") }

// EnterNode returns the start of a command line that runs a command in the namespaces of a node. flags are additional
// flags of `devcluster enter`.
func (c *Cluster) EnterNode(node int, flags ...string) ([]string, error) {
	holder, err := c.store.Get(onNode("holder", node))
	enter := []string{c.self(), "enter", "--pid", strconv.Itoa(holder.PID), "--mount"}
	return slices.Concat(enter, flags, []string{"--"}), err
}
