package resource

import (
	"maps"
	"testing"

	quantity "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

func TestCommonMetadataIsOnAllObjects(t *testing.T) {
	c, d := load(t, "testdata/archive.cr.yaml"), Defaults{NetworkPolicies: true}
	c.Status.TLS.Clients = api.TLSRequire
	c.Spec.CommonMetadata = decode[api.Metadata](t,
		"{labels: {owner: a, app.kubernetes.io/part-of: shop}, annotations: {contact: b}}")

	applied, err := All(c, d, Sizes{})
	if err != nil {
		t.Fatal(err)
	}
	set := StatefulSet(c, d, Sizes{})
	backup := BackupJob(&api.RaftBackup{Spec: api.RaftBackupSpec{Target: &c.Spec.Backup.Target}}, api.KeepSpec{}, c, d)
	restore, recovery := RestoreJob(c, d, "archive-0", c.InitialRestore()), RecoveryJob(c, d)

	all := []metav1.Object{
		&set.Spec.Template, &set.Spec.VolumeClaimTemplates[0], Claim(c, "archive-0", quantity.Quantity{}),
		backup, &backup.Spec.Template, restore, &restore.Spec.Template, recovery, &recovery.Spec.Template,
		Secret(c, "a", nil), SigningSecret(c, nil, nil), PodMonitor(c, Scraping{}), new(BackupMeta(c, "a")),
	}
	for _, o := range applied {
		all = append(all, o)
	}

	for i, o := range all {
		for key, want := range map[string]string{"owner": "a", api.LabelPartOf: "shop"} {
			if got := o.GetLabels()[key]; got != want {
				t.Errorf("object %d (%T): label %s = %q, want %q", i, o, key, got, want)
			}
		}
		if o.GetLabels()[api.LabelName] == "" {
			t.Errorf("object %d (%T): label %s is missing", i, o, api.LabelName)
		}
		if got := o.GetAnnotations()["contact"]; got != "b" {
			t.Errorf("object %d (%T): annotation contact = %q, want \"b\"", i, o, got)
		}
	}
}

// A key that is removed from the spec must be removed from the object, whereas keys that other clients added must stay.
func TestSetMetadata(t *testing.T) {
	others := map[string]string{"theirs": "1"}
	m := metav1.ObjectMeta{Labels: others, Annotations: others}

	for _, added := range []map[string]string{{"a": "1", "b": "1"}, {"a": "2", "b": "1"}, {"a": "2"}, nil} {
		spec := api.Metadata{Labels: added, Annotations: added}
		if HasMetadata(m, spec) {
			t.Errorf("HasMetadata(%v) before SetMetadata = true, want false; labels: %v", added, m.Labels)
		}

		SetMetadata(&m, spec)
		want := merged(others, added)
		if !maps.Equal(m.Labels, want) {
			t.Errorf("SetMetadata(%v): labels = %v, want %v", added, m.Labels, want)
		}
		if got := without(m.Annotations, []string{api.AnnotationAddedMetadata}); !maps.Equal(got, want) {
			t.Errorf("SetMetadata(%v): annotations = %v, want %v", added, got, want)
		}
		if !HasMetadata(m, spec) {
			t.Errorf("HasMetadata(%v) after SetMetadata = false, want true", added)
		}
	}
}
