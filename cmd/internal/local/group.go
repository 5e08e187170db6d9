package local

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/raftsman/launch"
)

// Config describes a group of members on this machine.
type Config struct {
	// Binary is the raftsman executable; Args are additional flags for every member.
	Binary string
	Args   []string
	// Members is the number of members, 1 to 9. DataDir holds a directory and a log file for each.
	Members int
	DataDir string
	// BasePort is the client port of member 0. Its peer, metrics and admin ports follow, and the ports of each further
	// member are 10 higher.
	BasePort int
	// Plain makes the peer and admin ports use plain text. Otherwise they use certificates that Run creates in DataDir.
	Plain bool
	// Out receives progress messages.
	Out io.Writer
}

// Limits of a group.
const (
	maxMembers   = 9
	tailBytes    = 2048 // of a log that is printed
	growTimeout  = 60 * time.Second
	adminTimeout = 5 * time.Second
	stopTimeout  = 15 * time.Second
)

// Validate returns an error for invalid settings. It names the flag and says how to correct it.
func (c *Config) Validate() error {
	switch {
	case c.DataDir == "":
		return fmt.Errorf("--data-dir is missing: name a directory for the members' data")
	case c.Members < 1 || c.Members > maxMembers:
		return fmt.Errorf("--members is %d: it must be 1 to %d", c.Members, maxMembers)
	case c.BasePort < 1024 || c.BasePort+launch.PortsPerMember*c.Members > 65536:
		return fmt.Errorf("--base-port is %d: it must be at least 1024, with %d free ports from there on",
			c.BasePort, launch.PortsPerMember*c.Members)
	}

	reserved := []string{"--tls-dir", "--peer-cert-file", "--peer-ca-file", "--admin-cert-file", "--admin-ca-file"}
	for _, name := range reserved {
		if c.flag(name) != "" {
			return fmt.Errorf("%s cannot be passed to the members: remove it, "+
				"because `raftsman local` manages their peer and admin certificates", name)
		}
	}
	return nil
}

// clientScheme returns the scheme of the members' client URLs: https if the flags for every member configure TLS.
func (c *Config) clientScheme() string {
	if c.flag("--client-cert-file") != "" {
		return "https"
	}
	return "http"
}

// flag returns the value of a flag in Args, or "" if it is not set.
func (c *Config) flag(name string) string {
	for i, arg := range c.Args {
		if value, ok := strings.CutPrefix(arg, name+"="); ok {
			return value
		}
		if arg == name && i+1 < len(c.Args) {
			return c.Args[i+1]
		}
	}
	return ""
}

// etcdctl returns the beginning of an etcdctl command that connects to the members. Without --client-ca-file the
// command trusts the members' certificate itself. With it, the user must name a client's files: a server certificate
// may not allow client authentication.
func (c *Config) etcdctl() string {
	var urls []string
	for _, m := range launch.Layout(c.DataDir, c.BasePort, c.Members) {
		urls = append(urls, c.clientScheme()+"://"+m.Client)
	}

	cmd := "etcdctl --endpoints=" + strings.Join(urls, ",")
	cert, ca := c.flag("--client-cert-file"), c.flag("--client-ca-file")
	switch {
	case cert == "":
		return cmd
	case ca == "":
		return cmd + " --cacert=" + cert
	}

	return cmd + " --cacert=" + ca + " --cert=CLIENT.crt --key=CLIENT.key"
}

// portsAreFree returns an error if another process listens on one of the ports: its responses would be taken for a new
// member's.
func (c *Config) portsAreFree() error {
	for _, m := range launch.Layout(c.DataDir, c.BasePort, c.Members) {
		for _, address := range []string{m.Client, m.Peer, m.Metrics, m.Admin} {
			l, err := net.Listen("tcp", address)
			if err != nil {
				return fmt.Errorf("member %s cannot use its port: stop the other process, "+
					"which may be another `raftsman local`, or choose another --base-port: %w", m.Name, err)
			}
			if err := l.Close(); err != nil {
				return fmt.Errorf("close %s: %w", address, err)
			}
		}
	}
	return nil
}

// group is the set of running members.
type group struct {
	cfg       Config
	members   []launch.Member
	processes []*launch.Process
	client    admin.Client
	ended     chan int // the numbers of the members that have ended
}

// Run starts the members, bootstraps their cluster if there is none yet, adds all members, and keeps them running until
// ctx ends. It reports a member that ends by itself; the others continue. It returns an error if the settings are
// invalid, a port is in use, the cluster is not complete within a minute, or all members have ended.
func Run(ctx context.Context, cfg Config) error {
	if err := cfg.Validate(); err != nil {
		return err
	}
	if err := cfg.portsAreFree(); err != nil {
		return err
	}
	if err := os.MkdirAll(cfg.DataDir, 0o700); err != nil {
		return fmt.Errorf("create directory %s: %w", cfg.DataDir, err)
	}

	client, err := cfg.prepareTLS()
	if err != nil {
		return err
	}

	g := &group{
		cfg:     cfg,
		members: launch.Layout(cfg.DataDir, cfg.BasePort, cfg.Members),
		ended:   make(chan int, cfg.Members),
		client:  client,
	}

	// The children end with the thread that started them, however this process ends.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer g.stop()

	if err := g.start(); err != nil {
		return err
	}

	if err := g.grow(ctx); err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}

	g.describe()
	return g.watch(ctx)
}

// start starts every member. The first member of a new group bootstraps the cluster, after the others have reported
// that they are new as well.
func (g *group) start() error {
	fresh := !slices.ContainsFunc(g.members, func(m launch.Member) bool {
		_, err := os.Stat(m.Dir)
		return err == nil
	})
	for i, m := range g.members {
		command := append([]string{g.cfg.Binary}, m.Args(g.members)...)
		if !g.cfg.Plain {
			command = append(command, TLSArgs(g.cfg.DataDir)...)
		}
		if i == 0 && fresh {
			command = append(command, "--form")
		}

		process, err := launch.Start(m.Log, append(command, g.cfg.Args...)...)
		if err != nil {
			return fmt.Errorf("member %s: %w", m.Name, err)
		}

		g.processes = append(g.processes, process)
		go func() {
			<-process.Ended()
			g.ended <- i
		}()
	}
	return nil
}

// exit describes how a member ended, with the end of its log.
func (g *group) exit(i int, what string) string {
	state, _ := g.processes[i].State()
	return fmt.Sprintf("member %s ended (%s)%s; the end of its log:\n%s",
		g.members[i].Name, state, what, g.members[i].Tail(tailBytes))
}

// grow adds the missing members to the cluster: all at once as learners, then it promotes them in one joint change.
func (g *group) grow(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, growTimeout)
	defer cancel()
	for {
		done, err := g.advance(ctx)
		if done {
			return nil
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case i := <-g.ended:
			return errors.New(g.exit(i, " before the group was complete"))
		case <-ctx.Done():
			return fmt.Errorf("the group was not complete after %v: %w; see the logs in %s",
				growTimeout, errors.Join(err, ctx.Err()), g.cfg.DataDir)
		}
	}
}

// advance reads every member's status and requests the next change from the leader, which rejects a promotion until the
// learners have caught up. done is true when all members are voters of one cluster and serve clients.
func (g *group) advance(ctx context.Context) (done bool, err error) {
	statuses := make([]admin.Status, len(g.members))
	leader := -1
	ready := true
	for i, m := range g.members {
		if statuses[i], err = g.client.Status(ctx, g.cfg.adminURL(m), admin.StatusOptions{}); err != nil {
			return false, fmt.Errorf("member %s: %w", m.Name, err)
		}
		if statuses[i].Role == admin.RoleLeader {
			leader = i
		}
		ready = ready && statuses[i].Ready
	}

	if leader < 0 || statuses[leader].Membership == nil {
		return false, errors.New("no leader yet")
	}

	change := g.nextChange(statuses[leader], statuses)
	if len(change.AddLearners)+len(change.Promote) == 0 {
		now := statuses[leader].Membership
		return now.Committed && !now.Joint && ready, nil
	}
	return false, g.client.Change(ctx, g.cfg.adminURL(g.members[leader]), change)
}

// nextChange adds the members that the leader does not know as learners. If there are none, it promotes the learners.
func (g *group) nextChange(leader admin.Status, statuses []admin.Status) admin.ChangeRequest {
	suffrages := map[string]admin.Suffrage{}
	for _, x := range leader.Membership.Members {
		suffrages[x.ID] = x.Suffrage
	}

	change := admin.ChangeRequest{ClusterID: leader.ClusterID, Index: leader.Membership.Index}
	for i, m := range g.members {
		id := statuses[i].MemberID
		switch suffrages[id] {
		case "":
			change.AddLearners = append(change.AddLearners, admin.Member{
				ID:          id,
				Name:        m.Name,
				PeerAddress: m.Peer,
				ClientURLs:  []string{g.cfg.clientScheme() + "://" + m.Client},
			})
		case admin.SuffrageLearner:
			change.Promote = append(change.Promote, id)
		}
	}

	if len(change.AddLearners) > 0 {
		change.Promote = nil // in the next step
	}
	return change
}

// describe prints the addresses and the log file of every member.
func (g *group) describe() {
	for i, m := range g.members {
		fmt.Fprintf(g.cfg.Out, "%s  pid %-8d client %s://%s  admin %s/v1/status  metrics http://%s/metrics  log %s\n",
			m.Name, g.processes[i].Pid, g.cfg.clientScheme(), m.Client, g.cfg.adminURL(m), m.Metrics, m.Log)
	}

	if !g.cfg.Plain {
		f := operatorFiles(g.cfg.DataDir)
		fmt.Fprintf(g.cfg.Out, "status: curl --cacert %s --cert %s --key %s %s/v1/status\n",
			f.CA, f.Cert, f.Key, g.cfg.adminURL(g.members[0]))
	}
	fmt.Fprintf(g.cfg.Out, "ready: %s put hello world\n", g.cfg.etcdctl())
}

// watch reports members that end, until ctx ends or none is left.
func (g *group) watch(ctx context.Context) error {
	for range g.members {
		select {
		case <-ctx.Done():
			return nil
		case i := <-g.ended:
			fmt.Fprint(g.cfg.Out, g.exit(i, "; the others continue"))
		}
	}
	return errors.New("every member has ended")
}

// stop interrupts the members that still run, and kills them after stopTimeout.
func (g *group) stop() {
	running := slices.DeleteFunc(g.processes, func(p *launch.Process) bool {
		_, done := p.State()
		return done
	})
	if len(running) == 0 {
		return
	}
	fmt.Fprintf(g.cfg.Out, "stopping %d members\n", len(running))
	if err := launch.Stop(stopTimeout, running...); err != nil {
		fmt.Fprintln(g.cfg.Out, err)
	}
}
