package kube

import (
	"errors"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/yaml"

	api "raftsman.dev/api/v1beta1"
)

// originalYAML is a Helm-managed RaftCluster with every kind of setting that a clone must keep, change or omit.
const originalYAML = `
metadata:
  namespace: default
  name: demo
  labels: {team: shop, app.kubernetes.io/managed-by: Helm, helm.toolkit.fluxcd.io/name: demo}
  annotations: {meta.helm.sh/release-name: demo}
spec:
  replicas: 5
  paused: true
  image: raftsman:9.0.0
  commonMetadata:
    labels: {team: shop, app.kubernetes.io/instance: demo}
    annotations: {argocd.argoproj.io/tracking-id: demo}
  storage: {size: 1Gi, maxSize: 2Gi, storageClassName: fast}
  serviceAccountTemplate: {metadata: {annotations: {role: backups}}}
  serviceTemplate: {spec: {type: LoadBalancer}}
  tls: {clients: Allow, serverSecretName: server, minVersion: "1.3"}
  anonymousAccess: true
  anonymousMetrics: true
  access: [{user: shop, prefixes: [shop/], certificate: {secretName: shop}}]
  backup:
    target: {s3: {bucket: backups}}
    encryption: {recipients: [age1], identitySecretName: identity}
    signing: {secretName: signing, previousPublicKeys: [older]}
status:
  image: raftsman:0.2.0
  volumeSize: 3Gi
  signing: {publicKey: current}
`

// cloneYAML is the expected clone of originalYAML.
const cloneYAML = `
apiVersion: raftsman.dev/v1beta1
kind: RaftCluster
metadata:
  namespace: default
  name: copy
  labels: {team: shop, raftsman.dev/clone-of: demo}
spec:
  replicas: 1
  image: raftsman:0.2.0
  commonMetadata: {labels: {team: shop}}
  storage: {size: 3Gi, storageClassName: fast, retention: {whenDeleted: Delete}}
  disruptionBudget: {enabled: false}
  serviceAccountName: demo-member
  tls: {minVersion: "1.3"}
  bootstrap:
    restore:
      from: {s3: {bucket: backups, prefix: default/demo}}
      revision: 7
      identitySecretName: identity
      publicKeys: [older, current]
`

func parseCluster(t *testing.T, text string) *api.RaftCluster {
	t.Helper()
	c := &api.RaftCluster{}
	if err := yaml.UnmarshalStrict([]byte(text), c); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestNewClone(t *testing.T) {
	c := Cluster{RaftCluster: parseCluster(t, originalYAML)}
	source, err := c.Source(t.Context(), api.RestoreOptions{Revision: 7})
	if err != nil {
		t.Fatal(err)
	}

	got, _ := yaml.Marshal(c.NewClone("copy", source))
	want, _ := yaml.Marshal(parseCluster(t, cloneYAML))
	if string(got) != string(want) {
		t.Errorf("the clone is\n%s\nwant\n%s", got, want)
	}
}

// A clone must not be created if a deleted cluster with the same name left claims behind, because the clone would adopt
// those claims and later delete them.
func TestCloneDoesNotAdoptRetainedClaims(t *testing.T) {
	scheme, err := newScheme()
	if err != nil {
		t.Fatal(err)
	}
	kept := &corev1.PersistentVolumeClaim{ObjectMeta: object("data-copy-2")}
	objects := fake.NewClientBuilder().WithScheme(scheme).WithObjects(kept).Build()
	c := Cluster{parseCluster(t, originalYAML), &Client{Objects: objects}}
	c.Namespace = kept.Namespace

	clone := c.NewClone("copy", &api.RestoreOptions{})
	_, err = c.CreateClone(t.Context(), clone, func(string) { t.Fatal("the clone was created despite the claim") })
	if err == nil || !strings.Contains(err.Error(), kept.Name) {
		t.Errorf("CreateClone: error = %v, want one that mentions claim %s", err, kept.Name)
	}
}

// If a clone is deleted before the operator has set an owner on its claim, the claim must not block the next clone, and
// DeleteClone must delete it.
func TestDeleteCloneDeletesUnownedClaim(t *testing.T) {
	scheme, err := newScheme()
	if err != nil {
		t.Fatal(err)
	}

	claim := &corev1.PersistentVolumeClaim{ObjectMeta: object("data-copy-0")}
	claim.Labels = map[string]string{api.LabelCloneOf: "demo"}
	objects := fake.NewClientBuilder().WithScheme(scheme).WithObjects(claim).Build()
	clone := Cluster{&api.RaftCluster{ObjectMeta: object("copy")}, &Client{Objects: objects}}

	if err := clone.checkNoVolumes(t.Context()); err != nil {
		t.Fatalf("checkNoVolumes: error = %v, want nil", err)
	}
	if err := clone.DeleteClone(t.Context()); err != nil {
		t.Fatalf("DeleteClone: error = %v, want nil", err)
	}
	if objects.Get(t.Context(), clone.key(claim.Name), claim) == nil {
		t.Error("the claim still exists after DeleteClone, want it deleted")
	}
}

// The plugin suggests deleting a cluster with the clone's name only if that cluster is the trial of a restore of the
// same cluster. The name may also belong to a cluster of the user, whose claims have no owner by default.
func TestOnlyAnEarlierTrialMayBeDeleted(t *testing.T) {
	cloneOfDemo := map[string]string{api.LabelCloneOf: "demo"}
	for name, test := range map[string]struct {
		labels map[string]string
		owners []metav1.OwnerReference
		want   error
	}{
		"the user's cluster": {want: ErrNameTaken},
		"the user's clone":   {labels: cloneOfDemo, want: ErrNameTaken},
		"another's trial":    {cloneOfDemo, []metav1.OwnerReference{{UID: "other"}}, ErrNameTaken},
		"an earlier trial":   {cloneOfDemo, []metav1.OwnerReference{{UID: "demo"}}, ErrTrialExists},
	} {
		w := newFakeKube()
		w.cluster.UID = "demo"
		c := w.open(t)
		existing := &api.RaftCluster{ObjectMeta: object("demo-trial")}
		existing.UID = "existing"
		existing.Labels = test.labels
		existing.OwnerReferences = test.owners
		claim := &corev1.PersistentVolumeClaim{ObjectMeta: object("data-demo-trial-0")}
		objects := c.client.Objects
		if err := errors.Join(objects.Create(t.Context(), existing), objects.Create(t.Context(), claim)); err != nil {
			t.Fatal(err)
		}

		clone, err := c.CreateClone(t.Context(), c.NewClone("demo-trial", &api.RestoreOptions{}), func(string) {})
		if !errors.Is(err, test.want) || strings.Contains(err.Error(), "delete") {
			t.Errorf("%s: error = %v, want %q and no advice to delete the claim", name, err, test.want)
		}
		if clone.UID != "" {
			t.Errorf("%s: CreateClone returned the existing cluster, which its caller would delete", name)
		}
	}
}
