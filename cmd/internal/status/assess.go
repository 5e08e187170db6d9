package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/output"
)

// The topics of the checks that Assess adds.
const (
	TopicQuorum       = "quorum"
	TopicMembers      = "members"
	TopicDisks        = "disks"
	TopicAlarms       = "alarms"
	TopicVersions     = "versions"
	TopicArchive      = "archive"
	TopicCertificates = "certificates"
)

// The runbooks of the checks that Assess adds. api/v1beta1 has the same names, but importing it would link Kubernetes'
// types into raftsman. A test compares them.
const (
	runbookQuorumLost         = "QuorumLost"
	runbookMemberUnhealthy    = "MemberUnhealthy"
	runbookLowDiskSpace       = "LowDiskSpace"
	runbookAlarmActive        = "AlarmActive"
	runbookArchiveFailing     = "ArchiveFailing"
	runbookCertificateProblem = "CertificateProblem"
	runbookOperatorNotRunning = "OperatorNotRunning"
)

// Assess replaces what the caller knows about the members by what they report, and sets the verdict and the checks.
func (c *Cluster) Assess() {
	leader := c.leader()
	membership := c.membership(leader)
	for i := range c.Members {
		c.Members[i].update(leader, membership)
	}

	c.Verdict = c.verdict(leader)
	c.checkQuorum()
	if c.Verdict.State == Hibernated {
		return
	}

	c.checkMembers(leader)
	c.checkDisks()
	c.checkAlarms()
	c.checkVersions(leader)
	c.checkArchive(leader)
}

// joined returns the reports of the members that belong to this cluster.
func (c *Cluster) joined() (reports []*admin.Status) {
	for _, m := range c.Members {
		r := m.Report
		if r != nil && r.State == admin.StateJoined && r.ClusterID == cmp.Or(c.ClusterID, r.ClusterID) {
			reports = append(reports, r)
		}
	}
	return reports
}

// leader returns the report of the leader that has a quorum; nil if it has not answered.
func (c *Cluster) leader() (leader *admin.Status) {
	for _, r := range c.joined() {
		leads := r.Role == admin.RoleLeader && reachesQuorum(r) && r.Membership != nil
		if leads && (leader == nil || r.Term > leader.Term) {
			leader = r
		}
	}
	return leader
}

// membership returns the leader's membership, or else the newest one; nil if no member reports one.
func (c *Cluster) membership(leader *admin.Status) (newest *admin.Membership) {
	if leader != nil {
		return leader.Membership
	}
	for _, r := range c.joined() {
		if r.Membership != nil && (newest == nil || r.Membership.Index > newest.Index) {
			newest = r.Membership
		}
	}
	return newest
}

func (m *Member) update(leader *admin.Status, membership *admin.Membership) {
	if r := m.Report; r != nil {
		m.ID = r.MemberID
		m.Role = string(r.State)
		m.Ready = r.Ready && reachesQuorum(r) // its probe fails only some seconds after it has lost the leader
		m.Version = r.Version
		m.Disk = diskState(r.Disk)
	}

	usable := m.Report == nil || m.Report.State == admin.StateJoined
	if membership != nil && usable {
		m.updateRole(membership)
	}
	if leader == nil {
		return
	}

	if m.ID == leader.MemberID {
		m.Role = RoleLeader
	}
	if p, ok := progressOf(leader, m.ID); ok {
		if p.Match > 0 { // a new leader knows nothing of a member that has not answered it
			m.Behind = new(leader.Commit - min(p.Match, leader.Commit))
		}
		m.Ready = m.Ready && (m.Report != nil || p.Active) // Kubernetes notices a failed node much later
	}
}

// updateRole takes the role from a membership, and the ID of a member that has not answered.
func (m *Member) updateRole(membership *admin.Membership) {
	for _, e := range membership.Members {
		if e.ID != m.ID && (m.ID != "" || e.Name != m.Name) {
			continue
		}

		m.ID, m.Role = e.ID, RoleVoter
		if e.Suffrage == admin.SuffrageLearner {
			m.Role = RoleLearner
		}
	}
}

func progressOf(leader *admin.Status, id string) (admin.Progress, bool) {
	i := slices.IndexFunc(leader.Progress, func(p admin.Progress) bool { return p.ID == id })
	if i < 0 {
		return admin.Progress{}, false
	}
	return leader.Progress[i], true
}

// repliesToLeader reports whether the leader has had a reply from a member within the last election timeout.
func repliesToLeader(leader *admin.Status, id string) bool {
	p, _ := progressOf(leader, id)
	return id == leader.MemberID || p.Active
}

// keepsUp reports whether a member would count for a quorum now.
func keepsUp(leader *admin.Status, id string) bool {
	p, _ := progressOf(leader, id)
	return id == leader.MemberID || (p.Active && (p.Caught || p.Mode == "stream"))
}

// diskState returns the words of status.members[].disk of a RaftCluster.
func diskState(d *admin.Disk) string {
	switch {
	case d == nil:
		return ""
	case d.Out || d.UnfitSnapshotBytes > 0:
		return "full"
	case d.Low:
		return "low"
	case d.FreeBytes < 2*d.LowBytes:
		return "filling"
	}
	return "ok"
}

func (c *Cluster) verdict(leader *admin.Status) Verdict {
	joined := c.joined()
	if c.Recorded != nil && (len(joined) == 0 || c.Recorded.State == Hibernated) {
		return c.verdictWithoutMembers()
	}

	v := Verdict{State: Unavailable, Source: SourceMembers}
	switch {
	case len(joined) == 0:
		v.Why = "no member that answers belongs to a cluster"
	case !slices.ContainsFunc(joined, reachesQuorum):
		v.Why = "no member that answers has a quorum"
	case !slices.ContainsFunc(joined, func(r *admin.Status) bool { return r.Open }):
		v.Why = "the cluster is not open to clients yet"
	case leader == nil:
		v.State = Available
	case c.spare(leader, canAcknowledge) < 0 && slices.ContainsFunc(joined, (*admin.Status).DiskFails):
		v.Why = "too few voters can write to their disks"
	default:
		v.State = Available
		v.Survives = new(max(c.spare(leader, canLead), 0))
		if leader.NoSpace {
			v.Why = "only for reads and deletes, because disk space is low"
		}
		if leader.NoSpace && (!hasSpace(leader) || c.spare(leader, hasSpace) < 0) {
			v.Why = "only for reads and for deletes by root, because disks are full"
		}
		if len(leader.Alarms) > 0 {
			v.Why = "an alarm blocks writes"
		}
	}
	return v
}

// reachesQuorum reports whether a member completes linearizable reads. On a slow member they outlast a status request.
func reachesQuorum(r *admin.Status) bool {
	return r.Quorate || (r.Slow() && r.Leader != "")
}

// canAcknowledge reports whether a member can write its log. It answers heartbeats even if it cannot.
func canAcknowledge(r *admin.Status) bool { return !r.DiskFails() }

// hasSpace reports whether a member's disk is not full.
func hasSpace(r *admin.Status) bool { return r.Disk == nil || !r.Disk.Out }

// canLead reports whether a member could take the place of a failed leader.
func canLead(r *admin.Status) bool {
	return r.Unhealthy == nil && hasSpace(r) && r.Lost == 0
}

// spare returns how many more voters are up than a majority needs, without those whose own report fails a condition. It
// is negative without a majority. A joint configuration needs a majority of each half.
func (c *Cluster) spare(leader *admin.Status, condition func(*admin.Status) bool) int {
	spareIn := func(half admin.Suffrage) int {
		voters, healthy := 0, 0
		for _, e := range leader.Membership.Members {
			if e.Suffrage != admin.SuffrageVoter && e.Suffrage != half {
				continue
			}

			voters++
			fails := func(r *admin.Status) bool { return r.MemberID == e.ID && !condition(r) }
			if keepsUp(leader, e.ID) && !slices.ContainsFunc(c.joined(), fails) {
				healthy++
			}
		}
		return healthy - (voters/2 + 1)
	}

	return min(spareIn(admin.SuffrageIncoming), spareIn(admin.SuffrageOutgoing))
}

// verdictWithoutMembers corrects the recorded verdict by the readiness of the Pods, which is known without an operator.
func (c *Cluster) verdictWithoutMembers() Verdict {
	v := *c.Recorded
	if v.State != Available {
		return v
	}

	voters, ready := 0, 0
	for _, m := range c.Members {
		silentMember := m.Role == RoleUnknown && m.ID != ""
		if m.Role != RoleLeader && m.Role != RoleVoter && !silentMember {
			continue
		}

		voters++
		if m.Ready {
			ready++
		}
	}

	switch {
	case ready <= voters/2:
		why := fmt.Sprintf("%d of %d members are ready", ready, voters)
		return Verdict{State: Unavailable, Source: SourcePods, Why: why}
	case v.Survives != nil && Survives(voters, ready) < *v.Survives:
		return Verdict{State: Available, Source: SourcePods, Survives: new(Survives(voters, ready))}
	}
	return v
}

func (c *Cluster) checkQuorum() {
	v := c.Verdict
	message := fmt.Sprintf("%s (according to the %s)", v, v.Source)

	switch v.State {
	case Available:
		c.Add(TopicQuorum, Passed, "", "%s", message)
	case Unavailable:
		c.Add(TopicQuorum, Failed, c.outageRunbook(), "%s", message)
	case Hibernated:
		c.Add(TopicQuorum, Note, "", "%s", message)
	default:
		c.Add(TopicQuorum, Warning, runbookOperatorNotRunning, "%s", message)
	}
}

// outageRunbook returns the runbook for a cluster that does not serve; empty if that is expected, as during a restore.
func (c *Cluster) outageRunbook() string {
	if c.Recorded == nil || c.Recorded.State != Unavailable {
		return runbookQuorumLost
	}
	return c.Recorded.Runbook
}

func (c *Cluster) checkMembers(leader *admin.Status) {
	for _, m := range c.Members {
		if problem := c.problemOf(m, leader); problem != "" {
			c.Add(TopicMembers, Warning, cmp.Or(m.Runbook, runbookMemberUnhealthy), "%s: %s", m.Name, problem)
		}
		if r := m.Report; r != nil && r.TLS != nil && r.TLS.Problem != "" {
			c.Add(TopicCertificates, Warning, runbookCertificateProblem, "%s: %s", m.Name, r.TLS.Problem)
		}
	}

	if leader != nil && leader.Suspected > leader.Attested {
		c.Add(TopicMembers, Warning, runbookMemberUnhealthy,
			"the states of the members differ at index %d, and no majority agrees", leader.Suspected)
	}
	if len(c.Members) > 0 {
		c.Pass(TopicMembers, "%d of %[1]d are ready", len(c.Members))
	}
}

// problemOf returns the most important problem of a member; empty if it has none.
func (c *Cluster) problemOf(m Member, leader *admin.Status) string {
	r := m.Report
	switch {
	case m.Silence != "" && leader != nil && keepsUp(leader, m.ID):
		return m.Silence + "; it has recently answered the leader"
	case m.Silence != "":
		return m.Silence
	case r == nil && !m.Ready:
		return "it is not ready"
	case r == nil:
		return ""
	case r.Problem != "":
		return r.Problem
	case r.State != admin.StateJoined:
		return "it has not joined the cluster"
	case c.ClusterID != "" && r.ClusterID != c.ClusterID:
		return "it belongs to another cluster, " + r.ClusterID
	case r.Diverged != nil:
		return fmt.Sprintf("its state differs from the majority's at index %d", r.Diverged.Index)
	case r.Disk != nil && r.Disk.UnfitSnapshotBytes > 0:
		return fmt.Sprintf("its volume has no room for a snapshot of %s: enlarge it",
			output.Bytes(r.Disk.UnfitSnapshotBytes))
	case r.Damage != "":
		return r.Damage
	case r.Lost > 0:
		return fmt.Sprintf("its disk has lost %d log entries, which no other member has restored yet", r.Lost)
	case r.Unhealthy != nil && (leader != nil || r.Unhealthy.Cause != admin.CauseNoLeader):
		return fmt.Sprintf("it is unhealthy (%s): %s", r.Unhealthy.Cause, r.Unhealthy.Message)
	case leader == nil:
		return "" // the check of the quorum says it once for all members
	case m.Role == RoleLearner:
		return "it is a learner, and does not vote yet"
	case !repliesToLeader(leader, m.ID):
		return "the leader gets no replies from it"
	case !keepsUp(leader, m.ID):
		return "it has not caught up with the leader"
	case !m.Ready:
		return "it does not serve clients"
	}
	return ""
}

func (c *Cluster) checkAlarms() {
	for _, r := range c.joined() {
		if r.Quorate && len(r.Alarms) > 0 {
			c.Add(TopicAlarms, Failed, runbookAlarmActive,
				"writes are refused, because a client has activated the alarm %s: end it with etcdctl alarm disarm",
				strings.Join(r.Alarms, " and "))
			return
		}
	}
}

func (c *Cluster) checkDisks() {
	if slices.ContainsFunc(c.joined(), func(r *admin.Status) bool { return r.NoSpace && r.Quorate }) {
		c.Add(TopicDisks, Failed, runbookLowDiskSpace, "puts are refused, because too little disk space is left")
	}

	known := false
	for _, m := range c.Members {
		known = known || m.Disk != ""
		if m.Disk == "" || m.Disk == "ok" {
			continue
		}

		space := ""
		if m.Report != nil {
			space = fmt.Sprintf(": %s are free, and puts are refused below %s",
				output.Bytes(m.Report.Disk.FreeBytes), output.Bytes(m.Report.Disk.LowBytes))
		}
		c.Add(TopicDisks, Warning, runbookLowDiskSpace, "%s: its disk is %s%s", m.Name, m.Disk, space)
	}

	if known {
		c.Pass(TopicDisks, "no disk is filling up")
	}
}

func (c *Cluster) checkVersions(leader *admin.Status) {
	var versions []string
	for _, m := range c.Members {
		if m.Version != "" && !slices.Contains(versions, m.Version) {
			versions = append(versions, m.Version)
		}
	}

	switch {
	case len(versions) > 1:
		c.Add(TopicVersions, Note, "", "the members run different versions: %s", strings.Join(versions, ", "))
	case leader != nil && leader.Open && leader.ClusterVersion != leader.Supports.Highest:
		c.Add(TopicVersions, Note, "", "the upgrade to %s is not finalized: the cluster version is %s, "+
			"and the members can go back to that release until finalize-upgrade has run",
			leader.Version, leader.ClusterVersion)
	case len(versions) == 1:
		c.Pass(TopicVersions, "the members run %s", versions[0])
	}
}

func (c *Cluster) checkArchive(leader *admin.Status) {
	if leader == nil || leader.Archive == nil {
		return
	}

	a := leader.Archive
	if !a.Until.IsZero() {
		c.Archive = DescribeArchive(a.Revision, time.Duration(a.RPOSeconds*float64(time.Second)))
	}

	switch {
	case a.Problem != "":
		c.Add(TopicArchive, Warning, runbookArchiveFailing, "%s cannot archive changes: %s", leader.Name, a.Problem)
	case a.NeedsBackup:
		c.Add(TopicArchive, Warning, runbookArchiveFailing, "the archive cannot be restored until it has a backup")
	}
}

// DescribeArchive returns the line about an archive whose newest change has an age.
func DescribeArchive(revision int64, age time.Duration) string {
	return fmt.Sprintf("has the changes until %s ago, revision %d", output.Duration(age), revision)
}
