package main

import (
	"strings"
	"testing"

	"raftsman.dev/node/nodetest"
)

// Every client command except migrate must use RAFTSMAN_ENDPOINTS, even if etcdctl's variable points elsewhere.
func TestEndpointsVariable(t *testing.T) {
	endpoint := nodetest.StartCluster(t, nil, "a").Member("a").ClientAddress()
	t.Setenv(endpointsVariable, endpoint)
	t.Setenv("ETCDCTL_ENDPOINTS", "127.0.0.1:1")

	for _, step := range []struct{ command, want string }{
		{"put a one", "OK"},
		{"status -o json", `"name": "a"`},
		{"usage", endpoint},
		{"finalize-upgrade", "Nothing to finalize"},
		{"backup create --to " + t.TempDir(), "at revision 2"},
		{"put a two", "OK"},
		{
			// The two puts have the revisions 2 and 3, and the revert has 4. The undo command that it prints must
			// include the endpoint, so that it also works without the variable.
			"revert -y --prefix a --to-revision 2",
			"  raftsman revert --endpoints " + endpoint + " --prefix a --to-revision 3 --keep-after 4\n",
		},
	} {
		if out, err := execute(t.Context(), "raftsman "+step.command); !strings.Contains(out, step.want) {
			t.Fatalf("%s prints %q with the error %v, want %q", step.command, out, err, step.want)
		}
	}

	// A migration freezes its source, so it must not guess which cluster is meant.
	if _, err := execute(t.Context(), "raftsman migrate"); err == nil || !strings.Contains(err.Error(), "ENDPOINTS") {
		t.Errorf("migrate without --endpoints returns %v, want an error about the variable", err)
	}

	// The flag overrides the variable.
	t.Setenv(endpointsVariable, "127.0.0.1:1")
	wantOutput(t, "raftsman get a --endpoints "+endpoint, "one")
}

// If only etcdctl's variable is set, a command must fail instead of silently using the default endpoint.
func TestEtcdctlEndpointsAreNotIgnored(t *testing.T) {
	t.Setenv("ETCDCTL_ENDPOINTS", "127.0.0.1:1")

	for _, command := range []string{
		"get a",
		"status",
		"usage",
		"finalize-upgrade",
		"backup create --to " + t.TempDir(),
		"revert -y --prefix a --to-revision 2",
		"migrate",
	} {
		wantError(t, "raftsman "+command, "ETCDCTL_ENDPOINTS is set")
	}
}

// A command must warn if it has TLS flags but an http:// endpoint, because the connection is then not encrypted.
func TestWarningAboutPlainTextEndpoint(t *testing.T) {
	t.Setenv(endpointsVariable, "http://127.0.0.1:1")

	for line, wantWarning := range map[string]bool{
		"get a --cacert missing": true,
		"status --cert missing":  true,
		"usage --key missing":    true,
		"migrate --cacert missing --endpoints http://127.0.0.1:1": true,
		"migrate --cacert missing":                                false, // migrate does not read the variable
		"get a --cacert missing --endpoints https://127.0.0.1:1":  false,
		"get a --cacert missing --endpoints 127.0.0.1:1":          false,
		"status": false,
	} {
		var stderr strings.Builder
		root := newRootCommand()
		root.SetErr(&stderr)
		root.SetArgs(strings.Fields(line))
		err := root.ExecuteContext(t.Context()) // expected: the file is missing or the port is closed

		if got := strings.Contains(stderr.String(), "use https://127.0.0.1:1 for TLS"); got != wantWarning {
			t.Errorf("%s prints %q with the error %v; want a warning: %v", line, &stderr, err, wantWarning)
		}
	}
}
