package scenarios

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"filippo.io/age"
	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/load"
	"raftsman.dev/hack/upgrade"
)

// build is a version of Raftsman whose image the nodes have.
type build struct {
	version  string // as its programs report it
	tag      string
	source   string // directory
	programs string // directory
}

func (b build) image() string { return imageOf(b.tag) }

func (s *suite) currentBuild() build {
	return build{
		version:  s.version,
		tag:      s.version,
		source:   s.repo,
		programs: s.dir,
	}
}

// installRelease replaces the operator, its CRDs and its roles by those of a release. It deletes the sample cluster,
// which is too new for that operator. reinstallSample undoes both.
func (s *suite) installRelease(t *testing.T, from upgrade.Release) build {
	t.Helper()
	dir, err := from.Build(t.Context(), s.repo, productPrograms()...)
	if err != nil {
		t.Fatal(err)
	}

	old := build{
		source:   filepath.Join(dir, "source"),
		programs: dir,
	}
	old.version = appVersion(t, old.source)
	old.tag = old.version + "-" + from.Commit[:8] // several commits have the same version
	if err := s.loadProduct(t.Context(), old.source, old.programs, old.image()); err != nil {
		t.Fatal(err)
	}

	s.kubectl(t, "delete", "raftcluster", name, "--timeout=60s")
	s.kubectl(t, "delete", "pvc", "-l", api.LabelCluster+"="+name, "--timeout=2m")

	chart := filepath.Join(old.source, "charts/raftsman")
	s.run(t, s.k.Helm, s.release("upgrade", chart, "--set", "image.tag="+old.tag)...)
	s.operators(t, 1, old.image())
	return old
}

// reinstallSample installs the current chart with the suite's values, and creates the sample cluster.
func (s *suite) reinstallSample(t *testing.T) {
	t.Helper()
	s.upgrade(t)
	s.operators(t, 1, s.image)
	s.demo().runDocs(t, docCreate)
	s.demo().rollWithoutPauses(t)
}

// upgradeAsDocumented upgrades the operator to the current build with the command of docs/guides/upgrade.md.
func (s *suite) upgradeAsDocumented(t *testing.T) {
	t.Helper()
	s.say("  helm upgrade")
	command := commandsOf(t, "guides/upgrade.md")["Upgrade the operator"]
	setup := fmt.Sprintf("cd %q; helm() { %q \"${@/NEW-VERSION/%s}\"; }\n", s.repo, s.k.Helm, s.version)
	s.run(t, "bash", "-euc", setup+command)
	s.operators(t, 1, s.image)
}

// rollBack returns the operator to the previous revision of its Helm release.
func (s *suite) rollBack(t *testing.T, to build) {
	t.Helper()
	s.say("  helm rollback")
	s.run(t, s.k.Helm, "rollback", release, "-n", system, "--wait", "--timeout=3m")
	s.operators(t, 1, to.image())
}

// oldClusters are clusters that an earlier release has created. Only pinned sets spec.image.
type oldClusters struct {
	following, pinned  cluster // with an encrypted archive, a schedule and a user
	single, hibernated cluster // with the key state/before
	// open allows anonymous access in plain text, and has an archive and a schedule that keeps everything.
	open cluster
	// application has the certificate that the old operator has issued for the user of following.
	application *load.Credentials
}

// newOldClusters creates the clusters, and waits until they are ready or hibernated.
func (s *suite) newOldClusters(t *testing.T, old build) oldClusters {
	t.Helper()
	s.objectStore(t)
	s.client(t)

	// The recorder keeps the statuses of deleted clusters, so each release has namespaces of its own.
	suffix := old.tag[len(old.version):]
	u := oldClusters{
		following:  s.newArchivingCluster(t, "following"+suffix, ""),
		pinned:     s.newArchivingCluster(t, "pinned"+suffix, old.image()),
		single:     s.newCluster(t, "single"+suffix, "single", "{replicas: 1}"),
		hibernated: s.newCluster(t, "hibernated"+suffix, "hibernated", "{replicas: 3}"),
		open:       s.newOpenCluster(t, "open"+suffix),
	}

	for _, c := range []cluster{u.single, u.hibernated} {
		c.awaitBuild(t, old, old)
		c.put(t, "state/before", "1")
	}
	u.hibernated.patch(t, `{"spec":{"replicas":0}}`)
	u.hibernated.awaitReason(t, api.ConditionReady, api.ReasonHibernated)

	for _, c := range []cluster{u.following, u.pinned, u.open} {
		c.awaitBuild(t, old, old)
		c.awaitScheduledBackup(t)
	}
	c := u.following
	u.application = c.mountInClient(t, c.certifiedName()+"-shop", c.secret(t, "shop"))
	return u
}

// awaitBuild waits for the running clusters that use the operator's image.
func (u oldClusters) awaitBuild(t *testing.T, runs, behavesLike build) {
	t.Helper()
	u.following.awaitBuild(t, runs, behavesLike)
	u.single.awaitBuild(t, runs, behavesLike)
	u.open.awaitBuild(t, runs, behavesLike)
}

// archivingManifest has the parameters image, recipient and identity.
const archivingManifest = `apiVersion: v1
kind: Secret
metadata: {name: backup-identity}
stringData: {identity: %[3]q}
---
apiVersion: raftsman.dev/v1beta1
kind: RaftCluster
metadata: {name: store}
spec:
  %[1]s
  replicas: 3
  access: [{user: shop, prefixes: [shop/], certificate: {secretName: store-shop}}]
  backup:
    target: ` + s3Target + `
    encryption: {recipients: [%[2]s], identitySecretName: backup-identity}
---
apiVersion: raftsman.dev/v1beta1
kind: RaftBackupSchedule
metadata: {name: frequent}
spec:
  schedule: "@every 30s"
  keep: {count: 100}
  backup: {clusterName: store, verify: true}
`

// newArchivingCluster applies archivingManifest in a new namespace. An empty image selects the operator's image.
func (s *suite) newArchivingCluster(t *testing.T, namespace, image string) cluster {
	t.Helper()
	identity, err := age.GenerateHybridIdentity()
	if err != nil {
		t.Fatal(err)
	}
	if image != "" {
		image = "image: " + image
	}

	c := s.inNamespace(t, namespace, "store")
	c.runDocs(t, docCredentials)
	c.apply(t, fmt.Sprintf(archivingManifest, image, identity.Recipient(), identity), "-n", namespace)
	return c
}

// openManifest describes a cluster that an upgrade must neither close nor prune.
const openManifest = `apiVersion: raftsman.dev/v1beta1
kind: RaftCluster
metadata: {name: open}
spec:
  replicas: 1
  tls: {clients: Allow}
  anonymousAccess: true
  anonymousMetrics: true
  access: [{user: shop, prefixes: [shop/], certificate: {secretName: open-shop}}]
  backup:
    target: ` + s3Target + `
---
apiVersion: raftsman.dev/v1beta1
kind: RaftBackupSchedule
metadata: {name: unlimited}
spec:
  schedule: "@every 1m"
  keep: {all: true}
  backup: {clusterName: open}
`

// newOpenCluster applies openManifest in a new namespace.
func (s *suite) newOpenCluster(t *testing.T, namespace string) cluster {
	t.Helper()
	c := s.inNamespace(t, namespace, "open")
	c.runDocs(t, docCredentials)
	c.apply(t, openManifest, "-n", namespace)
	return c
}

// completeBackups returns the names of the complete RaftBackups in the cluster's namespace. None may have pruned
// anything.
func (c cluster) completeBackups(t *testing.T) (names []string) {
	t.Helper()
	list := &api.RaftBackupList{}
	if err := c.k.API.List(t.Context(), list, client.InNamespace(c.namespace)); err != nil {
		t.Fatal(err)
	}

	for _, b := range list.Items {
		if len(b.Status.Pruned) > 0 {
			t.Errorf("RaftBackup %s has pruned %v, want nothing pruned", b.Name, b.Status.Pruned)
		}
		if meta.IsStatusConditionTrue(b.Status.Conditions, api.BackupComplete) {
			names = append(names, b.Name)
		}
	}
	return names
}

// awaitScheduledBackup waits until a backup that has started after this call is complete.
func (c cluster) awaitScheduledBackup(t *testing.T) {
	t.Helper()
	since := time.Now()
	c.until(t, "the schedule takes a backup", func(ctx context.Context) error {
		list := &api.RaftBackupList{}
		if err := c.k.API.List(ctx, list, client.InNamespace(c.namespace)); err != nil {
			return err
		}

		for _, b := range list.Items {
			complete := meta.IsStatusConditionTrue(b.Status.Conditions, api.BackupComplete)
			if complete && b.Labels[api.LabelSchedule] != "" && b.Status.StartTime.After(since) {
				return nil
			}
		}
		return fmt.Errorf("none of the %d RaftBackups is new and complete", len(list.Items))
	})
}
