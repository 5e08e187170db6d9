package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/cli-runtime/pkg/genericclioptions"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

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
// RaftClusters demo and shop. Both have lost their quorum, and shop has an unfinalized upgrade. The user may not
// list Pods in other namespaces.
func run(t *testing.T, line, input string) (text string, code int) {
	t.Helper()
	scheme := runtime.NewScheme()
	if err := errors.Join(api.AddToScheme(scheme), corev1.AddToScheme(scheme)); err != nil {
		t.Fatal(err)
	}

	objects := fake.NewClientBuilder().WithScheme(scheme).WithInterceptorFuncs(interceptor.Funcs{List: listOwnPodsOnly})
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

func listOwnPodsOnly(ctx context.Context, c client.WithWatch, list client.ObjectList, opts ...client.ListOption) error {
	_, isPodList := list.(*corev1.PodList)
	if isPodList && (&client.ListOptions{}).ApplyOptions(opts).Namespace == "" {
		return errors.New("forbidden")
	}
	return c.List(ctx, list, opts...)
}

// The plugin's exit codes.
const (
	exitOK          = 0
	exitError       = 1
	exitPartial     = 2
	exitUnavailable = 3 // the status of a cluster is Unavailable
)

// wantResult runs a command line with an empty standard input, and checks its exit code and a part of its output.
func wantResult(t *testing.T, line string, wantCode int, wantText string) {
	t.Helper()
	wantResultWithInput(t, line, "", wantCode, wantText)
}

func wantResultWithInput(t *testing.T, line, input string, wantCode int, wantText string) {
	t.Helper()
	text, code := run(t, line, input)
	if code != wantCode {
		t.Errorf("%s: exit code = %d, want %d; output:\n%s", line, code, wantCode, text)
	}
	if !strings.Contains(text, wantText) {
		t.Errorf("%s: output:\n%s\nwant it to contain %q", line, text, wantText)
	}
}

// Without a subcommand, the plugin prints the status of all clusters, or of the specified one.
func TestStatusOfUnavailableCluster(t *testing.T) {
	wantResult(t, "kubectl-raft", exitUnavailable, "default    shop  Unavailable")
	wantResult(t, "kubectl-raft demo -o json", exitUnavailable, `"state": "Unavailable"`)
	wantResult(t, "kubectl-raft check demo -o yaml", exitUnavailable, "runbook: QuorumLost")
}

func TestIncompleteResultsExitWith2(t *testing.T) {
	wantResult(t, "kubectl-raft logs demo", exitPartial, "the operator's log is omitted: forbidden")

	file := filepath.Join(t.TempDir(), "report.zip")
	wantResult(t, "kubectl-raft report demo --file "+file, exitPartial, "wrote "+file)
}

func TestHelpGroupsCommands(t *testing.T) {
	wantResult(t, "kubectl-raft --help", exitOK, "Management Commands:")
}

func TestUnknownCommandsAndFlags(t *testing.T) {
	wantResult(t, "kubectl-raft stauts", exitError, "did you mean `kubectl raft status`?")
	wantResult(t, "kubectl-raft restrat demo", exitError, "did you mean `kubectl raft restart`?")
	wantResult(t, "kubectl-raft help nothing", exitError, `has no command "nothing"`)
	wantResult(t, "kubectl-raft demo --nothing", exitError, "unknown flag: --nothing")
}

func TestMissingOrUnknownNames(t *testing.T) {
	wantResult(t, "kubectl-raft status nothing", exitError, "lists all clusters")
	wantResult(t, "kubectl-raft check", exitError, "specify one of demo, shop")
	wantResult(t, "kubectl-raft restart", exitError, "use kubectl raft restart NAME")
	wantResult(t, "kubectl-raft revert --prefix p", exitError, "use kubectl raft revert NAME")
	wantResult(t, "kubectl-raft replace demo shop-0 -y", exitError, "specify one of [demo-0]")
}

func TestInvalidArguments(t *testing.T) {
	wantResult(t, "kubectl-raft status demo -o wide", exitError, "use text, json or yaml")
	wantResult(t, "kubectl-raft etcdctl demo get key", exitError, "put -- before")
	wantResult(t, "kubectl-raft usage demo --depth 9", exitError, "use 1 to 8")
	wantResult(t, "kubectl-raft revert demo --from shop", exitError, "set either --prefix")
	wantResult(t, "kubectl-raft clone demo copy --to-time=", exitError, "must not be empty")
	wantResult(t, "kubectl-raft clone demo copy --to-revision=0", exitError, "set it to the state that you want")
	wantResult(t, "kubectl-raft clone demo copy --to-time 14:05", exitError, "include a time zone")
	wantResult(t, "kubectl-raft export demo --for backup", exitError, "use standby, rehearsal, restore or move")
	wantResult(t, "kubectl-raft export demo --to new/", exitError, "use NAMESPACE or NAMESPACE/NAME")
	wantResult(t, "kubectl-raft export demo --endpoints https://a:2379", exitError, "add --for move")
}

// These command lines are valid, but the cluster is not in a state to execute them.
func TestCommandsThatDoNotApplyToTheCluster(t *testing.T) {
	wantResult(t, "kubectl-raft revert demo --prefix p", exitError, "answers: see kubectl raft status -n default demo")
	wantResult(t, "kubectl-raft clone demo copy", exitError, "demo has no spec.backup")
	wantResult(t, "kubectl-raft restore demo --cancel", exitError, "no restore that can be canceled")
	wantResult(t, "kubectl-raft finalize-upgrade demo -y", exitError, "demo has no upgrade to finalize")
}

func TestIrreversibleCommandsNeedConfirmation(t *testing.T) {
	wantResult(t, "kubectl-raft finalize-upgrade shop", exitError, "nothing was changed")
	wantResultWithInput(t, "kubectl-raft finalize-upgrade shop", "yes\n", exitOK,
		"The operator finalizes the upgrade of shop.")
	wantResult(t, "kubectl-raft replace demo demo-0", exitError, "nothing was changed")
	wantResultWithInput(t, "kubectl-raft replace demo demo-0", "yes\n", exitOK, "The operator replaces demo-0.")
}

// Under the name kubectl_complete-raft, the program completes commands, clusters and members for the shell.
func TestShellCompletion(t *testing.T) {
	wantResult(t, "/bin/kubectl_complete-raft rest", exitOK, "restart\t")
	wantResult(t, "/bin/kubectl_complete-raft logs ", exitOK, "demo\nshop\n")
	wantResult(t, "/bin/kubectl_complete-raft replace shop ", exitOK, "shop-0\n")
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
