package kube

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// serveHealthyMembers makes all members of c answer that they form a quorum.
func serveHealthyMembers(t *testing.T, c Cluster) {
	membership := &admin.Membership{}
	var followers []admin.Progress
	for _, m := range c.Status.Members {
		voter := admin.Member{ID: m.ID, Name: m.Name, Suffrage: admin.SuffrageVoter}
		membership.Members = append(membership.Members, voter)
		if m.Name != c.Status.Leader {
			followers = append(followers, admin.Progress{ID: m.ID, Active: true, Caught: true})
		}
	}

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		i := slices.IndexFunc(membership.Members, func(m admin.Member) bool { return m.Name == r.Host })
		report := admin.Status{
			MemberID:   membership.Members[i].ID,
			ClusterID:  c.Status.ClusterID,
			Name:       r.Host,
			State:      admin.StateJoined,
			Role:       admin.RoleFollower,
			Open:       true,
			Ready:      true,
			Quorate:    true,
			Membership: membership,
		}
		if r.Host == c.Status.Leader {
			report.Role = admin.RoleLeader
			report.Progress = followers
		}
		_ = json.NewEncoder(w).Encode(report) // the client reports a failure
	}))
	t.Cleanup(server.Close)

	c.client.Timeout = time.Minute
	c.client.Dial = func(ctx context.Context, _ client.ObjectKey, _ int) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", server.Listener.Addr().String())
	}
}

// If a sidecar keeps all Pods out of the Service, the status reports the outage, even though the members have a quorum.
// It does not blame the operator, which reports the same. One ready Pod is enough to serve the clients.
func TestStatusReportsServiceWithoutEndpoints(t *testing.T) {
	const outage = "failed   Unavailable: no Pod is ready"
	for name, test := range map[string]struct {
		viewer    bool
		readyPods int
		want      string
	}{
		"the members answer":        {want: outage},
		"the members are not asked": {viewer: true, want: outage},
		"one Pod is ready":          {readyPods: 1, want: "Available"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFakeKube()
			w.viewer = test.viewer
			w.cluster.Status.ClusterID = "1"
			if test.readyPods == 0 {
				w.cluster.Status.Conditions[0].Status = metav1.ConditionFalse
			}
			for _, pod := range w.pods[test.readyPods:operatorPod] {
				pod.Status.Conditions[0].Status = corev1.ConditionFalse
				pod.Status.Conditions[1].Status = corev1.ConditionFalse
				pod.Status.ContainerStatuses[0].Ready = true
			}
			c := w.open(t)
			serveHealthyMembers(t, c)

			var text strings.Builder
			c.Inspect(t.Context()).Write(&text)
			if !strings.Contains(text.String(), test.want) {
				t.Errorf("status output:\n%s\nwant it to contain %q", &text, test.want)
			}
			if test.want != outage && strings.Contains(text.String(), "Unavailable") {
				t.Errorf("the status reports an outage:\n%s", &text)
			}
			if strings.Contains(text.String(), api.RunbookOperatorNotRunning) {
				t.Errorf("the status blames the operator:\n%s", &text)
			}
		})
	}
}
