package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"unicode/utf8"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/cmd/internal/help"
	"raftsman.dev/hack/textforms"
	"raftsman.dev/node"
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

// startWithCertificates starts a member with TLS, and with the users root and u, who may write the keys from a to c. It
// changes to a new directory that has the certificates in certs, and sets endpointsVariable.
func startWithCertificates(t *testing.T) {
	t.Helper()
	t.Chdir(t.TempDir())
	runCerts(t, "--dir certs")

	c := nodetest.NewCluster(t)
	c.ClientTLS = rootTLS(t, "certs", "localhost")
	c.Bootstrap(func(cfg *node.Config) { cfg.TLSDir = "certs/member" }, "a")
	t.Setenv(endpointsVariable, c.Member("a").ClientAddress())

	ctx, ok := nodetest.Context(t), nodetest.Expect(t, nil)
	auth := pb.NewAuthClient(c.Dial("a"))
	keys := &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte("a"), RangeEnd: []byte("c")}
	ok(auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "r"}))
	ok(auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: keys}))
	for user, role := range map[string]string{"root": "root", "u": "r"} {
		ok(auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: user, Password: nodetest.Password}))
		ok(auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: user, Role: role}))
	}
	ok(auth.AuthEnable(ctx, &pb.AuthEnableRequest{}))
}

// setVariables sets variables, which are given as in "A=1 B=2", for the rest of the test.
func setVariables(t *testing.T, assignments string) {
	for assignment := range strings.FieldsSeq(assignments) {
		name, value, _ := strings.Cut(assignment, "=")
		t.Setenv(name, value)
	}
}

const rootFileVariables = "RAFTSMAN_CACERT=certs/client/ca.crt RAFTSMAN_CERT=certs/client/tls.crt " +
	"RAFTSMAN_KEY=certs/client/tls.key"

func TestCertificateVariables(t *testing.T) {
	startWithCertificates(t)

	for name, variables := range map[string]string{
		"the cluster's directory": "RAFTSMAN_CERT_DIR=certs",
		"the client's directory":  "RAFTSMAN_CERT_DIR=certs/client/",
		"files":                   rootFileVariables,
	} {
		t.Run(name, func(t *testing.T) {
			setVariables(t, variables)
			wantOutput(t, "raftsman put z 1", "OK")
			wantOutput(t, "raftsman usage", "z")
			wantOutput(t, "raftsman finalize-upgrade", "Nothing to finalize")
			wantOutput(t, "raftsman promote", "is not a standby")
			wantOutput(t, "raftsman backup create --to "+t.TempDir(), "at revision")
			// This error shows that revert has connected twice.
			wantError(t, "raftsman revert --prefix z --from "+os.Getenv(endpointsVariable), "the same cluster ID")
			if out, err := execute(t.Context(), "raftsman status"); !strings.Contains(out, "Available") {
				t.Errorf("status prints %q with the error %v, want an available cluster", out, err)
			}
		})
	}
}

// Each command that has connection flags must read their variables, and must not ignore an empty variable.
func TestEveryCommandReadsTheVariables(t *testing.T) {
	arguments := map[string]string{
		"put":    "k v",
		"get":    "k",
		"del":    "k",
		"watch":  "k",
		"create": "--to " + t.TempDir(),
		"revert": "--prefix k",
	}
	endpoint := nodetest.FreeAddress(t)

	for _, cmd := range help.All(newRootCommand()) {
		if cmd.Flags().Lookup("endpoints") == nil {
			continue
		}
		for _, flag := range slices.Concat(loginFlags, fileFlags) {
			t.Run(cmd.Name()+" "+flag, func(t *testing.T) {
				t.Setenv(variableOf(flag), "")
				line := cmd.CommandPath() + " " + arguments[cmd.Name()] + " --endpoints " + endpoint
				wantError(t, line, variableOf(flag)+" is empty")
			})
		}
	}
}

// A shell that is set up for root must act as the other user that a flag selects.
func TestFlagsOverrideVariables(t *testing.T) {
	startWithCertificates(t)
	runCerts(t, "--from certs --user u --dir u")

	for _, variables := range []string{"RAFTSMAN_CERT_DIR=certs", rootFileVariables} {
		t.Run("", func(t *testing.T) {
			setVariables(t, variables)
			wantError(t, "raftsman put z 1 --cert-dir u", "permission denied")
			wantError(t, "raftsman put z 1 --cert u/tls.crt --key u/tls.key", "permission denied")
			wantError(t, "raftsman put z 1 --cert-dir missing", "--cert-dir", "missing/ca.crt")

			setVariables(t, "RAFTSMAN_USER=u RAFTSMAN_PASSWORD="+nodetest.Password)
			wantError(t, "raftsman put z 1", "permission denied")
			wantOutput(t, "raftsman put z 1 --user root", "OK")
		})
	}
}

// If the TLS handshake fails, the error must give the cause, and must not leave the outcome open.
func TestFailedHandshakeIsExplained(t *testing.T) {
	startWithCertificates(t)
	runCerts(t, "--dir other")
	t.Setenv(passwordVariable, nodetest.Password)

	var commands sync.WaitGroup // each waits for a timeout
	defer commands.Wait()
	for line, want := range map[string]string{
		"put a 1 --cert-dir other":             "unknown authority",
		"del a --cacert certs/client/ca.crt":   "the request was not sent",
		"put a 1":                              "the request was not sent",
		"put a 1 --cert-dir other --user root": "unknown authority",
		"usage --cert-dir other --user root":   "unknown authority",
		"status --cert-dir other --user root":  "unknown authority",
	} {
		commands.Go(func() {
			_, err := execute(t.Context(), "raftsman "+line)
			if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, "outcome is unknown") {
				t.Errorf("%s: error = %v, want one with %q, and no unknown outcome", line, err, want)
			}
		})
	}
}

func TestUserNameWithColon(t *testing.T) {
	const user = "system:serviceaccount:web:shop"
	cluster := nodetest.StartAuthCluster(t, nil, "a")
	ok := nodetest.Expect(t, nil)
	ok(cluster.Auth.UserAdd(cluster.Root, &pb.AuthUserAddRequest{Name: user, Password: nodetest.Password}))
	ok(cluster.Auth.UserGrantRole(cluster.Root, &pb.AuthUserGrantRoleRequest{User: user, Role: "r"}))
	t.Setenv(endpointsVariable, cluster.Member("a").ClientAddress())

	wantError(t, "raftsman put a 1 --user root:"+nodetest.Password, "takes only a name", passwordVariable)

	t.Setenv(passwordVariable, nodetest.Password)
	wantOutput(t, "raftsman put a 1 --user "+user, "OK")
	wantError(t, "raftsman put a 1 --user root:"+nodetest.Password, "a part of the user name")
	wantError(t, "raftsman promote --user "+user, "allows no colon", "client certificate")
}

// A password from a file works in every form, with both kinds of login. A password that really has padding needs a
// flag, which the error names.
func TestPasswordFromAFile(t *testing.T) {
	cluster := nodetest.StartAuthCluster(t, nil, "a")
	t.Setenv(endpointsVariable, cluster.Member("a").ClientAddress())

	for form, password := range textforms.All([]byte(nodetest.Password)) {
		if !utf8.Valid(password) {
			continue // an environment variable cannot hold UTF-16
		}
		t.Run(form, func(t *testing.T) {
			t.Setenv(passwordVariable, string(password))
			wantOutput(t, "raftsman put a 1 --user root", "OK")
			wantOutput(t, "raftsman promote --user root", "is not a standby")
		})
	}

	const padded = " padded\n"
	request := &pb.AuthUserChangePasswordRequest{Name: "u", Password: padded}
	nodetest.Expect(t, nil)(cluster.Auth.UserChangePassword(cluster.Root, request))

	t.Setenv(passwordVariable, padded)
	wantError(t, "raftsman put a 1 --user u", "without its newline", "--verbatim-password")
	wantError(t, "raftsman status --user u", "without its newline", "--verbatim-password")
	t.Setenv("RAFTSMAN_VERBATIM_PASSWORD", "true")
	wantOutput(t, "raftsman put a 1 --user u", "OK")
}
