package status

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
)

// While a cluster forms, there is no membership that names the members. The missing member is the one that matters.
func TestDiscoverWhileClusterForms(t *testing.T) {
	serve := func(name string) *httptest.Server {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode(admin.Status{MemberID: name, Name: name, State: admin.StateUnjoined})
		}))
		t.Cleanup(server.Close)
		return server
	}
	stopped := serve("c")
	endpoints := []string{serve("a").URL, serve("b").URL, stopped.URL}
	stopped.Close()

	c, err := Discover(t.Context(), admin.Client{}, endpoints)
	if err != nil {
		t.Fatal(err)
	}
	c.Assess()

	var text strings.Builder
	c.Write(&text)
	for _, want := range []string{
		"a: it has not joined",
		"b: it has not joined",
		stopped.URL + ": connection refused",
	} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("the status lacks %q:\n%s", want, &text)
		}
	}
}
