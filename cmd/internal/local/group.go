package local

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/page"
	"raftsman.dev/cmd/raftsman/launch"
)

// Limits of a group.
const (
	maxMembers   = 9
	tailBytes    = 2048 // how much of a failed member's log is printed
	growTimeout  = 60 * time.Second
	adminTimeout = 5 * time.Second
	stopTimeout  = 15 * time.Second
)

// temporaryArgs returns the flags for the members of a cluster in a temporary directory. That cluster is certainly new,
// so its members need not wait for an existing cluster to contact them. If this process is killed, it cannot delete the
// directory, so the two log segments that each member preallocates must be small.
func temporaryArgs() []string {
	return []string{"--bootstrap-delay=0s", fmt.Sprint("--log-segment-bytes=", 2<<20)}
}

// group manages the member processes of a local cluster.
type group struct {
	cfg    Config
	client admin.Client

	// Only the main goroutine, which is the one that calls Run, starts and signals processes and changes the member
	// list. Other goroutines send it functions on calls, and report exited processes on ended.
	calls chan func()
	ended chan *launch.Process
	done  chan struct{} // closed when the main goroutine stops reading calls and ended

	// changing is held while the membership is changed after the start. changeRequested is set while a command from
	// the page holds it or waits for it. unpromoted is set while a member that was added may not be a voter.
	changing        sync.Mutex
	changeRequested atomic.Bool
	unpromoted      atomic.Bool

	// writing is set while the page's write load is enabled, and writeProblem while its writes fail. gateway selects
	// the running member that receives the writes.
	writing      atomic.Bool
	writeProblem atomic.Pointer[string]
	gateway      atomic.Uint64

	// viewed is set if the page has shown the cluster since reconcile last looked for removed members.
	viewed atomic.Bool

	mu struct {
		sync.Mutex
		members    []member // sorted by name
		operations []page.Operation
	}
}

// member is a member together with its most recent process.
type member struct {
	launch.Member
	process *launch.Process
	state   page.ProcessState
	// exit describes how the process exited. It is empty if the process is alive, or if the user killed it on the page.
	exit string
}

// Run starts the members, bootstraps the cluster if necessary, and adds any missing members to it. It then serves the
// live page until ctx is done. If a member exits unexpectedly, Run reports that and leaves the others running.
//
// Run returns an error if the settings are invalid, if a port is in use, if the cluster is not complete within a
// minute, or if all members have exited unexpectedly.
func Run(ctx context.Context, cfg Config) (err error) {
	if err := cfg.Validate(); err != nil {
		return err
	}

	if cfg.BasePort == 0 {
		base, reservation, err := reservePorts()
		if err != nil {
			return err
		}
		defer reservation.Close()
		cfg.BasePort = base
	}

	if cfg.DataDir == "" {
		if cfg.DataDir, err = os.MkdirTemp("", "raftsman-local-"); err != nil {
			return fmt.Errorf("create a temporary directory: %w: specify one with --data-dir", err)
		}
		defer func() { err = errors.Join(err, os.RemoveAll(cfg.DataDir)) }()
		fmt.Fprintln(cfg.Out, "the data is deleted when you press Ctrl-C: use --data-dir to keep it")
		cfg.Args = slices.Concat(temporaryArgs(), cfg.Args) // a later flag overrides an earlier one
	}

	g, err := newGroup(cfg)
	if err != nil {
		return err
	}
	return g.run(ctx)
}

func newGroup(cfg Config) (*group, error) {
	if err := portsAreFree(cfg.initialMembers()...); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(cfg.DataDir, 0o700); err != nil {
		return nil, fmt.Errorf("create directory %s: %w", cfg.DataDir, err)
	}

	client, err := cfg.prepareTLS()
	if err != nil {
		return nil, err
	}

	return &group{
		cfg:    cfg,
		client: client,
		calls:  make(chan func()),
		ended:  make(chan *launch.Process),
		done:   make(chan struct{}),
	}, nil
}

func (g *group) run(ctx context.Context) error {
	// The kernel kills the children when the thread that started them exits, so they cannot outlive this process even
	// if it crashes. Lock the thread so that it does not exit earlier.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer g.stopAll()
	defer close(g.done)

	fmt.Fprint(g.cfg.Out, g.cfg.explainSize())
	if err := g.startAll(); err != nil {
		return err
	}

	if err := g.grow(ctx, g.ended); err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}

	g.reportMembersWithoutData(ctx)
	return g.serve(ctx)
}

// reportMembersWithoutData prints the members of the cluster that this command cannot start, for example because their
// directories were deleted. They still count towards the quorum.
func (g *group) reportMembersWithoutData(ctx context.Context) {
	var newest admin.Membership
	isStarted := map[string]bool{}
	for _, m := range g.members() {
		status, err := g.client.Status(ctx, g.cfg.adminURL(m.Member), admin.StatusOptions{})
		if err != nil {
			fmt.Fprintf(g.cfg.Out, "cannot read the status of member %s: %v\n", m.Name, err)
			return
		}

		isStarted[status.MemberID] = true
		if status.Membership != nil && status.Membership.Index >= newest.Index {
			newest = *status.Membership
		}
	}

	for _, x := range newest.Members {
		if !isStarted[x.ID] {
			fmt.Fprintf(g.cfg.Out, "the cluster has a member %s whose data is not in %s: "+
				"if that data is lost, run `etcdctl member remove %s`\n", x.Name, g.cfg.DataDir, x.ID)
		}
	}
}

// serve serves the live page and supervises the members.
func (g *group) serve(ctx context.Context) error {
	server, err := page.Listen(page.Config{Source: g.describeCluster, Controls: g.control, Port: g.cfg.PagePort})
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	var background sync.WaitGroup
	defer background.Wait()
	defer cancel()

	background.Go(func() { g.runLoad(ctx) })
	background.Go(func() { g.reconcile(ctx) })
	background.Go(func() {
		if err := server.Serve(ctx); err != nil {
			fmt.Fprintln(g.cfg.Out, err) // the members do not depend on the page
		}
	})

	if g.cfg.OpenBrowser {
		if err := page.OpenBrowser(server.URL()); err != nil {
			fmt.Fprintf(g.cfg.Out, "%v: open the address of the page yourself\n", err)
		}
	}

	g.describe(server.URL())
	return g.watch(ctx)
}

// describe prints the addresses and the log file of every member, and the address of the page. Scripts and tests
// wait for the line "endpoints:", so its form must not change.
func (g *group) describe(pageURL string) {
	members := g.members()
	for _, m := range members {
		fmt.Fprintf(g.cfg.Out, "%s  pid %-8d client %s://%s  admin %s/v1/status  metrics http://%s/metrics  log %s\n",
			m.Name, m.process.Pid, g.cfg.clientScheme(), m.Client, g.cfg.adminURL(m.Member), m.Metrics, m.Log)
	}

	var metrics []string
	for _, m := range members {
		metrics = append(metrics, m.Metrics)
	}
	fmt.Fprintf(g.cfg.Out, "status: raftsman status --endpoints %s\n", strings.Join(metrics, ","))

	if !g.cfg.Plain {
		f := operatorFiles(g.cfg.DataDir)
		fmt.Fprintf(g.cfg.Out, "admin: curl --cacert %s --cert %s --key %s %s/v1/status\n",
			f.CA, f.Cert, f.Key, g.cfg.adminURL(members[0].Member))
	}
	fmt.Fprintf(g.cfg.Out, "page: %s\n", pageURL)
	fmt.Fprintf(g.cfg.Out, "endpoints: %s\n", g.cfg.endpoints())
	fmt.Fprintf(g.cfg.Out, "ready: raftsman put hello world %s\n", g.cfg.clientFlags())
}

// watch is the main goroutine's loop. It runs the functions sent on g.calls and reports members that exit, until ctx is
// done or all members have exited unexpectedly.
func (g *group) watch(ctx context.Context) error {
	for slices.ContainsFunc(g.members(), func(m member) bool { return m.exit == "" }) {
		select {
		case <-ctx.Done():
			return nil
		case call := <-g.calls:
			call()
		case process := <-g.ended:
			if !g.noteRemoval(process) {
				fmt.Fprint(g.cfg.Out, g.noteExit(process, ""))
			}
		}
	}
	return errors.New("all members have exited")
}

// call runs f on the main goroutine, and returns f's error.
func (g *group) call(ctx context.Context, f func() error) error {
	result := make(chan error, 1)
	select {
	case g.calls <- func() { result <- f() }:
		return <-result
	case <-ctx.Done():
		return ctx.Err()
	}
}

// members returns a copy of the list of members.
func (g *group) members() []member {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.mu.members)
}

// running returns the members whose processes are neither frozen nor stopped.
func (g *group) running() []member {
	return slices.DeleteFunc(g.members(), func(m member) bool { return m.state != page.ProcessRunning })
}

func (g *group) find(name string) (member, error) {
	for _, m := range g.members() {
		if m.Name == name {
			return m, nil
		}
	}
	return member{}, fmt.Errorf("there is no member %q", name)
}
