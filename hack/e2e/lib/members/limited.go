package members

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"raftsman.dev/cmd/raftsman/launch"
)

// Limits are the resources of each member. Sizes are in bytes.
type Limits struct {
	// Memory is the limit of the member's control group; 0 for no control group.
	Memory int64
	// GoMemory is the member's GOMEMLIMIT; 0 for none. Unlike Memory, it does not count the files of a tmpfs, and it
	// can be combined with a CPULimit on every machine.
	GoMemory int64
	// Disk is the size of the member's own volume; 0 for none. A volume stays mounted if this process is killed, unless
	// it runs in InNamespace.
	Disk int64
	// Hosts has a host of a Network for each member; nil for loopback.
	Hosts []Host
	// Prepare, unless it is nil, is called for each member before it starts, for example to mount its data directory.
	Prepare func(launch.Member) error
}

// Host is a network namespace for one member.
type Host struct {
	ClientIP  string // reachable from this process
	PeerIP    string // reachable from the other hosts
	namespace string // the file at which it is mounted
}

// place moves the addresses of a member to the host.
func (h Host) place(m *launch.Member) {
	m.Client = h.ClientIP + ":2379"
	m.Peer = h.PeerIP + ":2380"
	m.Metrics = h.ClientIP + ":2381"
	m.Admin = h.ClientIP + ":2382"
}

// command returns a command that runs the given one on the host.
func (h Host) command(command ...string) []string {
	return append([]string{"nsenter", "--net=" + h.namespace}, command...)
}

// Limited is a group whose members can be killed and started one by one. Each can have a control group and a volume of
// its own, as in a Pod; these need root on Linux.
type Limited struct {
	*Group
	cgroups  []*Cgroup // by member; nil without a memory limit
	mounts   []string
	hosts    []Host
	goMemory int64
}

// StartLimited starts a group without data, in a new directory below root, and returns when it is ready. The names of
// its control groups begin with the name of root. The caller must call Close.
func StartLimited(ctx context.Context, s System, root string, limits Limits) (*Limited, error) {
	l, err := newLimited(ctx, s, root, limits)
	if err != nil {
		return nil, err
	}
	if err := l.Start(ctx); err != nil {
		return nil, errors.Join(err, l.Tails(), l.Close())
	}
	return l, nil
}

// newLimited is like StartLimited, but leaves the members stopped.
func newLimited(ctx context.Context, s System, root string, limits Limits) (*Limited, error) {
	ports, err := Reserve(0)
	if err != nil {
		return nil, err
	}

	dir, err := os.MkdirTemp(root, s.Name+"-")
	if err != nil {
		return nil, errors.Join(err, ports.Release())
	}

	l := &Limited{hosts: limits.Hosts, goMemory: limits.GoMemory}
	l.Group, err = ports.newGroup(s, dir, l.hosts)
	// `raftsman local` runs only on loopback, and would write before Prepare. Without it, the members form their
	// cluster themselves.
	if err == nil && s.separately != nil && l.hosts == nil && limits.Prepare == nil {
		err = errors.Join(l.form(ctx, nil), l.stop())
	}
	if err == nil {
		err = l.provide(filepath.Base(root)+"-"+filepath.Base(dir), limits)
	}
	if err != nil {
		return nil, errors.Join(err, l.Tails(), l.Close())
	}

	return l, nil
}

// provide creates the control group and the volume of each member.
func (l *Limited) provide(name string, limits Limits) error {
	for _, m := range l.Members {
		if limits.Memory > 0 {
			memory, err := NewCgroup(name + "-" + m.Name)
			if err != nil {
				return err
			}

			l.cgroups = append(l.cgroups, memory)
			if err := memory.Limit(limits.Memory); err != nil {
				return err
			}
		}

		if limits.Prepare != nil {
			if err := limits.Prepare(m); err != nil {
				return err
			}
		}

		if limits.Disk == 0 {
			continue
		}
		if err := MountExt4(m.Dir, limits.Disk); err != nil {
			return fmt.Errorf("create a volume for %s: %w", m.Name, err)
		}
		l.mounts = append(l.mounts, m.Dir)
	}
	return nil
}

// mkfsExt4 returns the command that creates ext4 with a journal, and with the block size and the share of inodes of a
// large volume. No blocks are reserved for root.
func mkfsExt4(args ...string) []string {
	return append(strings.Fields("mkfs.ext4 -q -O has_journal -b 4096 -i 16384 -m 0"), args...)
}

// MountExt4 mounts a new ext4 file system with a journal at dir, with the files that dir has. Its image is beside dir:
// the files of a tmpfs would count as memory of the member. The caller must unmount it.
func MountExt4(dir string, bytes int64) error {
	image := dir + ".img"
	err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(image, nil, 0o600), os.Truncate(image, bytes))
	if err != nil {
		return err
	}

	if _, err := output(mkfsExt4("-d", dir, image)...); err != nil {
		return err
	}

	// Without direct IO, the image would be cached a second time.
	device, err := output("losetup", "--find", "--show", "--direct-io=on", image)
	if err != nil {
		return err
	}

	_, err = output("mount", device, dir)
	if err == nil {
		err = errors.Join(os.Remove(filepath.Join(dir, "lost+found")), os.Chmod(dir, 0o700))
	}

	// The kernel detaches a device that is in use when its mount ends.
	_, detached := output("losetup", "--detach", device)
	return errors.Join(err, detached)
}

// output runs a command and returns its standard output. An error has its standard error.
func output(command ...string) (string, error) {
	var problems strings.Builder
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stderr = &problems

	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(command, " "), err, &problems)
	}
	return strings.TrimSpace(string(out)), nil
}

// Start starts the members, which must not be running, with the data that they have. It returns when all serve
// linearizable reads, and fails after a minute or when one exits.
func (l *Limited) Start(ctx context.Context) error {
	if err := l.Launch(); err != nil {
		return err
	}
	return l.awaitReady(ctx)
}

// Launch is like Start, but does not wait for the members.
func (l *Limited) Launch() error {
	l.processes = nil
	l.pids = nil
	for i := range l.Members {
		process, err := l.launch(i)
		if err != nil {
			return err
		}
		l.processes = append(l.processes, process)
		l.pids = append(l.pids, process.Pid)
	}
	return nil
}

// StartMember starts member i again, with further flags. It must not be running. StartMember does not wait for it.
func (l *Limited) StartMember(i int, flags ...string) error {
	process, err := l.launch(i, flags...)
	if err != nil {
		return err
	}

	l.processes[i] = process
	l.pids[i] = process.Pid
	return nil
}

func (l *Limited) launch(i int, flags ...string) (*launch.Process, error) {
	commands := l.commands
	if l.separately != nil {
		commands = l.separately
	}

	command := append(commands(l.Group)[i], flags...)
	if l.goMemory > 0 {
		command = append([]string{"env", fmt.Sprint("GOMEMLIMIT=", l.goMemory)}, command...)
	}
	if l.hosts != nil {
		command = l.hosts[i].command(command...)
	}
	if l.cgroups != nil {
		command = l.cgroups[i].Command(command)
	}
	return launch.Start(l.Members[i].Log, command...)
}

// AwaitMember waits until member i reports that all members are voters, and serves a linearizable read. It fails when
// ctx ends or a member exits.
func (l *Limited) AwaitMember(ctx context.Context, i int) error {
	return l.awaitMember(ctx, l.Members[i])
}

// Process returns the process of member i.
func (l *Limited) Process(i int) *launch.Process { return l.processes[i] }

// KillMember kills member i, and waits until it has exited.
func (l *Limited) KillMember(i int) error {
	if err := l.processes[i].Signal(os.Kill); err != nil {
		return err
	}

	<-l.processes[i].Ended()
	return nil
}

// Kill kills all members, and waits until they have exited.
func (l *Limited) Kill() (err error) {
	for _, p := range l.processes {
		err = errors.Join(err, p.Signal(os.Kill))
	}
	if err != nil {
		return err
	}

	for _, p := range l.processes {
		<-p.Ended()
	}
	return nil
}

// Cgroup returns the control group of member i, which must have a memory limit.
func (l *Limited) Cgroup(i int) *Cgroup { return l.cgroups[i] }

// Anonymous returns the anonymous memory of the member that has the most, in bytes.
func (l *Limited) Anonymous() (most uint64, err error) {
	for _, c := range l.cgroups {
		bytes, err := c.Anonymous()
		if err != nil {
			return 0, err
		}
		most = max(most, bytes)
	}
	return most, nil
}

// CheckNoOOM returns an error if the kernel has ever killed a member for lack of memory.
func (l *Limited) CheckNoOOM() (err error) {
	for i, c := range l.cgroups {
		if killed := c.CheckNoOOM(); killed != nil {
			err = errors.Join(err, fmt.Errorf("member %s: %w", l.Members[i].Name, killed))
		}
	}
	return err
}

// Close kills the members, and removes their volumes, control groups and data.
func (l *Limited) Close() error {
	errs := []error{l.Kill()}
	for _, dir := range l.mounts {
		_, err := output("umount", dir)
		errs = append(errs, err)
	}
	for _, c := range l.cgroups {
		errs = append(errs, c.Remove())
	}
	return errors.Join(append(errs, l.Group.Close())...)
}
