package scenarios

import (
	"archive/zip"
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/kube"
)

// statusWithin is the time in which `kubectl raft status` answers, whatever has failed.
const statusWithin = 4 * time.Second

// plugin runs `kubectl raft` on a cluster, through kubectl.
type plugin struct {
	cluster
	path string // has the plugin, its link for completion, and etcdctl
}

func (c cluster) plugin(t *testing.T) plugin {
	t.Helper()
	dir := t.TempDir()
	binary := filepath.Join(dir, "kubectl-raft")
	if err := kube.Build(t.Context(), c.repo, "./cmd/kubectl-raft", binary); err != nil {
		t.Fatal(err)
	}

	etcdctl, err := c.dev.Run(t.Context(), "tool", "etcdctl")
	if err != nil {
		t.Fatal(err)
	}
	for name, target := range map[string]string{"etcdctl": etcdctl, "kubectl_complete-raft": binary} {
		if err := os.Symlink(target, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	return plugin{c, dir}
}

func (p plugin) kubectlCommand(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, p.k.Kubectl, args...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+p.k.Kubeconfig, "PATH="+p.path)
	return cmd
}

// command returns `kubectl raft VERB NAME ARGS`.
func (p plugin) command(ctx context.Context, verb string, args ...string) *exec.Cmd {
	return p.kubectlCommand(ctx, append([]string{"raft", verb, "-n", p.namespace, p.name}, args...)...)
}

// expect runs a command, checks its exit code and that its output matches patterns, and returns how long it took.
func (p plugin) expect(t *testing.T, cmd *exec.Cmd, code int, patterns ...string) time.Duration {
	t.Helper()
	began := time.Now()
	text, err := cmd.CombinedOutput()
	took := time.Since(began).Round(10 * time.Millisecond)
	p.say("  $ kubectl %s   # %v\n%.3000s", strings.Join(cmd.Args[1:], " "), took, text)

	if cmd.ProcessState.ExitCode() != code {
		t.Errorf("%v: %v, want exit code %d", cmd.Args[1:], err, code)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)" + pattern).Match(text) {
			t.Errorf("%v: the output does not match %s", cmd.Args[1:], pattern)
		}
	}
	return took
}

// status checks the status screen, and the time that it takes.
func (p plugin) status(t *testing.T, args []string, code int, patterns ...string) {
	t.Helper()
	if took := p.expect(t, p.command(t.Context(), "status", args...), code, patterns...); took > statusWithin {
		t.Errorf("the status took %v, the limit is %v", took, statusWithin)
	}
}

// start starts a command that runs until it is stopped. The returned function reads its output up to the next match.
func (p plugin) start(t *testing.T, verb string, args ...string) (await func(pattern string) string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	cmd := p.command(ctx, verb, args...)
	cmd.Stderr = p.out

	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	t.Cleanup(func() {
		cancel()
		_ = cmd.Wait() // it was killed
	})
	if err != nil {
		t.Fatal(err)
	}

	lines := bufio.NewScanner(out)
	return func(pattern string) string {
		t.Helper()
		for lines.Scan() {
			if match := regexp.MustCompile(pattern).FindString(lines.Text()); match != "" {
				return match
			}
		}
		t.Fatalf("kubectl raft %s has not printed %s", verb, pattern)
		return ""
	}
}

// pluginStatus reads the status while more and more fails.
func (s *suite) pluginStatus(t *testing.T) {
	c := s.demo()
	kept := c.rememberIDs(t, 3)
	p := c.plugin(t)

	s.apply(t, "{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: viewer, namespace: "+
		c.namespace+"}, subjects: [{kind: User, name: viewer}], roleRef: {kind: ClusterRole, name: view}}")
	viewer := []string{"--as", "viewer"}

	p.status(t, nil, 0, `^demo +Available; survives 1 failure`, `^certificates +the earliest expires in`,
		`^demo-\d +leader +yes +\d+ +\d+ +- +\d+ % free +\S+ +node-\d`, `^demo-\d +voter +yes +\d+ +\d+ +\d+ `)
	p.status(t, viewer, 0, `^demo-\d +leader +yes +- `, `requires permission to get the Secret demo-metrics`)

	s.kubectl(t, "label", "node", nodeName(0), nodeName(1), corev1.LabelTopologyZone+"=north")
	s.kubectl(t, "label", "node", nodeName(2), corev1.LabelTopologyZone+"=south")
	removeZones := undo(t, func() error {
		_, err := s.k.Run(context.Background(), s.k.Kubectl, "label", "node", "--all", corev1.LabelTopologyZone+"-")
		return err
	})
	defer removeZones()

	node := s.spareNode(t)
	victim := c.pod(c.ordinalOnNode(t, node)).Name
	survivor := c.pod(c.ordinalOnNode(t, 0))
	c.makeLeader(t, c.ordinalOnNode(t, 0))

	nodeBack := undo(t, func() error { return s.dev.StartNode(context.Background(), node) })
	defer nodeBack()
	if err := s.dev.StopNode(t.Context(), node); err != nil {
		t.Fatal(err)
	}

	s.say("  a node is powered off, and Kubernetes has not noticed")
	p.status(t, nil, 2, `^warning +`+victim+`: `, `^`+survivor.Name+` +leader +yes +\d+`)

	c.awaitReason(t, api.ConditionDegraded, api.ReasonNodeNotReady)
	notReady := fmt.Sprintf(`%s: its node %s is not ready +runbook: NodeNotReady`, victim, nodeName(node))
	p.status(t, nil, 2, `another failure would stop it`, notReady)
	c.awaitNotReady(t, victim)
	p.status(t, viewer, 2, `another failure would stop it`, notReady)

	s.say("  and no operator runs")
	operatorBack := s.stopOperator(t)
	defer operatorBack()
	p.status(t, nil, 2, `no operator Pod is ready`, `^`+survivor.Name+` +leader +yes +\d+`)

	s.say("  and the quorum is lost")
	if err := s.dev.Signal(t.Context(), survivor, "STOP"); err != nil {
		t.Fatal(err)
	}
	p.status(t, nil, 3, `^demo +Unavailable: `, `^failed +Unavailable: none of the reachable members has a quorum`,
		`no operator Pod is ready`, survivor.Name+`: no answer in time`)

	for i := range 3 {
		c.awaitNotReady(t, c.pod(i).Name)
	}
	p.status(t, viewer, 3, `^failed +Unavailable: 0 of 3 members are ready`, `RaftCluster still reports Available`)

	if err := s.dev.Signal(t.Context(), survivor, "CONT"); err != nil {
		s.say("  %s was restarted in the meantime: %v", survivor.Name, err) // because its liveness probe failed
	}
	nodeBack()
	operatorBack()
	c.awaitReady(t, 3)

	c.awaitReason(t, api.ConditionDegraded, api.ReasonMajorityInOneZone)
	p.status(t, nil, 2, `node-2 +south$`, `in zone north, .*runbook: MajorityInOneZone`)
	removeZones()
	c.awaitReason(t, api.ConditionDegraded, api.ReasonQuorumHealthy)
	kept()
}

func (c cluster) awaitReason(t *testing.T, kind, reason string) {
	t.Helper()
	c.awaitState(t, reason, func(live *api.RaftCluster) error {
		if is := condition(live, kind); is.Reason != reason {
			return fmt.Errorf("%s has the reason %s", kind, is.Reason)
		}
		return nil
	})
}

func (c cluster) awaitNotReady(t *testing.T, pod string) {
	t.Helper()
	c.kubectl(t, "wait", "-n", c.namespace, "pod/"+pod, "--for=condition=Ready=False", "--timeout=2m")
}

// stopOperator scales the operator to zero. The returned function starts it again.
func (s *suite) stopOperator(t *testing.T) (back func()) {
	t.Helper()
	scale := func(replicas int) error {
		_, err := s.k.Run(context.Background(), s.k.Kubectl, "scale", "deployment", "-n", system,
			"-l", api.LabelComponent+"=operator", fmt.Sprint("--replicas=", replicas))
		return err
	}

	if err := scale(0); err != nil {
		t.Fatal(err)
	}
	s.awaitNoPods(t, "no operator runs", system, api.LabelComponent+"=operator")
	return undo(t, func() error { return scale(1) })
}

// pluginCommands runs every command of the plugin, on a cluster whose members share one node.
func (s *suite) pluginCommands(t *testing.T) {
	c := s.newCluster(t, "plugin", "shop",
		"{replicas: 3, podTemplate: {spec: {nodeSelector: {kubernetes.io/hostname: "+nodeName(1)+"}}}}")
	c.awaitReady(t, 3)
	p := c.plugin(t)
	ctx := t.Context()

	p.expect(t, p.kubectlCommand(ctx, "get", "raft", "-n", c.namespace), 0, `MajorityOnOneNode`)
	p.expect(t, p.command(ctx, "check"), 2, `^ok +quorum`, `^warning +placement .*runbook: MajorityOnOneNode`)
	p.expect(t, p.kubectlCommand(ctx, "raft", "-A"), 2, `^plugin +shop +Available +3/3 +1 +shop-\d +MajorityOnOneNode`)
	p.expect(t, p.kubectlCommand(ctx, "__complete", "raft", "replace", "-n", c.namespace, c.name, ""), 0, `^shop-2$`)

	p.expect(t, p.command(ctx, "etcdctl", "--", "put", "/orders/confidential", "classified"), 0, `^OK$`)
	p.expect(t, p.command(ctx, "etcdctl", "--all", "--", "endpoint", "health"), 0, `(?s)(is healthy.*){3}`)
	p.expect(t, p.command(ctx, "etcdctl", "--", "lease", "revoke", "1"), 1, `lease not found`)
	p.expect(t, p.command(ctx, "usage"), 0, `/orders/ +1 +30 B`)
	p.expect(t, p.command(ctx, "logs", "--tail=200"), 0, `^operator .*"step":`, `^shop-2 +\{`)

	c.kubectl(t, "delete", "secret", "-n", c.namespace, c.name+"-metrics")
	c.until(t, "the repair of the Secret is recorded", func(context.Context) error {
		if events := lines(c.seen.Events(0)); !strings.Contains(events, "Secret shop-metrics was missing") {
			return errors.New("there is no such event")
		}
		return nil
	})

	p.checkPage(t)
	p.checkReport(t)

	c.apply(t, fmt.Sprintf("{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {namespace: %s, name: backups}, "+
		"spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}", c.namespace))
	p.expect(t, p.command(ctx, "backup"), 1, `set --claim`)
	p.expect(t, p.command(ctx, "backup", "--claim=backups", "--name=first"), 0, `first is complete: revision 2`)
	p.status(t, nil, 2, `^backups +the newest is \S+ old \(first\)`)

	p.checkStoredBackups(t)
	p.checkChanges(t)
}

// checkStoredBackups lists and deletes the backups on the claim, which has the backup first.
func (p plugin) checkStoredBackups(t *testing.T) {
	t.Helper()
	ctx := t.Context()
	p.expect(t, p.command(ctx, "list-backups"), 1, `set --claim`)
	p.expect(t, p.command(ctx, "list-backups", "--claim=backups"), 0, `^ +first .* true`)

	p.expect(t, p.command(ctx, "delete-backup", "first"), 1, `nothing was changed`)
	p.expect(t, p.command(ctx, "delete-backup", "first", "--yes"), 1, `no other intact backup`)
	p.expect(t, p.command(ctx, "delete-backup", "typo", "--yes", "--claim=backups"), 1, `has no backup typo`)
	p.expect(t, p.command(ctx, "backup", "--claim=backups", "--name=second"), 0)
	p.expect(t, p.command(ctx, "delete-backup", "first", "--yes"), 0, `^deleted backup first`)

	if got := p.kubectl(t, "get", "raftbackups", "-n", p.namespace, "-o", "name"); strings.Contains(got, "first") {
		t.Errorf("the RaftBackups are %q, want only second", got)
	}
	p.until(t, "the temporary Pods are gone", func(context.Context) error {
		if pods := p.kubectl(t, "get", "pods", "-n", p.namespace, "-o", "name"); strings.Contains(pods, "shop-backup") {
			return fmt.Errorf("the Pods are %q", pods)
		}
		return nil
	})
}

// checkPage tests the live page in Chromium, which deletes the leader's Pod.
func (p plugin) checkPage(t *testing.T) {
	t.Helper()
	url := p.start(t, "ui", "--no-browser")(`http://127\.0\.0\.1:\S+`)
	kubectl := fmt.Sprintf("%s --kubeconfig=%s -n %s", p.k.Kubectl, p.k.Kubeconfig, p.namespace)

	test := exec.CommandContext(t.Context(), "make", "-C", p.repo, "test-page", "RUN=TestPluginPage")
	test.Env = append(os.Environ(), "RAFTSMAN_PAGE_URL="+url, "RAFTSMAN_PAGE_KUBECTL="+kubectl)
	if out, err := test.CombinedOutput(); err != nil || !bytes.Contains(out, []byte("--- PASS: TestPluginPage")) {
		t.Errorf("the browser test has not passed: %v\n%s", err, out)
	}
	p.awaitReady(t, 3)
}

// checkReport checks that a report is complete, and has nothing confidential.
func (p plugin) checkReport(t *testing.T) {
	t.Helper()
	p.expect(t, p.command(t.Context(), "etcdctl", "--", "role", "add", "reader"), 0)
	grant := []string{"--", "role", "grant-permission", "reader", "read", "/orders/confidential"} // it is audited
	p.expect(t, p.command(t.Context(), "etcdctl", grant...), 0)

	path := filepath.Join(t.TempDir(), "report.zip")
	p.expect(t, p.command(t.Context(), "report", "--file", path), 0, `\Awrote `)

	archive, err := zip.OpenReader(path)
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()

	var all bytes.Buffer
	for _, file := range archive.File {
		content, err := file.Open()
		if err == nil {
			_, err = io.Copy(&all, content)
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	wanted := map[string]bool{
		"RoleGrantPermission":           true,
		"process_resident_memory_bytes": true,
		"MemberPromoted":                true,
		"confidential":                  false,
		"classified":                    false,
		"PRIVATE KEY":                   false,
	}
	for text, want := range wanted {
		if strings.Contains(all.String(), text) != want {
			t.Errorf("the report contains %q: %v, want %v", text, !want, want)
		}
	}
}

// checkChanges pauses, restarts and resumes the cluster, and replaces a member.
func (p plugin) checkChanges(t *testing.T) {
	t.Helper()
	ctx := t.Context()
	pods, ids := p.uids(t), p.ids(t, 3)
	awaitLog := p.start(t, "logs", "--follow", "--tail=0")

	p.expect(t, p.command(ctx, "pause"), 0)
	p.expect(t, p.command(ctx, "restart"), 0, `shop is paused`)
	p.awaitReason(t, api.ConditionReady, api.ReasonPaused)
	p.samePods(t, pods)

	p.expect(t, p.command(ctx, "resume"), 0)
	p.awaitReady(t, 3)
	for i, uid := range p.uids(t) {
		if uid == pods[i] {
			t.Errorf("%s was not restarted", p.pod(i).Name)
		}
	}

	p.expect(t, p.command(ctx, "replace", "shop-1"), 1, `nothing was changed`)
	p.expect(t, p.command(ctx, "replace", "shop-1", "--yes"), 0)
	p.awaitState(t, "shop-1 is another member", func(live *api.RaftCluster) error {
		for _, m := range live.Status.Members {
			if m.ID == ids[1] {
				return fmt.Errorf("%s is still a member", m.ID)
			}
		}
		return nil
	})
	p.awaitReady(t, 3)

	awaitLog(`^shop-1 .*` + p.ids(t, 3)[1]) // from the third Pod of this name
}
