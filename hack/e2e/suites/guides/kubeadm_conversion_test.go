package guides

import (
	"slices"
	"strings"
	"testing"
	"time"

	"raftsman.dev/hack/docpage"
)

const (
	conversionHeading = "Convert an existing cluster"

	// outageLimit bounds the pause of the writes during a conversion. If the kubelet replaces the Pod instead of its
	// container, the pause is longer.
	outageLimit = 30 * time.Second
)

// TestKubeadmConversion replaces the real etcd in a running cluster. Like TestKubeadm, it does not run in parallel.
func TestKubeadmConversion(t *testing.T) {
	skipUnlessEnabled(t)
	guide := openPage(t, kubeadmGuide)
	used := []string{"Get the image", "Create the cluster", "Check the result", "Back up", conversionHeading}
	guide.keep(func(heading string) bool { return slices.Contains(used, heading) })

	image := imageOf(guide)
	nodes := bootNodes(t, image)
	first := nodes[0]

	writeConfiguration(first, guide)
	first.run("sed -i '/^etcd:/,/imageTag:/d' kubeadm.yaml")
	join := followInit(first, guide)
	for _, n := range nodes[1:] {
		n.follow(docpage.Block{Heading: "Join " + n.name, Text: join})
	}

	check := guide.next("Check the result")
	realEtcd := first.run("kubeadm config images list --config kubeadm.yaml | grep /etcd:")
	requireMembers(nodes, check, strings.TrimSpace(realEtcd))
	servers := apiServers(nodes)

	written := followConversion(nodes, guide)
	requireWrites(nodes, written)
	requireSameAPIServers(nodes, servers)

	// The remaining steps are an ordinary upgrade, in which the kubelet may restart an API server.
	first.run(`KUBE_EDITOR="sed -i 's|^\( *\)dataDir: .*|&\n\1imageRepository: registry.example/raftsman\n` +
		`\1imageTag: ` + strings.TrimPrefix(image, etcdRepository+":") + `|'" ` +
		"kubectl edit configmap kubeadm-config --namespace kube-system")

	regenerate := guide.next(conversionHeading)
	for _, n := range nodes {
		n.follow(regenerate)
		if manifest := n.run("cat /etc/kubernetes/manifests/etcd.yaml"); strings.Contains(manifest, "uid:") {
			t.Errorf("the manifest on node %s still has a UID, want none:\n%s", n.name, manifest)
		}
	}

	requireMembers(nodes, check, image)
	requireWrites(nodes, written)
}

// followConversion follows the guide up to the end of the outage, while a client writes through each API server. It
// returns the names of the acknowledged writes.
func followConversion(nodes []node, guide *page) (written []string) {
	var writers []*writer
	for _, n := range nodes {
		writers = append(writers, startWriter(n))
	}

	nodes[0].follow(guide.next("Back up"))
	nodes[0].follow(guide.next(conversionHeading))

	prepare := guide.next(conversionHeading)
	for _, n := range nodes {
		n.follow(prepare)
	}

	replace := guide.next(conversionHeading)
	for _, n := range nodes {
		n.follow(replace)
	}

	// The guide's own wait has no limit.
	for _, n := range nodes {
		n.await("stat --format %F /var/lib/etcd/member/snap", "regular file")
	}
	nodes[0].follow(guide.next(conversionHeading))

	for _, w := range writers {
		w.awaitWrite()
		written = append(written, w.stop(outageLimit)...)
	}
	return written
}

// apiServers returns the process ID of the API server on each node.
func apiServers(nodes []node) (pids []string) {
	for _, n := range nodes {
		pids = append(pids, strings.TrimSpace(n.run("pidof kube-apiserver")))
	}
	return pids
}

func requireSameAPIServers(nodes []node, want []string) {
	t := nodes[0].t
	t.Helper()
	if got := apiServers(nodes); !slices.Equal(got, want) {
		t.Errorf("an API server has restarted: got the process IDs %v, want %v", got, want)
	}
}
