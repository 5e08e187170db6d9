package local

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"raftsman.dev/cmd/internal/page"
)

// This file connects the group to the live page: it describes the member processes, and executes the commands that the
// page's buttons send.

// maxOperations is the maximum number of operations that are kept for the page's timeline.
const maxOperations = 200

// describeCluster implements page.Source.
func (g *group) describeCluster(context.Context) (page.Cluster, error) {
	g.viewed.Store(true)

	cluster := page.Cluster{
		Name:     "local",
		Location: "processes on this machine",
		Complete: true,
		Writing:  g.writing.Load(),
	}
	if problem := g.writeProblem.Load(); cluster.Writing && problem != nil {
		cluster.WriteProblem = *problem
	}

	for _, m := range g.members() {
		described := page.Member{
			Name:      m.Name,
			ClientURL: g.cfg.clientScheme() + "://" + m.Client,
			URL:       "http://" + m.Metrics,
			Process:   m.state,
		}

		switch {
		case m.exit != "":
			described.Problem = fmt.Sprintf("exited unexpectedly (%s): see %s", m.exit, m.Log)
		case m.state != page.ProcessStopped:
			described.Node = fmt.Sprint("PID ", m.process.Pid)
		}
		cluster.Members = append(cluster.Members, described)
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	cluster.Operations = slices.Clone(g.mu.operations)
	return cluster, nil
}

// record adds an operation to the page's timeline.
func (g *group) record(text string, warning bool) {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.mu.operations = append(g.mu.operations, page.Operation{Time: time.Now(), Text: text, Warning: warning})
	g.mu.operations = g.mu.operations[max(0, len(g.mu.operations)-maxOperations):]
}

// control implements page.Controls.
func (g *group) control(ctx context.Context, command page.Command) (result string, err error) {
	switch command.Action {
	case page.ActionWrite:
		return g.write(ctx)
	case page.ActionStartLoad, page.ActionStopLoad:
		g.writing.Store(command.Action == page.ActionStartLoad)
		return "", nil
	case page.ActionKill:
		return "", g.controlProcess(ctx, command.Member, "killed", g.kill)
	case page.ActionFreeze:
		return "", g.controlProcess(ctx, command.Member, "froze", g.freeze)
	case page.ActionStart:
		return "", g.controlProcess(ctx, command.Member, "brought back", g.revive)
	case page.ActionAdd:
		return "The new member is a voter.", g.changeMembership(func() error { return g.add(ctx) })
	case page.ActionRemove:
		return "The member is removed.", g.changeMembership(func() error { return g.remove(ctx, command.Member) })
	}
	return "", fmt.Errorf("unknown action %q", command.Action)
}

// controlProcess calls do for the named member on the main goroutine, and records the action in the timeline. verb
// describes the action in the past tense.
func (g *group) controlProcess(ctx context.Context, name, verb string, do func(member) error) error {
	return g.call(ctx, func() error {
		m, err := g.find(name)
		if err != nil {
			return err
		}
		if err := do(m); err != nil {
			return err
		}

		g.record("You "+verb+" "+name+".", false)
		return nil
	})
}

// changeMembership runs change, or fails if another change that was requested on the page is in progress.
func (g *group) changeMembership(change func() error) error {
	if !g.changeRequested.CompareAndSwap(false, true) {
		return errors.New("another member is being added or removed: wait until that is done")
	}
	defer g.changeRequested.Store(false)

	g.changing.Lock()
	defer g.changing.Unlock()
	return change()
}
