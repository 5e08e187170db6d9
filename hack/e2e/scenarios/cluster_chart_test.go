package scenarios

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	api "raftsman.dev/api/v1beta1"
)

// withDependency returns a copy of a chart of the repository, with charts/raftcluster as its dependency.
func (s *suite) withDependency(t *testing.T, chart string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	err := errors.Join(
		os.CopyFS(dir, os.DirFS(filepath.Join(s.repo, chart))),
		os.CopyFS(filepath.Join(dir, "charts/raftcluster"), os.DirFS(filepath.Join(s.repo, "charts/raftcluster"))),
	)
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// clusterChart installs a chart that depends on charts/raftcluster. Its helm test passes while the members run, and
// fails without them.
func (s *suite) clusterChart(t *testing.T) {
	s.objectStore(t)
	c := s.inNamespace(t, "cluster-chart", "shop-etcd")
	c.runDocs(t, docCredentials)

	parent := s.withDependency(t, "charts/testdata/parent")
	helm := func(args ...string) error {
		_, err := s.k.Run(t.Context(), s.k.Helm, append(args, "--namespace", c.namespace, "--timeout=2m")...)
		return err
	}
	image := s.kubectl(t, "get", "deployment", "-n", system, "-o", "jsonpath={.items[0]..containers[0].image}")
	err := helm("install", "shop", parent, "--set=etcd.test.image="+image,
		"--set=etcd.spec.backup.target.s3.endpoint="+s3URL, "--set=etcd.spec.backup.target.s3.pathStyle=true")
	if err != nil {
		t.Fatal(err)
	}

	c.awaitReady(t, 3)
	c.archivedUntil(t, time.Now())
	c.kubectl(t, "wait", "-n", c.namespace, "--for=condition=Ready", "raftbackupschedule/shop-etcd-nightly")
	if err := helm("test", "shop"); err != nil {
		t.Error(err)
	}

	c.patchSpec(t, "{replicas: 0}")
	c.awaitNoPods(t, "all members have stopped", c.namespace, api.LabelCluster+"="+c.name)
	if helm("test", "shop") == nil {
		t.Error("helm test passes without members")
	}
}
