package clients

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const (
	// A catch-up takes about 12 s: longer than the clients' timeout and their leases.
	backlogBytes       = 12_000_000
	slowBytesPerSecond = 1_000_000
	// restartPause is how long a member stays down, and how long it runs before the next member stops. It exceeds
	// the 5 s for which the client for Node avoids a member that has failed.
	restartPause = 6 * time.Second
)

// TestRestarts takes the clients for Node and Python through a rolling restart and a catch-up. They must lose no more
// requests, events and leases on Raftsman than on etcd.
func TestRestarts(t *testing.T) {
	p := need(t, etcd)
	needPython(t)
	modules, err := nodeModules(t)
	must(t, err)
	commands := map[string][]string{
		"Node":   {"env", "NODE_PATH=" + filepath.Join(modules, "node_modules"), "node", "testdata/node/load.js"},
		"Python": {python, "testdata/python/load.py"},
	}

	for name, prepare := range map[string]func(*group) func(){"rolling": rollingRestart, "catch-up": catchUp} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			onEtcd := lossesDuring(newGroup(t, etcd, p), prepare, commands)
			onRaftsman := lossesDuring(newGroup(t, raftsman, p), prepare, commands)

			for client, got := range onRaftsman {
				say("clients: %s, %s:\n  etcd:     %v\n  Raftsman: %v", client, name, onEtcd[client], got)
				if got.exceed(onEtcd[client]) {
					t.Errorf("%s loses more than on etcd", client)
				}
			}
		})
	}
}

// losses is the report of a load. A load is a program that sends ten requests a second to ENDPOINTS, watches its keys
// below PREFIX, and renews leases of 10 s. It prints "ready", runs until its input ends, and prints this as JSON.
type losses struct {
	Requests     int
	Failures     []string
	MissedEvents int
	LostLeases   int
}

func (l losses) String() string {
	reasons := map[string]int{}
	for _, failure := range l.Failures {
		reasons[failure]++
	}
	return fmt.Sprintf("%d events missed, %d leases lost, %d of %d requests failed %v",
		l.MissedEvents, l.LostLeases, len(l.Failures), l.Requests, reasons)
}

// exceed allows for chance: a request may be in flight at each stop, and the duration of a catch-up varies.
func (l losses) exceed(floor losses) bool {
	noise := size + len(floor.Failures)/4
	return len(l.Failures) > len(floor.Failures)+noise ||
		l.MissedEvents > floor.MissedEvents ||
		l.LostLeases > floor.LostLeases
}

// lossesDuring runs the loads during the fault that prepare returns, and then kills the members.
func lossesDuring(g *group, prepare func(*group) func(), commands map[string][]string) map[string]losses {
	defer g.kill(g.members...)
	fault := prepare(g)

	stops := map[string]func() losses{}
	for client, command := range commands {
		stops[client] = startLoad(g, client, command)
	}
	fault()

	reports := map[string]losses{}
	for client, stop := range stops {
		reports[client] = stop()
	}
	return reports
}

func startLoad(g *group, prefix string, command []string) (stop func() losses) {
	ctx, cancel := context.WithTimeout(g.t.Context(), 4*waitLimit)
	g.t.Cleanup(cancel)

	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Env = append(os.Environ(), "PREFIX="+prefix, "ENDPOINTS="+strings.Join(addresses(g.members), ","))
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	must(g.t, err)
	pipe, err := cmd.StdoutPipe()
	must(g.t, err)
	must(g.t, cmd.Start())

	out := bufio.NewReader(pipe)
	_, err = out.ReadString('\n')
	must(g.t, err)

	return func() (report losses) {
		must(g.t, in.Close())
		must(g.t, json.NewDecoder(out).Decode(&report))
		must(g.t, cmd.Wait())
		return report
	}
}

// rollingRestart restarts each member, beginning with the leader.
func rollingRestart(g *group) func() {
	return func() {
		for _, m := range g.members {
			m.Stop()
			<-time.After(restartPause)
			g.revive(m)
			<-time.After(restartPause)
		}
	}
}

// catchUp restarts a follower that must fetch a backlog over slow links.
func catchUp(g *group) func() {
	proxies := g.proxyPeers()
	follower := g.members[1]

	return func() {
		follower.Stop()
		c := g.dial(g.members[0])
		defer c.Close()

		value := make([]byte, 100_000)
		for i := range backlogBytes / len(value) {
			_, _ = rand.Read(value) // it never fails
			_, err := c.Put(g.t.Context(), fmt.Sprint("backlog/", i), string(value))
			must(g.t, err)
		}

		for _, p := range proxies {
			p.slow.Store(true)
		}
		began := time.Now()
		g.revive(follower)
		say("clients: the catch-up on %s took %v", g.system, time.Since(began).Round(100*time.Millisecond))
		<-time.After(restartPause)
	}
}
