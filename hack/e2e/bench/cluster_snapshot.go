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

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/e2e/lib/members"
)

// savedCopy is a snapshot file or a backup directory, with the commands that users run for it.
type savedCopy struct {
	path    string
	create  []string
	restore []string // without the flags that describe the new member
}

// commandLine returns a program, which may be followed by arguments, with further arguments.
func commandLine(program string, args ...string) []string {
	return append(strings.Fields(program), args...)
}

// snapshotIn describes a snapshot file in dir. It does not create the file.
func (t *clusterTrial) snapshotIn(dir string) savedCopy {
	path := filepath.Join(dir, "snapshot.db")
	saved := savedCopy{
		path:    path,
		create:  append(commandLine(t.settings.etcdctl, "snapshot", "save", path), t.followerFlags()...),
		restore: commandLine(t.subject.program, "snapshot", "import", path),
	}
	if t.isEtcd() {
		saved.restore = commandLine(t.settings.etcdutl, "snapshot", "restore", path)
	}
	return saved
}

// backupIn describes a backup of Raftsman below dir. It does not create the backup.
func (t *clusterTrial) backupIn(dir string) savedCopy {
	path := filepath.Join(dir, "backups")
	return savedCopy{
		path:    path,
		create:  append(commandLine(t.subject.program, "backup", "create", "--to="+path), t.followerFlags()...),
		restore: commandLine(t.subject.program, "restore", "--from="+path),
	}
}

// followerFlags returns the flags with which a command connects to the first follower.
func (t *clusterTrial) followerFlags() []string {
	files := t.cluster.RootFiles()
	return []string{
		"--endpoints=" + t.cluster.URLs()[t.followers[0]],
		"--cacert=" + files.CA,
		"--cert=" + files.Cert,
		"--key=" + files.Key,
	}
}

// timeCommand returns how long a command runs, in seconds.
func (t *clusterTrial) timeCommand(ctx context.Context, name string, command []string) (float64, error) {
	syscall.Sync() // the command must not wait for the writes of earlier steps

	return t.timed(ctx, name, func() error { return runCommand(ctx, command) })
}

func runCommand(ctx context.Context, command []string) error {
	if output, err := exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w:\n%s", strings.Join(command, " "), err, output)
	}
	return nil
}

// restoreTimes are the seconds from the start of a restore command until it ends, and until the restored member has
// served a linearizable read.
type restoreTimes struct {
	command, firstRead float64
}

// restore is restoreAtOnce after the writes of earlier steps have reached the disk, so that it does not wait for them.
func (t *clusterTrial) restore(ctx context.Context, saved savedCopy, prefix string, keys int) (restoreTimes, error) {
	syscall.Sync()
	return t.restoreAtOnce(ctx, saved, prefix, keys)
}

// restoreAtOnce restores a copy to a single member, starts that member, and checks its number of keys with the prefix.
// It then removes the member.
func (t *clusterTrial) restoreAtOnce(
	ctx context.Context,
	saved savedCopy,
	prefix string,
	keys int,
) (times restoreTimes, err error) {
	ports, err := members.Reserve(0)
	if err != nil {
		return times, err
	}
	defer func() { err = errors.Join(err, ports.Release()) }()

	dir, err := os.MkdirTemp(t.settings.root, "restored-")
	if err != nil {
		return times, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	alone := ports.Members(dir)[:1]
	m := alone[0]
	peer := "http://" + m.Peer
	command := slices.Concat(saved.restore,
		[]string{"--data-dir=" + m.Dir, "--name=" + m.Name, "--initial-advertise-peer-urls=" + peer})
	node := commandLine(t.subject.program, m.Args(alone)...)
	if t.isEtcd() {
		command = append(command, "--initial-cluster="+m.Name+"="+peer)
		node = commandLine(t.subject.program, slices.Concat(members.EtcdArgs(m, alone), t.subject.Flags)...)
	}

	began := time.Now()
	if err := runCommand(ctx, command); err != nil {
		return times, err
	}
	times.command = time.Since(began).Seconds()

	served, err := checkRestored(ctx, m, node, prefix, keys)
	if err != nil {
		return times, fmt.Errorf("the restored member: %w\n%s", err, m.Tail(1000))
	}
	times.firstRead = served.Sub(began).Seconds()
	return times, nil
}

// checkRestored starts a member with the command node, checks its number of keys with the prefix, and kills it. served
// is the time of its first linearizable read.
func checkRestored(
	ctx context.Context,
	m launch.Member,
	node []string,
	prefix string,
	keys int,
) (served time.Time, err error) {
	process, err := launch.Start(m.Log, node...)
	if err != nil {
		return served, err
	}
	defer func() { err = errors.Join(err, launch.Stop(0, process)) }()

	conn, err := grpc.NewClient(m.Client, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		return served, err
	}
	defer conn.Close()

	exited := func() error {
		if state, done := process.State(); done {
			return fmt.Errorf("it has exited: %s", state)
		}
		return nil
	}
	started := members.Wait{Attempt: 2 * time.Second, Interval: 5 * time.Millisecond, Abort: exited}
	err = started.Until(ctx, func(ctx context.Context) error {
		conn.ResetConnectBackoff()
		_, err := currentRevision(ctx, conn)
		return err
	})
	if err != nil {
		return served, err
	}
	served = time.Now()

	found, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{
		Key:       []byte(prefix),
		RangeEnd:  []byte(clientv3.GetPrefixRangeEnd(prefix)),
		CountOnly: true,
	})
	if err == nil && found.Count != int64(keys) {
		err = fmt.Errorf("it has %d keys with the prefix %s, want %d", found.Count, prefix, keys)
	}
	return served, err
}
