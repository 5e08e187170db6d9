package integration

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/server/adminport"
)

// The metrics port and the client port serve read-only parts of the admin API: the status, and on the metrics port also
// the activity. The activity is a member's recent past: latency samples, events such as elections, and optionally the
// trace of one write. Users without access to the keys can read it, so it must not contain any key or value.

// activityOf fetches the recent activity of the named member, including a write trace, from its metrics port.
func activityOf(t *testing.T, cluster *nodetest.Cluster, name string) admin.Activity {
	t.Helper()
	url := "http://" + cluster.Member(name).MetricsAddress()

	activity, err := admin.Client{}.Activity(nodetest.Context(t), url, admin.ActivityOptions{Trace: true})
	nodetest.NoError(t, err)
	return activity
}

// The activity shows a write without revealing its key or value, and an election together with its cause.
func TestActivityReportsWritesAndElections(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")

	nodetest.Eventually(t, "a trace of a write", func() error {
		leader := cluster.Leader()
		nodetest.Put(t, cluster.KV(leader), "secret-key", "secret-value")
		if trace := activityOf(t, cluster, leader).Trace; trace == nil || trace.Applied == 0 {
			return fmt.Errorf("Trace = %+v, want the trace of an applied write", trace)
		}
		return nil
	})

	nodetest.Eventually(t, "a sample with the latency of a write", func() error {
		nodetest.Put(t, cluster.KV("a"), "secret-key", "secret-value")
		activity := activityOf(t, cluster, "a")

		// Writes is a histogram, with one bucket for each bound and one for slower writes.
		for _, sample := range activity.Samples {
			if len(sample.Writes) == len(activity.LatencyBounds)+1 && slices.Max(sample.Writes) > 0 {
				return nil
			}
		}
		return fmt.Errorf("Samples = %+v, want a sample that counts a write", activity.Samples)
	})

	old := cluster.Leader()
	if page := cluster.MetricsPage(old, "/v1/activity"); strings.Contains(page.Text, "secret") {
		t.Errorf("/v1/activity = %s, want neither the key nor the value in it", page.Text)
	}

	// After the leader has crashed, its successor reports a timeout, followed by its campaign, a vote and its election.
	cluster.Crash(old)
	nodetest.Eventually(t, "the steps of the election", func() error {
		events := activityOf(t, cluster, cluster.Leader()).Events
		timeout := slices.IndexFunc(events, func(e admin.Event) bool {
			return e.Kind == admin.EventTimeout && e.Peer == old && e.Stopped
		})
		if timeout < 0 {
			return fmt.Errorf("Events = %+v, want a timeout of the stopped leader %s", events, old)
		}

		for _, kind := range []admin.EventKind{admin.EventCampaign, admin.EventVote, admin.EventElected} {
			if !slices.ContainsFunc(events[timeout:], func(e admin.Event) bool { return e.Kind == kind }) {
				return errors.New("no event " + string(kind))
			}
		}
		return nil
	})
}

// The read-only routes reject the expensive store hash, and the routes that change the cluster do not exist.
func TestMetricsPortIsReadOnly(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	metrics := "http://" + cluster.Member("a").MetricsAddress()
	clients := "http://" + cluster.Member("a").ClientAddress()

	tests := []struct {
		url  string
		body string
		code int
	}{
		{metrics + "/v1/status?quorum=1", "", http.StatusOK},
		{metrics + "/v1/status?hash=1", "", http.StatusBadRequest},
		{metrics + "/v1/transfer", "{}", http.StatusNotFound},
		{metrics + "/v1/change", "{}", http.StatusNotFound},
		{clients + "/v1/status", "", http.StatusOK},
		{clients + "/v1/status?hash=1", "", http.StatusBadRequest},
		{clients + "/v1/activity", "", http.StatusNotFound},
	}
	for _, test := range tests {
		if page := nodetest.Fetch(t, http.DefaultClient, test.url, test.body); page.Code != test.code {
			t.Errorf("%s: status = %d (%s), want %d", test.url, page.Code, page.Text, test.code)
		}
	}
}

// failingMigration is a fake member whose migration status contains a key that differs from the source cluster.
type failingMigration struct{ admin.Node }

func (failingMigration) Status(context.Context, admin.StatusOptions) (admin.Status, error) {
	return admin.Status{Migration: &admin.Migration{Problem: `key "secret" differs`}}, nil
}

func TestReadOnlyPortHidesKeysInMigrationErrors(t *testing.T) {
	t.Parallel()
	activity, err := adminport.ReadOnly{Node: failingMigration{}}.Activity(t.Context(), admin.ActivityOptions{})
	nodetest.NoError(t, err)

	if problem := activity.Status.Migration.Problem; problem == "" || strings.Contains(problem, "secret") {
		t.Errorf("Migration.Problem = %q, want a message without the key", problem)
	}
}
