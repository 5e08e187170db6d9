package clients

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/e2e/lib/members"
)

// TestWatchFailover runs the Python and Node watches of connect.md at a follower that stops receiving from its peers.
// With the opt-in they move to another member. Without it they stay, and receive all events after the fault.
func TestWatchFailover(t *testing.T) {
	p := need(t)
	needPython(t)
	modules, err := nodeModules(t)
	must(t, err)
	t.Parallel()

	g := newGroup(t, raftsman, p)
	g.requireCertificates()
	peers := g.proxyPeers()
	leader := g.members[0]
	follower := g.members[1]

	// Like a Service, this proxy keeps its open connections when its target changes.
	service := startProxy(t, "127.0.0.1:0", follower.Client)
	address := service.listener.Addr().String()
	moving := g.startWatchPrograms(modules, address, true)
	staying := g.startWatchPrograms(modules, address, false)

	writer := g.dial(leader)
	defer writer.Close()
	put := func(value string) int64 {
		response, err := writer.Put(t.Context(), "greeting", value)
		must(t, err)
		return response.Header.Revision
	}
	g.until("all programs watch", func(context.Context) error {
		put("ready")
		return errors.Join(moving.match(`(ready\n)+`), staying.match(`(ready\n)+`))
	})

	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	goClient := g.dial(&member{Member: launch.Member{Client: address}})
	defer goClient.Close()
	goWatch := goClient.Watch(ctx, "greeting", clientv3.WithRev(put("before")+1))
	g.awaitWatchOutput(moving, `before\n`)
	g.awaitWatchOutput(staying, `before\n`)

	peers[follower].cut.Store(true)
	service.target.Store(&leader.Client)
	put("first")
	put("second")
	g.awaitWatchOutput(moving, `before\n(reconnecting: .*\n)+first\nsecond\n`)

	// The Go client moves without an opt-in, but later: when the follower sends its clients away. The fault must last
	// until then, because that is when the follower could end the remaining watches by mistake.
	if response := <-goWatch; len(response.Events) == 0 {
		t.Fatalf("the Go client's watch did not move: %v", errors.Join(response.Err(), ctx.Err()))
	}
	g.awaitWatchOutput(staying, `before\n`)

	peers[follower].cut.Store(false)
	put("after")
	g.awaitWatchOutput(moving, `before\n(reconnecting: .*\n)+first\nsecond\nafter\n`)
	g.awaitWatchOutput(staying, `before\nfirst\nsecond\nafter\n`)
}

// outputLogs are the files that receive the output of programs.
type outputLogs []string

// startWatchPrograms starts the documented watches. Each takes its settings from the first program in its language.
func (g *group) startWatchPrograms(modules, address string, optIn bool) outputLogs {
	start := func(language, endOfSettings string, command ...string) string {
		settings, _, _ := strings.Cut(documentedProgram(g.t, language, 0), endOfSettings)

		// Node drops its connection at the first ping after GOAWAY, which would move the watch without the opt-in.
		settings = regexp.MustCompile(`grpcOptions: .*`).ReplaceAllString(settings, "")

		watch := documentedProgram(g.t, language, 1)
		if !optIn {
			watch = regexp.MustCompile(`(?i)hasleader`).ReplaceAllString(watch, "unrelated")
		}

		file := g.writeProgram(language, settings+watch, address)
		log := file + ".log"
		members.NewProcess(g.t, log, append(command, file)...).Start()
		return log
	}

	return outputLogs{
		start("python", "client.put", python, "-u"),
		start("js", "const client", "env", "NODE_PATH="+filepath.Join(modules, "node_modules"), "node"),
	}
}

// match returns an error unless the whole output of each program matches a regular expression.
func (logs outputLogs) match(pattern string) error {
	whole := regexp.MustCompile("^" + pattern + "$")

	var failures []error
	for _, log := range logs {
		out, err := os.ReadFile(log)
		if err == nil && !whole.Match(out) {
			err = fmt.Errorf("%s has %q", filepath.Base(log), out)
		}
		failures = append(failures, err)
	}
	return errors.Join(failures...)
}

// awaitWatchOutput waits until the output that follows the "ready" events matches a regular expression.
func (g *group) awaitWatchOutput(logs outputLogs, pattern string) {
	g.t.Helper()
	g.until("the programs print "+pattern, func(context.Context) error {
		return logs.match(`(ready\n)+` + pattern)
	})
}
