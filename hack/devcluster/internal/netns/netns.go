//go:build linux

// Package netns creates the isolated environment of a node: a network namespace and a mount namespace. A process
// without any other task, the holder, keeps them open. All other processes of the node enter them.
//
// In its mount namespace a node has its own /run, /var/lib, /var/log and resolv.conf. Programs with fixed paths there
// (containerd's shims, the kubelet, the CNI cache) therefore cannot conflict with the paths of another node or of the
// machine. Mounts inside are invisible outside, and disappear with the last process of the node. The kubelet requires
// certain kernel settings. The node has files with the required values mounted over them, so that the settings of the
// machine do not change.
package netns

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Node configures the environment that a holder creates.
type Node struct {
	Keep []string // the directories of the clusters and of the programs, which stay visible
	Dir  string   // the directory of this node
	DNS  string   // address of the cluster's DNS service
	// Domain is the DNS domain of the cluster. Names without a dot are looked up in the namespace default.
	Domain string
}

// private returns the node's own directories: the path in Dir, and the path at which the node sees it.
func (n Node) private() [][2]string {
	return [][2]string{
		{n.Path("var-lib"), "/var/lib"},
		{n.Path("var-log"), "/var/log"},
		{n.Path("run"), "/run"},
	}
}

// Path returns the path of a file in the node's directory.
func (n Node) Path(elem ...string) string {
	return filepath.Join(append([]string{n.Dir}, elem...)...)
}

// wanted returns the kernel settings that a kubelet requires. It would otherwise change them for the whole machine.
func wanted() map[string]string {
	return map[string]string{
		"vm/overcommit_memory":      "1",
		"vm/panic_on_oom":           "0",
		"kernel/panic":              "10",
		"kernel/panic_on_oops":      "1",
		"kernel/keys/root_maxkeys":  "1000000",
		"kernel/keys/root_maxbytes": "25000000",
	}
}

// Hold sets up the node in the namespaces of this process, prints a line that starts with "ready", and waits for
// SIGTERM. The caller must start the process with Attributes.
func Hold(n Node) error {
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	if err := n.mounts(); err != nil {
		return err
	}
	if err := sysctls(); err != nil {
		return err
	}
	fmt.Println("ready")
	<-stop
	return nil
}

// Attributes returns the attributes that start a process in new namespaces, for Hold.
func Attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET}
}

// mounts mounts the node's own directories over the directories of the machine. It first makes all mounts private, so
// that they do not propagate to the machine, and finally shared within the node, because the kubelet requires this for
// volumes.
func (n Node) mounts() error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}

	resolv, err := filepath.EvalSymlinks("/etc/resolv.conf")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	for from, to := range n.kept() {
		if err := bind(from, to, true); err != nil {
			return err
		}
	}

	for _, p := range n.private() {
		if err := bind(p[0], p[1], true); err != nil {
			return err
		}
	}

	if err := n.resolver(resolv); err != nil {
		return err
	}

	for name, value := range wanted() {
		if err := n.overrideSysctl(name, value); err != nil {
			return err
		}
	}

	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SHARED, ""); err != nil {
		return fmt.Errorf("share mounts within the node: %w", err)
	}
	return nil
}

// kept returns the directories of Keep that private directories would hide, with the paths to bind them to.
func (n Node) kept() map[string]string {
	kept := map[string]string{}
	for _, dir := range n.Keep {
		for _, p := range n.private() {
			if rest, ok := strings.CutPrefix(dir, p[1]+"/"); ok {
				kept[dir] = filepath.Join(p[0], rest)
			}
		}
	}
	return kept
}

func bind(from, to string, dir bool) error {
	if dir {
		for _, d := range []string{from, to} {
			if err := os.MkdirAll(d, 0o755); err != nil {
				return err
			}
		}
	}
	if err := unix.Mount(from, to, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("bind %s to %s: %w", from, to, err)
	}
	return nil
}

// resolver sets up resolv.conf, so that the names of the cluster's Services resolve on the node. target is the file
// that /etc/resolv.conf links to. It may be in /run, which is empty at this point.
func (n Node) resolver(target string) error {
	if target == "" {
		return nil
	}

	text := fmt.Sprintf("nameserver %s\nsearch default.svc.%s svc.%s %s\noptions ndots:5\n",
		n.DNS, n.Domain, n.Domain, n.Domain)
	file := n.Path("resolv.conf")
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		return err
	}

	if _, err := os.Stat(target); errors.Is(err, fs.ErrNotExist) {
		if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(target, nil, 0o644); err != nil {
			return err
		}
	}

	return bind(file, target, false)
}

// overrideSysctl mounts a file with the value over a kernel setting, if the kernel has that setting.
func (n Node) overrideSysctl(name, value string) error {
	setting := "/proc/sys/" + name
	if _, err := os.Stat(setting); err != nil {
		return nil
	}

	file := n.Path("sysctl", strings.ReplaceAll(name, "/", "."))
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(file, []byte(value+"\n"), 0o644); err != nil {
		return err
	}

	return bind(file, setting, false)
}

// sysctls sets the kernel parameters that the network of a node needs. All of them are local to the network namespace.
func sysctls() error {
	needed := map[string]string{
		"net/ipv4/ip_forward":             "1",
		"net/ipv4/conf/all/rp_filter":     "0",
		"net/ipv4/conf/default/rp_filter": "0",
	}

	for name, value := range needed {
		if err := os.WriteFile("/proc/sys/"+name, []byte(value), 0o644); err != nil {
			return fmt.Errorf("set %s: %w", name, err)
		}
	}

	// Frames between nodes pass the bridge of the first node. Its firewall must not filter them. The file is missing if
	// the kernel has no bridge filter.
	filter := "/proc/sys/net/bridge/bridge-nf-call-iptables"
	if err := os.WriteFile(filter, []byte("0"), 0o644); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("set %s: %w", filter, err)
	}
	return nil
}

// Entry selects the namespaces for Enter.
type Entry struct {
	PID   int    // a process in the namespaces
	Mount bool   // enter the mount namespace too, not only the network namespace
	Procs string // cgroup.procs file of the group to join first; may be empty
}

// Enter replaces this process by argv in the namespaces of another process. It returns only on failure.
func Enter(e Entry, argv []string) error {
	if err := Join(e.Procs); err != nil {
		return err
	}

	dir, err := os.Getwd()
	if err != nil {
		dir = "/"
	}

	runtime.LockOSThread() // execve keeps the namespaces of the calling thread
	if err := join(e.PID, "net", unix.CLONE_NEWNET); err != nil {
		return err
	}

	if e.Mount {
		// A thread that shares its root and working directory with other threads cannot change its mount namespace.
		if err := unix.Unshare(unix.CLONE_FS); err != nil {
			return fmt.Errorf("unshare: %w", err)
		}
		if err := join(e.PID, "mnt", unix.CLONE_NEWNS); err != nil {
			return err
		}
		if unix.Chdir(dir) != nil { // dir may not exist inside
			_ = unix.Chdir("/")
		}
	}

	path, err := exec.LookPath(argv[0])
	if err != nil {
		return err
	}
	return fmt.Errorf("run %s: %w", path, unix.Exec(path, argv, os.Environ()))
}

// Join moves this process into the control group of a cgroup.procs file. It does nothing if procs is empty.
func Join(procs string) error {
	if procs == "" {
		return nil
	}
	if err := os.WriteFile(procs, []byte(strconv.Itoa(os.Getpid())), 0); err != nil {
		return fmt.Errorf("join control group: %w", err)
	}
	return nil
}

func join(pid int, kind string, flag int) error {
	fd, err := unix.Open(fmt.Sprintf("/proc/%d/ns/%s", pid, kind), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("enter %s namespace of process %d: %w", kind, pid, err)
	}
	defer unix.Close(fd)
	if err := unix.Setns(fd, flag); err != nil {
		return fmt.Errorf("enter %s namespace of process %d: %w", kind, pid, err)
	}
	return nil
}
