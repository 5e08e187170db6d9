//go:build integration

package integration

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-logr/logr/funcr"
	"k8s.io/client-go/rest"

	"raftsman.dev/controllers"
)

// This file runs operators inside the test process. Each has the permissions of the real ServiceAccount, and a
// crashPlan that sees all its write requests, both to the API server and to the simulated members. A request is
// identified by a label such as "patch statefulsets" or "POST /v1/change".

// account is the operator's own ServiceAccount, to which config/rbac binds its roles. The operators in these tests have
// its permissions.
const account = "system:serviceaccount:raftsman-system:raftsman-operator"

// image is the members' image that the operator sets.
const image = "localhost/raftsman:0.2.0"

// noCrash is the value of crashPlan.remaining for an operator that never crashes.
const noCrash = -1

// crashPlan simulates an operator crash after a number of write requests: either just before the next request, or just
// after it with the response lost. All requests after the crash have no effect.
type crashPlan struct {
	mu           sync.Mutex
	remaining    int // write requests until the crash, or noCrash
	afterRequest bool
	crashed      bool
	// lastRequest is the request at which the operator crashed.
	lastRequest string
	stop        context.CancelFunc
	// block, if set, is called before each request and may block it.
	block func(label string)
	// choose, if set, may select this request for the crash.
	choose func(label string) (die, afterRequest bool)
}

// decide returns the fate of one write request. If refused is true, the request is not sent. If lost is true, it is
// sent, but its response is dropped.
func (f *crashPlan) decide(label string) (refused, lost bool) {
	f.mu.Lock()
	block := f.block
	f.mu.Unlock()
	if block != nil {
		block(label)
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	if f.crashed {
		return true, false
	}
	if f.choose != nil {
		if crash, afterRequest := f.choose(label); crash {
			f.remaining, f.afterRequest = 0, afterRequest
		}
	}

	switch {
	case f.remaining < 0:
		return false, false
	case f.remaining > 0:
		f.remaining--
		return false, false
	}

	f.crashed, f.lastRequest = true, label
	f.stop()
	return !f.afterRequest, f.afterRequest
}

// crashingTransport is the operator's HTTP transport to the API server. It applies a crashPlan, and counts requests.
type crashingTransport struct {
	plan *crashPlan
	used *usage
	next http.RoundTripper
}

// errCrashed is the error of all requests of a crashed operator.
var errCrashed = errors.New("this operator has crashed")

func (c crashingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	call := parseRequest(r)
	c.used.add(call)

	// Only requests that change the cluster are crash points.
	if !call.mutates() || r.URL.Query().Get("dryRun") != "" || call.resource == "leases" || call.resource == "events" {
		return c.next.RoundTrip(r)
	}

	refused, lost := c.plan.decide(call.String())
	if refused {
		return nil, errCrashed
	}
	if lost { // the crash has canceled the context, but this request must arrive
		r = r.WithContext(context.WithoutCancel(r.Context()))
	}

	answer, err := c.next.RoundTrip(r)
	if err == nil && lost {
		answer.Body.Close()
		return nil, errCrashed
	}

	return answer, err
}

// apiRequest is a request to the API server in the terms of a role: verb, API group and resource.
type apiRequest struct{ verb, group, resource string }

func (c apiRequest) mutates() bool  { return c.verb != "get" && c.verb != "list" && c.verb != "watch" }
func (c apiRequest) String() string { return c.verb + " " + c.resource }

// parseRequest derives the verb, group and resource from an HTTP request, as the API server's authorizer does.
func parseRequest(r *http.Request) apiRequest {
	// A path is /api/v1/REST or /apis/GROUP/VERSION/REST, where REST is
	// [namespaces/NAMESPACE/]RESOURCE[/NAME[/SUBRESOURCE]].
	parts := strings.Split(strings.Trim(r.URL.Path, "/"), "/")
	c := apiRequest{}
	switch {
	case len(parts) > 2 && parts[0] == "api":
		parts = parts[2:]
	case len(parts) > 3 && parts[0] == "apis":
		c.group, parts = parts[1], parts[3:]
	default:
		return apiRequest{verb: "get", resource: r.URL.Path}
	}

	if parts[0] == "namespaces" && len(parts) > 2 {
		parts = parts[2:]
	}

	c.resource = parts[0]
	if len(parts) > 2 {
		c.resource += "/" + parts[2]
	}

	switch r.Method {
	case http.MethodGet:
		c.verb = "get"
		if len(parts) == 1 {
			c.verb = "list"
		}
		if r.URL.Query().Get("watch") != "" {
			c.verb = "watch"
		}
	case http.MethodPost:
		c.verb = "create"
	case http.MethodPut:
		c.verb = "update"
	default:
		c.verb = strings.ToLower(r.Method)
	}

	return c
}

// usage counts the requests of all operators to the API server.
type usage struct {
	mu    sync.Mutex
	calls map[apiRequest]int
}

func (u *usage) add(c apiRequest) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.calls == nil {
		u.calls = map[apiRequest]int{}
	}
	u.calls[c]++
}

// operator is one running operator.
type operator struct {
	plan   *crashPlan
	cancel context.CancelFunc
	done   chan struct{} // closed when the operator has stopped
}

// logTail keeps the latest log lines.
type logTail struct {
	mu    sync.Mutex
	lines []string
}

func (j *logTail) add(line string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, time.Now().Format("04:05.000 ")+line)
	if len(j.lines) > 4000 {
		j.lines = j.lines[2000:]
	}
}

func (j *logTail) tail(n int) string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return strings.Join(j.lines[max(0, len(j.lines)-n):], "\n")
}

// startOperator starts an operator for one namespace with the operator's permissions. The caller stops it.
func (s *suite) startOperator(
	namespace string,
	f *crashPlan,
	j *logTail,
	change ...func(*controllers.Options),
) (*operator, error) {
	config := rest.CopyConfig(s.plane.admin)
	config.Impersonate = rest.ImpersonationConfig{UserName: account}
	config.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return crashingTransport{plan: f, used: &s.used, next: next}
	})
	log := funcr.New(func(prefix, args string) { j.add(prefix + " " + args) }, funcr.Options{Verbosity: 1})

	o := controllers.Options{
		MemberImage:     image,
		LeaseName:       "raftsman-operator",
		Namespace:       "raftsman-system",
		HealthAddress:   "0",
		MetricsAddress:  "0",
		WatchNamespaces: []string{namespace},
		Concurrency:     1,
		Poll:            time.Second,
		Log:             log,
	}

	for _, c := range change {
		c(&o)
	}

	m, err := controllers.NewManager(config, o)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancel(context.Background())
	f.mu.Lock()
	f.stop = cancel
	f.mu.Unlock()
	op := &operator{plan: f, cancel: cancel, done: make(chan struct{})}
	s.sim.mu.Lock()
	s.sim.crashPlans[namespace] = f
	s.sim.mu.Unlock()
	go func() {
		defer close(op.done)
		_ = m.Start(ctx) // a simulated crash makes it fail
	}()
	return op, nil
}

// crash stops an operator immediately: its remaining requests have no effect.
func (o *operator) crash() error {
	o.plan.mu.Lock()
	o.plan.crashed = true
	o.plan.mu.Unlock()
	return o.stop()
}

// stop stops an operator gracefully, like Kubernetes.
func (o *operator) stop() error {
	o.cancel()
	select {
	case <-o.done:
		return nil
	case <-time.After(time.Minute):
		return fmt.Errorf("the operator has not stopped within a minute")
	}
}

// runOperator runs an operator for the cluster's namespace until the test ends. A test may also stop it earlier.
func (c *cluster) runOperator(t *testing.T, change ...func(*controllers.Options)) *operator {
	t.Helper()
	op, err := c.suite.startOperator(c.namespace, &crashPlan{remaining: noCrash}, c.logs, change...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := op.crash(); err != nil {
			t.Error(err)
		}
	})
	return op
}
