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

// Limits are the resources of each member, in bytes.
type Limits struct {
	// Memory is the limit of the member's control group.
	Memory int64
	// Disk is the size of the member's own volume; 0 for none. A volume stays mounted if this process is killed, unless
	// it runs in InNamespace.
	Disk int64
}

// Limited is a group in which each member has a control group of its own, as in a Pod. It needs root on Linux. Use
// Anonymous in place of the measurements of Group.
type Limited struct {
	*Group
	cgroups []*Cgroup // by member
	mounts  []string
}

// StartLimited starts a group without data, in a new directory below root, and returns when it is ready. The names of
// its control groups begin with the name of root. The caller must call Close.
func StartLimited(ctx context.Context, s System, root string, limits Limits) (*Limited, error) {
	ports, err := Reserve(0)
	if err != nil {
		return nil, err
	}

	dir, err := os.MkdirTemp(root, s.Name+"-")
	if err != nil {
		return nil, errors.Join(err, ports.Release())
	}

	l := &Limited{}
	l.Group, err = ports.newGroup(s, dir)
	if err == nil && s.separately != nil {
		err = errors.Join(l.form(ctx, nil), l.stop())
	}
	if err == nil {
		err = l.provide(filepath.Base(root)+"-"+filepath.Base(dir), limits)
	}
	if err == nil {
		err = l.Start(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, l.Tails(), l.Close())
	}

	return l, nil
}

// provide creates the control group and the volume of each member.
func (l *Limited) provide(name string, limits Limits) error {
	for _, m := range l.Members {
		memory, err := NewCgroup(name + "-" + m.Name)
		if err != nil {
			return err
		}

		l.cgroups = append(l.cgroups, memory)
		if err := memory.Limit(limits.Memory); err != nil {
			return err
		}

		if limits.Disk == 0 {
			continue
		}
		if err := l.mountVolume(m.Dir, limits.Disk); err != nil {
			return fmt.Errorf("create a volume for %s: %w", m.Name, err)
		}
	}
	return nil
}

// mountVolume mounts a new ext4 file system at dir, with the files that dir has. Those of a tmpfs would count as memory
// of the member.
func (l *Limited) mountVolume(dir string, bytes int64) error {
	image := dir + ".img"
	err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(image, nil, 0o600), os.Truncate(image, bytes))
	if err != nil {
		return err
	}

	// These are the block size and the share of inodes of a large volume. No blocks are reserved for root.
	if _, err := output("mkfs.ext4", "-q", "-b", "4096", "-i", "16384", "-m", "0", "-d", dir, image); err != nil {
		return err
	}

	// Without direct IO, the image would be cached a second time.
	device, err := output("losetup", "--find", "--show", "--direct-io=on", image)
	if err != nil {
		return err
	}

	_, err = output("mount", device, dir)
	if err == nil {
		l.mounts = append(l.mounts, dir)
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
	commands := l.commands
	if l.separately != nil {
		commands = l.separately
	}

	l.processes = nil
	for i, command := range commands(l.Group) {
		process, err := launch.Start(l.Members[i].Log, l.cgroups[i].Command(command)...)
		if err != nil {
			return err
		}
		l.processes = append(l.processes, process)
	}

	return l.awaitReady(ctx)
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
