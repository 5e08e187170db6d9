package guides

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"raftsman.dev/hack/docpage"
	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/node/nodetest"
)

const (
	kubeadmGuide = "docs/guides/kubeadm.md"

	etcdRepository = "registry.example/raftsman/etcd"
	upgradedTag    = "2.0.0"

	// podLimit allows for the kubelet, which can take two minutes to update the status of a Pod after a restore.
	podLimit = 5 * time.Minute

	// ignoredChecks are kubeadm's checks of the machine and its kernel, which a sandbox cannot change.
	ignoredChecks = " --ignore-preflight-errors SystemVerification,NumCPU"
)

// sandboxSettings continue the guide's kubeadm.yaml. They do not affect the Pods of the store. Without a registry there
// are no add-ons, and the kubelet must not delete images if this machine's disk is nearly full.
const sandboxSettings = `cat >> kubeadm.yaml << END
kubernetesVersion: $(kubeadm version -o short)
dns: {disabled: true}
proxy: {disabled: true}
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupDriver: cgroupfs
failSwapOn: false
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 50Mi}
END`

const startBalancer = `apt-get install -qq haproxy
cat > haproxy.cfg << END
listen api
  bind :6443
  timeout connect 1s
  timeout client 1h
  timeout server 1h
  option redispatch 1
  option httpchk GET /readyz
  default-server check check-ssl verify none
  server a a.example:6443
  server b b.example:6443
  server c c.example:6443
END
haproxy -D -n 1000 -f haproxy.cfg`

// node is a sandbox that is prepared as a control plane node.
type node struct {
	sandbox
	name string
	// stopped is the ID of the member's container that the restore has stopped, if there was a restore.
	stopped string
}

// TestKubeadm does not run in parallel with other tests, because three control planes keep two cores busy.
func TestKubeadm(t *testing.T) {
	skipUnlessEnabled(t)
	guide := openPage(t, kubeadmGuide)
	guide.keep(func(heading string) bool { return heading != conversionHeading })

	image := imageOf(guide)
	nodes := bootNodes(t, image)
	first, remaining := nodes[0], nodes[1:]

	writeConfiguration(first, guide)
	join := followInit(first, guide)
	writers := []*writer{startWriter(first)}
	for _, n := range remaining {
		n.follow(docpage.Block{Heading: "Join " + n.name, Text: join})
		writers = append(writers, startWriter(n))
	}
	check := guide.next("Check the result")
	requireMembers(nodes, check, image)

	// The reset removes the leader, which is the hardest case. The other two API servers must keep writing.
	first.run("$ETCDCTL --endpoints $($ETCDCTL member list | cut -d ' ' -f 5 | tr -d , | paste -sd ,) " +
		"move-leader $($ETCDCTL member list | grep ', a,' | cut -d , -f 1)")
	writers[0].awaitWrite()
	first.follow(guide.next("Remove a node"))
	if left := first.run("ls -A /var/lib/etcd"); left != "" {
		t.Errorf("kubeadm would not let the node join again, because its data directory still contains:\n%s", left)
	}
	remaining[0].run("kubectl delete node " + first.name)
	requireMembers(remaining, check, image)
	for _, w := range writers[1:] {
		w.awaitWrite()
	}

	var written []string
	for _, w := range writers {
		written = append(written, w.stop(pauseLimit)...)
	}
	requireWrites(remaining, written)

	followBackupAndRestore(remaining, guide)
	requireMembers(remaining, check, image)
	requireWrites(remaining, written)

	image = followUpgrade(remaining, guide, image)
	requireMembers(remaining, check, image)
	requireWrites(remaining, written)

	// The guide says that the external store has no test.
	for _, heading := range []string{"Start the store", "Point kubeadm to the store", "Check the external store"} {
		guide.next(heading)
	}
}

// imageOf returns the name of the image that the guide builds. There is no registry, so the nodes import the image.
// TestContainers builds it with Docker.
func imageOf(guide *page) string {
	return regexp.MustCompile(etcdRepository + `:\S+`).FindString(guide.next("Get the image").Text)
}

// bootNodes starts three nodes that have the image, and the load balancer api.example.
func bootNodes(t *testing.T, image string) []node {
	files := filepath.Join(os.Getenv(downloadsVariable), "kubeadm")
	if out, err := exec.CommandContext(t.Context(), "./kubeadm-files.sh", files, image).CombinedOutput(); err != nil {
		t.Fatalf("prepare the programs and images: %v\n%s", err, out)
	}

	machines := []sandbox{newSandbox(t)}
	var nodes []node
	for _, name := range []string{"a", "b", "c"} {
		s := bootSandbox(t, "hack/e2e/suites/guides/systemd.sh")
		s.await("systemctl is-system-running", "running")
		machines = append(machines, s)
		nodes = append(nodes, node{sandbox: s, name: name})
	}

	connect(machines, "api.example", "a.example", "b.example", "c.example")
	machines[0].run(startBalancer)

	for _, n := range nodes {
		t.Cleanup(n.logFailure)
		n.run("hostname " + n.name + " && hack/e2e/suites/guides/kubeadm-node.sh /downloads/kubeadm")
		n.run("export KUBECONFIG=/etc/kubernetes/admin.conf")
	}
	return nodes
}

func (n node) logFailure() {
	if n.t.Failed() {
		logs, _ := n.try(context.Background(), "journalctl --unit kubelet --lines 20 --output cat\n"+
			"tail --lines 40 /var/log/pods/*/{etcd,kube-apiserver}/*.log")
		n.t.Logf("the end of the logs of node %s:\n%s", n.name, logs)
	}
}

func writeConfiguration(n node, guide *page) {
	n.run(strings.Replace(guide.next("Create the cluster").Text, "LOAD-BALANCER", "api.example", 1))
	n.run(sandboxSettings)
}

// followInit creates the cluster, and returns the command that kubeadm prints for further control plane nodes.
func followInit(n node, guide *page) string {
	out := n.run(strings.TrimSpace(guide.next("Create the cluster").Text) + ignoredChecks)

	join := regexp.MustCompile(`kubeadm join (.*\\\n)+\s*--control-plane.*`).FindString(out)
	if join == "" {
		n.t.Fatalf("kubeadm init prints no command that joins a control plane node:\n%s", out)
	}
	return join + ignoredChecks
}

// followUpgrade upgrades to the same image under a higher tag, and returns its name.
func followUpgrade(nodes []node, guide *page, image string) string {
	upgraded := etcdRepository + ":" + upgradedTag
	nodes[0].run(`KUBE_EDITOR="sed -i 's/imageTag: .*/imageTag: ` + upgradedTag + `/'" ` +
		"kubectl edit configmap kubeadm-config --namespace kube-system")

	upgrade := guide.next("Upgrade Raftsman")
	for _, n := range nodes {
		n.run("ctr --namespace k8s.io images tag " + image + " " + upgraded)
		n.follow(upgrade)
	}
	return upgraded
}

func followBackupAndRestore(nodes []node, guide *page) {
	const snapshotFile = "/root/backup.db"
	restored := nodes[0]
	restored.follow(guide.next("Back up"))
	restored.run("kubectl create configmap after-the-backup")

	snapshot, err := os.ReadFile(restored.path(snapshotFile))
	nodetest.NoError(restored.t, err)

	var peers []string
	for _, n := range nodes {
		nodetest.NoError(n.t, os.WriteFile(n.path(snapshotFile), snapshot, 0o600))
		url := n.run("grep -oP -e '--initial-advertise-peer-urls=\\K.*' /etc/kubernetes/manifests/etcd.yaml")
		peers = append(peers, n.name+"="+strings.TrimSpace(url))
	}

	stop := guide.next("Restore")
	for i, n := range nodes {
		nodes[i].stopped = strings.TrimSpace(n.run(n.getPod("{.status.containerStatuses[0].containerID}")))
	}
	for _, n := range nodes {
		n.follow(stop)
	}

	restore := guide.next("Restore")
	restore.Text = regexp.MustCompile(`NAME-A=\S+`).ReplaceAllString(restore.Text, strings.Join(peers, ","))
	for _, n := range nodes {
		n.follow(restore)
	}

	for _, n := range nodes {
		n.await(n.kubectl("get configmap after-the-backup"), "(NotFound)")
	}
	restored.follow(guide.next("Restore"))
	restored.run("kubectl create configmap after-the-restore")
}

// kubectl returns a command for the node's own API server, which uses only the node's own member.
func (n node) kubectl(arguments string) string {
	return "kubectl --server https://127.0.0.1:6443 --tls-server-name kubernetes " + arguments
}

// getPod returns a command that prints fields of the member's Pod.
func (n node) getPod(fields string) string {
	return n.kubectl(fmt.Sprintf("get pod etcd-%s --namespace kube-system --output jsonpath='%s'", n.name, fields))
}

// requireMembers requires that exactly these nodes are voters, and that their Pods are ready and have never restarted.
func requireMembers(nodes []node, check docpage.Block, image string) {
	for _, n := range nodes {
		n.awaitReadyPod(image)
	}

	for _, n := range nodes {
		n.follow(check)
		list := n.run("$ETCDCTL member list")
		for _, voter := range nodes {
			isVoter := regexp.MustCompile(", started, " + voter.name + ", .*, false\n").MatchString(list)
			if !isVoter || strings.Count(list, "\n") != len(nodes) {
				n.t.Fatalf("want %d voters, including %s, but %s lists:\n%s", len(nodes), voter.name, n.name, list)
			}
		}
	}
}

func (n node) awaitReadyPod(image string) {
	get := n.getPod("{.spec.containers[0].image} {range .status.containerStatuses[0]}ready={.ready} " +
		"restarts={.restartCount} previous={.lastState.terminated.containerID} current={.containerID}{end}")

	// A static Pod keeps its UID when its manifest returns. If the kubelet has not yet removed the container that the
	// restore stopped, it counts one restart. After a crash, it shows the crashed container as the previous one.
	accepted := []string{"restarts=0 previous="}
	if n.stopped != "" {
		accepted = append(accepted, "restarts=1 previous=", "restarts=1 previous="+n.stopped)
	}

	wait := members.Wait{Limit: podLimit, Interval: time.Second}
	wait.Require(n.t, "the member's Pod is ready on node "+n.name, func(ctx context.Context) error {
		out, err := n.try(ctx, get)
		if err != nil {
			return err
		}

		status, container, _ := strings.Cut(out, " current=containerd://")
		restarts, isReady := strings.CutPrefix(status, image+" ready=true ")
		if !isReady || !slices.Contains(accepted, restarts) {
			return fmt.Errorf("it has %s, want %s without restarts", out, image)
		}

		// After a restore, the API shows the status from the backup until the kubelet updates it.
		_, err = n.try(ctx, "ctr --namespace k8s.io tasks ps "+container)
		return err
	})
}
