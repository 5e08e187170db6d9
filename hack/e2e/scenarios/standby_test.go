package scenarios

import (
	"fmt"
	"strings"
	"testing"

	api "raftsman.dev/api/v1beta1"
)

// following returns the spec fields of a standby of source. Two namespaces of one Kubernetes cluster have different
// backup directories, so each site names the other's.
func following(source cluster) string {
	directory := source.namespace + "/" + source.name
	from := strings.Replace(s3Target, "bucket: backups", "bucket: backups, prefix: "+directory, 1)
	return "standby: true, bootstrap: {restore: {from: " + from + "}}"
}

// standby switches over to a second site and back, and fails over once the first site is gone.
func (s *suite) standby(t *testing.T) {
	const spec = "replicas: 3, minReadySeconds: 0, backup: {archive: {interval: 1s}, target: " + s3Target + "}"
	s.objectStore(t)
	first, second := s.inNamespace(t, "site-a", name), s.inNamespace(t, "site-b", name)
	first.runDocs(t, docCredentials)
	second.runDocs(t, docCredentials)

	first.apply(t, fmt.Sprintf(fresh, first.namespace, name, "{"+spec+"}"))
	first.awaitReady(t, 3)
	first.putArchived(t, "1-before")
	second.apply(t, fmt.Sprintf(fresh, second.namespace, name, "{"+spec+", "+following(first)+"}"))
	second.awaitFollowing(t)

	p := second.plugin(t)
	p.expect(t, p.command(t.Context(), "status"), 0, "Standby; survives 1 failure", "following cluster")
	first.put(t, "2-not-archived", "1")
	first.switchOverTo(t, second)
	second.checkKeys(t, "1-before", "2-not-archived")

	second.put(t, "3-at-the-second-site", "1")
	second.switchOverTo(t, first)
	first.putArchived(t, "4-back")
	first.checkKeys(t, "1-before", "2-not-archived", "3-at-the-second-site", "4-back")

	s.kubectl(t, "delete", "namespace", first.namespace, "--timeout=3m")
	took := p.expect(t, p.command(t.Context(), "promote", "--yes"), 0, "without a switchover")
	s.say("  the failover took %v", took)
	second.awaitReady(t, 3)
	second.checkKeys(t, "1-before", "2-not-archived", "3-at-the-second-site", "4-back")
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
