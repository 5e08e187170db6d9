package status

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"raftsman.dev/cmd/internal/output"
)

// This file prints the status of a cluster as text. A verdict states whether the cluster serves clients.
// Cluster.Recorded is the verdict that the operator has stored in the RaftCluster, which may be outdated, and
// Cluster.Verdict is the current verdict. A finding is a check whose result is worth printing, usually because the
// check has not passed.

// labelWidth is the minimum width of the labels in the header lines.
const labelWidth = len("certificates")

// Write prints the full status: the header lines, the member table and the findings.
func (c *Cluster) Write(w io.Writer) {
	c.writeHead(w)
	c.writeMembers(w)
}

// writeHead prints the header lines above the member table. The first line has the current verdict and never the
// recorded one, because a lost node may have taken both a member and the operator with it.
func (c *Cluster) writeHead(w io.Writer) {
	verdict := c.Verdict.String()
	if c.Recorded != nil {
		verdict = fmt.Sprintf("%s (according to the %s)", c.Verdict, c.Verdict.Source)
	}

	identity := c.ClusterID
	if c.Namespace != "" {
		identity = strings.TrimPrefix(identity+", namespace "+c.Namespace, ", ")
	}

	lines := [][2]string{
		{cmp.Or(c.Name, "status"), verdict},
		{"cluster", identity},
		{"now", c.Operation},
		{"standby", c.Standby},
		{"backups", c.Backups},
		{"archive", c.Archive},
		{"proof", c.Proof},
		{"certificates", c.Certificates},
	}
	for _, line := range lines {
		if line[1] != "" {
			fmt.Fprintf(w, "%-*s  %s\n", max(labelWidth, len(c.Name)), line[0], line[1])
		}
	}
}

// writeMembers prints the member table, followed by the findings, worst first.
func (c *Cluster) writeMembers(w io.Writer) {
	if len(c.Members) > 0 {
		fmt.Fprintln(w)
		c.writeTable(w)
	}

	var findings []Check
	for _, check := range c.Checks {
		// One missing source of information leaves many checks undetermined. Print only the cause, not these checks.
		isConsequence := check.Result == Undetermined && check.Topic != TopicQuorum
		// The members and the operator may report the same problem, under different topics.
		isRepeated := slices.ContainsFunc(findings, func(earlier Check) bool {
			return earlier.Result == check.Result && earlier.text() == check.text()
		})
		if check.Result != Passed && !isConsequence && !isRepeated {
			findings = append(findings, check)
		}
	}
	slices.SortStableFunc(findings, func(a, b Check) int { return cmp.Compare(b.Result.rank(), a.Result.rank()) })

	if len(findings) > 0 {
		fmt.Fprintln(w)
	}
	for _, check := range findings {
		fmt.Fprintf(w, "%-7s  %s\n", check.Result, check.text())
	}
}

// rank orders results by increasing severity.
func (r Result) rank() int {
	return slices.Index([]Result{Passed, Note, Undetermined, Warning, Failed}, r)
}

func (c Check) text() string {
	if c.Runbook == "" {
		return c.Message
	}
	return c.Message + "   runbook: " + c.Runbook
}

// column is a column of the member table. An optional column is omitted if no member has a value for it.
type column struct {
	title    string
	value    func(Member) string
	optional bool
}

func columns() []column {
	return []column{
		{title: "MEMBER", value: func(m Member) string { return m.Name }},
		{title: "ROLE", value: func(m Member) string { return m.Role }},
		{title: "READY", value: Member.readyCell},
		{title: "TERM", value: Member.termCell},
		{title: "COMMIT", value: Member.commitCell},
		{title: "BEHIND", value: Member.behindCell},
		{title: "DISK", value: Member.diskCell},
		{title: "VERSION", value: func(m Member) string { return m.Version }},
		{title: "NODE", value: func(m Member) string { return m.Node }, optional: true},
		{title: "ZONE", value: func(m Member) string { return m.Zone }, optional: true},
	}
}

func (c *Cluster) writeTable(w io.Writer) {
	rows := make([][]string, 1+len(c.Members))
	for _, column := range columns() {
		hasValue := slices.ContainsFunc(c.Members, func(m Member) bool { return column.value(m) != "" })
		if column.optional && !hasValue {
			continue
		}

		rows[0] = append(rows[0], column.title)
		for i, m := range c.Members {
			rows[1+i] = append(rows[1+i], cmp.Or(output.Cell(column.value(m)), "-"))
		}
	}
	writeRows(w, rows)
}

func (m Member) readyCell() string {
	switch {
	case m.isUnknown():
		return "unknown"
	case m.Ready && m.NoAnswerReason != "":
		return "silent"
	case m.Ready:
		return "yes"
	}
	return "no"
}

func (m Member) termCell() string {
	if m.Report == nil {
		return ""
	}
	return fmt.Sprint(m.Report.Term)
}

func (m Member) commitCell() string {
	if m.Report == nil {
		return ""
	}
	return fmt.Sprint(m.Report.Commit)
}

func (m Member) behindCell() string {
	if m.Behind == nil {
		return ""
	}
	return fmt.Sprint(*m.Behind)
}

func (m Member) diskCell() string {
	if m.Report == nil || m.Report.Disk == nil || m.Report.Disk.SizeBytes <= 0 {
		return m.Disk
	}
	return fmt.Sprintf("%d %% free", 100*m.Report.Disk.FreeBytes/m.Report.Disk.SizeBytes)
}

// WriteChecks prints all checks, grouped by topic.
func (c *Cluster) WriteChecks(w io.Writer) {
	firstOf := func(topic string) int {
		return slices.IndexFunc(c.Checks, func(check Check) bool { return check.Topic == topic })
	}
	checks := slices.Clone(c.Checks)
	slices.SortStableFunc(checks, func(a, b Check) int { return cmp.Compare(firstOf(a.Topic), firstOf(b.Topic)) })

	var rows [][]string
	for _, check := range checks {
		rows = append(rows, []string{string(check.Result), check.Topic, check.text()})
	}
	writeRows(w, rows)
}

// WriteList writes one line for each cluster.
func WriteList(w io.Writer, clusters []*Cluster) {
	rows := [][]string{{"NAMESPACE", "NAME", "STATE", "READY", "SURVIVES", "LEADER", "ATTENTION"}}
	for _, c := range clusters {
		ready, leader := 0, "-"
		for _, m := range c.Members {
			if m.Ready {
				ready++
			}
			if m.Role == RoleLeader {
				leader = m.Name
			}
		}

		survives := "-"
		if c.Verdict.Survives != nil {
			survives = fmt.Sprint(*c.Verdict.Survives)
		}

		members := fmt.Sprintf("%d/%d", ready, len(c.Members))
		state := string(c.Verdict.State)
		rows = append(rows, []string{c.Namespace, c.Name, state, members, survives, leader, c.attention()})
	}
	writeRows(w, rows)
}

// attention returns the ATTENTION column: a comma-separated list of the runbooks that the checks refer to.
func (c *Cluster) attention() string {
	var runbooks []string
	for _, check := range c.Checks {
		if check.Runbook != "" && !slices.Contains(runbooks, check.Runbook) {
			runbooks = append(runbooks, check.Runbook)
		}
	}
	return cmp.Or(strings.Join(runbooks, ","), "-")
}

func writeRows(w io.Writer, rows [][]string) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		fmt.Fprintln(table, strings.Join(row, "\t"))
	}
	_ = table.Flush() // fails only if the reader has closed the output
}
