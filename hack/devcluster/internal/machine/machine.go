//go:build linux

// Package machine checks whether a machine can run a development cluster before anything is changed, and installs the
// packages that a Debian machine lacks.
package machine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"raftsman.dev/hack/devcluster/internal/cgroup"
	"raftsman.dev/hack/devcluster/internal/netns"
)

// pluginDirs returns the directories that are searched for container network plugins, Debian's first.
func pluginDirs() []string { return []string{"/usr/lib/cni", "/opt/cni/bin"} }

// PluginDir returns the directory with the container network plugins of this machine.
func PluginDir() string {
	for _, dir := range pluginDirs() {
		if _, err := os.Stat(filepath.Join(dir, "ptp")); err == nil {
			return dir
		}
	}
	return pluginDirs()[0]
}

const (
	// minMemory is enough for three nodes and a few Pods, minDisk for state and programs.
	minMemory = 2 << 30
	minDisk   = 5 << 30
)

// need is a required program and the Debian package that contains it.
type need struct {
	what  string
	anyOf []string // names on PATH or absolute paths; one is enough
	pkg   string
}

func needs() []need {
	var plugins []need
	for _, name := range []string{"ptp", "host-local", "loopback"} {
		var paths []string
		for _, dir := range pluginDirs() {
			paths = append(paths, filepath.Join(dir, name))
		}
		plugins = append(plugins, need{"network plugin " + name, paths, "containernetworking-plugins"})
	}
	return append([]need{
		{"container runtime runc", []string{"runc"}, "runc"},
		{"firewall tool nft", []string{"nft"}, "nftables"},
	}, plugins...)
}

// View is what the checks read from the machine. Tests supply their own.
type View struct {
	UID        int
	LookPath   func(string) (string, error)
	Cgroups    func() ([]string, error) // returns the missing controllers
	Kernel     func() error             // checks bridges, veth pairs and namespaces
	Memory     uint64                   // bytes
	Disk       uint64                   // free bytes in /var/lib
	Filesystem func() (string, error)   // returns the content of /proc/filesystems
}

// Finding is one missing requirement. Package is the Debian package that provides it, if there is one.
type Finding struct {
	What    string
	Package string
}

// Check returns all missing requirements, not only the first.
func Check(v View) []Finding {
	if v.UID != 0 {
		return []Finding{
			{What: "a development cluster needs root for namespaces, mounts and control groups: run it with sudo"},
		}
	}

	installed := func(program string) bool {
		_, err := v.LookPath(program)
		return err == nil
	}
	var found []Finding

	for _, n := range needs() {
		if !slices.ContainsFunc(n.anyOf, installed) {
			found = append(found, Finding{What: n.what + " is not installed", Package: n.pkg})
		}
	}

	if missing, err := v.Cgroups(); err != nil {
		found = append(found, Finding{What: err.Error()})
	} else if len(missing) > 0 {
		found = append(found, Finding{What: "cgroup controllers are missing: " + strings.Join(missing, ", ")})
	}
	if err := v.Kernel(); err != nil {
		found = append(found, Finding{What: "the kernel lacks a feature: " + err.Error()})
	}
	if list, err := v.Filesystem(); err != nil || !slices.Contains(strings.Fields(list), "overlay") {
		found = append(found, Finding{What: "the kernel lacks the overlay file system: run modprobe overlay"})
	}

	if v.Memory < minMemory {
		found = append(found, Finding{
			What: fmt.Sprintf("only %d MiB of memory; %d MiB are required", v.Memory>>20, minMemory>>20),
		})
	}
	if v.Disk < minDisk {
		found = append(found, Finding{
			What: fmt.Sprintf("only %d MiB free in /var/lib; %d MiB are required", v.Disk>>20, minDisk>>20),
		})
	}

	return found
}

// Here returns the view of this machine.
func Here() View {
	v := View{
		UID:        os.Geteuid(),
		LookPath:   exec.LookPath,
		Cgroups:    missingControllers,
		Kernel:     netns.Probe,
		Filesystem: filesystems,
	}

	var info syscall.Sysinfo_t
	if syscall.Sysinfo(&info) == nil {
		v.Memory = uint64(info.Totalram) * uint64(info.Unit)
	}

	var disk syscall.Statfs_t
	if syscall.Statfs("/var/lib", &disk) == nil {
		v.Disk = disk.Bavail * uint64(disk.Bsize)
	}
	return v
}

func missingControllers() ([]string, error) {
	tree, err := cgroup.Find()
	if err != nil {
		return nil, err
	}
	return tree.Missing("/"), nil
}

// filesystems returns the file systems that the kernel supports. It first loads the module for overlay if necessary.
func filesystems() (string, error) {
	data, err := os.ReadFile("/proc/filesystems")
	if err == nil && !strings.Contains(string(data), "\toverlay\n") {
		_ = exec.Command("modprobe", "overlay").Run() // the check below shows whether it worked
		data, err = os.ReadFile("/proc/filesystems")
	}
	return string(data), err
}

// Prepare checks the machine and, where apt-get exists, installs missing packages. One error lists all requirements
// that are still missing.
func Prepare(ctx context.Context, v View, out io.Writer) error {
	found := Check(v)
	if packages := packagesOf(found); len(packages) > 0 {
		if _, err := v.LookPath("apt-get"); err == nil {
			if err := install(ctx, packages, out); err != nil {
				return err
			}
			found = Check(v)
		}
	}

	if len(found) == 0 {
		return nil
	}

	lines := make([]string, 0, len(found))
	for _, f := range found {
		line := f.What
		if f.Package != "" {
			line += " (Debian package " + f.Package + ")"
		}
		lines = append(lines, line)
	}

	return errors.New("requirements are missing:\n  - " + strings.Join(lines, "\n  - "))
}

// packagesOf returns the packages that provide everything that is missing, or none if packages are not enough.
func packagesOf(found []Finding) []string {
	var packages []string
	for _, f := range found {
		if f.Package == "" {
			return nil
		}
		packages = append(packages, f.Package)
	}
	slices.Sort(packages)
	return slices.Compact(packages)
}

func install(ctx context.Context, packages []string, out io.Writer) error {
	fmt.Fprintf(out, "installing Debian packages with apt-get (they stay when the cluster is removed): %s\n",
		strings.Join(packages, " "))
	steps := [][]string{
		{"apt-get", "update", "-qq"},
		append([]string{"apt-get", "install", "-y", "-qq", "--no-install-recommends"}, packages...),
	}

	for _, argv := range steps {
		cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
		cmd.Env = append(os.Environ(), "DEBIAN_FRONTEND=noninteractive")
		if text, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", strings.Join(argv, " "), err, text)
		}
	}

	return nil
}

// Provide installs the Debian package with the name of a program, unless that program is on PATH.
func Provide(ctx context.Context, program string, out io.Writer) error {
	if _, err := exec.LookPath(program); err == nil {
		return nil
	}
	if err := install(ctx, []string{program}, out); err != nil {
		return fmt.Errorf("install %s, and try again: %w", program, err)
	}
	return nil
}
