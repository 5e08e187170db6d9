// Package adminport implements a member's admin API, through which the operator reads the member's status and changes
// the cluster.
//
// The methods that implement admin.Node return an *admin.Error if they reject a request. After any other error, the
// request's outcome is unknown.
package adminport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/migrate"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/bootstrap"
	"raftsman.dev/node/replication/clustertime"
	"raftsman.dev/node/replication/membership"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/replication/runner"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/replication/transport"
	"raftsman.dev/node/replication/upgrade"
	"raftsman.dev/node/server/health"
	"raftsman.dev/node/standby"
	"raftsman.dev/node/version"
)

// Identity is the part of the status that a member reports in every state.
type Identity struct {
	datadir.Identity
	Version  string
	Supports version.Range
	TLS      func() *admin.TLS
}

func (i Identity) status(state admin.State) admin.Status {
	return admin.Status{
		MemberID:    formatID(i.Member),
		Name:        i.Name,
		Version:     i.Version,
		Supports:    formatRange(i.Supports),
		Incarnation: uint64(i.Incarnation),
		State:       state,
		TLS:         i.TLS(),
	}
}

// Member implements admin.Node for a running member.
type Member struct {
	Identity     Identity
	Disk         *storage.Disk
	Runner       *runner.Runner
	Membership   *membership.Service
	Upgrade      *upgrade.Service
	Bootstrapper *bootstrap.Bootstrapper
	Readiness    *health.Readiness
	Transport    *transport.Transport
	Clock        *clustertime.Clock
	// Archive returns the state of the backup archive, or nil if the member is not uploading to one.
	Archive func() *admin.Archive
	// ArchiveEnd and Damage return the admin.Status fields with the same names.
	ArchiveEnd    func() *admin.ArchiveEnd
	Damage        func() string
	Standby       *standby.Service
	StandbyAccess *standby.Access
	Migration     *migrate.Service
}

// quorumTimeout is the time limit for the linearizable read in a status request, so that the rest of the status is
// returned even without a quorum. It is longer than an election, but shorter than the operator's timeout for the
// request.
const quorumTimeout = 1500 * time.Millisecond

// Status implements admin.Node.
func (m Member) Status(ctx context.Context, options admin.StatusOptions) (admin.Status, error) {
	st, err := m.status(ctx, options.Quorum)
	if err != nil || !options.Hash || isUnusable(st.State) {
		return st, err
	}

	// The hash reads the whole store, so quorumTimeout must not apply to it.
	hash, index, err := m.Disk.Store.Hash(ctx)
	if err != nil {
		return admin.Status{}, err
	}
	st.StateHash = fmt.Sprintf("%016x", hash)
	st.HashIndex = index
	return st, nil
}

// isUnusable reports whether a member in this state must not use its data.
func isUnusable(s admin.State) bool { return s == admin.StateCorrupt || s == admin.StateCopied }

// status returns the status without the hash.
func (m Member) status(ctx context.Context, checkQuorum bool) (admin.Status, error) {
	if checkQuorum {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, quorumTimeout)
		defer cancel()
	}

	st := m.Identity.status(m.state())
	st.ClusterID = formatID(m.Membership.Local.Cluster())
	if st.State == admin.StateRemoved {
		st.Problem = "the cluster has removed this member: restart the process, and it gets a new member ID"
	}
	if isolation := m.Membership.PendingReports.Isolation.Load(); isolation != nil {
		st.Problem = isolation.Problem
	}
	if isUnusable(st.State) {
		return st, nil
	}

	raftStatus, err := m.Runner.CoreStatus(ctx)
	if err != nil {
		return admin.Status{}, err
	}

	fillRaftStatus(&st, raftStatus)
	m.fillConnections(&st)
	m.fillLocalStatus(&st)
	m.fillVersions(&st, raftStatus.Membership)
	for _, a := range m.Disk.Store.Alarms() {
		if !slices.Contains(st.Alarms, a.Type.String()) {
			st.Alarms = append(st.Alarms, a.Type.String())
		}
	}

	if checkQuorum && st.State == admin.StateJoined {
		st.Quorate = m.Runner.Barrier(ctx) == nil
	}
	return st, nil
}

// fillConnections adds the peers to which this member is not connected, and on a leader also the reasons. The leader
// must report them, because a new member that the leader cannot reach has not joined yet, and so reports no cause
// itself.
func (m Member) fillConnections(st *admin.Status) {
	for _, peer := range m.Transport.Peers() {
		id := formatID(peer.ID)
		if !peer.Connected {
			st.Disconnected = append(st.Disconnected, id)
		}
		if i := slices.IndexFunc(st.Progress, func(p admin.Progress) bool { return p.ID == id }); i >= 0 {
			st.Progress[i].Obstacle = peer.Obstacle.String()
		}
	}
}

// fillLocalStatus adds the state of the store, the disk and the other components outside the Raft core.
func (m Member) fillLocalStatus(st *admin.Status) {
	store := m.Disk.Store
	st.Revision = int64(store.Revision())
	st.StoreBytes = store.UsedBytes()
	st.Open = store.OpenToClients()
	st.Access = accessStatus(store.Auth())
	st.Standby = m.Standby.Status()
	if st.Standby != nil && m.StandbyAccess.IsRequired {
		st.Access = m.StandbyAccess.Status()
	}
	st.Promotion = store.Standby().Note.Outcome
	st.Migration = m.Migration.Status()
	st.Archive = m.Archive()
	st.ArchiveEnd = m.ArchiveEnd()
	st.Damage = m.Damage()
	st.Conversion = m.Bootstrapper.Conversion()
	st.OtherClusters = m.Bootstrapper.Detector.OtherClusters()
	if now := m.Clock.Read(); now.IsMeasured {
		st.Clock = &admin.Clock{OffsetSeconds: now.Offset.Seconds(), Problem: now.Problem()}
	}

	stats := m.Runner.Stats()
	st.Applied = uint64(m.Runner.Status().Applied)
	st.Forwarded = stats.Forwarded
	st.Snapshots = stats.Installed
	st.SnapshotStreams = m.snapshotStreams()

	space := m.Disk.Space
	disk := space.State()
	st.Disk = &admin.Disk{
		FreeBytes: space.Free(),
		SizeBytes: space.Size(),
		LowBytes:  space.LowBound(),
		Low:       disk.Low,
		Out:       disk.Out,

		RecoveryBytes:      space.RecoveryBound(),
		UnfitSnapshotBytes: stats.UnfitSnapshotBytes,
		QuotaReached:       m.Disk.QuotaReached(),
	}

	st.Ready = m.Readiness.UnreadyReason() == ""
	if st.State == admin.StateJoined {
		st.Unhealthy = m.Readiness.Verdict().Unhealthy
	}
}

func (m Member) snapshotStreams() (all []admin.SnapshotStream) {
	for _, t := range m.Runner.Transfers().List() {
		all = append(all, admin.SnapshotStream{
			Peer:      formatID(t.Peer),
			Direction: admin.Direction(t.Direction),
			Index:     uint64(t.Index),
			Bytes:     t.Bytes,
			Chunks:    t.Chunks,
			Resumed:   t.Resumed,
			Cut:       t.IsInterrupted,
		})
	}
	return all
}

func (m Member) state() admin.State {
	isolation := m.Membership.PendingReports.Isolation.Load()
	switch {
	case m.Runner.Status().Removed:
		return admin.StateRemoved
	case isolation != nil && isolation.Report == raft.ReportRolledBack:
		return admin.StateCorrupt
	case isolation != nil && isolation.Report == raft.ReportCopy:
		return admin.StateCopied
	case m.Membership.Local.Cluster() == 0:
		return admin.StateUnjoined
	}
	return admin.StateJoined
}

// Bootstrap implements admin.Node.
func (m Member) Bootstrap(ctx context.Context, request admin.BootstrapRequest) error {
	cluster, err := m.Identity.checkFirstMember(request.ClusterID, request.MemberID)
	if err != nil {
		return err
	}
	err = m.Membership.Bootstrap(ctx, cluster)
	if errors.Is(err, datadir.ErrForeign) {
		return m.otherCluster(request.ClusterID)
	}
	return err
}

// checkFirstMember validates the IDs in a request that makes this member the first member of a new cluster. It returns
// the cluster's ID.
func (i Identity) checkFirstMember(clusterID, memberID string) (raft.ClusterID, error) {
	cluster, err := parseID[raft.ClusterID]("clusterID", clusterID)
	if err != nil {
		return 0, err
	}

	member, err := parseID[raft.MemberID]("the member's ID", memberID)
	if err != nil {
		return 0, err
	}
	if member != i.Member {
		return 0, &admin.Error{
			Reason:  admin.ReasonOtherMember,
			Message: fmt.Sprintf("the request is for member %v, but this is member %v", member, i.Member),
		}
	}

	return cluster, nil
}

func (m Member) otherCluster(requested string) error {
	return &admin.Error{
		Reason: admin.ReasonOtherCluster,
		Message: fmt.Sprintf("this member belongs to cluster %s, not to %s",
			formatID(m.Membership.Local.Cluster()), requested),
	}
}

// checkJoined returns an error unless this member has joined the cluster with the given ID.
func (m Member) checkJoined(cluster string) error {
	id, err := parseID[raft.ClusterID]("clusterID", cluster)
	if err != nil {
		return err
	}

	switch {
	case m.state() != admin.StateJoined:
		return &admin.Error{Reason: admin.ReasonNotJoined, Message: "this member is " + string(m.state())}
	case m.Membership.Local.Cluster() != id:
		return m.otherCluster(cluster)
	}
	return nil
}

// Change implements admin.Node. It returns once the membership change has started.
func (m Member) Change(ctx context.Context, request admin.ChangeRequest) error {
	if err := m.checkJoined(request.ClusterID); err != nil {
		return err
	}

	change, err := toChange(request)
	if err != nil {
		return err
	}

	_, err = m.Membership.Change(ctx, change)
	return m.toAdminError(err)
}

func toChange(request admin.ChangeRequest) (c raft.Change, err error) {
	// Without the index, a delayed request could be applied to a different membership than it was planned for.
	if request.Index == 0 {
		return c, &admin.Error{
			Reason:  admin.ReasonInvalid,
			Message: "index is missing: set it to the configuration index on which the change was planned",
		}
	}

	c.ExpectedConfig = raft.Index(request.Index)
	for _, x := range request.AddLearners {
		id, err := parseID[raft.MemberID]("a learner's id", x.ID)
		if err != nil {
			return c, err
		}
		c.AddLearners = append(c.AddLearners, raft.Member{
			ID:          id,
			Name:        x.Name,
			PeerAddress: x.PeerAddress,
			ClientURLs:  x.ClientURLs,
		})
	}

	if c.Promote, err = parseMemberIDs(request.Promote); err != nil {
		return c, err
	}
	c.Remove, err = parseMemberIDs(request.Remove)
	return c, err
}

func parseMemberIDs(texts []string) (ids []raft.MemberID, err error) {
	for _, text := range texts {
		id, err := parseID[raft.MemberID]("a member's id", text)
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// Transfer implements admin.Node. It returns once the leadership has moved.
func (m Member) Transfer(ctx context.Context, request admin.TransferRequest) error {
	if err := m.checkJoined(request.ClusterID); err != nil {
		return err
	}

	var to raft.MemberID // 0 lets the leader choose
	if request.To != "" {
		var err error
		if to, err = parseID[raft.MemberID]("to", request.To); err != nil {
			return err
		}
	}

	if !m.Runner.Status().Leads() {
		return m.notLeader()
	}
	return m.toAdminError(m.Membership.Transfer(ctx, to))
}

// Open implements admin.Node. It opens the cluster to clients with a replicated command, which takes effect on every
// member.
func (m Member) Open(ctx context.Context, request admin.OpenRequest) error {
	if err := m.checkJoined(request.ClusterID); err != nil {
		return err
	}
	if m.Disk.Store.OpenToClients() {
		return nil
	}

	var err error
	if !request.KeepVersion {
		err = m.Upgrade.FinalizeNew(ctx)
	}
	if err == nil && (request.Standby || request.Migration) {
		err = m.Standby.BeginNew(ctx, request.Migration)
	}
	if err == nil {
		err = m.Bootstrapper.OpenWithSameVersion(ctx)
	}
	if errors.Is(err, outcome.ErrNoLeader) {
		return m.notLeader()
	}
	return err
}

func (m Member) notLeader() error {
	return &admin.Error{
		Reason:  admin.ReasonNotLeader,
		Message: "this member is not the leader",
		Leader:  formatID(m.Runner.Status().Leader),
	}
}

// toAdminError converts a rejection by the Raft core to an admin.Error. It returns other errors unchanged.
func (m Member) toAdminError(err error) error {
	rejected, ok := errors.AsType[*replica.RefusedError](err)
	if !ok {
		return err
	}
	if rejected.Reason == raft.RefusedNoLeader {
		return m.notLeader()
	}
	return &admin.Error{Reason: cmp.Or(reasons[rejected.Reason], admin.ReasonUnavailable), Message: rejected.Error()}
}

// reasons maps the Raft core's rejections to admin reasons. Rejections that are not listed become ReasonUnavailable.
var reasons = map[raft.Refusal]admin.Reason{
	raft.RefusedTransferring:  admin.ReasonInFlight,
	raft.RefusedInFlight:      admin.ReasonInFlight,
	raft.RefusedBusy:          admin.ReasonInFlight,
	raft.RefusedStaleConfig:   admin.ReasonStaleIndex,
	raft.RefusedUnknownMember: admin.ReasonUnknownMember,
	raft.RefusedExists:        admin.ReasonExists,
	raft.RefusedLagging:       admin.ReasonLagging,
	raft.RefusedInvalid:       admin.ReasonInvalid,
}

// fillRaftStatus copies the Raft core's status into st.
func fillRaftStatus(st *admin.Status, s raft.Status) {
	st.Term = uint64(s.Term)
	st.LastTerm = uint64(s.LastTerm)
	st.Leader = formatID(s.Leader)
	st.Commit = uint64(s.Commit)
	st.First = uint64(s.First)
	st.Last = uint64(s.Last)
	st.StepDowns = s.StepDowns
	st.LastStepDown = s.LastStepDownReason
	st.Lost = uint64(s.Lost)
	st.Repaired = s.Repaired
	st.Rebuilding = s.Rebuilding
	st.Role = roleOf(s)
	st.NoSpace = s.Space.Low
	st.Diverged = divergence(s.Diverged)
	st.Attested = uint64(s.Agreed)
	st.Suspected = uint64(s.DivergenceSuspected)

	if len(s.Membership.Members) > 0 {
		st.Membership = membershipOf(s)
	}

	for _, p := range s.Progress {
		st.Progress = append(st.Progress, admin.Progress{
			ID:       formatID(p.ID),
			Match:    uint64(p.Match),
			Active:   p.Active,
			Caught:   p.CaughtUp,
			Mode:     p.Mode.String(),
			Diverged: divergence(p.Diverged),
		})
	}
}

func roleOf(s raft.Status) admin.Role {
	switch s.Role {
	case raft.RoleLeader:
		return admin.RoleLeader
	case raft.RoleCandidate, raft.RolePreCandidate:
		return admin.RoleCandidate
	}
	if x, ok := s.Membership.Find(s.ID); ok && x.Suffrage == raft.SuffrageLearner {
		return admin.RoleLearner
	}
	return admin.RoleFollower
}

func membershipOf(s raft.Status) *admin.Membership {
	out := &admin.Membership{Index: uint64(s.Config), Committed: s.ConfigCommitted, Joint: s.Membership.Joint()}
	for _, x := range s.Membership.Members {
		out.Members = append(out.Members, admin.Member{
			ID:          formatID(x.ID),
			Name:        x.Name,
			PeerAddress: x.PeerAddress,
			ClientURLs:  x.ClientURLs,
			Suffrage:    admin.Suffrage(x.Suffrage.String()),
		})
	}
	return out
}

// divergence converts d to the admin API's type. It returns nil if there is no divergence.
func divergence(d raft.Divergence) *admin.Divergence {
	if d == (raft.Divergence{}) {
		return nil
	}
	return &admin.Divergence{
		Index:    uint64(d.Index),
		Sum:      fmt.Sprintf("%08x", d.Own),
		Majority: fmt.Sprintf("%08x", d.Majority),
	}
}

// formatID formats an ID, or returns "" for the zero ID.
func formatID[ID interface {
	raft.MemberID | raft.ClusterID
	String() string
}](id ID) string {
	if id == 0 {
		return ""
	}
	return id.String()
}

func parseID[ID raft.MemberID | raft.ClusterID](what, s string) (ID, error) {
	id, err := strconv.ParseUint(s, 16, 64)
	if err != nil || len(s) != 16 || id == 0 {
		return 0, &admin.Error{
			Reason:  admin.ReasonInvalid,
			Message: fmt.Sprintf("%s is %q: write it as 16 hex digits", what, s),
		}
	}
	return ID(id), nil
}
