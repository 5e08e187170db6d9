//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"raftsman.dev/hack/devcluster/internal/machine"
	"raftsman.dev/hack/devcluster/internal/netns"
	"raftsman.dev/hack/devcluster/internal/retry"
)

// unpackedImage is Raftsman's image, from which runc creates containers as Docker would.
type unpackedImage struct {
	config v1.Config
	root   string
}

// unpackImage installs runc if it is missing, runs make image, and unpacks the result.
func unpackImage(t *testing.T) unpackedImage {
	t.Helper()
	check(t, machine.Prepare(t.Context(), machine.Here(), t.Output()))

	dir := t.TempDir()
	mustRun(t, exec.Command("make", "-C", "../..", "image", "DIST="+dir))
	img, err := tarball.ImageFromPath(filepath.Join(dir, "image.tar"), nil)
	check(t, err)
	file, err := img.ConfigFile()
	check(t, err)

	files := mutate.Extract(img)
	defer files.Close()

	root := filepath.Join(dir, "root")
	check(t, os.Mkdir(root, 0o755))
	unpack := exec.Command("tar", "-C", root, "--extract", "--preserve-permissions", "--numeric-owner")
	unpack.Stdin = files
	mustRun(t, unpack)

	return unpackedImage{config: file.Config, root: root}
}

// newVolume returns a directory that is initialized like a new named volume: with the owner, mode and content that the
// image has at the mount point.
func (i unpackedImage) newVolume(t *testing.T, mountPoint string) string {
	t.Helper()
	volume := filepath.Join(t.TempDir(), "volume")
	mustRun(t, exec.Command("cp", "--archive", filepath.Join(i.root, mountPoint), volume))
	return volume
}

// runOptions are the options of docker run that the tests use.
type runOptions struct {
	entrypoint []string          // default: the image's
	command    []string          // default: the image's, unless entrypoint is set
	env        []string          // added to the image's
	withoutEnv bool              // leave out the image's variables, except PATH
	user       string            // UID:GID; default: the image's
	mounts     map[string]string // the path on this machine for each path in the container
	readOnly   bool
}

// container has its own namespaces, no capabilities, and no route to this machine.
type container struct {
	t      *testing.T
	id     string
	bundle string
}

// create creates a container, whose program does not run until start. It is removed at the end of the test.
func (i unpackedImage) create(t *testing.T, o runOptions) container {
	t.Helper()
	bundle := t.TempDir()
	c := container{
		t:      t,
		id:     fmt.Sprintf("raftsman-test-%d-%d", os.Getpid(), time.Now().UnixNano()),
		bundle: bundle,
	}

	mustRun(t, exec.Command("cp", "--archive", "--link", i.root, filepath.Join(bundle, "rootfs")))
	check(t, os.Mkdir(filepath.Join(bundle, "rootfs", "etc"), 0o755))
	c.addHost("127.0.0.1", "localhost")

	spec, err := json.Marshal(i.runtimeSpec(t, o))
	check(t, err)
	check(t, os.WriteFile(filepath.Join(bundle, "config.json"), spec, 0o644))

	// The container inherits the output of runc, so that must be a file: a pipe would stay open.
	log, err := os.Create(filepath.Join(bundle, "log"))
	check(t, err)
	defer log.Close()

	t.Cleanup(func() {
		mustRun(t, c.runc("delete", "--force", c.id))
		if t.Failed() {
			t.Logf("output of the container with %q:\n%s", o.command, c.log())
		}
	})

	create := c.runc("create", "--bundle", bundle, c.id)
	create.Stdout = log
	create.Stderr = log
	check(t, create.Run())
	return c
}

// runtimeSpec returns the config.json of a container.
func (i unpackedImage) runtimeSpec(t *testing.T, o runOptions) any {
	t.Helper()
	type object = map[string]any

	if o.entrypoint == nil {
		o.entrypoint = i.config.Entrypoint
		if o.command == nil {
			o.command = i.config.Cmd
		}
	}
	env := slices.DeleteFunc(slices.Clone(i.config.Env), func(variable string) bool {
		return o.withoutEnv && !strings.HasPrefix(variable, "PATH=")
	})

	if o.user == "" {
		o.user = i.config.User
	}
	var uid, gid int
	_, err := fmt.Sscanf(o.user, "%d:%d", &uid, &gid)
	check(t, err)

	mounts := []object{
		{"destination": "/proc", "type": "proc"},
		{"destination": "/dev", "type": "tmpfs"},
		{"destination": "/sys", "type": "sysfs", "options": []string{"ro"}},
		{"destination": "/sys/fs/cgroup", "type": "cgroup", "options": []string{"ro"}}, // for the memory limit
	}
	for to, from := range o.mounts {
		mounts = append(mounts, object{"destination": to, "source": from, "options": []string{"bind"}})
	}

	var namespaces []object
	for _, kind := range []string{"pid", "network", "ipc", "uts", "mount"} {
		namespaces = append(namespaces, object{"type": kind})
	}

	return object{
		"ociVersion": "1.0.2",
		"root":       object{"path": "rootfs", "readonly": o.readOnly},
		"mounts":     mounts,
		"linux":      object{"namespaces": namespaces},
		"process": object{
			"args":            slices.Concat(o.entrypoint, o.command),
			"env":             slices.Concat(env, o.env),
			"cwd":             filepath.Join("/", i.config.WorkingDir),
			"user":            object{"uid": uid, "gid": gid},
			"capabilities":    object{},
			"noNewPrivileges": true,
		},
	}
}

func (c container) runc(args ...string) *exec.Cmd {
	return exec.Command("runc", append([]string{"--root", filepath.Join(c.bundle, "state")}, args...)...)
}

func (c container) start() container {
	c.t.Helper()
	mustRun(c.t, c.runc("start", c.id))
	return c
}

// stop sends SIGTERM, and waits until the container has ended.
func (c container) stop() {
	c.t.Helper()
	mustRun(c.t, c.runc("kill", c.id, "TERM"))
	eventually(c.t, func() error {
		if status, _ := c.state(); status != "stopped" {
			return fmt.Errorf("the container is %s after SIGTERM", status)
		}
		return nil
	})
}

func (c container) state() (status string, pid int) {
	c.t.Helper()
	var state struct {
		Status string
		PID    int
	}
	check(c.t, json.Unmarshal([]byte(mustRun(c.t, c.runc("state", c.id))), &state))
	return state.Status, state.PID
}

func (c container) log() string {
	c.t.Helper()
	text, err := os.ReadFile(filepath.Join(c.bundle, "log"))
	check(c.t, err)
	return string(text)
}

// exec runs a command like docker exec, and returns its output. The test fails if the command does.
func (c container) exec(argv ...string) string {
	c.t.Helper()
	return mustRun(c.t, c.runc(append([]string{"exec", c.id}, argv...)...))
}

// await repeats a command in the container until it succeeds. The test fails at once if the container ends.
func (c container) await(argv ...string) {
	c.t.Helper()
	eventually(c.t, func() error {
		if status, _ := c.state(); status != "running" {
			c.t.Fatalf("the container is %s", status)
		}
		if out, err := c.runc(append([]string{"exec", c.id}, argv...)...).CombinedOutput(); err != nil {
			return fmt.Errorf("%q: %w\n%s", argv, err, out)
		}
		return nil
	})
}

// addHost makes a name resolve in the container.
func (c container) addHost(address, name string) {
	c.t.Helper()
	hosts, err := os.OpenFile(filepath.Join(c.bundle, "rootfs/etc/hosts"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	check(c.t, err)
	defer hosts.Close()

	_, err = fmt.Fprintln(hosts, address, name)
	check(c.t, err)
}

// startInNetwork connects containers, and starts them in order. They get consecutive addresses from 10.0.subnet.1 on,
// which it returns. As in a network of Docker, the name of a container resolves only once it has been started.
func startInNetwork(t *testing.T, subnet int, names []string, all []container) (addresses []string) {
	t.Helper()
	var ports []netns.Port
	for n, c := range all {
		_, pid := c.state()
		addresses = append(addresses, fmt.Sprintf("10.0.%d.%d", subnet, n+1))
		ports = append(ports, netns.Port{
			Holder:  pid,
			Address: netip.MustParsePrefix(addresses[n] + "/24"),
			Pods:    netip.MustParsePrefix(fmt.Sprintf("10.1.%d.0/24", n)), // unused, like the range of Services
		})
	}
	check(t, netns.Wire(ports, netip.MustParsePrefix("10.2.0.0/24")))

	for n, c := range all {
		for _, other := range all {
			other.addHost(addresses[n], names[n])
		}
		c.start()
	}
	return addresses
}

func eventually(t *testing.T, do func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), settle)
	defer cancel()
	check(t, retry.Until(ctx, 100*time.Millisecond, do))
}

// mustRun returns the combined output of a command. The test fails if the command does.
func mustRun(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("run %s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
