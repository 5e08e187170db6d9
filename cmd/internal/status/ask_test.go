package status

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
)

// serveReport starts a fake member that responds to every request with report.
func serveReport(t *testing.T, report *admin.Status) *httptest.Server {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(report)
	}))
	t.Cleanup(server.Close)
	return server
}

// statusOutput discovers the cluster at the endpoints, and returns the printed status.
func statusOutput(t *testing.T, endpoints Endpoints) string {
	t.Helper()
	c, err := Discover(t.Context(), admin.Client{}, endpoints)
	if err != nil {
		t.Fatal(err)
	}
	c.Assess()

	var text strings.Builder
	c.Write(&text)
	return text.String()
}

// One member responds, and two endpoints refuse connections. That alone does not prove that two members have failed, so
// the verdict must depend on the first member's report and on whether the user specified the endpoints.
func TestDiscoverWithRefusedConnections(t *testing.T) {
	loseQuorum := func(r *admin.Status) { r.Quorate = false }
	tests := map[string]struct {
		change           func(*admin.Status)
		defaultEndpoints bool
		wantText         string // a part of the output
	}{
		"the leader is in contact with b and c, so they have not failed": {
			change:   func(*admin.Status) {},
			wantText: "Available\n",
		},
		"a follower cannot tell whether b is up": {
			change:   func(r *admin.Status) { r.Role = admin.RoleFollower },
			wantText: "b       voter  unknown",
		},
		"the leader confirms that b has failed": {
			change:   func(r *admin.Status) { r.Progress[0].Active = false },
			wantText: "another failure would stop it",
		},
		"without a quorum, refusals at specified endpoints prove an outage": {
			change:   loseQuorum,
			wantText: "Unavailable",
		},
		"without a quorum, refusals at default endpoints prove nothing": {
			change:           loseQuorum,
			defaultEndpoints: true,
			wantText:         "Unknown",
		},
	}

	for name, test := range tests {
		// healthy returns the report of a, the leader of a healthy cluster with the members a, b and c.
		_, report := healthy()
		test.change(report)

		a := serveReport(t, report)
		b := serveReport(t, nil)
		c := serveReport(t, nil)
		b.Close()
		c.Close()

		text := statusOutput(t, Endpoints{URLs: []string{a.URL, b.URL, c.URL}, Default: test.defaultEndpoints})
		if !strings.Contains(text, test.wantText) {
			t.Errorf("%s: status output:\n%s\nwant it to contain %q", name, text, test.wantText)
		}
	}
}

// A forming cluster has no membership that lists its members. The status must still show the endpoint that does not
// respond, because the cluster is waiting for that member.
func TestDiscoverWhileClusterForms(t *testing.T) {
	serve := func(name string) *httptest.Server {
		return serveReport(t, &admin.Status{MemberID: name, Name: name, State: admin.StateUnjoined})
	}
	stopped := serve("c")
	endpoints := []string{serve("a").URL, serve("b").URL, stopped.URL}
	stopped.Close()

	text := statusOutput(t, Endpoints{URLs: endpoints})
	for _, want := range []string{
		"a: it has not joined",
		"b: it has not joined",
		stopped.URL + ": connection refused",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("status output:\n%s\nwant it to contain %q", text, want)
		}
	}
}

// The first response determines the cluster. Whichever cluster that is, the status must report an endpoint that does
// not belong to it.
func TestDiscoverWithEndpointOutsideCluster(t *testing.T) {
	// serveAlone starts the leader of a single-member cluster, and returns its URL.
	serveAlone := func(clusterID string) string {
		_, report := healthy()
		report.ClusterID = clusterID
		report.MemberID = "a" + clusterID
		report.Membership.Members = []admin.Member{{ID: report.MemberID, Name: "a", Suffrage: admin.SuffrageVoter}}
		return serveReport(t, report).URL
	}
	one := serveAlone("1")
	other := serveAlone("2")
	empty := serveReport(t, &admin.Status{MemberID: "new", State: admin.StateUnjoined}).URL
	stopped := serveReport(t, nil)
	stopped.Close()

	const (
		specified = false
		defaults  = true
	)
	for _, test := range []struct {
		urls      []string
		isDefault bool
		want      string // a regular expression for the last line of the output
	}{
		{[]string{one, other}, specified, `warning .* belongs to another cluster.*`},
		{[]string{one, other}, defaults, `warning .* belongs to another cluster.*`},
		{[]string{one, empty}, specified, `warning .* is not a member of this cluster.*`},
		{[]string{one, stopped.URL}, specified, `warning .* connection refused.*`},

		// An unused default endpoint is not a problem: the output ends with the member table. If the first default
		// endpoint is the unused one, a note says where the cluster was found.
		{[]string{one, stopped.URL}, defaults, `a +leader .*`},
		{[]string{stopped.URL, one}, defaults, `note .* was found at ` + one + `.*`},
	} {
		text := statusOutput(t, Endpoints{URLs: test.urls, Default: test.isDefault})
		if !regexp.MustCompile(test.want + `\n$`).MatchString(text) {
			t.Errorf("status output:\n%s\nwant the last line to match %q", text, test.want)
		}
	}
}

// While an etcd cluster is converted in place, some endpoints are still etcd, which responds with 404. The status must
// explain that instead of reporting a lost quorum.
func TestDiscoverDuringAConversion(t *testing.T) {
	const waiting = "waiting for all members of the etcd cluster to run Raftsman"
	a := serveReport(t, &admin.Status{Name: "a", MemberID: "1", State: admin.StateUnjoined, Conversion: waiting})
	etcd := httptest.NewServer(http.NotFoundHandler())
	defer etcd.Close()

	text := statusOutput(t, Endpoints{URLs: []string{a.URL, etcd.URL}})
	for _, want := range []string{"the conversion of etcd's data has not finished", "a: " + waiting, "may be etcd"} {
		if !strings.Contains(text, want) {
			t.Errorf("status output:\n%s\nwant it to contain %q", text, want)
		}
	}
}
