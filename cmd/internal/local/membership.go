package local

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"slices"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/raftsman/launch"
)

// This file changes the membership of a local cluster through the admin API, as the operator does on Kubernetes. Each
// change is a loop: read the members' status, request the next step from the leader, and repeat until done.

// retryInterval is the pause between two steps of a membership change.
const retryInterval = 50 * time.Millisecond

var errNoLeader = errors.New("the cluster has no leader with a quorum: start the members that are down first")

// observedMember is a running member together with its status.
type observedMember struct {
	launch.Member
	status admin.Status
}

// observe reads the member's status.
func (g *group) observe(ctx context.Context, m member, options admin.StatusOptions) (observedMember, error) {
	status, err := g.client.Status(ctx, g.cfg.adminURL(m.Member), options)
	if err != nil {
		return observedMember{}, fmt.Errorf("member %s: %w", m.Name, err)
	}
	return observedMember{m.Member, status}, nil
}

// observeQuorum yields the running members that are in contact with a quorum, in the order of their responses. Each
// status includes every membership change that was committed before the call.
//
// A member that counts as running may hang, for example after a SIGSTOP from a shell. The members are therefore asked
// concurrently, and a caller that stops iterating does not wait for the remaining responses.
func (g *group) observeQuorum(ctx context.Context) iter.Seq[observedMember] {
	return func(yield func(observedMember) bool) {
		running := g.running()
		responses := make(chan *observedMember, len(running))
		for _, m := range running {
			go func() { responses <- g.observeIfQuorate(ctx, m) }()
		}

		for range running {
			if m := <-responses; m != nil && !yield(*m) {
				return
			}
		}
	}
}

// observeIfQuorate returns nil if the member does not respond, or cannot complete a linearizable read.
func (g *group) observeIfQuorate(ctx context.Context, m member) *observedMember {
	before, err := g.observe(ctx, m, admin.StatusOptions{Quorum: true})
	if err != nil || !before.status.Quorate {
		return nil
	}

	// A member collects its status before the read, which may have waited for an election.
	after, err := g.observe(ctx, m, admin.StatusOptions{})
	if err != nil {
		return nil
	}
	return &after
}

// findLeader returns the leader after a quorum has confirmed it. Its role alone proves nothing, because a leader that
// has lost its quorum keeps the role for an election timeout.
func (g *group) findLeader(ctx context.Context) (observedMember, error) {
	for m := range g.observeQuorum(ctx) {
		if m.status.Role == admin.RoleLeader {
			return m, nil
		}
	}
	return observedMember{}, errNoLeader
}

// repeat calls step until it reports done, for at most growTimeout. Errors from step are retried. repeat fails
// immediately if it receives an exited process on ended, which may be nil, unless that member was removed.
func (g *group) repeat(
	ctx context.Context,
	ended <-chan *launch.Process,
	step func(context.Context) (done bool, err error),
) error {
	ctx, cancel := context.WithTimeout(ctx, growTimeout)
	defer cancel()

	for {
		done, err := step(ctx)
		if done {
			return nil
		}

		select {
		case <-time.After(retryInterval):
		case process := <-ended:
			if !g.noteRemoval(process) {
				return errors.New(g.noteExit(process, " before the group was complete"))
			}
		case <-ctx.Done():
			return fmt.Errorf("the group was not complete after %v: %w; see the logs in %s",
				growTimeout, errors.Join(err, ctx.Err()), g.cfg.DataDir)
		}
	}
}

// grow adds the missing members to the cluster. It first adds all of them as learners, and then promotes them in a
// single joint-consensus change.
func (g *group) grow(ctx context.Context, ended <-chan *launch.Process) error {
	return g.repeat(ctx, ended, func(ctx context.Context) (bool, error) { return g.advance(ctx, g.running()) })
}

// advance requests the next change from the leader that makes the given members voters. The leader rejects a promotion
// until the learners have caught up. done is true once all given members are voters and serve clients.
func (g *group) advance(ctx context.Context, wanted []member) (done bool, err error) {
	var members []observedMember
	for _, m := range wanted {
		observed, err := g.observe(ctx, m, admin.StatusOptions{})
		if err != nil {
			return false, err
		}
		members = append(members, observed)
	}

	leader, err := g.findLeader(ctx)
	if err != nil {
		return false, err
	}

	change := g.nextChange(leader.status, members)
	if len(change.AddLearners)+len(change.Promote) > 0 {
		return false, g.client.Change(ctx, g.cfg.adminURL(leader.Member), change)
	}

	isMissing := func(m observedMember) bool { return !m.status.Ready || !isVoter(leader.status.Membership, m.Name) }
	return isSettled(leader.status.Membership) && !slices.ContainsFunc(members, isMissing), nil
}

func isVoter(m *admin.Membership, name string) bool {
	return slices.ContainsFunc(m.Members, func(x admin.Member) bool {
		return x.Name == name && x.Suffrage == admin.SuffrageVoter
	})
}

func isSettled(m *admin.Membership) bool { return m.Committed && !m.Joint }

// nextChange returns a request that adds, as learners, the members that have not joined a cluster and are not in the
// leader's membership. If there are none, the request promotes the learners.
func (g *group) nextChange(leader admin.Status, members []observedMember) admin.ChangeRequest {
	suffrages := map[string]admin.Suffrage{}
	for _, x := range leader.Membership.Members {
		suffrages[x.ID] = x.Suffrage
	}

	change := admin.ChangeRequest{ClusterID: leader.ClusterID, Index: leader.Membership.Index}
	for _, m := range members {
		id := m.status.MemberID
		switch {
		case suffrages[id] == "" && m.status.State == admin.StateUnjoined:
			change.AddLearners = append(change.AddLearners, admin.Member{
				ID:          id,
				Name:        m.Name,
				PeerAddress: m.Peer,
				ClientURLs:  []string{g.cfg.clientScheme() + "://" + m.Client},
			})
		case suffrages[id] == admin.SuffrageLearner:
			change.Promote = append(change.Promote, id)
		}
	}

	if len(change.AddLearners) > 0 {
		change.Promote = nil // promote in a later step
	}
	return change
}

// add starts a new member in the first free slot, and makes it a voter.
func (g *group) add(ctx context.Context) error {
	if _, err := g.findLeader(ctx); err != nil {
		return fmt.Errorf("cannot add a member: %w", err)
	}

	slots := g.cfg.slots()
	free := slices.IndexFunc(slots, func(slot launch.Member) bool {
		_, err := g.find(slot.Name)
		return err != nil
	})
	if free < 0 {
		return fmt.Errorf("cannot add a member: a local cluster has at most %d", len(slots))
	}

	if err := portsAreFree(slots[free]); err != nil {
		return err
	}

	name := slots[free].Name
	g.record("You added "+name+".", false)
	if err := g.call(ctx, func() error { return g.start(slots[free], g.layout()) }); err != nil {
		return err
	}

	g.unpromoted.Store(true)
	err := g.repeat(ctx, nil, func(ctx context.Context) (bool, error) {
		isOther := func(m member) bool { return m.Name != name }
		return g.advance(ctx, slices.DeleteFunc(g.running(), isOther))
	})
	if err != nil {
		return err
	}

	// The loop also ends if the new member no longer runs.
	leader, err := g.findLeader(ctx)
	if err != nil {
		return err
	}
	if !isVoter(leader.status.Membership, name) {
		return fmt.Errorf("%s stopped before it became a voter: bring it back, and it will be promoted", name)
	}
	return nil
}

// remove removes the member from the membership, then kills its process, and then deletes its data.
func (g *group) remove(ctx context.Context, name string) error {
	m, err := g.find(name)
	if err == nil {
		err = g.checkRemoval(ctx, name)
	}
	if err != nil {
		return fmt.Errorf("cannot remove %s: %w", name, err)
	}

	g.record("You removed "+name+".", false)
	err = g.repeat(ctx, nil, func(ctx context.Context) (bool, error) { return g.advanceRemoval(ctx, name) })
	if err != nil {
		return err
	}

	return g.call(ctx, func() error {
		// The member may have been restarted in the meantime, or may have exited and been forgotten.
		if current, err := g.find(name); err == nil {
			if err := g.kill(current); err != nil {
				return err
			}
		}

		g.forget(name)
		return os.RemoveAll(m.Dir)
	})
}

// checkRemoval returns an error if the cluster cannot commit the member's removal, or would lose its quorum afterwards.
func (g *group) checkRemoval(ctx context.Context, name string) error {
	leader, err := g.findLeader(ctx)
	if err != nil {
		return err
	}

	remaining := map[string]bool{} // the IDs of the other voters
	for _, x := range leader.status.Membership.Members {
		if x.Name != name && x.Suffrage != admin.SuffrageLearner {
			remaining[x.ID] = true
		}
	}
	if len(remaining) == 0 {
		return errors.New("it is the only voter")
	}

	// The leader's own check is not enough, because it counts a voter that hangs as active for an election timeout.
	missing := admin.Majority(len(remaining))
	for m := range g.observeQuorum(ctx) {
		if remaining[m.status.MemberID] {
			missing--
		}
		if missing == 0 {
			return nil
		}
	}
	return errors.New("the remaining voters would have no quorum: start the members that are down first")
}

// advanceRemoval performs one step of remove. It requests the member's removal, or a leadership transfer if the member
// is the leader. done is true once a membership without the member is committed.
func (g *group) advanceRemoval(ctx context.Context, name string) (done bool, err error) {
	leader, err := g.findLeader(ctx)
	if err != nil {
		return false, err
	}

	membership := leader.status.Membership
	i := slices.IndexFunc(membership.Members, func(x admin.Member) bool { return x.Name == name })
	if i < 0 {
		return isSettled(membership) && leader.Name != name, nil
	}

	// Transfer the leadership first. If a leader is removed under write load, it may find no voter that has its whole
	// log to hand over to, and the cluster then has to wait for an election timeout.
	if leader.Name == name {
		request := admin.TransferRequest{ClusterID: leader.status.ClusterID}
		return false, g.client.Transfer(ctx, g.cfg.adminURL(leader.Member), request)
	}

	return false, g.client.Change(ctx, g.cfg.adminURL(leader.Member), admin.ChangeRequest{
		ClusterID: leader.status.ClusterID,
		Index:     membership.Index,
		Remove:    []string{membership.Members[i].ID},
	})
}
