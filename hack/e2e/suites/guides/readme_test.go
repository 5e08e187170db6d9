package guides

import (
	"strings"
	"testing"
)

// TestReadme follows the README without root. It does not run in parallel, because `make test` needs the processors.
func TestReadme(t *testing.T) {
	s := newSandbox(t)
	s.run(`apt-get install -qq procps
		useradd --create-home reader
		chown -R reader /src /go/cache`)
	s.user = "reader"
	readme := openPage(t, "README.md")

	s.follow(readme.next("Try it"))

	// This command keeps the first terminal.
	const heading = "Kill the leader"
	s.run(strings.TrimSpace(readme.next(heading).Text) + " > ~/first-terminal 2>&1 &")
	s.await("cat ~/first-terminal", "\nready: ")

	s.follow(readme.next(heading))
	s.await("cat ~/first-terminal", "ended (signal: killed)")
	s.await("bin/raftsman status", "another failure would stop it")

	// This transcript needs Kubernetes, which a user without root does not get. The scenario "scale:" of make test-e2e
	// scales a cluster in the same way.
	readme.next("Run it on Kubernetes")

	// TestKubeadmConversion makes the same change, as part of the steps in the kubeadm guide.
	readme.next("Use it as a drop-in replacement for etcd")

	// The quickstart's cluster has not been disturbed.
	s.run(". dist/raftsman/env && etcdctl endpoint health && make quickstart-down")
}
