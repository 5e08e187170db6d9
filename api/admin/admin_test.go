package admin

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
)

// fakeNode is a fake Node that records the last request and returns err.
type fakeNode struct {
	err      error
	received any
}

func (s *fakeNode) Status(_ context.Context, o StatusOptions) (Status, error) {
	s.received = o
	return Status{MemberID: "00000000000000aa", Name: "m-0", State: StateUnjoined}, s.err
}

func (s *fakeNode) record(request any) error {
	s.received = request
	return s.err
}

func (s *fakeNode) Bootstrap(_ context.Context, r BootstrapRequest) error { return s.record(r) }
func (s *fakeNode) Change(_ context.Context, r ChangeRequest) error       { return s.record(r) }
func (s *fakeNode) Transfer(_ context.Context, r TransferRequest) error   { return s.record(r) }
func (s *fakeNode) SetAccess(_ context.Context, r AccessRequest) error    { return s.record(r) }
func (s *fakeNode) Migrate(_ context.Context, r MigrateRequest) error     { return s.record(r) }
func (s *fakeNode) Finalize(_ context.Context, r FinalizeRequest) error   { return s.record(r) }
func (s *fakeNode) SetRole(_ context.Context, r RoleRequest) error        { return s.record(r) }
func (s *fakeNode) Open(_ context.Context, r OpenRequest) error           { return s.record(r) }

// serve starts an admin port for m, and returns its URL.
func serve(t *testing.T, m Node) string {
	t.Helper()
	server := httptest.NewServer(NewHandler(m))
	t.Cleanup(server.Close)
	return server.URL
}

// TestRequestsArriveAsTheyWereMade sends requests through the Client and the handler, and checks that the member
// receives them unchanged.
func TestRequestsArriveAsTheyWereMade(t *testing.T) {
	m := &fakeNode{}
	base := serve(t, m)
	c := Client{}
	ctx := t.Context()

	options := StatusOptions{Hash: true, Quorum: true}
	status, err := c.Status(ctx, base, options)
	if err != nil {
		t.Fatal(err)
	}
	if status.Name != "m-0" {
		t.Errorf("Name = %q, want \"m-0\"", status.Name)
	}
	if m.received != options {
		t.Errorf("received %+v, want %+v", m.received, options)
	}

	change := ChangeRequest{
		ClusterID:   "c",
		Index:       7,
		AddLearners: []Member{{ID: "b", Name: "m-1", PeerAddress: "p", Suffrage: SuffrageLearner}},
		Promote:     []string{"x"},
		Remove:      []string{"y"},
	}

	for _, call := range []struct {
		want any
		do   func() error
	}{
		{
			BootstrapRequest{ClusterID: "c", MemberID: "f"},
			func() error { return c.Bootstrap(ctx, base, BootstrapRequest{ClusterID: "c", MemberID: "f"}) },
		},
		{change, func() error { return c.Change(ctx, base, change) }},
		{
			TransferRequest{ClusterID: "c", To: "x"},
			func() error { return c.Transfer(ctx, base, TransferRequest{ClusterID: "c", To: "x"}) },
		},
		{OpenRequest{ClusterID: "c"}, func() error { return c.Open(ctx, base, OpenRequest{ClusterID: "c"}) }},
	} {
		if err := call.do(); err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(m.received, call.want) {
			t.Errorf("received %+v, want %+v", m.received, call.want)
		}
	}
}

// TestRefusalsKeepTheirReason checks that an *Error from the member reaches the client with its reason and its leader.
func TestRefusalsKeepTheirReason(t *testing.T) {
	for _, reason := range []Reason{
		ReasonNotLeader, ReasonNotJoined, ReasonOtherCluster, ReasonOtherMember, ReasonStaleIndex, ReasonInFlight,
		ReasonUnknownMember, ReasonExists, ReasonLagging, ReasonInvalid, ReasonUnavailable,
	} {
		m := &fakeNode{err: &Error{Reason: reason, Message: "why", Leader: "00000000000000bb"}}
		err := Client{}.Open(t.Context(), serve(t, m), OpenRequest{})
		var refusal *Error
		if !errors.As(err, &refusal) || refusal.Reason != reason || refusal.Leader != "00000000000000bb" {
			t.Errorf("Open: error = %#v, want an *Error with reason %s and leader 00000000000000bb", err, reason)
		}
	}
}

// TestAnUnexpectedErrorIsAnUnknownOutcome checks that any other error reaches the client as ReasonUnavailable, because
// the request may have taken effect.
func TestAnUnexpectedErrorIsAnUnknownOutcome(t *testing.T) {
	var refusal *Error
	err := Client{}.Open(t.Context(), serve(t, &fakeNode{err: io.ErrClosedPipe}), OpenRequest{})
	if !errors.As(err, &refusal) || refusal.Reason != ReasonUnavailable {
		t.Errorf("Open: error = %v, want an *Error with reason %s", err, ReasonUnavailable)
	}
}

// TestBadRequestsAreRefusedWithAReason checks that the handler rejects invalid bodies without calling the member.
func TestBadRequestsAreRefusedWithAReason(t *testing.T) {
	m := &fakeNode{}
	base := serve(t, m)
	for name, body := range map[string]string{
		"not JSON":      "{",
		"unknown field": `{"clusterID":"c","bogus":1}`,
		"two values":    `{"clusterID":"c"} {}`,
		"too large":     `{"clusterID":"` + strings.Repeat("x", maxBody) + `"}`,
	} {
		response, err := http.Post(base+"/v1/open", "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(response.Body)
		response.Body.Close()
		if err != nil || response.StatusCode != http.StatusBadRequest ||
			!bytes.Contains(text, []byte(`"reason":"Invalid"`)) {
			t.Errorf("%s: got %s %s (error %v), want 400 with the reason Invalid", name, response.Status, text, err)
		}
	}

	if m.received != nil {
		t.Errorf("the member received %+v, want no request", m.received)
	}
}

// TestChangesNeedPost checks that a GET request cannot bootstrap a cluster.
func TestChangesNeedPost(t *testing.T) {
	response, err := http.Get(serve(t, &fakeNode{}) + "/v1/form")
	if err != nil {
		t.Fatal(err)
	}

	response.Body.Close()
	if response.StatusCode/100 == 2 {
		t.Errorf("GET /v1/form: status = %s, want an error", response.Status)
	}
}

// TestClientRejectsInvalidResponses uses a server that answers Open with an error page that is not JSON, and Status
// with an oversized body.
func TestClientRejectsInvalidResponses(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/open" {
			http.Error(w, "a proxy's page", http.StatusBadGateway)
			return
		}
		_, _ = w.Write(bytes.Repeat([]byte(" "), maxBody+2))
	}))

	t.Cleanup(server.Close)
	if err := (Client{}).Open(t.Context(), server.URL, OpenRequest{}); err == nil {
		t.Error("Open succeeded on a proxy's error page, want an error")
	}
	if _, err := (Client{}).Status(t.Context(), server.URL, StatusOptions{}); err == nil {
		t.Error("Status succeeded on a response larger than maxBody, want an error")
	}
}
