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

	downMembers = regexp.MustCompile(`^[^.]* down or cut off\.`)
	memberName  = regexp.MustCompile(`db-\d+`)
)

// TestStatementsAreTrue checks that no status output ever contradicts the true state of the cluster. It replays the
// random simulations ("worlds") of the operator's planner. At each step ("moment") it checks the RaftCluster status,
// the kubectl plugin, `raftsman status` and the live page, with random sources of information missing. To rule out
// output that always says "unknown", the verdict must be known whenever no source is missing.
func TestStatementsAreTrue(t *testing.T) {
	seed := cmp.Or(*firstSeed, rand.Uint64N(1_000_000_000))
	a := &audit{t: t, made: map[string]int{}, untrue: map[string]int{}}

	var last worlds.Moment
	moments := 0
	for m := range worlds.Moments(t, "../../..", seed, *worldCount) {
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

// audit compares the statements in status output with the true state of the current moment, and counts them by kind.
type audit struct {
	t *testing.T
	*sources
	// component is the name of the program whose output is being checked.
	component    string
	output       any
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

func (a *audit) checkSurvives(n *int) {
	if n != nil {
		a.check("survives n failures", true, a.moment.SurvivesAtLeast <= *n && *n <= a.moment.SurvivesAtMost)
	}
}

// lacksSources reports whether any information is missing that the plugin or the page may need for a verdict.
func (a *audit) lacksSources() bool { return a.noPods || a.noForwarding || len(a.late) > 0 }

func (a *audit) checkOperator() {
	m := a.moment
	a.component, a.output = "operator", m.Status.Conditions
	available := meta.FindStatusCondition(m.Status.Conditions, api.ConditionAvailable)
	degraded := meta.FindStatusCondition(m.Status.Conditions, api.ConditionDegraded)
	misses := func(s api.MemberStatus) bool { return s.Role == api.RoleUnknown && a.pod(s.Name).Report != nil }
	lacksSources := m.Status.ClusterID == "" || slices.ContainsFunc(m.Status.Members, misses)

	a.check("available", available.Status == "True", m.Leader != "")
	a.check("unavailable", available.Status == "False", !m.Serves)
	a.check("cannot know", available.Status == "Unknown", lacksSources)
	a.check("the leader", m.Status.Leader != "", m.Status.Leader == m.Leader)
	a.check("all voters are healthy", degraded.Reason == api.ReasonQuorumHealthy, len(m.Unhealthy) == 0)

	losesClaim := strings.Contains(degraded.Message, "claim")
	a.check("a voter is unhealthy", degraded.Reason == api.ReasonMemberUnhealthy && !losesClaim, len(m.Unhealthy) > 0)
	a.check("the quorum is lost", strings.Contains(m.Status.Reason, api.ReasonQuorumLost), !m.Serves)

	removes := strings.Contains(m.Status.Reason, api.ReasonRemovingMember)
	scalesOut := m.Status.Operation.Name() == api.OperationScaleOut
	a.check("removing a member", removes, !m.Deleting && !scalesOut)
}

func (a *audit) checkPlugin(c kube.Cluster) {
	s := c.Inspect(a.t.Context(), nil)
	a.component = "plugin"
	a.checkScreen(s)

	hasNoStatus := len(a.recorded.Conditions) == 0
	a.check("cannot know", s.Verdict.State == status.Unknown, a.lacksSources() || hasNoStatus)
	for _, topic := range []string{"operator", "backups", "certificates"} {
		a.check("these are all checks", true, s.Has(topic))
	}

	if !a.staleStatus {
		a.component = "plugin, from the RaftCluster"
		a.checkVerdict(*s.Recorded)

		forms := meta.IsStatusConditionFalse(a.recorded.Conditions, api.ConditionInitialized)
		a.check("available while it forms", forms && s.Recorded.State == status.Available, a.moment.Serves)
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

func (a *audit) checkVerdict(v status.Verdict) {
	a.check("available", v.State == status.Available, a.moment.Leader != "")
	a.check("unavailable", v.State == status.Unavailable || v.State == status.Hibernated, !a.moment.Writes)
	a.checkSurvives(v.Survives)
}

// checkScreen checks the text that the status and check commands print for s.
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

	allReady := says(fmt.Sprintf(" %d of %[1]d are ready", len(s.Members)))
	for _, m := range s.Members {
		p := a.pod(m.Name)
		a.check("all are ready", allReady, p.Ready)
		a.check("a member is not ready", says(m.Name+": it is not ready"), !p.Ready)
		a.check("a member is frozen", strings.Contains(m.NoAnswerReason, "frozen"), !p.Ready)

		if r := p.Report; r != nil {
			a.check("no disk fills", says("no disk is filling up\n"), r.Disk.FreeBytes >= 2*r.Disk.LowBytes)
			a.check("all run one version", says("  the members run 1."), says("  the members run "+r.Version))
		}
	}

	a.check("full access", says("have full access"), !a.moment.HasPasswords)
	a.check("passwords", says("their passwords"), a.moment.HasPasswords)
	a.check("no operator runs", says("no operator Pod"), a.staleStatus)

	isOldQuotation := a.staleStatus && says("in the desired state (according to the operator)")
	a.check("in the desired state", says("in the desired state") && !isOldQuotation,
		meta.IsStatusConditionTrue(a.moment.Status.Conditions, api.ConditionReady))
}

func (a *audit) checkPage(c kube.Cluster) {
	source, err := c.PageSource(a.t.Context())
	if err != nil {
		a.t.Fatal(err)
	}

	m := a.moment
	v := page.FirstView(a.t.Context(), source)
	s := v.Summary
	a.component, a.output = "page", s

	a.check("available", strings.HasPrefix(s.Text, "The cluster is serving"), m.Serves)
	a.check("unavailable", strings.HasPrefix(s.Text, "The cluster is not serving"), !m.Writes)
	a.check("cannot know", strings.HasPrefix(s.Text, "It is unknown"), a.lacksSources())
	a.check("the leader", memberName.MatchString(s.Leader), s.Leader == m.Leader)
	a.checkSurvives(s.Survives)

	works := func(name string) bool { return a.pod(name).Ready && !slices.Contains(m.Down, name) }
	for _, name := range memberName.FindAllString(downMembers.FindString(s.Detail), -1) {
		a.check("a voter is down", true, !works(name))
	}
	for _, row := range v.Members {
		a.check("a member has failed", row.Level == "critical", !works(row.Name))
	}
}
