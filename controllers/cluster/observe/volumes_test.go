package observe

import (
	"context"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// claimReader is a fake reader that returns the same claim for every name, and empty lists.
type claimReader struct{ claim corev1.PersistentVolumeClaim }

func (r claimReader) Get(_ context.Context, key client.ObjectKey, into client.Object, _ ...client.GetOption) error {
	r.claim.DeepCopyInto(into.(*corev1.PersistentVolumeClaim))
	into.SetName(key.Name)
	return nil
}

func (claimReader) List(context.Context, client.ObjectList, ...client.ListOption) error { return nil }

// A claim without the cluster's label and annotations may belong to another program, until a member has started on it.
func TestUnlabelledClaimIsForeignUntilMemberStarts(t *testing.T) {
	for name, test := range map[string]struct {
		annotations map[string]string
		report      *admin.Status
		foreign     bool
	}{
		"left by etcd":   {foreign: true},
		"a member runs":  {report: &admin.Status{}},
		"lost its label": {annotations: map[string]string{api.AnnotationClaim: "uid"}},
	} {
		s := observationOf([]corev1.Pod{podWith("demo-0", waitingFor("CrashLoopBackOff", ""))}, true)
		s.Seen.Claims = nil
		s.Seen.Pods[0].Report = test.report

		var reader claimReader
		reader.claim.Annotations = test.annotations
		o := Observer{Objects: reader, Live: reader}
		if err := o.claims(t.Context(), s); err != nil {
			t.Fatal(err)
		}
		o.blockedPods(t.Context(), s)

		if got := s.Seen.Claims[0].Foreign; got != test.foreign {
			t.Errorf("%s: Foreign = %t, want %t", name, got, test.foreign)
		}
		advised := len(s.Seen.Blocked) > 0 && strings.Contains(s.Seen.Blocked[0].Reason, "another name")
		if advised != test.foreign {
			t.Errorf("%s: Blocked = %v, want advice to rename the cluster = %t", name, s.Seen.Blocked, test.foreign)
		}
	}
}

// If a Pod cannot be scheduled and only one node can mount the archive's claim, the reason mentions that claim.
func TestArchiveOnUnsharedVolume(t *testing.T) {
	for _, mode := range []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce, corev1.ReadWriteMany} {
		s := observationOf([]corev1.Pod{podWith("demo-0", unscheduled)}, true)
		s.Want.Replicas = 3
		s.Cluster.Spec.Backup = &api.BackupSpec{}
		s.Cluster.Spec.Backup.Target.Volume = &api.VolumeLocation{ClaimName: "backups"}

		var reader claimReader
		reader.claim.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{mode}
		Observer{Live: reader}.blockedPods(t.Context(), s)

		reason := s.Seen.Blocked[0].Reason
		if want := mode == corev1.ReadWriteOnce; strings.Contains(reason, "claim backups") != want {
			t.Errorf("%s: reason = %q, want it to mention the claim = %t", mode, reason, want)
		}
	}
}
