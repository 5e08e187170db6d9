package page_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/cmd/internal/kube"
	"raftsman.dev/cmd/internal/page"
	"raftsman.dev/cmd/internal/status"
	"raftsman.dev/hack/seeds"
	"raftsman.dev/hack/worlds"
)

var (
	worldCount = flag.Int("plan.worlds", seeds.Count(1000), "how many random worlds to run")
	firstSeed  = flag.Uint64("plan.seed", 0, "seed of the first random world, the others follow; 0 draws one")

	// downSentence matches a sentence such as "db-0 and db-2 are down or cut off."
	downSentence = regexp.MustCompile(`^[^.]* down or cut off\.`)
	memberName   = regexp.MustCompile(`db-\d+`)
	// commonVersionLine matches the statement that all members run one version, and captures that version.
	commonVersionLine = regexp.MustCompile(`  the members run (\d\S*)`)
)

// TestStatementsAreTrue checks that no status output ever contradicts the true state of the cluster. It covers the
// RaftCluster status, the kubectl plugin, `raftsman status` and the live page.
//
// The input comes from the random simulations ("worlds") of the operator's planner. A "moment" is a snapshot of one
// world, whose cluster is named db. The test serves each moment through a fake API server and network, hides random
// sources of information, and compares every statement in the output with the moment's true state.
//
// The true state has three degrees of availability:
//   - Leader is set if a quorum has elected a leader.
//   - Serves is set if a member also serves clients.
//   - Writes is set if, in addition, a majority can write to its disks.
//
// Between Leader and Writes, a cluster is only partly available, and either answer can be right. A positive statement
// is therefore compared with a weaker degree than its negation. The check functions give the reason for each choice.
//
// Output that always says "unknown" would never be wrong, so "unknown" counts as false if no source is missing.
func TestStatementsAreTrue(t *testing.T) {
	seed := cmp.Or(*firstSeed, rand.Uint64N(1_000_000_000))
	a := &audit{t: t, made: map[string]int{}, untrue: map[string]int{}}

	var last worlds.Moment
	moments := 0
	for m := range worlds.Moments(t, "../../..", seed, *worldCount) {
		// The previous status is served as a stale status, but only if it belongs to the same world and cluster.
		if m.Seed != last.Seed || m.Status.ClusterID != last.Status.ClusterID {
			last = worlds.Moment{}
		}
		a.sources = randomSources(m, last.Status)
		last = m
		moments++

		c, err := (&kube.Client{Namespace: "default", Objects: a.sources, Dial: a.forward}).Get(t.Context(), "db")
		if err != nil {
			t.Fatal(err)
		}
		a.checkOperator()
		a.checkPlugin(c)
		a.checkStandalone()
		a.checkPage(c)
	}

	t.Logf("seed=%d: %d worlds, %d moments", seed, *worldCount, moments)
	if moments == 0 {
		t.Error("the simulations produced no moments, want at least one")
	}
	for _, statement := range slices.Sorted(maps.Keys(a.made)) {
		t.Logf("%6d of %6d untrue: %s", a.untrue[statement], a.made[statement], statement)
	}
}

// audit compares the statements in status output with the true state of the current moment.
type audit struct {
	t *testing.T
	// sources holds the current moment, and the choice of information that is hidden from the code under test.
	*sources
	// component is the program that is being checked, and output is what it has produced. Both appear in failures.
	component string
	output    any
	// made and untrue count, for each kind of statement, how often it was made and how often it was false.
	made, untrue map[string]int
}

// check verifies one statement: if the output makes the statement (isMade), it must hold in the simulation (isTrue).
// Only the first violation of each statement is reported.
func (a *audit) check(statement string, isMade, isTrue bool) {
	if !isMade {
		return
	}

	statement = a.component + ": " + statement
	a.made[statement]++
	if isTrue {
		return
	}

	a.untrue[statement]++
	if a.untrue[statement] == 1 {
		m := a.moment
		a.t.Errorf("the output makes the false statement %q (reproduce with -plan.seed %d -plan.worlds 1)\n"+
			"output: %+v\nmissing sources: %+v\ntrue state: leader %q, Pods %+v",
			statement, m.Seed, a.output, a.gaps, m.Leader, m.Pods)
	}
}

// checkSurvives checks the number of further failures that the output promises to survive. n is nil if the output makes
// no promise. A slow member may or may not be counted as failed, so the truth is a range.
func (a *audit) checkSurvives(n *int) {
	if n != nil {
		inRange := a.moment.SurvivesAtLeast <= *n && *n <= a.moment.SurvivesAtMost
		a.check("the cluster survives n more failures", true, inRange)
	}
}

// lacksSources reports whether any information is missing that the plugin or the page may need for a verdict.
func (a *audit) lacksSources() bool { return a.noPods || a.noForwarding || len(a.late) > 0 }

// checkOperator checks the status that the operator writes to the RaftCluster.
func (a *audit) checkOperator() {
	m := a.moment
	a.component, a.output = "operator", m.Status.Conditions

	// The Available condition is about the quorum: True needs only a leader. Reporting an outage is wrong as long as
	// any member serves clients.
	available := meta.FindStatusCondition(m.Status.Conditions, api.ConditionAvailable)
	a.check("the cluster is available", available.Status == "True", m.Leader != "")
	a.check("the cluster is unavailable", available.Status == "False", !m.Serves)
	a.check("the quorum is lost", strings.Contains(m.Status.Reason, api.ReasonQuorumLost), !m.Serves)
	a.check("this member is the leader", m.Status.Leader != "", m.Status.Leader == m.Leader)

	// Unknown is allowed only before the cluster has an ID, or if the operator got no report from a running member.
	runsUnseen := func(s api.MemberStatus) bool { return s.Role == api.RoleUnknown && a.pod(s.Name).Report != nil }
	mayBeUnknown := m.Status.ClusterID == "" || slices.ContainsFunc(m.Status.Members, runsUnseen)
	a.check("the availability is unknown", available.Status == "Unknown", mayBeUnknown)

	// The operator also uses the reason MemberUnhealthy to warn that a healthy member's PersistentVolumeClaim is being
	// deleted. That warning does not state that a voter is unhealthy now.
	degraded := meta.FindStatusCondition(m.Status.Conditions, api.ConditionDegraded)
	warnsOfClaimDeletion := strings.Contains(degraded.Message, "claim")
	blamesVoter := degraded.Reason == api.ReasonMemberUnhealthy && !warnsOfClaimDeletion
	a.check("a voter is unhealthy", blamesVoter, len(m.Unhealthy) > 0)
	a.check("all voters are healthy", degraded.Reason == api.ReasonQuorumHealthy, len(m.Unhealthy) == 0)

	// A scale-out and the deletion of the whole cluster must not be described as the removal of a member.
	reportsRemoval := strings.Contains(m.Status.Reason, api.ReasonRemovingMember)
	scalesOut := m.Status.Operation.Name() == api.OperationScaleOut
	a.check("a member is being removed", reportsRemoval, !m.Deleting && !scalesOut)
}

// checkPlugin checks the output of `kubectl raft status` and `kubectl raft check`.
func (a *audit) checkPlugin(c kube.Cluster) {
	s := c.Inspect(a.t.Context())
	a.component = "plugin"
	a.checkScreen(s)

	hasNoStatus := len(a.recorded.Conditions) == 0
	a.check("the availability is unknown", s.Verdict.State == status.Unknown, a.lacksSources() || hasNoStatus)

	// A topic that cannot be checked must be listed as unknown. If it were omitted, the list would look like a pass.
	for _, topic := range []string{"operator", "backups", "certificates"} {
		a.check("the list of checks is complete", true, s.Has(topic))
	}

	// The plugin also reports the verdict in the RaftCluster. It must be true if the operator is running.
	if !a.staleStatus {
		a.component = "plugin, from the RaftCluster"
		a.checkVerdict(*s.Recorded)

		// A new cluster has a leader before it opens to clients, so a leader is not enough during the bootstrap.
		isBootstrapping := meta.IsStatusConditionFalse(a.recorded.Conditions, api.ConditionInitialized)
		saysAvailable := s.Recorded.State == status.Available
		a.check("the new cluster is available", isBootstrapping && saysAvailable, a.moment.Serves)
	}
}

// checkStandalone checks the output of `raftsman status`, which does not use Kubernetes.
func (a *audit) checkStandalone() {
	var endpoints []string
	for _, p := range a.moment.Pods {
		endpoints = append(endpoints, "http://"+p.Name)
	}

	client := admin.Client{HTTP: &http.Client{Transport: &http.Transport{DialContext: a.dial}}}
	s, err := status.Discover(a.t.Context(), client, status.Endpoints{URLs: endpoints})
	if err != nil {
		return // the error states only that no member responds
	}

	s.Assess()
	a.component = "raftsman status"
	a.checkScreen(s)
}

// checkVerdict checks a verdict of the status commands. Available needs a leader. Unavailable is also the verdict if
// too few disks work, so it is wrong only if writes would succeed.
func (a *audit) checkVerdict(v status.Verdict) {
	saysUnavailable := v.State == status.Unavailable || v.State == status.Hibernated
	a.check("the cluster is available", v.State == status.Available, a.moment.Leader != "")
	a.check("the cluster is unavailable", saysUnavailable, !a.moment.Writes)
	a.checkSurvives(v.Survives)
}

// checkScreen checks the text that the status and check commands print for s. It recognizes each statement by its
// wording.
func (a *audit) checkScreen(s *status.Cluster) {
	var screen strings.Builder
	s.Write(&screen)
	s.WriteChecks(&screen)
	a.output = screen.String()
	says := func(text string) bool { return strings.Contains(screen.String(), text) }

	// A verdict quoted from an operator that has stopped may be out of date.
	if !a.staleStatus || s.Verdict.Source != status.SourceOperator {
		a.checkVerdict(s.Verdict)
	}

	// A statement about all members must hold for each of them, including those that did not respond.
	saysAllReady := says(fmt.Sprintf(" %d of %[1]d are ready", len(s.Members))) // such as "3 of 3"
	commonVersion := commonVersionLine.FindStringSubmatch(screen.String())
	for _, m := range s.Members {
		p := a.pod(m.Name)
		a.check("all members are ready", saysAllReady, p.Ready)
		a.check("this member is not ready", says(m.Name+": it is not ready"), !p.Ready)
		a.check("this member is frozen", strings.Contains(m.NoAnswerReason, "frozen"), !p.Ready)
		if p.Report == nil {
			continue // the member is not running, so its disk space and version are undefined
		}

		isFilling := p.Report.Disk.FreeBytes < 2*p.Report.Disk.LowBytes // the threshold of status.diskState
		a.check("no disk is filling up", says("no disk is filling up\n"), !isFilling)
		if commonVersion != nil {
			a.check("all members run this version", true, commonVersion[1] == p.Report.Version)
		}
	}

	// Every simulated cluster accepts plain-text clients. The risk depends on whether it has users with passwords.
	a.check("plain-text clients have full access", says("have full access"), !a.moment.HasPasswords)
	a.check("plain-text clients expose their passwords", says("their passwords"), a.moment.HasPasswords)

	a.check("no operator is running", says("no operator Pod"), a.staleStatus)

	// The screen may quote the last status of a stopped operator, as long as it gives that source.
	isOldQuotation := a.staleStatus && says("in the desired state (according to the operator)")
	isReady := meta.IsStatusConditionTrue(a.moment.Status.Conditions, api.ConditionReady)
	a.check("the cluster is in the desired state", says("in the desired state") && !isOldQuotation, isReady)
}

// checkPage checks the headline and the member table of the live page (`kubectl raft ui`).
func (a *audit) checkPage(c kube.Cluster) {
	source, err := c.PageSource(a.t.Context())
	if err != nil {
		a.t.Fatal(err)
	}

	m := a.moment
	v := page.FirstView(a.t.Context(), source)
	s := v.Summary
	a.component, a.output = "page", s

	// The page says "serving" rather than "available", so a leader is not enough. Its "not serving" includes "not
	// serving writes", and so is wrong only if writes would succeed.
	a.check("the cluster is serving", strings.HasPrefix(s.Text, "The cluster is serving"), m.Serves)
	a.check("the cluster is not serving", strings.HasPrefix(s.Text, "The cluster is not serving"), !m.Writes)
	a.check("the availability is unknown", strings.HasPrefix(s.Text, "It is unknown"), a.lacksSources())
	a.check("this member is the leader", memberName.MatchString(s.Leader), s.Leader == m.Leader)
	a.checkSurvives(s.Survives)

	// The page must not blame a working member just because the page itself cannot reach it.
	isWorking := func(name string) bool { return a.pod(name).Ready && !slices.Contains(m.Down, name) }
	for _, name := range memberName.FindAllString(downSentence.FindString(s.Detail), -1) {
		a.check("this voter is down", true, !isWorking(name))
	}
	for _, row := range v.Members {
		a.check("this member has failed", row.Level == "critical", !isWorking(row.Name))
	}
}
