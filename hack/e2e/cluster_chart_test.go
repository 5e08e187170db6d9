package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	api "raftsman.dev/api/v1beta1"
)

// clusterChart installs a chart that depends on charts/raftcluster. Its helm test passes while the members run, and
// fails without them.
func (s *suite) clusterChart(t *testing.T) {
	s.objectStore(t)
	c := s.in(t, "cluster-chart", "shop-etcd")
	c.documented(t, docCredentials)

	parent, charts := t.TempDir(), filepath.Join(s.repo, "charts")
	err := errors.Join(
		os.CopyFS(parent, os.DirFS(filepath.Join(charts, "testdata/parent"))),
		os.CopyFS(filepath.Join(parent, "charts/raftcluster"), os.DirFS(filepath.Join(charts, "raftcluster"))),
	)
	if err != nil {
		t.Fatal(err)
	}

	helm := func(args ...string) error {
		_, err := s.k.Run(t.Context(), s.k.Helm, append(args, "--namespace", c.namespace, "--timeout=2m")...)
		return err
	}
	image := s.kubectl(t, "get", "deployment", "-n", system, "-o", "jsonpath={.items[0]..containers[0].image}")
	err = helm("install", "shop", parent, "--set=etcd.test.image="+image,
		"--set=etcd.spec.backup.target.s3.endpoint="+s3URL, "--set=etcd.spec.backup.target.s3.pathStyle=true")
	if err != nil {
		t.Fatal(err)
	}

	c.ready(t, 3)
	c.archivedUntil(t, time.Now())
	c.kubectl(t, "wait", "-n", c.namespace, "--for=condition=Ready", "raftbackupschedule/shop-etcd-nightly")
	if err := helm("test", "shop"); err != nil {
		t.Error(err)
	}

	c.patchSpec(t, "{replicas: 0}")
	c.gone(t, "all members have stopped", c.namespace, api.LabelCluster+"="+c.name)
	if helm("test", "shop") == nil {
		t.Error("helm test passes without members")
	}
}
