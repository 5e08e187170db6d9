//go:build linux

package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/devcluster/internal/netns"
	"raftsman.dev/hack/devcluster/internal/process"
)

// The stores of an API server.
const (
	StoreEtcd     = "etcd"     // one etcd without fsync
	StoreRaftsman = "raftsman" // three members of Raftsman with default settings
)

// The members of a Raftsman store listen on the loopback address of the first node. The client port of the first is
// etcd's port.
const (
	members         = 3
	firstClientPort = 2379
	formWait        = 2 * time.Minute
)

// forming is the name of the process that creates the members' cluster and then exits.
const forming = "raftsman-forming"

// CheckStore returns an error for an unknown store.
func CheckStore(store string) error {
	if store != StoreEtcd && store != StoreRaftsman {
		return fmt.Errorf("unknown store %q: choose %s or %s", store, StoreEtcd, StoreRaftsman)
	}
	return nil
}

func memberName(member int) string { return fmt.Sprintf("raftsman-%d", member) }

// storeMembers returns the names, directories and addresses that `raftsman local` gives to the members.
func (c *Cluster) storeMembers() []launch.Member {
	return launch.Layout(c.Path("raftsman"), firstClientPort, members)
}

// storeProcesses returns the names of the processes of a running store.
func (c *Cluster) storeProcesses() []string {
	if c.State.Store != StoreRaftsman {
		return []string{"etcd"}
	}
	var names []string
	for m := range members {
		if !slices.Contains(c.State.MembersStopped, m) {
			names = append(names, memberName(m))
		}
	}
	return names
}

// storeURLs returns the client URLs of the store, for the API server.
func (c *Cluster) storeURLs() string {
	var urls []string
	for _, m := range c.storeMembers() {
		urls = append(urls, "http://"+m.Client)
	}
	if c.State.Store != StoreRaftsman {
		return urls[0]
	}
	return strings.Join(urls, ",")
}

// raftsman returns the path of the cluster's own copy of the Raftsman binary.
func (c *Cluster) raftsman() string { return c.Path("bin", "raftsman") }

// provideRaftsman copies the given binary, or builds the one of the repository if named is empty.
func (c *Cluster) provideRaftsman(ctx context.Context, named string) error {
	if named != "" {
		return copyProgram(named, c.raftsman())
	}

	repo := filepath.Join(c.Cache.Source, "..", "..", "..")
	mod, err := os.ReadFile(filepath.Join(repo, "go.mod"))
	if err != nil || !strings.HasPrefix(string(mod), "module raftsman.dev\n") {
		return fmt.Errorf("no source of Raftsman in %s: give a built binary with --raftsman", repo)
	}

	cmd := exec.CommandContext(ctx, "go", "build", "-o", c.raftsman(), "./cmd/raftsman")
	cmd.Dir = repo
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build Raftsman (or give a built binary with --raftsman): %w\n%s", err, text)
	}
	return nil
}

func copyProgram(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}

// form creates a cluster of three members with `raftsman local` and stops it again. From then on, each member runs as a
// separate process that can be stopped and started alone.
func (c *Cluster) form(ctx context.Context) error {
	p, err := c.launch(0, forming, []string{
		c.raftsman(), "local", fmt.Sprintf("--members=%d", members),
		"--data-dir=" + c.Path("raftsman"), fmt.Sprintf("--base-port=%d", firstClientPort),
	})
	if err != nil {
		return err
	}
	if err := c.awaitReadyLine(ctx, formWait, forming); err != nil {
		return err
	}

	if err := p.Signal(syscall.SIGINT); err != nil {
		return fmt.Errorf("stop the newly formed members: %w", err)
	}

	select {
	case <-p.Done():
		return c.store.Forget(forming)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// startStore starts the store of the API server. The members of a Raftsman store must have been formed.
func (c *Cluster) startStore() error {
	if c.State.Store != StoreRaftsman {
		return c.control(c.etcd())
	}
	for m := range members {
		if err := c.startMember(m); err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) startMember(member int) error {
	all := c.storeMembers()
	_, err := c.launch(0, memberName(member), append([]string{c.raftsman()}, all[member].Args(all)...))
	return err
}

// checkMember returns an error if the member does not exist.
func (c *Cluster) checkMember(member int) error {
	if c.State.Store != StoreRaftsman {
		return fmt.Errorf("the store of cluster %s is %s, which has no members: start a cluster with `up --store %s`",
			c.Name, c.State.Store, StoreRaftsman)
	}
	if member < 0 || member >= members {
		return fmt.Errorf("member %d does not exist: the members are 0 to %d", member, members-1)
	}
	return nil
}

// StopMember kills a member of the store. Its data stays.
func (c *Cluster) StopMember(ctx context.Context, member int) error {
	if err := c.checkMember(member); err != nil {
		return err
	}
	if slices.Contains(c.State.MembersStopped, member) {
		return fmt.Errorf("member %d is already stopped", member)
	}

	r, err := c.store.Get(memberName(member))
	if err != nil {
		return err
	}

	c.State.MembersStopped = append(c.State.MembersStopped, member)
	if err := c.saveState(); err != nil {
		return err
	}
	if err := r.Signal(syscall.SIGKILL); err != nil {
		return fmt.Errorf("kill %s (process %d): %w", r.Name, r.PID, err)
	}
	if err := process.AwaitEnd(ctx, []process.Record{r}); err != nil {
		return err
	}

	fmt.Fprintf(c.Out, "killed %s, process %d\n", r.Name, r.PID)
	return c.store.Forget(r.Name)
}

// StartMember starts a stopped member with its old data and waits until it is ready.
func (c *Cluster) StartMember(ctx context.Context, member int) error {
	if err := c.checkMember(member); err != nil {
		return err
	}
	if !slices.Contains(c.State.MembersStopped, member) {
		return fmt.Errorf("member %d is not stopped", member)
	}
	if err := c.startMember(member); err != nil {
		return err
	}

	c.State.MembersStopped = slices.DeleteFunc(c.State.MembersStopped, func(m int) bool { return m == member })
	if err := c.saveState(); err != nil {
		return err
	}

	return c.run(ctx, c.waitFor(memberName(member)+" ready", func(ctx context.Context) (string, error) {
		s, err := c.askMember(ctx, member)
		if err == nil && !s.Ready {
			err = errors.New("the member is not ready yet")
		}
		return c.store.Log(memberName(member)), err
	}))
}

// askMember requests the status of a member from its admin port.
func (c *Cluster) askMember(ctx context.Context, member int) (admin.Status, error) {
	holder, err := c.store.Get(onNode("holder", 0))
	if err != nil {
		return admin.Status{}, err
	}

	inside := &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return netns.Dial(ctx, holder.PID, address)
		},
	}

	client := admin.Client{HTTP: &http.Client{Transport: inside, Timeout: 2 * time.Second}}
	return client.Status(ctx, "http://"+c.storeMembers()[member].Admin, admin.StatusOptions{})
}

// Members prints one line for each member of the store: its name, its role (or "stopped", or "unreachable" if it does
// not respond), its process, its client URL and its log.
func (c *Cluster) Members(ctx context.Context) error {
	if err := c.checkMember(0); err != nil {
		return err
	}
	for m, at := range c.storeMembers() {
		name := memberName(m)
		r, err := c.store.Get(name)
		if errors.Is(err, fs.ErrNotExist) && slices.Contains(c.State.MembersStopped, m) {
			fmt.Fprintf(c.Out, "%-11s stopped\n", name)
			continue
		}
		if err != nil {
			return err
		}

		s, err := c.askMember(ctx, m)
		word := string(s.Role)
		if err != nil {
			word = "unreachable"
		} else if !s.Ready {
			word += ", not ready"
		}

		fmt.Fprintf(c.Out, "%-11s %s, process %d, http://%s, log %s\n", name, word, r.PID, at.Client, c.store.Log(name))
	}
	return nil
}
