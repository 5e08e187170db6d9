//go:build integration

package integration

import (
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// promoteOnRequest waits for a request for a promotion with the given confirmation, and then ends the standby.
func (c *cluster) promoteOnRequest(t *testing.T, confirmation string) {
	t.Helper()
	c.waitFor(t, "the promotion is requested", func(*api.RaftCluster) (requested bool) {
		c.withFirstMember(func(m *member) {
			g := m.group()
			if requested = g.standby.Promote && g.standby.Confirmation == confirmation; requested {
				g.standby = nil
				g.promotion = "no write was lost"
			}
		})
		return requested
	})
}

func (c *cluster) memberTemplate(t *testing.T) corev1.PodTemplateSpec {
	t.Helper()
	set := &appsv1.StatefulSet{}
	key := types.NamespacedName{Namespace: c.namespace, Name: c.name}
	if err := c.suite.api.Get(t.Context(), key, set); err != nil {
		t.Fatal(err)
	}
	return set.Spec.Template
}

func (c *cluster) membersFollow(t *testing.T) bool {
	t.Helper()
	isFollow := func(arg string) bool { return strings.HasPrefix(arg, "--follow=s3://backups/") }
	return slices.ContainsFunc(c.memberTemplate(t).Spec.Containers[0].Args, isFollow)
}

func TestStandbyIsPromotedAndDemoted(t *testing.T) {
	const spec = "replicas: 3, image: 'raftsman:0.4.0', backup: {target: {s3: {bucket: backups}}}"
	c := newCluster(t, "{standby: true, "+spec+"}")
	c.runOperator(t)

	r := c.waitNotReady(t, api.ReasonCatchingUp, "waiting for the source")
	checkEqual(t, "Restore", r.Status.Restore, nil)
	checkEqual(t, "the members follow", c.membersFollow(t), true)

	c.withFirstMember(func(m *member) {
		m.group().standby = &admin.Standby{
			Phase:          admin.StandbyFollowing,
			Revision:       40,
			SourceRevision: 42,
			Until:          time.Now(),
		}
	})
	r = c.waitFor(t, "it follows", func(r *api.RaftCluster) bool { return r.Status.Reason == api.ReasonStandby })
	checkEqual(t, "LagRevisions", r.Status.Standby.LagRevisions, 2)
	checkConditionNotTrue(t, r, api.ConditionAvailable)

	c.setSpec(t, "{"+spec+"}")
	c.waitNotReady(t, api.ReasonPromoting, "following")
	c.kubectl(t, "annotate", "raftcluster", c.name, api.AnnotationConfirmPromotion+"="+api.SwitchoverOnly)
	c.waitFor(t, "the promotion is limited to a switchover", func(*api.RaftCluster) (isLimited bool) {
		c.withFirstMember(func(m *member) { isLimited = m.group().standby.AwaitsRelease })
		return isLimited
	})
	c.promoteOnRequest(t, "")
	c.waitFor(t, "the promotion is recorded", func(r *api.RaftCluster) bool { return !r.IsStandby() })
	c.waitFor(t, "the members no longer follow", func(*api.RaftCluster) bool { return !c.membersFollow(t) })
	r = c.waitReady(t)
	checkEqual(t, "Standby", *r.Status.Standby, api.StandbyStatus{Phase: "Promoted", Promotion: "no write was lost"})
	checkEqual(t, "Restore after the promotion", r.Status.Restore, nil)

	c.setSpec(t, "{standby: true, "+spec+"}")
	c.waitNotReady(t, api.ReasonSwitchingOver, "archiving the last changes")
}

// The members get only the public key. Until the Secret exists, they get an empty file, with which they follow nothing.
func TestStandbyWithSavedSigningKey(t *testing.T) {
	c := newCluster(t, "{standby: true, replicas: 1, image: 'raftsman:0.4.0', "+
		"bootstrap: {restore: {from: "+bucketOne+", signingSecretName: saved}}}")
	c.runOperator(t)
	c.waitNotReady(t, api.ReasonNotFollowing, "the Secret saved does not exist")
	keys, hasFile := c.memberTemplate(t).Annotations[api.AnnotationTrustedKeys]
	checkEqual(t, "the members have an empty file of keys", hasFile && keys == "", true)

	saved := c.createSavedKey(t)
	c.waitFor(t, "the members trust the saved key", func(*api.RaftCluster) bool {
		return c.memberTemplate(t).Annotations[api.AnnotationTrustedKeys] == saved.PEM()
	})
}
