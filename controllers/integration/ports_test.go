//go:build integration

package integration

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"raftsman.dev/controllers"
)

// The operator's probes are open to everyone, but its metrics need TLS and a token with the metrics reader role.
func TestOperatorMetricsRequireAToken(t *testing.T) {
	c := newCluster(t, "replicas: 1")
	ports, err := freePorts(2)
	if err != nil {
		t.Fatal(err)
	}

	health, metrics := fmt.Sprintf("127.0.0.1:%d", ports[0]), fmt.Sprintf("127.0.0.1:%d", ports[1])
	c.runOperator(t, func(o *controllers.Options) { o.HealthAddress, o.MetricsAddress = health, metrics })
	c.kubectl(t, "create", "clusterrolebinding", c.namespace,
		"--clusterrole=raftsman-operator-metrics-reader", "--serviceaccount="+c.namespace+":reader")
	token := func(name string) string {
		c.kubectl(t, "create", "serviceaccount", name)
		return strings.TrimSpace(c.kubectl(t, "create", "token", name))
	}
	reader, other := token("reader"), token("other")
	c.waitReady(t)

	// The metrics server has a self-signed certificate.
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	for _, x := range []struct {
		url, token string
		status     int
		text       string
	}{
		{"http://" + health + "/healthz", "", http.StatusOK, "ok"},
		{"http://" + health + "/readyz", "", http.StatusOK, "ok"},
		{"http://" + health + "/metrics", "", http.StatusNotFound, "not found"},
		{"https://" + metrics + "/metrics", "", http.StatusUnauthorized, "no valid bearer token"},
		{"https://" + metrics + "/metrics", "guess", http.StatusUnauthorized, "no valid bearer token"},
		{"https://" + metrics + "/metrics", other, http.StatusForbidden, "metrics-reader"},
		{"https://" + metrics + "/metrics", reader, http.StatusOK, "raftsman_operator_steps_total"},
	} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, x.url, nil)
		if err != nil {
			t.Fatal(err)
		}

		request.Header.Set("Authorization", "Bearer "+x.token)
		response, err := web.Do(request)
		if err != nil {
			t.Fatal(err)
		}

		text, err := io.ReadAll(response.Body)
		response.Body.Close()
		if err != nil || response.StatusCode != x.status || !strings.Contains(string(text), x.text) {
			t.Errorf("GET %s = %s %.200q (error %v), want %d with %q",
				x.url, response.Status, text, err, x.status, x.text)
		}
	}
}
