package main

import (
	"errors"
	"os"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/cli-runtime/pkg/genericclioptions"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/cmd/internal/help"
	"raftsman.dev/cmd/internal/kube"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/cmd/internal/release"
)

func TestVersionFlagPrintsRelease(t *testing.T) {
	text, code := run(t, "kubectl-raft --version", "")
	if code != 0 {
		t.Errorf("--version: exit code = %d, want 0", code)
	}
	if !strings.Contains(text, release.Version) {
		t.Errorf("--version: output = %q, want it to contain %s", text, release.Version)
	}
}

// run runs a command line against a fake namespace, and returns its output and exit code. The namespace contains the
// RaftClusters demo and shop. Both have lost their quorum, and shop has an unfinalized upgrade.
func run(t *testing.T, line, input string) (text string, code int) {
	t.Helper()
	scheme := runtime.NewScheme()
	if err := errors.Join(api.AddToScheme(scheme), corev1.AddToScheme(scheme)); err != nil {
		t.Fatal(err)
	}

	objects := fake.NewClientBuilder().WithScheme(scheme)
	for _, name := range []string{"demo", "shop"} {
		c := &api.RaftCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}}
		c.Status.Members = []api.MemberStatus{{Name: name + "-0", ID: "1"}}
		c.Status.Conditions = []metav1.Condition{
			{Type: api.ConditionAvailable, Status: metav1.ConditionFalse, Reason: api.ReasonQuorumLost},
		}
		if name == "shop" {
			c.Status.Upgrade = &api.UpgradeStatus{TargetVersion: "0.3"}
		}
		objects.WithObjects(c)
	}

	root := newRootCommand(func(*genericclioptions.ConfigFlags) (*kube.Client, error) {
		return &kube.Client{Namespace: "default", Objects: objects.Build()}, nil
	})

	var out strings.Builder
	root.SetOut(&out)
	root.SetErr(&out)
	root.SetIn(strings.NewReader(input))
	root.SetArgs(arguments(strings.Split(line, " ")))
	code = output.Finish(&out, "kubectl raft", root.ExecuteContext(t.Context()))
	return out.String(), code
}

// Each case runs a command line with the given standard input, and checks the exit code and a part of the output. The
// exit code is 3 if a cluster is unavailable, and 1 for any other error.
func TestCommandLines(t *testing.T) {
	tests := []struct {
		line, input string
		code        int
		want        string
	}{
		{"kubectl-raft", "", 3, "default    shop  Unavailable"},
		{"kubectl-raft demo -o json", "", 3, `"state": "Unavailable"`},
		{"kubectl-raft check demo -o yaml", "", 3, "runbook: QuorumLost"},
		{"kubectl-raft status demo -o wide", "", 1, "use text, json or yaml"},
		{"kubectl-raft status nothing", "", 1, "lists all clusters"},
		{"kubectl-raft stauts", "", 1, "did you mean `kubectl raft status`?"},
		{"kubectl-raft restrat demo", "", 1, "did you mean `kubectl raft restart`?"},
		{"kubectl-raft help nothing", "", 1, `has no command "nothing"`},
		{"kubectl-raft demo --nothing", "", 1, "unknown flag: --nothing"},
		{"kubectl-raft --help", "", 0, "Management Commands:"},
		{"kubectl-raft check", "", 1, "specify one of demo, shop"},
		{"kubectl-raft restart", "", 1, "use kubectl raft restart NAME"},
		{"kubectl-raft etcdctl demo get key", "", 1, "put -- before"},
		{"kubectl-raft usage demo --depth 9", "", 1, "use 1 to 8"},
		{"kubectl-raft revert --prefix p", "", 1, "use kubectl raft revert NAME"},
		{"kubectl-raft revert demo --from shop", "", 1, "set either a non-empty --prefix"},
		{"kubectl-raft revert demo --prefix p", "", 1, "answers: see kubectl raft status -n default demo"},
		{"kubectl-raft clone demo copy", "", 1, "demo has no spec.backup"},
		{"kubectl-raft clone demo copy --to-time=", "", 1, "set it to the state that you want"},
		{"kubectl-raft clone demo copy --to-time 14:05", "", 1, "include a time zone"},
		{"kubectl-raft restore demo --cancel", "", 1, "no restore that can be canceled"},
		{"kubectl-raft finalize-upgrade demo -y", "", 1, "demo has no upgrade to finalize"},
		{"kubectl-raft finalize-upgrade shop", "", 1, "nothing was changed"},
		{"kubectl-raft finalize-upgrade shop", "yes\n", 0, "The operator finalizes the upgrade of shop."},
		{"kubectl-raft replace demo demo-0", "", 1, "nothing was changed"},
		{"kubectl-raft replace demo demo-0", "yes\n", 0, "The operator replaces demo-0."},
		{"kubectl-raft replace demo shop-0 -y", "", 1, "specify one of [demo-0]"},

		// Under this name, the program completes commands, clusters and members for the shell.
		{"/bin/kubectl_complete-raft rest", "", 0, "restart\t"},
		{"/bin/kubectl_complete-raft logs ", "", 0, "demo\nshop\n"},
		{"/bin/kubectl_complete-raft replace shop ", "", 0, "shop-0\n"},
	}

	for _, test := range tests {
		text, code := run(t, test.line, test.input)
		if code != test.code {
			t.Errorf("%s: exit code = %d, want %d; output:\n%s", test.line, code, test.code, text)
		}
		if !strings.Contains(text, test.want) {
			t.Errorf("%s: output:\n%s\nwant it to contain %q", test.line, text, test.want)
		}
	}
}

func TestHelpFits(t *testing.T) {
	for _, cmd := range help.All(newRootCommand(nil)) {
		path := strings.Replace(cmd.CommandPath(), "kubectl raft", "kubectl-raft", 1)
		text, code := run(t, path+" --help", "")
		if code != 0 {
			t.Errorf("%s --help: exit code = %d, want 0", path, code)
		}
		for line := range strings.SplitSeq(text, "\n") {
			if len(line) > help.Width {
				t.Errorf("%s --help: line has %d columns, want at most %d: %s", path, len(line), help.Width, line)
			}
		}
	}
}

func TestEveryCommandIsDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/plugin.md")
	if err != nil {
		t.Fatal(err)
	}

	_, rights, _ := strings.Cut(string(page), "\n## RBAC permissions\n")
	for _, cmd := range newRootCommand(nil).Commands() {
		if cmd.Name() != "help" && !strings.Contains(rights, "`"+cmd.Name()+"`") {
			t.Errorf("docs/reference/plugin.md does not list the RBAC permissions of the %s command", cmd.Name())
		}
	}
}
