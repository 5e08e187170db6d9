package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/prometheus/procfs"
	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/e2e/internal/load"
	"raftsman.dev/hack/e2e/internal/members"
)

// startS3 starts versitygw with one bucket below dir, and returns the location of that bucket. The caller must stop the
// server.
func (b *backupBench) startS3(ctx context.Context, dir string) (server *launch.Process, location string, err error) {
	const key = "benchmark" // both the ID and the secret
	credentials := filepath.Join(b.root, "credentials")
	err = errors.Join(os.MkdirAll(filepath.Join(dir, "backups"), 0o700), os.Mkdir(credentials, 0o700),
		os.WriteFile(filepath.Join(credentials, "AWS_ACCESS_KEY_ID"), []byte(key), 0o600),
		os.WriteFile(filepath.Join(credentials, "AWS_SECRET_ACCESS_KEY"), []byte(key), 0o600))
	if err != nil {
		return nil, "", err
	}

	server, err = startReady(ctx, filepath.Join(b.root, "s3.log"), "http://"+b.s3+"/health",
		b.versitygw, "--port="+b.s3, "--access="+key, "--secret="+key, "--health=/health", "--quiet", "posix", dir)

	return server, "s3://backups?" + url.Values{
		"endpoint":    {"http://" + b.s3},
		"pathStyle":   {"true"},
		"credentials": {credentials},
	}.Encode(), err
}

// withMember starts the member, and calls use when it is ready. Then it stops the member and deletes its data.
func (b *backupBench) withMember(
	ctx context.Context,
	node []string,
	use func(c *clientv3.Client, pid int) error,
) error {
	m := b.member
	p, err := startReady(ctx, m.Log, "http://"+m.Client+"/readyz", node...)
	if err != nil {
		return err
	}

	c, err := load.Dial([]string{m.Client})
	if err == nil {
		err = use(c, p.Pid)
		_ = c.Close() // the member stops right after this
	}
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("%w\nthe log of the member ends with:\n%s", err, m.Tail(1000))
	}

	return errors.Join(err, launch.Stop(10*time.Second, p), os.RemoveAll(m.Dir))
}

// startReady starts a server, and waits until a request for the URL ready succeeds.
func startReady(ctx context.Context, log, ready string, command ...string) (*launch.Process, error) {
	p, err := launch.Start(log, command...)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()

	err = members.Poll(ctx, 2*time.Second, func(ctx context.Context) error {
		if state, ended := p.State(); ended {
			cancel()
			return errors.New(state)
		}
		_, err := members.Get(ctx, ready)
		return err
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s is not ready: %w\n%s",
			command[0], err, launch.Member{Log: log}.Tail(1000)), launch.Stop(time.Second, p))
	}

	return p, nil
}

// anonymousMemory returns the anonymous memory of a process in bytes; 0 if there is no such process.
func anonymousMemory(pid int) uint64 {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return 0
	}
	status, _ := p.NewStatus() // zero if the process has exited meanwhile
	return status.RssAnon
}

// cpuTime returns the user and system time of a process.
func cpuTime(pid int) (time.Duration, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return 0, err
	}
	stat, err := p.Stat()
	return time.Duration(stat.CPUTime() * float64(time.Second)), err
}

// bytesBelow returns the size of a file, or of all files below a directory.
func bytesBelow(path string) (sum int64, err error) {
	err = filepath.Walk(path, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			sum += info.Size()
		}
		return err
	})
	return sum, err
}
