// Package status collects and prints the status of a cluster, with or without Kubernetes.
//
// The caller first fills in a Cluster with what it already knows. Cluster.Ask or Discover then adds each member's
// status report. From both, Cluster.Assess derives the verdict, which says whether the cluster is available, and a list
// of checks. The status commands print only the checks that did not pass, whereas `kubectl raft check` prints all of
// them.
package status

import (
	"fmt"
	"slices"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/output"
)

// Timeout is the default time that members have to respond. A member without a quorum takes half of this time.
const Timeout = 3 * time.Second

// Cluster is the status of a cluster. It is also the output format of -o json.
type Cluster struct {
	Name      string `json:"name,omitempty"`
	Namespace string `json:"namespace,omitempty"`
	ClusterID string `json:"clusterID,omitempty"`

	// Verdict is based on the best available information. Recorded is the verdict that the operator stored in the
	// RaftCluster. It may be out of date, and is nil without an operator.
	Verdict  Verdict  `json:"verdict"`
	Recorded *Verdict `json:"recorded,omitempty"`

	// Each of these fields is a human-readable summary line, or empty if it does not apply.
	Operation    string `json:"operation,omitempty"`
	Standby      string `json:"standby,omitempty"`
	Backups      string `json:"backups,omitempty"`
	Archive      string `json:"archive,omitempty"`
	Proof        string `json:"proof,omitempty"`
	Certificates string `json:"certificates,omitempty"`

	LastBackupTime            time.Time `json:"lastBackupTime,omitzero"`
	CertificateExpirationTime time.Time `json:"certificateExpirationTime,omitzero"`

	Members []Member `json:"members"`
	Checks  []Check  `json:"checks"`

	// Complete is set if Members is known to include every running member. Outdated is set if the set of ready Pods has
	// changed since Recorded was written.
	Complete bool `json:"-"`
	Outdated bool `json:"-"`
	// UpgradeTo is the target version of an upgrade that the operator has not finalized. Rollback explains until when
	// the upgrade can be rolled back. Each is empty if it is unknown.
	UpgradeTo string `json:"-"`
	Rollback  string `json:"-"`
}

// Member is the status of one member, and one row in the member table.
type Member struct {
	Name string `json:"name"`
	ID   string `json:"id,omitempty"`
	// Role is leader, voter or learner. For a member that is not in the membership, it is the member's state.
	Role  string `json:"role,omitempty"`
	Ready bool   `json:"ready"`
	// Behind is the number of committed entries that the member lacks, according to the leader.
	Behind *uint64 `json:"behind,omitempty"`
	// Disk is ok, filling, low or full.
	Disk    string `json:"disk,omitempty"`
	Version string `json:"version,omitempty"`
	Node    string `json:"node,omitempty"`
	Zone    string `json:"zone,omitempty"`

	// Report is the status that the member returned. If it is nil, NoAnswerReason explains why the member did not or
	// cannot respond.
	Report         *admin.Status `json:"report,omitempty"`
	NoAnswerReason string        `json:"silence,omitempty"`
	// Probe is what other sources, such as the Pod, reveal about a member without a Report. If there is neither a
	// Report nor a Probe, Ready is only the last known state.
	Probe admin.Probe `json:"probe,omitempty"`
	// Runbook is the runbook for NoAnswerReason, if there is a more specific one than MemberUnhealthy.
	Runbook string `json:"-"`
	// Routine explains why the member is not expected to serve at the moment, for example during a rolling update. If
	// it is set, it replaces the warning about the member's problem.
	Routine string `json:"-"`

	refused bool // the member's port refused the connection
}

// The roles of members, as in status.members[].role of a RaftCluster.
const (
	RoleLeader  = "leader"
	RoleVoter   = "voter"
	RoleLearner = "learner"
)

// State says whether a cluster serves clients.
type State string

const (
	Available   State = "Available"
	Unavailable State = "Unavailable"
	Hibernated  State = "Hibernated"
	Standby     State = "Standby"
	Unknown     State = "Unknown"
)

// Source is the origin of a Verdict.
type Source string

const (
	SourceMembers  Source = "members"
	SourceOperator Source = "operator"
	SourcePods     Source = "Pods"
)

// Verdict says whether a cluster serves clients, and how many failures it survives.
type Verdict struct {
	State  State  `json:"state"`
	Source Source `json:"source"`
	// Survives is the number of additional member failures that the cluster tolerates, or nil if it is unknown.
	Survives *int `json:"survives,omitempty"`
	// Why explains why the cluster is not available, or which requests an available cluster rejects. In a verdict from
	// the operator, it is the reason of a condition.
	Why string `json:"why,omitempty"`
	// Runbook is the runbook for the operator's reason. It is empty if no manual action is needed.
	Runbook string `json:"-"`
}

// String formats the verdict, for example "Available; survives 1 failure".
func (v Verdict) String() string {
	switch {
	case v.Why != "":
		return fmt.Sprintf("%s: %s", v.State, v.Why)
	case v.Survives == nil:
		return string(v.State)
	case *v.Survives == 0:
		return fmt.Sprintf("%s; another failure would stop it", v.State)
	}
	return fmt.Sprintf("%s; survives %s", v.State, output.Count(*v.Survives, "failure"))
}

// Result is the outcome of a Check.
type Result string

const (
	Passed Result = "ok"
	// Note is informational, and does not indicate a fault.
	Note Result = "note"
	// Undetermined means that the information for the check is missing.
	Undetermined Result = "unknown"
	// Warning means that the cluster needs attention but still serves clients.
	Warning Result = "warning"
	// Failed means that clients cannot read or write.
	Failed Result = "failed"
)

// Check is one finding about a topic, such as "disks". A topic can have several checks, for example one for each member
// with a problem.
type Check struct {
	Topic   string `json:"topic"`
	Result  Result `json:"result"`
	Message string `json:"message"`
	// Runbook is a heading in docs/guides/runbooks.md.
	Runbook string `json:"runbook,omitempty"`
}

// The exit codes of the status commands. Any other error also exits with code 1.
const (
	ExitUnknown output.ExitCode = 1
	ExitWarning output.ExitCode = 2
	ExitFailed  output.ExitCode = 3
)

// ExitHelp describes the exit codes.
const ExitHelp = `Exit codes:
  0  no problem was found
  1  the status is unknown
  2  the cluster is available but needs attention
  3  clients cannot read or write`

// Exit returns the output.ExitCode for the worst check in any of the clusters, or nil for exit code 0.
func Exit(clusters ...*Cluster) error {
	has := func(result Result) bool {
		return slices.ContainsFunc(clusters, func(c *Cluster) bool {
			return slices.ContainsFunc(c.Checks, func(check Check) bool { return check.Result == result })
		})
	}

	switch {
	case has(Failed):
		return ExitFailed
	case slices.ContainsFunc(clusters, func(c *Cluster) bool { return c.Verdict.State == Unknown }):
		return ExitUnknown
	case has(Warning):
		return ExitWarning
	}
	return nil
}

// Add adds a check.
func (c *Cluster) Add(topic string, result Result, runbook, format string, args ...any) {
	c.Checks = append(c.Checks, Check{
		Topic:   topic,
		Result:  result,
		Message: fmt.Sprintf(format, args...),
		Runbook: runbook,
	})
}

// Has reports whether the topic already has a check.
func (c *Cluster) Has(topic string) bool {
	return slices.ContainsFunc(c.Checks, func(check Check) bool { return check.Topic == topic })
}

// Pass adds a passed check, unless the topic already has a check.
func (c *Cluster) Pass(topic, format string, args ...any) {
	if !c.Has(topic) {
		c.Add(topic, Passed, "", format, args...)
	}
}

// Undetermined adds a check with the result Undetermined, unless the topic already has a check.
func (c *Cluster) Undetermined(topic, format string, args ...any) {
	if !c.Has(topic) {
		c.Add(topic, Undetermined, "", format, args...)
	}
}
