package local

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/page"
	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/wait"
)

// This file keeps the group in step with what happens outside the page. Users also remove members with etcdctl, and
// send them signals from a shell.

// reconcileInterval is the pause between two rounds of reconcile, and the time limit for a frozen member's response.
const reconcileInterval = 500 * time.Millisecond

// reconcile notices resumed members and finishes interrupted additions, until ctx is done. While a page is open, it
// also looks for removed members. Otherwise it sends no requests, so that benchmarks can measure an idle cluster.
func (g *group) reconcile(ctx context.Context) {
	for wait.Sleep(ctx, reconcileInterval) == nil {
		for _, m := range g.members() {
			if m.state == page.ProcessFrozen && g.responds(ctx, m) {
				_ = g.call(ctx, func() error { return g.noteResumed(m.Name) }) // the next round tries again
			}
		}

		if g.unpromoted.Load() {
			g.continueAddition(ctx)
		}
		if g.viewed.Swap(false) {
			g.dropRemoved(ctx)
		}
	}
}

func (g *group) responds(ctx context.Context, m member) bool {
	ctx, cancel := context.WithTimeout(ctx, reconcileInterval)
	defer cancel()

	_, err := g.observe(ctx, m, admin.StatusOptions{})
	return err == nil
}

// noteResumed records that a frozen member has responded. It also resumes the process, so that the record is right even
// if the response was sent just before the process stopped.
func (g *group) noteResumed(name string) error {
	m, err := g.find(name)
	if err != nil || m.state != page.ProcessFrozen {
		return err
	}

	g.record("The process of "+name+" was resumed.", false)
	return g.revive(m)
}

// continueAddition performs one step towards making all running members voters.
func (g *group) continueAddition(ctx context.Context) {
	g.changing.Lock()
	defer g.changing.Unlock()

	leader, err := g.findLeader(ctx)
	if err != nil {
		return // the next round tries again
	}

	votes := func(m member) bool { return isVoter(leader.status.Membership, m.Name) }
	if len(slices.DeleteFunc(g.members(), votes)) == 0 {
		g.unpromoted.Store(false)
		return
	}
	_, _ = g.advance(ctx, slices.DeleteFunc(g.running(), votes)) // the next round tries again
}

// dropRemoved drops the members that the cluster has removed while they were stopped or frozen. They cannot learn of
// their removal, whereas a member that responds exits by itself (see noteRemoval).
func (g *group) dropRemoved(ctx context.Context) {
	if !g.changing.TryLock() {
		return
	}
	defer g.changing.Unlock()

	// Read the identities first. In the other order, a member that joins in between would appear to be removed.
	members := g.members()
	var identities []datadir.Identity
	for _, m := range members {
		identities = append(identities, datadir.PeekIdentity(vfs.OS(), m.Dir))
	}

	leader, err := g.findLeader(ctx)
	if err != nil {
		return // the next round tries again
	}

	for i, m := range members {
		if !hasLeft(identities[i], leader.status) || g.responds(ctx, m) || isRemoved(m.Member) {
			continue
		}
		if err := g.call(ctx, func() error { return g.drop(m.Name) }); err != nil && ctx.Err() == nil {
			g.record(fmt.Sprintf("Cannot clean up after the removal of %s: %v.", m.Name, err), true)
		}
	}
}

// hasLeft reports whether the member with this identity has joined the leader's cluster, and is no longer part of it.
func hasLeft(id datadir.Identity, leader admin.Status) bool {
	isSame := func(x admin.Member) bool { return x.ID == id.Member.String() }
	hasJoined := id.Cluster.String() == leader.ClusterID
	return hasJoined && leader.Membership.Committed && !slices.ContainsFunc(leader.Membership.Members, isSame)
}

// drop kills and forgets a removed member. It also moves the member's data aside, because nothing in the data records
// the removal, and the next run would start the member again.
func (g *group) drop(name string) error {
	m, err := g.find(name)
	if err != nil {
		return err
	}
	if err := g.kill(m); err != nil {
		return err
	}

	g.forgetRemoved(name)
	return g.setAside(m.Member)
}

func (g *group) forgetRemoved(name string) {
	g.forget(name)
	fmt.Fprintf(g.cfg.Out, "member %s was removed from the cluster\n", name)
}

// isRemoved reports whether the member has recorded that the cluster has removed it. It cannot start with that data.
func isRemoved(m launch.Member) bool { return datadir.RemovedFrom(vfs.OS(), m.Dir) != 0 }

// noteRemoval forgets the member of an exited process if the cluster has removed that member, and reports whether it
// has. A member exits when it learns of its removal.
func (g *group) noteRemoval(process *launch.Process) bool {
	for _, m := range g.members() {
		if m.process == process && isRemoved(m.Member) {
			g.forgetRemoved(m.Name)
			return true
		}
	}
	return false
}

// setAsideIfRemoved moves the data of a removed member to a new directory, so that a new member can take its name.
func (g *group) setAsideIfRemoved(m launch.Member) error {
	if !isRemoved(m) {
		return nil
	}
	return g.setAside(m)
}

func (g *group) setAside(m launch.Member) error {
	aside, err := os.MkdirTemp(g.cfg.DataDir, "removed-")
	if err != nil {
		return err
	}
	fmt.Fprintf(g.cfg.Out, "moving the data of the removed member %s to %s\n", m.Name, aside)
	return os.Rename(m.Dir, filepath.Join(aside, m.Name))
}
