// Package status is the status screen of a cluster, with or without Kubernetes.
//
// The caller fills a Cluster with what it knows. Cluster.Ask or Discover adds the reports of the members, and
// Cluster.Assess derives the verdict and the checks from both. The screen shows the checks that have not passed;
// `kubectl raft check` shows all.
package status

import (
	"fmt"
	"slices"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/output"
)

// Timeout is how long the members have to answer by default. A member without a quorum needs half of it.
const Timeout = 3 * time.Second

// Cluster is the status of a cluster, and the output of -o json.
type Cluster struct {
	Name      string `json:"name,omitempty"`
	Namespace string `json:"namespace,omitempty"`
	ClusterID string `json:"clusterID,omitempty"`

	// Verdict is the best one that is known. Recorded is the verdict in the RaftCluster, which may be out of date.
	Verdict  Verdict  `json:"verdict"`
	Recorded *Verdict `json:"recorded,omitempty"`

	// Each of these is one line for people; empty if it does not apply.
	Operation    string `json:"operation,omitempty"`
	Backups      string `json:"backups,omitempty"`
	Archive      string `json:"archive,omitempty"`
	Certificates string `json:"certificates,omitempty"`

	LastBackupTime            time.Time `json:"lastBackupTime,omitzero"`
	CertificateExpirationTime time.Time `json:"certificateExpirationTime,omitzero"`

	Members []Member `json:"members"`
	Checks  []Check  `json:"checks"`

	// Complete says that no other members run. Outdated says that other Pods are ready than when Recorded was written.
	Complete bool `json:"-"`
	Outdated bool `json:"-"`
	// UpgradeTo is the version of an upgrade that the operator has not finalized. Rollback says until when an upgrade
	// can be taken back. Each is empty if it is not known.
	UpgradeTo string `json:"-"`
	Rollback  string `json:"-"`
}

// Member is one member.
type Member struct {
	Name string `json:"name"`
	ID   string `json:"id,omitempty"`
	// Role is leader, voter or learner, or the state of a member outside the cluster.
	Role  string `json:"role,omitempty"`
	Ready bool   `json:"ready"`
	// Behind is the number of committed entries that it lacks, as the leader reports it.
	Behind *uint64 `json:"behind,omitempty"`
	// Disk is ok, filling, low or full.
	Disk    string `json:"disk,omitempty"`
	Version string `json:"version,omitempty"`
	Node    string `json:"node,omitempty"`
	Zone    string `json:"zone,omitempty"`

	// Report is the member's answer. Silence says why a member has not answered, or cannot.
	Report  *admin.Status `json:"report,omitempty"`
	Silence string        `json:"silence,omitempty"`
	// Probe is what is known about it without a Report. Without both, Ready is only the last known state.
	Probe admin.Probe `json:"probe,omitempty"`
	// Runbook is the one for the Silence, if it is known better than by "a member is unhealthy".
	Runbook string `json:"-"`

	refused bool // the connection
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
	// Survives is the number of further members that may fail; nil if it is not known.
	Survives *int `json:"survives,omitempty"`
	// Why explains a State other than Available. From the operator, it is the reason of a condition.
	Why string `json:"why,omitempty"`
	// Runbook is the runbook for the reason that the operator gives; empty if it needs no person.
	Runbook string `json:"-"`
}

// String returns the verdict as the end of a sentence about the cluster.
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
	// Note is worth knowing, but is no fault.
	Note Result = "note"
	// Undetermined means that the information for the check is missing.
	Undetermined Result = "unknown"
	// Warning needs attention, while the cluster still serves its clients.
	Warning Result = "warning"
	// Failed means that clients cannot read or write.
	Failed Result = "failed"
)

// Check is one finding. A topic has several if several members have a problem.
type Check struct {
	Topic   string `json:"topic"`
	Result  Result `json:"result"`
	Message string `json:"message"`
	// Runbook is a heading in docs/guides/runbooks.md.
	Runbook string `json:"runbook,omitempty"`
}

// The exit codes of a command that shows a status. Any other error is also 1.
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

// Exit returns the exit code for the worst check of some clusters; nil for 0.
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

// Has reports whether a topic has a check.
func (c *Cluster) Has(topic string) bool {
	return slices.ContainsFunc(c.Checks, func(check Check) bool { return check.Topic == topic })
}

// Pass adds a check that has passed, unless the topic has a finding.
func (c *Cluster) Pass(topic, format string, args ...any) {
	if !c.Has(topic) {
		c.Add(topic, Passed, "", format, args...)
	}
}

// Undetermined adds a check whose information is missing, unless the topic has a finding.
func (c *Cluster) Undetermined(topic, format string, args ...any) {
	if !c.Has(topic) {
		c.Add(topic, Undetermined, "", format, args...)
	}
}
