package observe

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/secrets"
)

// fixedStatus is an HTTP transport that acts as a member, and returns the same status for every request.
type fixedStatus admin.Status

func (a fixedStatus) RoundTrip(*http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	err := json.NewEncoder(w).Encode(a)
	return w.Result(), err
}

// The planner receives the state and the problem that a member reports, whatever the state is.
func TestProblemIsObserved(t *testing.T) {
	const problem = "what it is, and what to do"
	for _, state := range []admin.State{
		admin.StateUnjoined, admin.StateJoined, admin.StateRemoved, admin.StateCorrupt, admin.StateCopied,
	} {
		p := podWith("demo-1", func(s *corev1.PodStatus) { s.PodIP = "10.0.0.1" })
		members := &http.Client{Transport: fixedStatus{Name: "demo-1", State: state, Problem: problem}}
		o := Observation{Cluster: &api.RaftCluster{}, Secrets: &secrets.Set{HTTP: members}}
		seen := o.pod(t.Context(), &p)
		if seen.Report == nil {
			t.Fatalf("state %s: no report (%s), want a report", state, seen.UnreachableReason)
		}
		if seen.Report.State != state {
			t.Errorf("State = %s, want %s", seen.Report.State, state)
		}
		if seen.Report.Problem != problem {
			t.Errorf("state %s: Problem = %q, want %q", state, seen.Report.Problem, problem)
		}
	}
}

// A failed TLS handshake is reported as such, whichever side rejects it. The operator rejects the member's certificate
// if it trusts no CA, and the member rejects an operator that offers only TLS 1.2.
func TestFailedHandshakeIsReported(t *testing.T) {
	member := httptest.NewUnstartedServer(nil)
	member.TLS = &tls.Config{MinVersion: tls.VersionTLS13}
	member.StartTLS()
	defer member.Close()

	dial := func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("tcp", member.Listener.Addr().String())
	}
	for rejects, config := range map[string]*tls.Config{
		"the operator": {RootCAs: x509.NewCertPool()},
		"the member":   {MaxVersion: tls.VersionTLS12},
	} {
		p := podWith("demo-1", func(s *corev1.PodStatus) { s.PodIP = "127.0.0.1" })
		members := &http.Client{Transport: &http.Transport{DialContext: dial, TLSClientConfig: config}}
		o := Observation{Cluster: &api.RaftCluster{}, Secrets: &secrets.Set{HTTP: members}}
		if got := o.pod(t.Context(), &p).UnreachableReason; !strings.Contains(got, "TLS handshake") {
			t.Errorf("rejected by %s: UnreachableReason = %q, want it to mention the TLS handshake", rejects, got)
		}
	}
}
