package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/e2e/lib/load"
	"raftsman.dev/hack/e2e/lib/members"
)

// snapshot measures `etcdctl snapshot save` from a follower, a backup to a directory, and its restore. etcd's backup is
// its snapshot.
func (t *kubeTrial) snapshot(ctx context.Context) (err error) {
	dir, err := os.MkdirTemp(t.root, "snapshot-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	if err := t.rest(ctx); err != nil {
		return err
	}

	files := t.cluster.RootFiles()
	access := []string{
		"--endpoints=" + t.cluster.URLs()[t.followers[0]],
		"--cacert=" + files.CA,
		"--cert=" + files.Cert,
		"--key=" + files.Key,
	}

	backup := filepath.Join(dir, "snapshot.db")
	took, err := t.timeCommand(ctx, "snapshot", t.etcdctl, append([]string{"snapshot", "save", backup}, access...))
	if err != nil {
		return err
	}
	t.record(figure{"snapshot save", "time", "s", 2, atMost(1)}, took)
	t.record(figure{"snapshot save", "size", "MB", 0, bar{}}, members.Allocated(backup)/1e6)

	if !t.isEtcd() {
		backup = filepath.Join(dir, "backups")
		args := append([]string{"backup", "create", "--to=" + backup}, access...)
		if took, err = t.timeCommand(ctx, "backup", t.subject.program, args); err != nil {
			return err
		}
	}
	t.record(figure{"backup", "time", "s", 2, atMost(1)}, took)
	t.record(figure{"backup", "size", "MB", 0, bar{}}, members.Allocated(backup)/1e6)

	return t.restore(ctx, backup, dir)
}

// timeCommand returns how long a program runs, in seconds. The program may be followed by arguments.
func (t *kubeTrial) timeCommand(ctx context.Context, name, program string, args []string) (float64, error) {
	command := append(strings.Fields(program), args...)
	syscall.Sync() // the command must not wait for the writes of earlier steps

	return t.timed(ctx, name, func() error {
		if output, err := exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w:\n%s", strings.Join(command, " "), err, output)
		}
		return nil
	})
}

// restore restores the backup to a single member below dir, starts that member, and counts its Pods.
func (t *kubeTrial) restore(ctx context.Context, backup, dir string) (err error) {
	ports, err := members.Reserve(0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, ports.Release()) }()

	alone := ports.Members(dir)[:1]
	m := alone[0]
	program := t.subject.program
	args := []string{"restore", "--from=" + backup, "--initial-advertise-peer-urls=http://" + m.Peer}
	node := slices.Concat(strings.Fields(t.subject.program), m.Args(alone))
	if t.isEtcd() {
		peer := "http://" + m.Peer
		program = t.etcdutl
		args = []string{
			"snapshot", "restore", backup, "--initial-cluster=" + m.Name + "=" + peer,
			"--initial-advertise-peer-urls=" + peer,
		}
		node = slices.Concat(strings.Fields(t.etcd), members.EtcdArgs(m, alone), t.subject.Flags)
	}

	took, err := t.timeCommand(ctx, "restore", program, append(args, "--data-dir="+m.Dir, "--name="+m.Name))
	if err != nil {
		return err
	}
	if err := t.checkRestored(ctx, m, node); err != nil {
		return fmt.Errorf("the restored member: %w\n%s", err, m.Tail(1000))
	}

	t.record(figure{"restore", "time", "s", 2, atMost(1)}, took)
	return nil
}

// checkRestored starts a member with the command node, and checks that it has all Pods.
func (t *kubeTrial) checkRestored(ctx context.Context, m launch.Member, node []string) (err error) {
	process, err := launch.Start(m.Log, node...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, launch.Stop(time.Second, process)) }()

	err = insist(ctx, func(ctx context.Context) error {
		_, err := members.Get(ctx, "http://"+m.Client+"/readyz")
		return err
	})
	if err != nil {
		return err
	}

	client, err := load.Dial([]string{m.Client})
	if err != nil {
		return err
	}
	defer client.Close()

	pods, err := client.Get(ctx, t.api.pods.Prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err == nil && pods.Count != int64(t.pods) {
		err = fmt.Errorf("it has %d Pods, want %d", pods.Count, t.pods)
	}
	return err
}
