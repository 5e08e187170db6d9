package scan

import (
	"bufio"
	"context"
	"net/http"
	"strings"

	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// pages returns the HTTP requests of members and operator that do not follow from etcd's gRPC methods.
func pages() []string {
	return []string{
		"GET /metrics", "GET /version", "GET /health", "GET /healthz", "GET /debug/pprof/",
		"GET /livez", "GET /livez?verbose", "GET /livez/serializable_read",
		"GET /readyz", "GET /readyz?verbose", "GET /readyz/data_corruption", "GET /readyz/serializable_read",
		"GET /readyz/linearizable_read", "GET /readyz/non_learner",
		"GET /v1/status", "POST /v1/form", "POST /v1/change", "POST /v1/transfer", "POST /v1/open", "POST /v1/access",
		"POST /v1/migrate", "POST /v1/role", "GET /v1/activity",
		"POST /v3beta/cluster/member/list",
	}
}

func (j Job) httpProbes(web *http.Transport) (all []probe) {
	add := func(name, body string) {
		all = append(all, probe{
			name,
			func(ctx context.Context) (Outcome, string) { return j.fetch(ctx, web, name, body) },
		})
	}

	for _, m := range methods() {
		rule := proto.GetExtension(m.Options(), annotations.E_Http).(*annotations.HttpRule)
		for _, r := range append([]*annotations.HttpRule{rule}, rule.GetAdditionalBindings()...) {
			if r.GetPost() != "" {
				add("POST "+r.GetPost(), protojson.MarshalOptions{}.Format(requestOf(m)))
			}
		}
	}

	for _, name := range pages() {
		add(name, "{}")
	}
	return all
}

// fetch reads only the first line of the response, because the response of a stream does not end.
func (j Job) fetch(ctx context.Context, web *http.Transport, name, body string) (Outcome, string) {
	method, path, _ := strings.Cut(name, " ")
	scheme := "http://"
	if j.Caller.TLS {
		scheme = "https://"
	}
	if method == http.MethodGet {
		body = ""
	}

	request, err := http.NewRequestWithContext(ctx, method, scheme+j.Address+path, strings.NewReader(body))
	if err != nil {
		return Unknown, err.Error()
	}

	request.Close = true // a reused connection that the server has closed would look like a refusal
	request.Header.Set("Content-Type", "application/json")
	if j.Caller.Token != "" {
		request.Header.Set("Authorization", "Bearer "+j.Caller.Token)
	}

	response, err := web.RoundTrip(request)
	if err != nil {
		return Refused, err.Error()
	}
	defer response.Body.Close()

	line, _ := bufio.NewReader(response.Body).ReadString('\n') // the body may end without a newline
	return httpOutcome(response.StatusCode, line), response.Status + ": " + strings.TrimSpace(line)
}

func httpOutcome(code int, text string) Outcome {
	switch {
	case code == http.StatusUnauthorized, code == http.StatusForbidden, denies(text):
		return Denied
	case code == http.StatusNotFound && !strings.Contains(text, "etcdserver: "), code == http.StatusNotImplemented:
		return Absent
	case code == http.StatusBadRequest &&
		(strings.Contains(text, "HTTP request to an HTTPS server") || strings.Contains(text, "port requires TLS")):
		return Refused
	}
	return Served
}
