package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/node/progress"
)

// This file turns what is known about the members into a verdict (is the cluster available?) and a list of checks.
// There are up to three sources, and the verdict comes from the first that has an answer:
//
//	Member.Report      the member's own status; nil if the member has not responded
//	Member.Probe       the readiness of its Pod; only under the operator
//	Cluster.Recorded   the verdict that the operator last stored in the RaftCluster; nil without an operator
//
// c.Add always adds a check. c.Pass and c.Undetermined add a check only if its topic has none yet. Each check function
// therefore adds the problems first, and then calls Pass or Undetermined as a fallback, of which only the first call
// has an effect.

// The topics of the checks that Assess adds.
const (
	TopicQuorum       = "quorum"
	TopicMembers      = "members"
	TopicDisks        = "disks"
	TopicAlarms       = "alarms"
	TopicClocks       = "clocks"
	TopicVersions     = "versions"
	TopicArchive      = "archive"
	TopicStandby      = "standby"
	TopicProof        = "proof"
	TopicCertificates = "certificates"
)

// TopicBackups is the topic of the backup checks. The caller adds these, because members do not report backups.
const TopicBackups = "backups"

// The runbooks that Assess refers to. These duplicate constants in api/v1beta1, because importing that package would
// link Kubernetes types into the raftsman binary. A test checks that they match.
const (
	runbookQuorumLost         = "QuorumLost"
	runbookMemberUnhealthy    = "MemberUnhealthy"
	runbookLowDiskSpace       = "LowDiskSpace"
	runbookAlarmActive        = "AlarmActive"
	runbookArchiveFailing     = "ArchiveFailing"
	runbookNotLocationOwner   = "NotLocationOwner"
	runbookArchiveUnproven    = "ArchiveUnproven"
	runbookCertificateProblem = "CertificateProblem"
	runbookNotFollowing       = "NotFollowing"
	runbookClockSkew          = "ClockSkew"
	runbookMemberUnreachable  = "MemberUnreachable"
)

// Assess updates the members from their status reports, which take precedence over what the caller filled in. It then
// computes the verdict and adds the checks.
func (c *Cluster) Assess() {
	seen := c.observation()
	leader, membership := seen.Leader(), seen.Membership()
	for i := range c.Members {
		c.Members[i].update(leader, membership)
	}

	analysis := seen.Verdict()
	c.Verdict = c.verdict(analysis, leader)
	c.checkQuorum()
	if c.Verdict.State == Hibernated {
		return
	}

	c.checkMembers(leader)
	c.checkDisks(analysis)
	c.checkAlarms(analysis)
	c.checkClocks()
	c.checkVersions(leader)
	c.checkStandby(leader)
	c.CheckArchive(leader)
}

// observation converts c to the input from which package admin determines the leader and the quorum.
func (c *Cluster) observation() admin.Observation {
	seen := admin.Observation{ClusterID: c.ClusterID, Complete: c.Complete}
	for _, m := range c.Members {
		seen.Members = append(seen.Members, admin.ObservedMember{Name: m.Name, Report: m.Report, Probe: m.Probe})
	}
	return seen
}

// joined returns the reports of the members that belong to this cluster.
func (c *Cluster) joined() (reports []*admin.Status) {
	seen := c.observation()
	for _, m := range c.Members {
		if seen.Joined(m.Report) {
			reports = append(reports, m.Report)
		}
	}
	return reports
}

// Silent returns the names of the members that have not returned a status report.
func (c *Cluster) Silent() (names []string) {
	for _, m := range c.Members {
		if m.Report == nil {
			names = append(names, m.Name)
		}
	}
	return names
}

func (c *Cluster) countReady() (n int) {
	for _, m := range c.Members {
		if m.Ready {
			n++
		}
	}
	return n
}

// isUnknown reports whether there is no evidence of whether the member currently serves clients.
func (m Member) isUnknown() bool { return m.Report == nil && m.Probe == admin.ProbeUnknown }

// isConverting reports whether the member is converting an etcd data directory.
func (m Member) isConverting() bool { return m.Report != nil && m.Report.Conversion != "" }

// update fills in m from its own report, the membership and the leader's report. Each of them may be nil.
func (m *Member) update(leader *admin.Status, membership *admin.Membership) {
	if r := m.Report; r != nil {
		m.ID = r.MemberID
		m.Role = string(r.State)
		// The readiness probe takes some seconds to fail after the leader is lost, so also require that reads work.
		m.Ready = r.Ready && r.CompletesReads()
		m.Version = r.Version
		m.Disk = diskState(r.Disk)
	}

	// A member that reports that it has not joined, or has no usable data, keeps that state as its role.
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
	if p, ok := leader.ProgressOf(m.ID); ok {
		if p.Match > 0 { // Match is 0 until the member has replied to this leader
			m.Behind = new(leader.Commit - min(p.Match, leader.Commit))
		}
		if m.Report == nil && !p.Active && m.Probe.MayServe() {
			// The member answers neither this command nor the leader, although its Pod may still count as ready.
			// Believe the leader, which notices a failed node long before Kubernetes does.
			m.Ready, m.Probe = false, admin.ProbeNotReady
		}
	}
}

// updateRole sets the role from the membership. If the member's ID is unknown, it looks the member up by name and sets
// the ID too.
func (m *Member) updateRole(membership *admin.Membership) {
	for _, e := range membership.Members {
		matchesByName := m.ID == "" && e.Name == m.Name
		if e.ID != m.ID && !matchesByName {
			continue
		}

		m.ID, m.Role = e.ID, RoleVoter
		if e.Suffrage == admin.SuffrageLearner {
			m.Role = RoleLearner
		}
	}
}

// repliesToLeader reports whether the leader has received a reply from the member within the last election timeout.
func repliesToLeader(leader *admin.Status, id string) bool {
	p, _ := leader.ProgressOf(id)
	return id == leader.MemberID || p.Active
}

// awaitsFirstReply reports whether the leader is still probing where the member's log ends, as after its election.
func awaitsFirstReply(leader *admin.Status, id string) bool {
	p, _ := leader.ProgressOf(id)
	return p.Mode == "probe" && p.Match == 0
}

// obstacleTo returns the reason why the leader cannot connect to the member, or "" if none is known. leader may be nil.
func obstacleTo(leader *admin.Status, id string) string {
	if leader == nil {
		return ""
	}
	p, _ := leader.ProgressOf(id)
	return p.Obstacle
}

// diskState classifies a disk with the values that a RaftCluster uses in status.members[].disk.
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

// verdict turns the conclusion of package admin about the quorum into the verdict that is shown to the user.
func (c *Cluster) verdict(analysis admin.Verdict, leader *admin.Status) Verdict {
	joined := c.joined()
	if c.Recorded != nil && len(joined) == 0 {
		return c.verdictWithoutMembers(analysis.Quorum)
	}

	v := Verdict{State: Unavailable, Source: SourceMembers}
	if analysis.Quorum == admin.QuorumUnknown {
		v.State = Unknown
	}

	switch {
	case analysis.Quorum != admin.QuorumPresent && slices.ContainsFunc(c.Members, Member.isConverting):
		v.Why = "the conversion of etcd's data has not finished" // the members that still run etcd may have a quorum
	case len(joined) == 0:
		v.Why = "none of the reachable members belongs to a cluster"
	case analysis.Quorum == admin.QuorumUnknown:
		v.Why = "no member has confirmed a quorum in time, but the cluster may have one"
	case analysis.Quorum == admin.QuorumLost && c.Recorded != nil && c.Recorded.State == Hibernated:
		return *c.Recorded
	case analysis.Quorum == admin.QuorumLost && c.awaitsRoutineStart():
		v.Why = "the operator is starting the members"
	case analysis.Quorum == admin.QuorumLost:
		v.Why = "none of the reachable members has a quorum"
	case analysis.Closed:
		v.Why = "the cluster is not open to clients yet"
	case analysis.DisksFail:
		v.Why = "too few voters can write to their disks"
	case leader != nil && leader.Migration != nil:
		v.Why = "the cluster is not open to clients before the migration's cut-over"
	case analysis.IsStandby:
		v.State = Standby
		v.Survives = analysis.Survives
	default:
		v.State = Available
		v.Survives = analysis.Survives
		v.Why = c.restriction(analysis, leader)
	}
	return v
}

// awaitsRoutineStart reports whether the operator has recorded that the outage is part of a routine operation.
func (c *Cluster) awaitsRoutineStart() bool {
	isRoutine := func(m Member) bool { return m.Routine != "" }
	return c.Recorded != nil && c.Recorded.State == Unavailable && slices.ContainsFunc(c.Members, isRoutine)
}

// restriction describes which requests an available cluster rejects, or returns "" if no restriction is known.
func (c *Cluster) restriction(analysis admin.Verdict, leader *admin.Status) string {
	switch {
	case len(analysis.Alarms) > 0:
		return "an alarm blocks writes"
	case !analysis.NoSpace:
		return ""
	case leader != nil && c.isOutOfSpace(leader):
		return "only for reads and for deletes by root, because disks are full"
	case leader != nil && hasReachedQuota(leader):
		return "only for reads and deletes, because the storage quota is reached"
	}
	return "only for reads and deletes, because disk space is low"
}

// isOutOfSpace reports whether the leader's disk is completely full, or the voters that keep up and have space left
// form no quorum.
func (c *Cluster) isOutOfSpace(leader *admin.Status) bool {
	isFull := func(r *admin.Status) bool { return r.Disk != nil && r.Disk.Out }
	hasSpace := func(e admin.Member) bool {
		reportsFull := func(r *admin.Status) bool { return r.MemberID == e.ID && isFull(r) }
		return leader.KeepsUp(e.ID) && !slices.ContainsFunc(c.joined(), reportsFull)
	}
	return isFull(leader) || leader.Membership.QuorumMargin(hasSpace) < 0
}

// verdictWithoutMembers returns the verdict when no member of the cluster has responded. quorum is then derived from
// the Pods alone. The operator's recorded verdict has more detail, but the Pods stay current even if the operator is
// down. c.Outdated is set if a Pod's readiness has changed since the operator recorded its verdict.
//
//	the Pods show              recorded verdict          result
//	a lost quorum              explains an outage        the recorded verdict
//	a lost quorum              anything else             Unavailable
//	no proof of an outage      current                   the recorded verdict
//	a majority that is ready   outdated                  Available
//	fewer that are ready       outdated                  Unknown
func (c *Cluster) verdictWithoutMembers(quorum admin.Quorum) Verdict {
	recorded := *c.Recorded
	ready := fmt.Sprintf("%d of %d members are ready", c.countReady(), len(c.Members))
	explainsOutage := recorded.State == Unavailable || recorded.State == Hibernated || len(c.Members) == 0

	switch {
	case quorum == admin.QuorumLost && !explainsOutage:
		return Verdict{State: Unavailable, Source: SourcePods, Why: ready}
	case quorum == admin.QuorumLost || !c.Outdated:
		return recorded
	// The operator may notice a failure before the Pod shows it. The Pods then confirm the record.
	case recorded.Survives != nil && *recorded.Survives == 0 && c.countReady() == admin.Majority(len(c.Members)):
		return recorded
	case recorded.State == Standby: // its Pods are ready too
		return Verdict{State: Unknown, Source: SourcePods, Why: ready}
	case c.countReady() >= admin.Majority(len(c.Members)):
		return Verdict{State: Available, Source: SourcePods}
	}
	// Only a minority of the Pods is ready. That proves neither service nor an outage, because a Pod's readiness lags
	// behind a quorum loss or a node failure.
	return Verdict{State: Unknown, Source: SourcePods, Why: ready}
}

func (c *Cluster) checkQuorum() {
	v := c.Verdict
	message := fmt.Sprintf("%s (according to the %s)", v, v.Source)

	switch v.State {
	case Available:
		result := Passed
		if v.Why != "" { // some requests are rejected; another check gives the remedy
			result = Note
		}
		c.Add(TopicQuorum, result, "", "%s", message)
	case Unavailable:
		c.Add(TopicQuorum, Failed, c.outageRunbook(), "%s", message)
	case Standby:
		c.Add(TopicQuorum, Passed, "", "%s", message)
	case Hibernated:
		c.Add(TopicQuorum, Note, "", "%s", message)
	default:
		c.Add(TopicQuorum, Undetermined, cmp.Or(v.Runbook, runbookMemberUnreachable), "%s", message)
	}
}

// outageRunbook returns the runbook for an unavailable cluster, or "" if the outage is expected, as during a restore.
func (c *Cluster) outageRunbook() string {
	if c.Recorded == nil || c.Recorded.State != Unavailable {
		return runbookQuorumLost
	}
	return c.Recorded.Runbook
}

func (c *Cluster) checkMembers(leader *admin.Status) {
	for _, m := range c.Members {
		problem := c.problemOf(m, leader)
		switch {
		case problem == "":
		case m.Routine != "":
			c.Add(TopicMembers, Note, "", "%s: %s", m.Name, m.Routine)
		default:
			runbook := runbookMemberUnhealthy
			if m.Report == nil && m.Probe.MayServe() {
				runbook = runbookMemberUnreachable
			}
			c.Add(TopicMembers, Warning, cmp.Or(m.Runbook, runbook), "%s: %s", m.Name, problem)
		}

		if r := m.Report; r != nil && r.OtherClusters != "" {
			c.Add(TopicMembers, Warning, "", "%s: %s", m.Name, r.OtherClusters)
		}
		if r := m.Report; r != nil && r.TLS != nil {
			c.checkTLS(m.Name, r.TLS)
		}
	}

	// The members compare checksums of their states. Suspected is the newest log index at which the checksums differed
	// without a majority. Attested is the newest index at which a majority agreed, which clears any earlier suspicion.
	if leader != nil && leader.Suspected > leader.Attested {
		c.Add(TopicMembers, Warning, runbookMemberUnhealthy,
			"the states of the members differ at index %d, and no majority agrees", leader.Suspected)
	}

	switch {
	case len(c.Members) == 0 || slices.ContainsFunc(c.Members, Member.isUnknown):
		c.Undetermined(TopicMembers, "cannot determine from the members or their Pods whether all members are ready")
	case c.countReady() < len(c.Members):
		c.Undetermined(TopicMembers, "%d of %d are ready, and no leader reports why", c.countReady(), len(c.Members))
	default:
		c.Pass(TopicMembers, "%d of %[1]d are ready", len(c.Members))
	}
}

// passIfAllAnswer marks the topic as passed if all members have responded, and as undetermined otherwise.
func (c *Cluster) passIfAllAnswer(topic, message string) {
	silent := c.Silent()
	switch {
	case len(silent) == len(c.Members):
		c.Undetermined(topic, "no member has answered")
	case len(silent) > 0:
		c.Undetermined(topic, "there is no answer from %s", strings.Join(silent, ", "))
	default:
		c.Pass(topic, "%s", message)
	}
}

// problemOf returns the member's most important problem, or "" if it has none. The cases are in order of importance.
func (c *Cluster) problemOf(m Member, leader *admin.Status) string {
	r := m.Report
	isStandalone := c.Recorded == nil
	switch {
	case isStandalone && m.Role == RoleLearner && obstacleTo(leader, m.ID) != "":
		return fmt.Sprintf("it was added, but the leader cannot connect to it (%s). Start it and check its log, "+
			"correct its peer URL with `etcdctl member update %s --peer-urls=URL`, "+
			"or run `etcdctl member remove %[2]s`", obstacleTo(leader, m.ID), m.ID)
	case m.NoAnswerReason != "" && leader != nil && leader.KeepsUp(m.ID):
		return m.NoAnswerReason + "; it has recently answered the leader"
	case m.NoAnswerReason != "":
		return m.NoAnswerReason
	case r == nil && !m.Ready && !m.isUnknown():
		return "it is not ready"
	case r == nil:
		return ""
	case r.Problem != "":
		return r.Problem
	case r.Conversion != "":
		return r.Conversion
	case r.State != admin.StateJoined && obstacleTo(leader, m.ID) != "":
		return "it has not joined the cluster: the leader cannot connect to it (" + obstacleTo(leader, m.ID) + ")"
	case r.State != admin.StateJoined:
		return "it has not joined the cluster"
	case c.ClusterID != "" && r.ClusterID != c.ClusterID:
		return "it belongs to another cluster, " + r.ClusterID
	case r.Diverged != nil:
		return fmt.Sprintf("its state differs from the majority's at index %d", r.Diverged.Index)
	case r.Disk != nil && r.Disk.UnfitSnapshotBytes > 0:
		return fmt.Sprintf("its volume has no room for a snapshot of %s: enlarge it",
			progress.FormatBytes(r.Disk.UnfitSnapshotBytes))
	case r.Damage != "":
		return r.Damage
	case r.Lost > 0:
		return fmt.Sprintf("its disk has lost %d log entries, which no other member has restored yet", r.Lost)
	case r.Unhealthy != nil:
		return fmt.Sprintf("it is unhealthy (%s): %s", r.Unhealthy.Cause, r.Unhealthy.Message)
	case leader == nil:
		return "" // the quorum check reports this once for all members
	case obstacleTo(leader, m.ID) != "":
		return "the leader cannot connect to it (" + obstacleTo(leader, m.ID) + ")"
	case m.Role == RoleLearner:
		return "it is a learner, and does not vote yet"
	case m.Ready && awaitsFirstReply(leader, m.ID):
		return "" // it completes linearizable reads, so it has caught up, although a new leader does not know that yet
	case !repliesToLeader(leader, m.ID):
		return "the leader gets no replies from it"
	case !leader.KeepsUp(m.ID):
		return "it has not caught up with the leader"
	case !m.Ready:
		return "it does not serve clients"
	}
	return ""
}

// checkTLS warns about the certificates of a member and of its clients.
func (c *Cluster) checkTLS(member string, report *admin.TLS) {
	for _, problem := range append([]string{report.Problem, report.Expiring}, report.ClientProblems...) {
		if problem != "" {
			c.Add(TopicCertificates, Warning, runbookCertificateProblem, "%s: %s", member, problem)
		}
	}
}

// checkAlarms uses only the reports of quorate members. Those have just completed a linearizable read, so their alarms
// are current.
func (c *Cluster) checkAlarms(analysis admin.Verdict) {
	switch {
	case len(analysis.Alarms) > 0:
		c.Add(TopicAlarms, Failed, runbookAlarmActive, "%s", admin.DescribeAlarms(analysis.Alarms))
	case analysis.Quorum == admin.QuorumPresent:
		c.Pass(TopicAlarms, "no alarm is active")
	default:
		c.Undetermined(TopicAlarms, "no member with a quorum has answered")
	}
}

func (c *Cluster) checkClocks() {
	for _, m := range c.Members {
		if r := m.Report; r != nil && r.Clock != nil && r.Clock.Problem != "" {
			c.Add(TopicClocks, Warning, runbookClockSkew, "%s: %s", m.Name, r.Clock.Problem)
		}
	}

	switch {
	case len(c.Members) == 1:
		c.Undetermined(TopicClocks, "a single member has no other clock to compare with")
	case slices.ContainsFunc(c.Members, func(m Member) bool { return m.Report != nil && m.Report.Clock == nil }):
		c.Undetermined(TopicClocks, "not all members have compared their clocks")
	}
	c.passIfAllAnswer(TopicClocks, "each is within a second of the majority")
}

func hasReachedQuota(r *admin.Status) bool { return r.Disk != nil && r.Disk.QuotaReached }

func (c *Cluster) checkDisks(analysis admin.Verdict) {
	if slices.ContainsFunc(c.joined(), hasReachedQuota) {
		c.Add(TopicDisks, Failed, runbookLowDiskSpace, "puts are rejected, because the storage quota is reached: "+
			"delete keys and compact, or raise --quota-backend-bytes")
	} else if analysis.NoSpace {
		c.Add(TopicDisks, Failed, runbookLowDiskSpace, "puts are rejected, because too little disk space is left")
	}

	for _, m := range c.Members {
		if m.Disk == "" || m.Disk == "ok" {
			continue
		}

		space := " (according to the operator)"
		if m.Report != nil {
			space = ": " + describeSpace(m.Report)
		}
		c.Add(TopicDisks, Warning, runbookLowDiskSpace, "%s: its disk is %s%s", m.Name, m.Disk, space)
	}

	if slices.ContainsFunc(c.Members, func(m Member) bool { return m.Report != nil && m.Report.Disk == nil }) {
		c.Undetermined(TopicDisks, "not all members report their disk space")
	}
	c.passIfAllAnswer(TopicDisks, "no disk is filling up")
}

// describeSpace describes the member's free disk space and the threshold at which its disk state changes next.
func describeSpace(r *admin.Status) string {
	d := r.Disk
	free := progress.FormatBytes(d.FreeBytes) + " are free"

	switch {
	case !d.Low:
		return free + ", and puts are rejected below " + progress.FormatBytes(d.LowBytes)
	case d.FreeBytes >= d.RecoveryBytes: // no threshold applies: the WAL failed to allocate a segment
		return free
	case r.NoSpace:
		return free + ", and puts are accepted again at " + progress.FormatBytes(d.RecoveryBytes)
	}
	// Do not mention puts, because they continue if only a minority of followers is low on space.
	return free + ", and the disk recovers at " + progress.FormatBytes(d.RecoveryBytes)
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
		c.Add(TopicVersions, Note, "", "the upgrade to %s is not finalized: the cluster version is %s, and %s",
			leader.Version, leader.ClusterVersion,
			cmp.Or(c.Rollback, "you can roll back until finalize-upgrade or an operator finalizes it"))
	case leader == nil && c.UpgradeTo != "":
		c.Add(TopicVersions, Note, "", "the upgrade to %s is not finalized, and %s (according to the operator)",
			c.UpgradeTo, c.Rollback)
	default:
		c.passIfAllAnswer(TopicVersions, "the members run "+cmp.Or(versions...))
	}
}

// CheckArchive sets c.Archive from the leader's report, and adds a check for any archiving problem. leader may be nil.
func (c *Cluster) CheckArchive(leader *admin.Status) {
	if leader == nil || leader.Archive == nil {
		return
	}

	a := leader.Archive
	if !a.Until.IsZero() {
		age := time.Duration(a.RPOSeconds * float64(time.Second))
		c.Archive = DescribeArchive(a.EarliestTime, a.Revision, age, a.ReplayBytes)
	}

	switch {
	case a.Problem != "":
		c.Add(TopicArchive, Warning, runbookArchiveFailing, "%s cannot archive changes: %s", leader.Name, a.Problem)
	case a.NeedsBackup:
		c.Add(TopicArchive, Warning, runbookArchiveFailing, "the archive cannot be restored until it has a backup")
	case a.Ownership.Problem != "":
		c.Add(TopicArchive, Warning, runbookNotLocationOwner, "%s", a.Ownership.Problem)
	case a.RestoreProblem != "":
		c.Add(TopicArchive, Warning, runbookArchiveFailing, "%s", a.RestoreProblem)
	case a.PruneProblem != "":
		c.WarnOfPruning(a.PruneProblem)
	}

	c.Proof = a.Proof.Describe()
	switch {
	case a.Proof.Problem != "":
		c.WarnOfProof(a.Proof.Problem)
	case a.Proof.Damage != "": // the user cannot clear it, because it stays until it is pruned
		c.Add(TopicProof, Note, "", "the archive is %s, but %s", c.Proof, a.Proof.Damage)
	}
	c.CheckProof(a.Proof)
}

// WarnOfProof adds a warning that a verified backup has found the archive damaged, or could not test it.
func (c *Cluster) WarnOfProof(problem string) {
	c.Add(TopicProof, Warning, runbookArchiveUnproven, "%s", problem)
}

// CheckProof reports the proven period of the archive, unless a problem was reported.
func (c *Cluster) CheckProof(proof admin.ArchiveProof) {
	if proof.Time.IsZero() {
		c.Undetermined(TopicProof, "the archive is %s, because no verified backup has replayed it", admin.Unchecked)
	}
	c.Pass(TopicProof, "the archive is %s", proof.Describe())
}

// WarnOfPruning adds a warning that the leader cannot prune the archive.
func (c *Cluster) WarnOfPruning(problem string) {
	c.Add(TopicArchive, Warning, runbookArchiveFailing, "the leader could not prune the archive: %s", problem)
}

// DescribeArchive returns the status line for an archive whose newest change has the given revision and age.
// The earliest restorable time is zero if it is unknown, and replayBytes is nil.
func DescribeArchive(earliest time.Time, revision int64, age time.Duration, replayBytes *int64) string {
	text := fmt.Sprintf("contains the changes up to %s ago, revision %d", output.Duration(age), revision)
	if replayBytes != nil {
		text += "; a restore replays up to " + progress.FormatBytes(*replayBytes)
	}
	if !earliest.IsZero() {
		text += "; restorable from " + earliest.UTC().Format(time.RFC3339)
	}
	return text
}
