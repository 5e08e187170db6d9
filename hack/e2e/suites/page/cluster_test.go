package page

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/node/nodetest/errtest"
)

// Environment variables that hack/scripts/page.sh sets.
const (
	envBinary      = "RAFTSMAN_PAGE"             // the raftsman executable
	envAxe         = "RAFTSMAN_PAGE_AXE"         // the script of axe-core
	envScreenshots = "RAFTSMAN_PAGE_SCREENSHOTS" // the directory for the pictures
)

// waitLimit bounds every wait.
const waitLimit = 90 * time.Second

// cluster is a running `raftsman local`.
type cluster struct {
	t       *testing.T
	process *members.Process
	layout  []launch.Member // has room for added members
	tempDir string          // of the process
	urlFile string          // written by the browser script
	pageURL string
}

// startCluster runs `raftsman local` as a new user would, except for its ports, and returns when it has opened the
// page. Its browser is a script that notes the URL. Member flags must follow the argument "--".
func startCluster(t *testing.T, flags ...string) *cluster {
	t.Helper()
	binary := os.Getenv(envBinary)
	if binary == "" {
		t.Skip("needs Chromium: run make test-page")
	}

	dir := t.TempDir()
	opener := filepath.Join(dir, "browser")
	must(t, os.WriteFile(opener, []byte("#!/bin/sh\necho \"$1\" > \"$0.url\"\n"), 0o700))

	base := reservePorts(t)
	c := &cluster{
		t:       t,
		layout:  launch.Layout(dir, base, 2*members.Size),
		tempDir: t.TempDir(),
		urlFile: opener + ".url",
	}

	args := []string{"env", "BROWSER=" + opener, "TMPDIR=" + c.tempDir}
	args = append(args, binary, "local", fmt.Sprint("--base-port=", base))
	c.process = members.NewProcess(t, filepath.Join(dir, "local.log"), append(args, flags...)...)
	t.Cleanup(c.process.Stop) // after SIGKILL it would not wait for its members

	c.start()
	return c
}

// start starts the command, and waits until it has opened the page.
func (c *cluster) start() {
	c.t.Helper()
	must(c.t, os.RemoveAll(c.urlFile))
	c.process.Start()

	eventually(c.t, "the browser is opened", func(context.Context) error {
		text, err := os.ReadFile(c.urlFile)
		url, isComplete := strings.CutSuffix(string(text), "\n")
		if !isComplete {
			return errors.Join(errors.New("no URL"), err)
		}

		c.pageURL = url
		return nil
	})
}

// reservePorts reserves two adjacent ranges, so that members can be added, and returns the first port.
func reservePorts(t *testing.T) (base int) {
	t.Helper()
	eventually(t, "free ports", func(context.Context) error {
		base = members.ReserveFor(t).Base()
		next, err := members.Reserve(base + members.Size*launch.PortsPerMember)
		if err == nil {
			t.Cleanup(func() { must(t, next.Release()) })
		}
		return err
	})
	return base
}

// client returns a client of the first three members.
func (c *cluster) client() *clientv3.Client {
	var endpoints []string
	for _, m := range c.layout[:members.Size] {
		endpoints = append(endpoints, m.Client)
	}

	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
	must(c.t, err)
	c.t.Cleanup(func() { must(c.t, client.Close()) })
	return client
}

// moveLeader transfers the leadership between two of the first three members.
func (c *cluster) moveLeader(from, to string) {
	c.t.Helper()
	target, err := c.status(to)
	must(c.t, err)
	id, err := strconv.ParseUint(target.MemberID, 16, 64)
	must(c.t, err)

	client := c.client()
	client.SetEndpoints(c.member(from).Client)
	eventually(c.t, "the transfer to "+to, func(ctx context.Context) error {
		_, err := client.MoveLeader(ctx, id)
		return err
	})
}

// member returns the addresses of the named member.
func (c *cluster) member(name string) launch.Member {
	c.t.Helper()
	i := slices.IndexFunc(c.layout, func(m launch.Member) bool { return m.Name == name })
	if i < 0 {
		c.t.Fatalf("%q is not the name of a member", name)
	}
	return c.layout[i]
}

// status asks a member itself, without the page.
func (c *cluster) status(name string) (admin.Status, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
	defer cancel()

	return admin.Client{}.Status(ctx, "http://"+c.member(name).Metrics, admin.StatusOptions{})
}

// secretKey is the key of the load. The page must not show it.
const secretKey = "secret-key"

// startLoad has several clients write to the first three members until the test ends. They ignore failures.
func (c *cluster) startLoad() {
	client := c.client()
	var writers sync.WaitGroup
	for range 8 {
		writers.Go(func() { keepWriting(c.t.Context(), client) })
	}
	c.t.Cleanup(writers.Wait)
}

// keepWriting writes at most 100 times per second, which leaves CPU time to the browser.
func keepWriting(ctx context.Context, client *clientv3.Client) {
	for range time.Tick(10 * time.Millisecond) {
		request, cancel := context.WithTimeout(ctx, 2*time.Second)
		_, _ = client.Put(request, secretKey, "secret-value")
		cancel()

		if ctx.Err() != nil {
			return
		}
	}
}

func eventually(t *testing.T, what string, condition func(context.Context) error) {
	t.Helper()
	members.Wait{Limit: waitLimit}.Require(t, what, condition)
}

var must = errtest.Must
