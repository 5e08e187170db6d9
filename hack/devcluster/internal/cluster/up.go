//go:build linux

package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"raftsman.dev/hack/devcluster/internal/image"
	"raftsman.dev/hack/devcluster/internal/layout"
	"raftsman.dev/hack/devcluster/internal/netns"
	"raftsman.dev/hack/devcluster/internal/process"
	"raftsman.dev/hack/devcluster/internal/programs"
)

const (
	poll         = 100 * time.Millisecond
	holderWait   = 30 * time.Second
	apiWait      = 3 * time.Minute
	runtimeWait  = 2 * time.Minute
	readyWait    = 3 * time.Minute
	clearTimeout = time.Minute
)

// Plan is the requested configuration of a cluster.
type Plan struct {
	Nodes          int
	Store          string   // StoreEtcd or StoreRaftsman
	Raftsman       string   // path of the Raftsman binary; if empty, it is built from the repository
	APIServerFlags []string // additional flags of the API server; they override the default ones
}

// Check returns an error if the plan is invalid.
func (p Plan) Check() error {
	return errors.Join(layout.CheckNodes(p.Nodes), CheckStore(p.Store))
}

// Programs lists the programs that must be in the cache for the plan.
func (p Plan) Programs() []string {
	if p.Store == StoreEtcd {
		return append(programs.Node(), "etcd")
	}
	return programs.Node()
}

// Up starts the cluster as planned and returns when it is ready. The plan must be valid and the programs in the cache.
// Up first removes what an unclean end has left. If the cluster runs already, Up returns an error if it differs from
// the plan, and changes nothing.
func (c *Cluster) Up(ctx context.Context, plan Plan) error {
	unlock, err := c.lock()
	if err != nil {
		return err
	}
	defer unlock()

	if c.Running() {
		fmt.Fprintf(c.Out, "cluster %s already runs with %d nodes; nothing to do\n", c.Name, c.State.Nodes)
		return c.differs(plan)
	}

	if c.Exists() {
		fmt.Fprintf(c.Out, "cluster %s ended uncleanly; removing what is left of it\n", c.Name)
		if err := c.clear(ctx); err != nil {
			return err
		}
	}

	began := time.Now()
	if err := c.begin(ctx, plan); err != nil {
		return fmt.Errorf("%w\n(the logs are in %s; run `down` to remove the incomplete cluster)", err, c.Path("log"))
	}

	c.State.Ready = true
	if err := c.saveState(); err != nil {
		return err
	}

	fmt.Fprintf(c.Out, "cluster %s is ready after %s: Kubernetes %s, %d nodes, API at %s\n",
		c.Name, time.Since(began).Round(100*time.Millisecond), c.State.Kubernetes, plan.Nodes, c.server())
	return nil
}

// differs returns an error if the running cluster differs from the plan.
func (c *Cluster) differs(plan Plan) error {
	if plan.Nodes != c.State.Nodes {
		return fmt.Errorf("cluster %s has %d nodes, not %d: run `down` first to change that",
			c.Name, c.State.Nodes, plan.Nodes)
	}
	if plan.Store != c.State.Store {
		return fmt.Errorf("the store of cluster %s is %s, not %s: run `down` first to change that",
			c.Name, c.State.Store, plan.Store)
	}
	if !slices.Equal(plan.APIServerFlags, c.State.APIServerFlags) {
		return fmt.Errorf("the API server of cluster %s has the flags %q, not %q: run `down` first to change that",
			c.Name, c.State.APIServerFlags, plan.APIServerFlags)
	}

	return nil
}

// begin starts all parts of the cluster in the order of their dependencies.
func (c *Cluster) begin(ctx context.Context, plan Plan) error {
	c.State = State{
		Nodes:          plan.Nodes,
		Kubernetes:     c.Cache.Kubernetes.String(),
		Store:          plan.Store,
		APIServerFlags: plan.APIServerFlags,
	}

	if err := c.takeSlot(); err != nil {
		return err
	}

	listener, err := c.listen()
	if err != nil {
		return err
	}
	defer listener.Close()

	if err := c.createFiles(); err != nil {
		return err
	}

	steps := []step{{"namespaces and network", c.spaces}}
	if plan.Store == StoreRaftsman {
		steps = append(steps,
			step{"Raftsman's binary", func(ctx context.Context) error { return c.provideRaftsman(ctx, plan.Raftsman) }},
			step{"Raftsman's members", c.form})
	}

	return c.run(ctx, append(steps,
		step{
			plan.Store + " and API server",
			func(ctx context.Context) error { return c.startControlPlane(ctx, listener) },
		},
		step{"objects", func(ctx context.Context) error { return c.apply(ctx, c.manifests()) }},
		step{"containerd and system images", c.startNodes},
		c.waitFor("service accounts", c.accountsReady),
		c.waitFor("nodes ready", c.nodesReady),
		c.waitFor("CoreDNS ready", c.dnsReady),
		c.waitFor("storage works", c.storageReady),
	)...)
}

// step is one step of starting a cluster or a part of it.
type step struct {
	name string
	do   func(context.Context) error
}

// run runs steps one after the other and prints the duration of each.
func (c *Cluster) run(ctx context.Context, steps ...step) error {
	for _, s := range steps {
		began := time.Now()
		if err := s.do(ctx); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		fmt.Fprintf(c.Out, "  %-32s %5.1fs\n", s.name, time.Since(began).Seconds())
	}
	return nil
}

// waitFor returns a step that waits until ok returns no error.
func (c *Cluster) waitFor(name string, ok func(context.Context) (log string, err error)) step {
	return step{name, func(ctx context.Context) error { return c.wait(ctx, readyWait, name, ok) }}
}

// wait calls ok until it returns no error, for at most limit. With an error, ok returns the log file that contains the
// reason. wait fails early if a process that was started ends.
func (c *Cluster) wait(
	ctx context.Context,
	limit time.Duration,
	what string,
	ok func(context.Context) (log string, err error),
) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	again := time.NewTicker(poll)
	defer again.Stop()

	for {
		log, err := ok(ctx)
		if err == nil {
			return nil
		}
		if ended := c.store.Failure(); ended != nil {
			return ended
		}

		select {
		case <-again.C:
		case <-ctx.Done():
			if !errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return fmt.Errorf("interrupted while waiting for %s: %w", what, ctx.Err())
			}
			return fmt.Errorf("waited %s for %s: %w; %s", limit, what, err, process.Tail(log))
		}
	}
}

// awaitReadyLine waits until a process has written a line that starts with "ready" to its log.
func (c *Cluster) awaitReadyLine(ctx context.Context, limit time.Duration, name string) error {
	return c.wait(ctx, limit, name, func(context.Context) (string, error) {
		text, err := os.ReadFile(c.store.Log(name))
		if err == nil && !strings.Contains("\n"+string(text), "\nready") {
			err = errors.New("it is not ready yet")
		}
		return c.store.Log(name), err
	})
}

// createFiles creates the files of the cluster.
func (c *Cluster) createFiles() error {
	for _, dir := range []string{"log", "processes", "bin", c.State.Store, "volumes", "no-plugins"} {
		if err := os.MkdirAll(c.Path(dir), 0o755); err != nil {
			return err
		}
	}

	err := errors.Join(
		os.Chmod(c.Path(c.State.Store), 0o700), // required by etcd
		os.WriteFile(c.Path("no-resolv.conf"), nil, 0o644),
		c.saveState(),
		copyProgram("/proc/self/exe", c.self()), // the copy remains if this program is rebuilt or deleted
		c.issue(),
	)

	for n := range c.State.Nodes {
		err = errors.Join(err, c.writeNode(n))
	}
	return err
}

// listen opens the first free port of the cluster on the machine's loopback address.
func (c *Cluster) listen() (*os.File, error) {
	var failed error
	for _, port := range c.Ports() {
		l, err := net.Listen("tcp4", fmt.Sprintf("127.0.0.1:%d", port))
		if err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		c.State.Port = port
		f, err := l.(*net.TCPListener).File() // a duplicate, which stays open when l is closed
		return f, errors.Join(err, l.Close())
	}
	return nil, fmt.Errorf("no free port for the API server: %w", failed)
}

// spaces starts the holders and connects their network namespaces.
func (c *Cluster) spaces(ctx context.Context) error {
	var ports []netns.Port
	for n := range c.State.Nodes {
		p, err := c.startHolder(n)
		if err != nil {
			return err
		}
		address := netip.PrefixFrom(c.NodeIP(n), c.NodeRange().Bits())
		ports = append(ports, netns.Port{Holder: p.PID, Address: address, Pods: c.NodePodRange(n)})
	}

	for n := range c.State.Nodes {
		if err := c.awaitReadyLine(ctx, holderWait, onNode("holder", n)); err != nil {
			return err
		}
	}

	return netns.Wire(ports, c.ServiceRange())
}

// startHolder creates the control groups of a node and starts the process that keeps its namespaces open.
func (c *Cluster) startHolder(node int) (*process.Process, error) {
	if err := errors.Join(c.tree.Create(c.SystemCgroup(node)), c.tree.Create(c.PodsCgroup(node))); err != nil {
		return nil, err
	}
	cmd := exec.Command(c.self(), "hold", "--cgroup", c.tree.ProcsFile(c.SystemCgroup(node)),
		"--keep", c.Base, "--keep", c.Cache.Dir, "--dir", c.NodeDir(node),
		"--dns", c.DNS().String(), "--domain", layout.Domain)
	cmd.SysProcAttr = netns.Attributes()
	return c.store.Start(onNode("holder", node), cmd)
}

// startControlPlane starts the store, the API server with its forwarder, and the containerd of every node, and waits
// for the API server.
func (c *Cluster) startControlPlane(ctx context.Context, listener *os.File) error {
	if err := c.startStore(); err != nil {
		return err
	}
	if err := c.control(c.apiServer()); err != nil {
		return err
	}
	if err := c.startForwarder(listener); err != nil {
		return err
	}

	for n := range c.State.Nodes {
		if err := c.startContainerd(n); err != nil {
			return err
		}
	}

	return c.wait(ctx, apiWait, "the API server to be ready", func(ctx context.Context) (string, error) {
		return c.store.Log("kube-apiserver"), c.api.Get(ctx, "/readyz", nil)
	})
}

func (c *Cluster) apply(ctx context.Context, objects []object) error {
	for _, o := range objects {
		if err := c.api.Apply(ctx, o.path, o.yaml); err != nil {
			return err
		}
	}
	return nil
}

// systemImage writes the archive of an image with one of our programs and returns its path.
func (c *Cluster) systemImage(program, ref string) (string, error) {
	bin, err := c.Cache.Path(program)
	if err != nil {
		return "", err
	}

	spec := image.Spec{
		Files:  []image.File{{Path: "/" + program, Source: bin}},
		Config: v1.Config{User: "65532:65532", Entrypoint: []string{"/" + program}},
	}
	img, err := spec.Build()
	if err != nil {
		return "", err
	}

	file := c.Path(program + ".tar")
	return file, image.Write(file, ref, img)
}

// startNodes starts the other components of the control plane. Then it imports the system images into the containerd of
// each node and starts its kubelet and kube-proxy. CoreDNS runs only on the first node.
func (c *Cluster) startNodes(ctx context.Context) error {
	if err := c.control(c.controllerManager(), c.scheduler(), c.provisioner()); err != nil {
		return err
	}

	pause, err := c.systemImage("pause", pauseImage)
	if err != nil {
		return err
	}

	coredns, err := c.systemImage("coredns", corednsImage)
	if err != nil {
		return err
	}

	for n := range c.State.Nodes {
		images := []string{pause}
		if n == 0 {
			images = append(images, coredns)
		}
		if err := c.awaitContainerd(ctx, n); err != nil {
			return err
		}

		for _, file := range images {
			if err := c.importImage(ctx, n, file); err != nil {
				return err
			}
		}

		if err := c.startNode(n); err != nil {
			return err
		}
	}

	return nil
}

func (c *Cluster) awaitContainerd(ctx context.Context, node int) error {
	socket := filepath.Join(c.NodeDir(node), "run", "containerd", "containerd.sock")
	return c.wait(ctx, runtimeWait, "containerd on "+layout.NodeName(node), func(context.Context) (string, error) {
		conn, err := net.Dial("unix", socket)
		if err != nil {
			return c.store.Log(onNode("containerd", node)), err
		}
		return "", conn.Close()
	})
}
