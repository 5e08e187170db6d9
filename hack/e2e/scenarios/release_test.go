package scenarios

import (
	"fmt"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
)

// released installs the operator, a cluster and the plugin from the files of `make release`, and sets no value of a
// chart. The image has a name that no other scenario loads, in a registry that does not exist.
func (s *suite) released(t *testing.T) {
	if s.run(t, "git", "-C", s.repo, "status", "--porcelain") != "" {
		s.skipped++
		t.Skip("NOT RUN: make release needs a working tree without changes")
	}

	dir := t.TempDir()
	image := "registry.example/team/raftsman:" + s.version
	platform := "linux-" + runtime.GOARCH
	file := func(format string) string { return filepath.Join(dir, s.version, fmt.Sprintf(format, s.version)) }

	s.say("  make release")
	s.run(t, "make", "-C", s.repo, "release", "IMG="+image, "REPOSITORY_URL=https://git.example/raftsman",
		"DIST="+dir, "PLATFORMS=linux/"+runtime.GOARCH)
	pinned := image + "@" + s.loadWithDigest(t, file("raftsman-%s.oci.tar"), image)

	// The sample cluster keeps its Pods, and gets its operator back.
	s.demo().patch(t, fmt.Sprintf(`{"spec":{"image":%q}}`, s.image))
	s.uninstall(t)
	defer func() {
		s.run(t, s.k.Helm, s.release("upgrade", s.chart(), "--install")...)
		s.awaitOperatorLease(t)
		s.demo().defaultImage(t)
	}()

	s.run(t, s.k.Helm, "install", release, file("raftsman-%s.tgz"), "-n", system, "--wait", "--timeout=3m")
	s.operators(t, 1, pinned)

	c := s.inNamespace(t, "released", "store-raftcluster")
	s.run(t, s.k.Helm, "install", "store", file("raftcluster-%s.tgz"), "-n", c.namespace)
	if got := c.awaitReady(t, 3).Status.Image; got != pinned {
		t.Errorf("the members run %s, want %s", got, pinned)
	}
	s.run(t, s.k.Helm, "test", "store", "-n", c.namespace, "--timeout=2m")

	s.client(t)
	c.put(t, "from", "release")
	if got := c.read(t, "from"); got != "release" {
		t.Errorf("read %q", got)
	}

	s.run(t, "tar", "-C", dir, "-xzf", file("kubectl-raft-%s-"+platform+".tar.gz"))
	p := plugin{c, dir}
	p.expect(t, p.command(t.Context(), "status"), 0, c.pod(2).Name)
}

// loadWithDigest loads an image on all nodes, and returns the digest that containerd computes for it. A pull would
// also store the image under that digest, but an import does not.
func (s *suite) loadWithDigest(t *testing.T, archive, image string) string {
	t.Helper()
	if _, err := s.dev.Run(t.Context(), "load", archive); err != nil {
		t.Fatal(err)
	}

	digest := regexp.MustCompile(`sha256:[0-9a-f]{64}`).FindString(s.nodeImages(t, 0, "list", "name=="+image))
	repository, _, _ := strings.Cut(image, ":")
	for node := range nodes {
		s.nodeImages(t, node, "tag", image, repository+"@"+digest)
	}
	return digest
}
