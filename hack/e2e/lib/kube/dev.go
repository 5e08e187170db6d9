// Package kube gives the end-to-end tests access to a Kubernetes cluster: the command line of the development cluster,
// the API server, and a record of everything that happened to RaftClusters.
package kube

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"raftsman.dev/hack/e2e/lib/members"
)

// Dev is a development cluster.
type Dev struct {
	Repo string // top directory of the repository
	Bin  string // path of the devcluster binary
	Name string
	Out  io.Writer // receives progress
}

// BuildDev builds the devcluster binary into dir.
func BuildDev(ctx context.Context, repo, dir, name string, out io.Writer) (Dev, error) {
	d := Dev{Repo: repo, Bin: filepath.Join(dir, "devcluster"), Name: name, Out: out}
	return d, Build(ctx, filepath.Join(repo, "hack/devcluster"), ".", d.Bin)
}

// Build compiles a static program of a module. It omits the commit from the binary: a change of only the tests then
// does not change the product, and the results of earlier scenarios remain valid.
func Build(ctx context.Context, module, pkg, to string) error {
	cmd := exec.CommandContext(ctx, "go", "build", "-buildvcs=false", "-ldflags", "-s -w", "-o", to, pkg)
	cmd.Dir = module
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s of %s: %w\n%s", pkg, module, err, text)
	}
	return nil
}

// Run runs a devcluster command and returns its output. Its progress goes to Out.
func (d Dev) Run(ctx context.Context, args ...string) (string, error) {
	cmd := d.Command(ctx, args...)
	var out, progress bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, io.MultiWriter(d.Out, &progress)
	if err := cmd.Run(); err != nil {
		return out.String(), fmt.Errorf("devcluster %s: %w\n%s%s",
			strings.Join(args, " "), err, progress.String(), out.String())
	}
	return strings.TrimSpace(out.String()), nil
}

// do runs a devcluster command without output.
func (d Dev) do(ctx context.Context, args ...string) error {
	_, err := d.Run(ctx, args...)
	return err
}

// Command returns a devcluster command that is not started yet. When ctx ends, it receives SIGTERM, and SIGKILL 30 s
// later.
func (d Dev) Command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, d.Bin, append([]string{"--name", d.Name}, args...)...)
	cmd.Dir = d.Repo
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 30 * time.Second
	return cmd
}

// Image makes an image from a Dockerfile and programs that are already built, and loads it on every node. A program has
// the form SOURCE=FILE: its path in the earlier stage of the Dockerfile and on this machine.
func (d Dev) Image(ctx context.Context, dockerfile, tag, archive string, programs ...string) error {
	args := []string{"image", "--dockerfile", dockerfile, "--tag", tag, "--out", archive}
	for _, p := range programs {
		args = append(args, "--binary", p)
	}
	if err := d.do(ctx, args...); err != nil {
		return err
	}
	return d.do(ctx, "load", archive)
}

// Pod is the namespace and name of a Pod.
type Pod struct{ Namespace, Name string }

// Signal sends a signal to the main process of a Pod.
func (d Dev) Signal(ctx context.Context, p Pod, signal string) error {
	return d.do(ctx, "signal", "-n", p.Namespace, p.Name, signal)
}

// Isolate drops all traffic between a Pod and others until Rejoin.
func (d Dev) Isolate(ctx context.Context, p Pod) error {
	return d.do(ctx, "isolate", "-n", p.Namespace, p.Name)
}

// Rejoin ends the isolation of a Pod.
func (d Dev) Rejoin(ctx context.Context, p Pod) error {
	return d.do(ctx, "rejoin", "-n", p.Namespace, p.Name)
}

// StopNode stops a node as a power failure does, until StartNode.
func (d Dev) StopNode(ctx context.Context, node int) error {
	return d.do(ctx, "stop-node", strconv.Itoa(node))
}

// StartNode starts a stopped node and waits until it is ready.
func (d Dev) StartNode(ctx context.Context, node int) error {
	return d.do(ctx, "start-node", strconv.Itoa(node))
}

// Partition drops all traffic between a node and others, Pods included, until Heal.
func (d Dev) Partition(ctx context.Context, node int, others ...int) error {
	args := []string{"partition", strconv.Itoa(node)}
	for _, n := range others {
		args = append(args, strconv.Itoa(n))
	}
	return d.do(ctx, args...)
}

// Heal removes all partitions.
func (d Dev) Heal(ctx context.Context) error {
	return d.do(ctx, "heal")
}

// Freeze suspends a process of Kubernetes itself, such as kube-apiserver, until Thaw.
func (d Dev) Freeze(ctx context.Context, process string) error {
	return d.do(ctx, "freeze", process)
}

// Thaw resumes a process after Freeze.
func (d Dev) Thaw(ctx context.Context, process string) error {
	return d.do(ctx, "thaw", process)
}

// Wait returns how to wait for a Kubernetes cluster: slowly, because a check often starts a program, and with lines
// of progress.
func Wait(limit time.Duration, progress io.Writer) members.Wait {
	return members.Wait{Limit: limit, Interval: 200 * time.Millisecond, Progress: progress}
}
