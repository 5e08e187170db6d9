package scenarios

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/history"
	"raftsman.dev/hack/e2e/lib/load"
	"raftsman.dev/node/backup/format"
)

// maxRestoreOutage is how long a restore in place of 100 MB may interrupt the writes of a client.
const maxRestoreOutage = time.Minute

// exampleBranch is the branch in the examples of docs/guides/restore.md.
const exampleBranch = "5f0c9a17d2e4b863-1"

// restoredInPlace follows docs/guides/restore.md on a release with encrypted backups and 100 MB of data.
func (s *suite) restoredInPlace(t *testing.T) {
	s.objectStore(t)
	d := s.newDeployment(t, "in-place", name)
	d.setUsers(t, "shop", "former")
	d.install(t)
	former := d.mountInClient(t, d.certifiedName()+"-former", d.secret(t, "former"))

	fill := load.Job{
		Endpoints:  []string{d.service()},
		TLS:        d.credentials(t),
		Prefix:     "fill",
		Keys:       12_800,
		ValueBytes: 8 << 10,
	}
	if _, err := d.callClientPod(t.Context(), clientPod(), http.MethodPost, "/fill", fill); err != nil {
		t.Fatal(err)
	}

	r := d.loadWith(t, 0) // the clients reconnect with gRPC's own delays
	at := d.secondBetween(t, "state/before", "state/mistake")
	objects := d.objectsOf(t)

	raft := d.plugin(t)
	raft.expect(t, raft.command(t.Context(), "restore", "--yes", "--to-time", "2020-01-01T00:00:00Z"), 1,
		`demo is unchanged: .*choose one of these: .*`+time.Now().UTC().Format(time.DateOnly))

	from := len(s.seen.Of(d.namespace, d.name, 0))
	out := d.runDocs(t, docRestoreInPlace, exampleTime, at)
	d.say("%s", out)
	checkLooksRoutine(t, s.seen.Of(d.namespace, d.name, from))
	if strings.Count(out, "\n") > 20 || strings.Contains(out, "--replicas") {
		t.Error("the output above has more than 20 lines, or advises scaling")
	}
	r.awaitWrites(200)
	result := r.end() // the history is not linearizable, because the restore has undone writes
	outage := result.History.Figures(result.Length).Gap
	d.say("  the clients could not write for %v", outage)
	if outage.Length() > maxRestoreOutage {
		t.Errorf("the outage has lasted longer than %v", maxRestoreOutage)
	}

	d.checkOpenedWithAllVoters(t)
	d.checkState(t, "state/before")
	if n := len(d.keys(t, fill.Prefix)); n != fill.Keys {
		t.Errorf("%d of %d keys are restored", n, fill.Keys)
	}
	d.awaitObjects(t, objects)

	// Helm still owns the fields of the RaftCluster.
	d.checkWrites(t, former, true)
	d.setUsers(t, "shop")
	d.upgrade(t, "--wait")
	d.checkWrites(t, former, false)

	// The backup has the user that was just withdrawn.
	d.put(t, "state/later", "1")
	replaced := regexp.MustCompile(`To undo this restore: .* --branch (\S+)`).FindStringSubmatch(out)[1]
	d.say("%s", d.runDocs(t, docUndoRestore, exampleBranch, replaced))
	d.checkWritesBefore(t, result.History, outage)
	d.checkState(t, "state/before", "state/mistake")
	d.checkWrites(t, former, false)

	d.undoFromCopy(t)
	d.awaitObjects(t, strings.Replace(objects, "secret/demo-former\n", "", 1))
	d.checkAfterGuide(t)
}

// checkWritesBefore checks that the cluster has all writes that were acknowledged before an outage.
func (c cluster) checkWritesBefore(t *testing.T, h history.History, outage history.Gap) {
	t.Helper()
	keys := c.keys(t, "run-")

	var acknowledged, lost int
	for _, o := range h {
		isKept := o.Kind == history.Put && o.Outcome == history.OK && strings.Contains(o.Key, "/own/")
		if !isKept || o.End > outage.From {
			continue
		}

		acknowledged++
		if !keys[o.Key] {
			lost++
		}
	}

	c.say("  the undo has returned %d of %d writes", acknowledged-lost, acknowledged)
	if lost > 0 || acknowledged == 0 {
		t.Errorf("the undo has lost %d of %d acknowledged writes", lost, acknowledged)
	}
}

// setUsers gives exactly these users access to the prefix shop/, with the next upgrade.
func (d *deployment) setUsers(t *testing.T, users ...string) {
	const entry = "{user: %s, prefixes: [shop/], certificate: {secretName: demo-%[1]s}}"
	var entries []string
	for _, u := range users {
		entries = append(entries, fmt.Sprintf(entry, u))
	}
	d.set(t, "spec: {access: ["+strings.Join(entries, ", ")+"]}")
}

// checkWrites checks whether a user may write.
func (c cluster) checkWrites(t *testing.T, user *load.Credentials, want bool) {
	t.Helper()
	_, err := c.etcdctlIn(t.Context(), clientPod(), user, c.service(), "put", "shop/key", "1")
	if (err == nil) != want {
		t.Errorf("the write with %s should succeed: %v; its error is %v", user.Cert, want, err)
	}
}

// secondBetween writes and archives two keys, and returns a second between them.
func (c cluster) secondBetween(t *testing.T, first, second string) string {
	t.Helper()
	c.put(t, first, "1")
	at := time.Now().Truncate(time.Second).Add(time.Second)
	<-time.After(time.Until(at.Add(time.Second + format.MarkTolerance))) // one of the two marks is enough
	c.putArchived(t, second)
	return at.UTC().Format(time.RFC3339)
}

// checkState checks the keys below state/.
func (c cluster) checkState(t *testing.T, keys ...string) {
	t.Helper()
	want := map[string]bool{}
	for _, key := range keys {
		want[key] = true
	}
	if got := c.keys(t, "state/"); !maps.Equal(got, want) {
		t.Errorf("%s has the keys %v, want %v", c.name, got, keys)
	}
}

// objectsOf returns the names of the objects in the namespace that a clone or a restore could leave behind.
func (c cluster) objectsOf(t *testing.T) string {
	t.Helper()
	return c.kubectl(t, "get", "-n", c.namespace, "-o", "name", "--selector", "owner!=helm",
		"raftclusters,statefulsets,services,secrets,pvc,serviceaccounts,networkpolicies,poddisruptionbudgets")
}

// awaitObjects waits until objectsOf has an earlier result.
func (c cluster) awaitObjects(t *testing.T, want string) {
	t.Helper()
	c.until(t, "nothing is left behind", func(context.Context) error {
		if got := c.objectsOf(t); got != want {
			return fmt.Errorf("the namespace has\n%s\nwant\n%s", got, want)
		}
		return nil
	})
}

// restoreInTrouble cancels a restore in place that has failed, and restores a cluster that has lost all volumes.
func (s *suite) restoreInTrouble(t *testing.T) {
	s.objectStore(t)
	c := s.inNamespace(t, "restore-trouble", name)
	c.runDocs(t, docCredentials)
	c.apply(t, fmt.Sprintf(fresh, c.namespace, c.name, "{backup: {archive: {interval: 1s}, target: "+s3Target+"}}"))
	c.awaitReady(t, 3)
	at := c.secondBetween(t, "state/before", "state/mistake")
	before := c.get(t).Status

	objects := c.objectsOf(t)
	c.say("%s", c.runDocs(t, docRehearse))
	c.awaitObjects(t, objects)

	c.checkCordonedRefused(t, at)

	// No clone has checked this time, and the archive does not have it.
	c.runDocs(t, docRestoreByHand, exampleBranch, before.Archive.Branch, exampleTime, "2020-01-01T00:00:00Z")
	c.awaitRestorePhase(t, api.PhaseFailed, "so cancel the restore")
	c.awaitRestorePhase(t, api.PhaseFailed, "--cancel")
	failed := c.kubectl(t, "get", "-n", c.namespace, "raft/demo", "-o", "jsonpath={.spec.restoreInPlace}")
	c.say("%s", c.runDocs(t, docCancelRestore))
	c.checkState(t, "state/before", "state/mistake")
	if id := c.get(t).Status.ClusterID; id != before.ClusterID {
		t.Errorf("after the cancellation the cluster has the ID %s, want %s", id, before.ClusterID)
	}

	// A sync from Git brings the confirmed request back.
	c.patchSpec(t, "{restoreInPlace: "+failed+"}")
	c.awaitRestorePhase(t, api.PhaseCanceled, "needs a new request")

	c.runDocs(t, docRestoreByHand, exampleBranch, before.Archive.Branch, exampleTime, at)
	c.awaitRestorePhase(t, api.PhaseComplete, "restored revision")
	c.awaitReady(t, 3)
	c.checkState(t, "state/before")

	c.restoreWithFullQuota(t)

	// The last write reaches no archive, and only one member survives.
	c.putArchived(t, "state/later")
	s.objectStoreReplicas(t, 0)
	c.put(t, "state/unarchived", "1")
	c.loseVolumes(t, api.ReasonQuorumLost, "demo-1", "demo-2")
	s.objectStoreReplicas(t, 1)
	raft := c.plugin(t)
	raft.expect(t, raft.command(t.Context(), "restore", "--yes"), 1, `demo-0 has the newer revision \d+`)

	// The bucket is back, so the survivor uploads that write when its Pod stops.
	c.loseVolumes(t, api.ReasonAllMembersLost, "demo-0")
	c.say("%s", c.runScript(t, "kubectl raft restore demo"))
	c.checkState(t, "state/before", "state/later", "state/unarchived")

	// A request for the trial's revision would drop later changes of users and roles.
	if got := c.get(t).Status.RestoreInPlace.Request.Revision; got != 0 {
		t.Errorf("the request for the latest state has revision %d, want only a branch", got)
	}
}

// restoreWithFullQuota restores a cluster whose quota has no room for the claim of a trial.
func (c cluster) restoreWithFullQuota(t *testing.T) {
	t.Helper()
	c.awaitCondition(t, api.ConditionArchiving, api.ReasonChangesArchived, "")
	at := c.secondBetween(t, "state/before", "state/mistake")

	c.kubectl(t, "create", "quota", "claims", "-n", c.namespace, "--hard=persistentvolumeclaims=3")
	defer c.kubectl(t, "delete", "quota", "claims", "-n", c.namespace)

	raft := c.plugin(t)
	raft.expect(t, raft.command(t.Context(), "restore", "--yes", "--to-time", at), 1,
		`(?s)demo is unchanged: .*exceeded quota.*--to-time `+at+` --skip-trial`)

	c.say("%s", c.runDocs(t, docSkipTrial, exampleTime, at))
	c.checkState(t, "state/before")
}

// checkCordonedRefused checks that the cluster is not stopped while the node of its first local volume is cordoned.
func (c cluster) checkCordonedRefused(t *testing.T, at string) {
	t.Helper()
	node := c.get(t).Status.Members[0].NodeName
	c.kubectl(t, "cordon", node)
	defer c.kubectl(t, "uncordon", node)

	raft := c.plugin(t)
	raft.expect(t, raft.command(t.Context(), "restore", "--yes", "--to-time", at), 1, "kubectl uncordon "+node)
	c.checkState(t, "state/before", "state/mistake")
}

// checkOpenedWithAllVoters checks that the cluster was never available with fewer than three voters.
func (c cluster) checkOpenedWithAllVoters(t *testing.T) {
	t.Helper()
	for _, r := range c.seen.Of(c.namespace, c.name, 0) {
		if meta.IsStatusConditionTrue(r.Status.Conditions, api.ConditionAvailable) && r.Status.VotingMembers < 3 {
			t.Fatalf("cluster %s was available with %d voters", r.Status.ClusterID, r.Status.VotingMembers)
		}
	}
}

// loseVolumes deletes the volumes of members, and waits until the cluster is stalled for a reason.
func (c cluster) loseVolumes(t *testing.T, reason string, members ...string) {
	t.Helper()
	for _, member := range members {
		c.kubectl(t, "delete", "-n", c.namespace, "pvc/data-"+member, "pod/"+member, "--wait=false")
	}
	c.kubectl(t, "wait", "-n", c.namespace, "raft/"+c.name, "--timeout=3m",
		`--for=jsonpath={.status.conditions[?(@.type=="Stalled")].reason}=`+reason)
}

// awaitRestorePhase waits until a restore in place is in a phase, with a message that contains a text.
func (c cluster) awaitRestorePhase(t *testing.T, phase api.Phase, text string) {
	t.Helper()
	c.awaitState(t, "the restore is "+string(phase), func(live *api.RaftCluster) error {
		status := live.Status.RestoreInPlace
		isCurrent := live.Status.ObservedGeneration == live.Generation
		if !isCurrent || status == nil || status.Phase != phase || !strings.Contains(status.Message, text) {
			return fmt.Errorf("its status is %+v", status)
		}
		c.say("  %s", status.Message)
		return nil
	})
}
