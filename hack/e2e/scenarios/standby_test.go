package scenarios

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/kube"
	"raftsman.dev/hack/e2e/lib/load"
)

// These scenarios follow docs/guides/standby.md. Their sites are two namespaces that cannot reach each other, and that
// share the bucket and the operator. A backup directory contains the namespace, so each site has its own location, and
// names the other's as its source. The tests in node/integration cover a shared location.

// egressExcept keeps the Pods of a namespace from connecting to another namespace, which is its parameter.
const egressExcept = `apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: separate-sites}
spec:
  podSelector: {}
  policyTypes: [Egress]
  egress:
  - to: [{namespaceSelector: {matchExpressions: [{key: kubernetes.io/metadata.name, operator: NotIn, values: [%s]}]}}]
`

const siteSpec = "{replicas: 3, minReadySeconds: 0, backup: {archive: {interval: 1s}, target: " + s3Target + "}}"

// switchover moves production to the second site and back, while clients that know both sites keep working.
func (s *suite) switchover(t *testing.T) {
	first, second := s.twoSites(t)
	p := first.loadPlanWith(t, second.service())
	p.WatchAndLock = true
	r := first.startLoad(t, p)

	r.during(outage, "switchover", func() { first.switchOverTo(t, second) })
	r.awaitWrites(200)
	r.during(outage, "switchover back", func() { second.switchOverTo(t, first) })
	r.awaitWrites(200)

	result := r.stopAndCheckHistory()
	s.checkPeriods(t, result, first, second, first)
	if result.Interruption != "" {
		t.Error(result.Interruption)
	}
	if err := result.History.CheckWatched(result.Watched); err != nil {
		t.Error(err)
	}
	s.say("  the watch has received %d revisions", len(result.Watched))
}

// failover replaces a killed owner with its standby. The old owner then returns with a write that the new one lacks.
func (s *suite) failover(t *testing.T) {
	first, second := s.twoSites(t)
	p := second.plugin(t)
	p.expect(t, p.command(t.Context(), "status"), 0, "Standby; survives 1 failure", "following cluster")
	p.expect(t, p.command(t.Context(), "promote", "--yes"), 1, "refused: cluster .* is alive")
	second.awaitFollowing(t)
	second.checkRejectsWrites(t)
	first.putArchived(t, "2-archived")

	s.objectStoreReplicas(t, 0)
	first.put(t, "3-not-archived", "1")
	first.killSite(t)
	s.objectStoreReplicas(t, 1)
	second.awaitRevision(t, 3)

	took := p.expect(t, p.command(t.Context(), "promote", "--yes"), 0, "without a switchover")
	s.say("  the failover took %v", took)
	second.awaitReady(t, 3)
	second.checkKeys(t, "1-before", "2-archived")

	// The clients also try each member directly, because a member that is not ready gets nothing from the Service.
	r := second.startLoad(t,
		second.loadPlanWith(t, first.service(), first.memberURL(0), first.memberURL(1), first.memberURL(2)))
	first.patchSpec(t, "{paused: false, "+following(second)+"}")
	first.awaitCondition(t, api.ConditionReady, api.ReasonNotFollowing, "keeps writes that the location's owner lacks")
	first.checkRejectsWrites(t)
	s.checkPeriods(t, r.stopAndCheckHistory(), second)

	old := first.plugin(t)
	oldID := first.get(t).Status.ClusterID
	old.expect(t, old.command(t.Context(), "status"), 2,
		`restore\s+cluster\s+`+oldID, `delete\s+this\s+cluster\s+with\s+its\s+data`)

	// Take both ways that the status names.
	lost := cluster{suite: s, namespace: first.namespace, name: "lost-writes"}
	lost.apply(t, fmt.Sprintf(fresh, lost.namespace, lost.name, fmt.Sprintf(
		"{replicas: 1, bootstrap: {restore: {from: %s, sourceClusterID: %q}}}", s3Directory(first), oldID)))
	lost.awaitReady(t, 1)
	lost.checkKeys(t, "1-before", "2-archived", "3-not-archived")

	s.kubectl(t, "delete", "-n", first.namespace, "raftclusters", "--all", "--cascade=foreground")
	s.kubectl(t, "delete", "-n", first.namespace, "pvc", "--all")
	first.createStandbyOf(t, second)
	second.put(t, "4-followed", "1")
	leader, err := second.findLeader(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	first.awaitRevision(t, leader.Revision)
}

// twoSites returns a cluster with the key 1-before, and its standby.
func (s *suite) twoSites(t *testing.T) (owner, standby cluster) {
	t.Helper()
	s.enable(t, "network-policies")
	s.objectStore(t)
	owner, standby = s.inNamespace(t, "site-a", name), s.inNamespace(t, "site-b", name)
	s.apply(t, fmt.Sprintf(egressExcept, standby.namespace), "-n", owner.namespace)
	s.apply(t, fmt.Sprintf(egressExcept, owner.namespace), "-n", standby.namespace)

	owner.runDocs(t, docCredentials)
	s.apply(t, fmt.Sprintf(fresh, owner.namespace, name, siteSpec))
	owner.awaitReady(t, 3)
	owner.putArchived(t, "1-before")
	standby.createStandbyOf(t, owner)

	owner.checkCannotReach(t, standby)
	standby.checkCannotReach(t, owner)
	return owner, standby
}

// following returns the spec fields of a standby of source.
func following(source cluster) string {
	return "standby: true, bootstrap: {restore: {from: " + s3Directory(source) + "}}"
}

// createStandbyOf creates c from an export of source, and waits until it follows. Both then accept the same clients.
func (c cluster) createStandbyOf(t *testing.T, source cluster) {
	t.Helper()
	export := source.plugin(t).command(t.Context(), "export", "--to", c.namespace)
	export.Stderr = c.out
	objects, err := export.Output()
	if err != nil {
		t.Fatal(err)
	}

	c.apply(t, string(objects))
	c.awaitFollowing(t)
}

// checkCannotReach checks that a Pod in c's namespace reaches the members of c, and no port of the other's members.
func (c cluster) checkCannotReach(t *testing.T, other cluster) {
	t.Helper()
	want := map[string]bool{}
	for _, site := range []cluster{c, other} {
		members, err := c.k.Pods(t.Context(), site.namespace, api.LabelCluster+"="+site.name)
		if err != nil || len(members) != 3 {
			t.Fatalf("namespace %s has %d members: %v", site.namespace, len(members), err)
		}

		for _, member := range members {
			want[member.Status.PodIP+":2381"] = site == c
			if site == other {
				for _, port := range []string{"2379", "2380", "2382"} {
					want[member.Status.PodIP+":"+port] = false
				}
			}
		}
	}

	probe := kube.Pod{Namespace: c.namespace, Name: "probe"}
	c.startClient(t, probe, emptyVolume)
	var got map[string]bool
	c.post(t, probe, "/connect", slices.Collect(maps.Keys(want)), &got)
	if !maps.Equal(got, want) {
		t.Fatalf("a Pod in namespace %s can connect to %v, want %v", c.namespace, got, want)
	}
}

// loadPlanWith returns a light load whose clients know further endpoints. A client sends its requests in turn to all
// endpoints that accept its connection, so the history shows it if two sites serve at once.
func (c cluster) loadPlanWith(t *testing.T, endpoints ...string) load.Plan {
	t.Helper()
	p := c.loadPlan(t)
	p.Endpoints = append(p.Endpoints, endpoints...)
	p.Writers = 8
	p.Readers = 2
	return p
}

// checkPeriods checks that exactly these sites have acknowledged the writes, one after the other, and prints the pauses
// between them.
func (s *suite) checkPeriods(t *testing.T, result load.Result, sites ...cluster) {
	t.Helper()
	var got, want []string
	for _, site := range sites {
		want = append(want, site.get(t).Status.ClusterID)
	}

	periods := result.History.Periods()
	for _, p := range periods {
		got = append(got, fmt.Sprintf("%016x", p.Cluster))
	}
	if !slices.Equal(got, want) {
		t.Errorf("the writes were acknowledged in %d periods, want one for each of %v; the first: %+v",
			len(periods), want, periods[:min(len(periods), 10)])
		return
	}

	for i, p := range periods {
		if i > 0 {
			s.say("  writes paused for %v", (p.From - periods[i-1].To).Round(time.Millisecond))
		}
		s.say("  %s (cluster %s) acknowledged %d writes from %v to %v",
			sites[i].namespace, got[i], p.Writes, p.From.Round(time.Millisecond), p.To.Round(time.Millisecond))
	}
}

// checkRejectsWrites tries a write through the Service and on each member.
func (c cluster) checkRejectsWrites(t *testing.T) {
	t.Helper()
	for _, endpoint := range []string{c.service(), c.memberURL(0), c.memberURL(1), c.memberURL(2)} {
		put := load.One{Endpoints: []string{endpoint}, Key: "rejected", Value: "1", Timeout: opLimit}
		if c.doAsRoot(t, put).Error == "" {
			t.Errorf("%s has acknowledged a write", endpoint)
		}
	}
}

// killSite kills all members without notice, and keeps their volumes. They stay down until spec.paused is false again.
func (c cluster) killSite(t *testing.T) {
	t.Helper()
	c.patchSpec(t, "{paused: true}")
	c.awaitCondition(t, api.ConditionReady, api.ReasonPaused, "")
	signal := func(name string) {
		for i := range 3 {
			if err := c.dev.Signal(t.Context(), c.pod(i), name); err != nil {
				t.Fatal(err)
			}
		}
	}

	// A killed member would be restarted, and a running one would shut down in order when its Pod is deleted.
	signal("STOP")
	c.kubectl(t, "scale", "-n", c.namespace, "statefulset/"+c.name, "--replicas=0")
	c.until(t, "all Pods are being deleted", func(ctx context.Context) error {
		pods, err := c.k.Pods(ctx, c.namespace, api.LabelCluster+"="+c.name)
		for _, p := range pods {
			if p.DeletionTimestamp == nil {
				return fmt.Errorf("%s is not", p.Name)
			}
		}
		return err
	})
	signal("KILL")
	c.awaitNoPods(t, "the site is down", c.namespace, api.LabelCluster+"="+c.name)
}

func (c cluster) awaitFollowing(t *testing.T) {
	t.Helper()
	c.awaitState(t, "the standby follows", func(live *api.RaftCluster) error {
		ready := condition(live, api.ConditionReady)
		isCurrent := ready.Status == "True" && ready.ObservedGeneration == live.Generation
		if !isCurrent || live.Status.Standby == nil || live.Status.Standby.Phase != "Following" {
			return fmt.Errorf("%s: %s", ready.Reason, ready.Message)
		}
		return nil
	})
}

// awaitRevision waits until a standby has exactly this revision.
func (c cluster) awaitRevision(t *testing.T, revision int64) {
	t.Helper()
	c.until(t, fmt.Sprint("the standby has revision ", revision), func(ctx context.Context) error {
		leader, err := c.findLeader(ctx)
		if err == nil && (leader.Standby == nil || leader.Standby.Revision != revision) {
			err = fmt.Errorf("the leader reports %+v", leader.Standby)
		}
		return err
	})
}

// switchOverTo exchanges the roles of c and its standby, and waits until both sites are settled.
func (c cluster) switchOverTo(t *testing.T, standby cluster) {
	t.Helper()
	await := standby.plugin(t).start(t, "promote", "--wait")
	standby.awaitCondition(t, api.ConditionReady, api.ReasonPromoting, "may be serving clients")

	c.patchSpec(t, "{"+following(standby)+"}")
	await("no write was lost")
	standby.awaitCondition(t, api.ConditionAvailable, api.ReasonQuorumHealthy, "")
	standby.awaitReady(t, 3)
	c.awaitFollowing(t)
}
