//go:build integration

package integration

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"raftsman.dev/api/admin"
)

// This file simulates members behind the real admin API. There is no Raft protocol: all members of a cluster share one
// group value, which the simulation advances randomly (see simulation_test.go).

// disk is the simulated data of a member on a PersistentVolumeClaim.
type disk struct {
	member, cluster string
	// removed is true if the running member knows that it was removed from its group.
	removed, corrupt bool
	// refusal is the error with which a member exits instead of opening the disk, if any.
	refusal string
	// copiedUpTo is the last log index if the disk is a copy of another member's disk, and otherwise 0.
	copiedUpTo uint64
	// space is the free space to report, or nil for more than enough.
	space *admin.Disk
}

// group is a Raft group with a single consistent state that its members share.
type group struct {
	id string
	// index identifies the current membership, and increases with each change. committed is false until a change has
	// been committed, and joint is true during a joint configuration.
	index     uint64
	committed bool
	joint     bool
	members   []admin.Member
	// leader is the leader's member ID, or "" if there is none.
	leader string
	term   uint64
	commit uint64
	// open is true once the operator has opened the cluster to clients.
	open bool
	// version is the cluster version.
	version string
	// access holds the users. While rejectsAccess is true, they cannot be changed.
	access        admin.Access
	rejectsAccess bool
	// caughtUp holds the members that have caught up. While slow is true, no further member catches up.
	caughtUp map[string]bool
	slow     bool
	// changes lists the membership changes, in which +NAME adds a learner, ^NAME promotes a member and -NAME removes a
	// member. transfers counts the requested leadership transfers.
	changes   []string
	transfers int
	alarms    []string
	// archive is the archive state that the leader reports, if archiving is enabled.
	archive *admin.Archive
	// standby is set while the group is a standby. The test sets its progress, and ends it.
	standby   *admin.Standby
	migration admin.Migration
	promotion string
	// recovered is true once a recovery has made a new cluster from one of its disks.
	recovered bool
}

func (g *group) find(id string) *admin.Member {
	i := slices.IndexFunc(g.members, func(m admin.Member) bool { return m.ID == id })
	if i < 0 {
		return nil
	}
	return &g.members[i]
}

// isVoter reports whether m votes in the new configuration. isOldVoter is the same for the old one. The two differ only
// during a joint configuration.
func isVoter(m admin.Member) bool {
	return m.Suffrage == admin.SuffrageVoter || m.Suffrage == admin.SuffrageIncoming
}

func isOldVoter(m admin.Member) bool {
	return m.Suffrage == admin.SuffrageVoter || m.Suffrage == admin.SuffrageOutgoing
}

// hasQuorum reports whether both configurations have a majority of running members.
func (g *group) hasQuorum(up map[string]bool) bool {
	for _, votes := range []func(admin.Member) bool{isVoter, isOldVoter} {
		all, n := 0, 0
		for _, m := range g.members {
			if votes(m) {
				all++
				if up[m.ID] {
					n++
				}
			}
		}
		if n < all/2+1 {
			return false
		}
	}
	return true
}

// voters returns the names of the voters of the new configuration.
func (g *group) voters() []string {
	var names []string
	for _, m := range g.members {
		if isVoter(m) {
			names = append(names, m.Name)
		}
	}
	slices.Sort(names)
	return names
}

// iterate advances the group by one step: an election, a commit, the end of a joint configuration, or the progress of a
// learner. These happen randomly, so that the operator encounters all intermediate states. up holds the IDs of the
// running members.
func (g *group) iterate(up map[string]bool, rng *rand.Rand) {
	if !g.hasQuorum(up) {
		g.leader = ""
		return
	}

	g.commit++

	// Elect a random running voter if the leader is missing, down or no longer a voter.
	if leader := g.find(g.leader); leader == nil || !up[g.leader] || !isVoter(*leader) {
		var candidates []string
		for _, m := range g.members {
			if isVoter(m) && up[m.ID] {
				candidates = append(candidates, m.ID)
			}
		}
		if len(candidates) == 0 {
			g.leader = ""
			return
		}
		g.leader, g.term = candidates[rng.IntN(len(candidates))], g.term+1
	}

	// A membership change is first committed, and later leaves its joint configuration. Each takes a random time.
	switch {
	case !g.committed:
		g.committed = rng.IntN(2) == 0
	case g.joint && rng.IntN(2) == 0:
		g.members = slices.DeleteFunc(g.members, func(m admin.Member) bool {
			return m.Suffrage == admin.SuffrageOutgoing
		})
		for i := range g.members {
			if g.members[i].Suffrage == admin.SuffrageIncoming {
				g.members[i].Suffrage = admin.SuffrageVoter
			}
		}
		g.joint, g.index = false, g.index+1
	}

	for _, m := range g.members {
		if up[m.ID] && !g.slow && rng.IntN(3) == 0 {
			g.caughtUp[m.ID] = true
		}
	}
}

// member is a simulated member in a Pod.
type member struct {
	w               *simulation
	namespace, name string
	version         string
	disk            *disk
	// incarnation increases with each start.
	incarnation uint64
	tls         tlsVolume
	// archives is true if its Pod has the flag --archive.
	archives bool
	// source is the source of a migration.
	source *admin.Source
}

func (m *member) group() *group { return m.w.groups[m.disk.cluster] }

// Status returns the member's status.
func (m *member) Status(_ context.Context, options admin.StatusOptions) (admin.Status, error) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()

	s := admin.Status{
		MemberID:    m.disk.member,
		Name:        m.name,
		Version:     m.version,
		Supports:    admin.VersionRange{Highest: m.minorVersion()},
		Incarnation: m.incarnation,
		State:       admin.StateUnjoined,
		Disk:        m.disk.space,
		TLS:         m.tlsReport(),
	}

	g := m.group()
	switch {
	case m.disk.corrupt:
		s.State, s.Problem = admin.StateCorrupt, "wal/0000: checksum at offset 512 does not match"
		return s, nil
	case m.disk.copiedUpTo > 0:
		s.State = admin.StateCopied
		s.LastTerm = 1
		s.Last = m.disk.copiedUpTo
		return s, nil
	case m.disk.removed:
		s.State = admin.StateRemoved
		s.ClusterID = m.disk.cluster
		s.Problem = "its group has removed it: it draws a new ID at the next start"
		return s, nil
	case m.disk.cluster == "":
		return s, nil
	}

	s.State = admin.StateJoined
	s.ClusterID = m.disk.cluster
	s.Role = admin.RoleFollower
	if g == nil {
		return s, nil // the volume belongs to a cluster that is not simulated
	}

	s.First = 1
	s.Last = g.commit + 1
	s.NoSpace = s.Disk != nil && s.Disk.Low
	s.LastTerm = g.term
	s.Term = g.term
	s.Commit = g.commit
	s.Open = g.open
	s.ClusterVersion = g.version
	s.Alarms = g.alarms
	s.Promotion = g.promotion
	if g.standby != nil {
		s.Standby = new(*g.standby)
	}
	if g.standby != nil && g.standby.IsMigration {
		s.Migration = new(g.migration)
		s.Migration.SourceDigest = m.source.Digest()
	}
	s.Ready = m.servesClients()
	s.Leader = g.leader
	s.Access = &admin.AccessStatus{Enabled: g.access.Enabled, UsersDigest: admin.UsersDigest(g.access.Users)}
	s.Quorate = options.Quorum && g.leader != ""

	s.Membership = &admin.Membership{
		Index:     g.index,
		Committed: g.committed,
		Joint:     g.joint,
		Members:   slices.Clone(g.members),
	}

	// Members may list the membership in different orders.
	m.w.rng.Shuffle(len(g.members), func(i, j int) {
		l := s.Membership.Members
		l[i], l[j] = l[j], l[i]
	})
	if g.leader == m.disk.member {
		s.Role, s.Progress = admin.RoleLeader, m.w.progress(g)
		if m.archives {
			s.Archive = g.archive
		}
	}

	return s, nil
}

// servesClients reports whether the member serves clients: it is a voter in a group that is open and has a leader.
func (m *member) servesClients() bool {
	g := m.group()
	if g == nil || !g.open || g.leader == "" || m.disk.corrupt || m.disk.removed {
		return false
	}
	entry := g.find(m.disk.member)
	return entry != nil && (isVoter(*entry) || isOldVoter(*entry))
}

// progress returns the leader's view of the other members.
func (w *simulation) progress(g *group) []admin.Progress {
	up := w.reachableMembers(g)
	var all []admin.Progress
	for _, o := range g.members {
		if o.ID == g.leader {
			continue
		}

		p := admin.Progress{
			ID:     o.ID,
			Active: up[o.ID],
			Caught: up[o.ID] && g.caughtUp[o.ID],
			Mode:   "probe",
			Match:  g.commit,
		}
		if p.Caught {
			p.Mode = "stream"
		}

		all = append(all, p)
	}

	return all
}

// Bootstrap bootstraps a cluster if this member is the requested one and has no data.
func (m *member) Bootstrap(_ context.Context, r admin.BootstrapRequest) error {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()

	m.w.bootstrapRequests = append(m.w.bootstrapRequests, r)
	switch {
	case r.MemberID != m.disk.member:
		return &admin.Error{Reason: admin.ReasonOtherMember, Message: "the first member is " + r.MemberID}
	case m.disk.cluster == r.ClusterID:
		return nil
	case m.disk.cluster != "" || m.disk.corrupt:
		return &admin.Error{Reason: admin.ReasonOtherCluster, Message: "it is in " + m.disk.cluster}
	}

	m.w.createGroup(r.ClusterID, m.name, m.disk)
	return nil
}

// createGroup creates a new group whose only voter is the member on disk d. The caller must hold w.mu.
func (w *simulation) createGroup(id, name string, d *disk) {
	d.cluster = id
	w.groups[id] = &group{
		id:        id,
		index:     1,
		committed: true,
		leader:    d.member,
		term:      1,
		caughtUp:  map[string]bool{d.member: true},
		members:   []admin.Member{{ID: d.member, Name: name, Suffrage: admin.SuffrageVoter}},
	}
}

// Migrate sets the source of a migration.
func (m *member) Migrate(_ context.Context, r admin.MigrateRequest) error {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()

	if m.disk.cluster != r.ClusterID {
		return &admin.Error{Reason: admin.ReasonOtherCluster, Message: "it is in " + m.disk.cluster}
	}
	m.source = r.Source
	return nil
}

// SetRole records the request, and makes the group a standby.
func (m *member) SetRole(_ context.Context, r admin.RoleRequest) error {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()

	g, err := m.ledGroup(r.ClusterID)
	if err != nil || (g.standby == nil && !r.Standby) {
		return err
	}
	g.standby = cmp.Or(g.standby, &admin.Standby{Phase: admin.StandbyHandingOver})
	g.standby.Promote = !r.Standby
	g.standby.AwaitsRelease = r.AwaitsRelease
	g.standby.Confirmation = r.Confirmation
	return nil
}

// ledGroup returns the group if this member is its leader.
func (m *member) ledGroup(cluster string) (*group, error) {
	g := m.group()
	switch {
	case g == nil:
		return nil, &admin.Error{Reason: admin.ReasonNotJoined, Message: "no cluster"}
	case cluster != g.id:
		return nil, &admin.Error{Reason: admin.ReasonOtherCluster, Message: "it is in " + g.id}
	case g.leader != m.disk.member || !m.w.reachableMembers(g)[g.leader]:
		// A request may still be handled after its member has been stopped.
		return nil, &admin.Error{Reason: admin.ReasonNotLeader, Leader: g.leader, Message: "not the leader"}
	}
	return g, nil
}

// Change performs a membership change. It rejects the same requests as a real leader.
func (m *member) Change(_ context.Context, r admin.ChangeRequest) error {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()

	g, err := m.ledGroup(r.ClusterID)
	if err != nil {
		return err
	}

	switch {
	case r.Index != g.index:
		return &admin.Error{
			Reason:  admin.ReasonStaleIndex,
			Message: fmt.Sprintf("planned on %d, in force is %d", r.Index, g.index),
		}
	case g.joint || !g.committed:
		return &admin.Error{Reason: admin.ReasonInFlight, Message: "a change is in flight"}
	}

	next, summary := slices.Clone(g.members), ""
	for _, a := range r.AddLearners {
		if g.find(a.ID) != nil {
			return &admin.Error{Reason: admin.ReasonExists, Message: a.ID}
		}
		a.Suffrage, summary = admin.SuffrageLearner, summary+" +"+a.Name
		next = append(next, a)
	}

	// Promoting or removing a voter needs a joint configuration. A learner is removed at once, by clearing its
	// suffrage.
	joint := false
	for i := range next {
		switch {
		case slices.Contains(r.Promote, next[i].ID):
			if next[i].Suffrage != admin.SuffrageLearner || !g.caughtUp[next[i].ID] {
				return &admin.Error{Reason: admin.ReasonLagging, Message: next[i].ID}
			}
			next[i].Suffrage = admin.SuffrageIncoming
			joint = true
			summary += " ^" + next[i].Name
		case slices.Contains(r.Remove, next[i].ID):
			summary += " -" + next[i].Name
			if next[i].Suffrage == admin.SuffrageVoter {
				next[i].Suffrage, joint = admin.SuffrageOutgoing, true
			} else {
				next[i].Suffrage = ""
			}
		}
	}

	g.members = slices.DeleteFunc(next, func(e admin.Member) bool { return e.Suffrage == "" })
	g.index = g.index + 1
	g.joint = joint
	g.committed = false
	g.changes = append(g.changes, summary)

	// The operator must never request a change that leaves the group without a quorum.
	if !g.hasQuorum(m.w.reachableMembers(g)) {
		m.w.violations = append(m.w.violations,
			fmt.Sprintf("the change%s causes the loss of the quorum of %s", summary, g.id))
	}

	return nil
}

// Transfer transfers leadership.
func (m *member) Transfer(_ context.Context, r admin.TransferRequest) error {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()

	g, err := m.ledGroup(r.ClusterID)
	if err != nil {
		return err
	}

	to := g.find(r.To)
	if to == nil || !isVoter(*to) {
		return &admin.Error{Reason: admin.ReasonUnknownMember, Message: r.To}
	}

	g.leader = r.To
	g.term = g.term + 1
	g.transfers = g.transfers + 1
	return nil
}

// Open opens the cluster to clients.
func (m *member) Open(_ context.Context, r admin.OpenRequest) error {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	g, err := m.ledGroup(r.ClusterID)
	if err != nil {
		return err
	}
	g.version = cmp.Or(g.version, m.minorVersion())
	if !g.open && (r.Standby || r.Migration) {
		g.standby = &admin.Standby{Phase: admin.StandbyWaiting, IsMigration: r.Migration}
		g.migration.Phase = admin.MigrationChecking
	}
	g.open = true
	return nil
}

// Finalize raises the cluster version.
func (m *member) Finalize(_ context.Context, r admin.FinalizeRequest) error {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()

	g, err := m.ledGroup(r.ClusterID)
	if err != nil {
		return err
	}
	g.version = r.Version
	return nil
}

// minorVersion returns 0.2 for the image tag 0.2.0.
func (m *member) minorVersion() string {
	return m.version[:max(strings.LastIndex(m.version, "."), 0)]
}
