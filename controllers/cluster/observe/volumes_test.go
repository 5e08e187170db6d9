package observe

import (
	"cmp"
	"context"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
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

// The storage driver's error is found wherever Kubernetes records it, but only while it concerns the requested size.
func TestExpansionFailure(t *testing.T) {
	storage := func(size string) corev1.ResourceList {
		return corev1.ResourceList{corev1.ResourceStorage: quantity.MustParse(size)}
	}
	failed := event(1, "Warning", "VolumeResizeFailed", "from an event")
	retry := event(2, "Normal", "Resizing", "")
	succeeded := event(3, "Normal", "VolumeResizeSuccessful", "")

	for name, c := range map[string]struct {
		capacity, allocated string
		condition           corev1.PersistentVolumeClaimConditionType
		state               corev1.ClaimResourceStatus
		events              []corev1.Event
		want                model.ExpansionFailure
	}{
		"in progress": {condition: corev1.PersistentVolumeClaimResizing, events: []corev1.Event{retry}},
		"the controller retries": {
			condition: corev1.PersistentVolumeClaimControllerResizeError,
			state:     corev1.PersistentVolumeClaimControllerResizeInProgress,
			want:      model.ExpansionFailure{Error: "from a condition"},
		},
		"the node gives up": {
			condition: corev1.PersistentVolumeClaimNodeResizeError,
			state:     corev1.PersistentVolumeClaimNodeResizeInfeasible,
			want:      model.ExpansionFailure{Error: "from a condition", Infeasible: true},
		},
		"the request was lowered": {
			allocated: "9Gi",
			condition: corev1.PersistentVolumeClaimControllerResizeError,
			state:     corev1.PersistentVolumeClaimControllerResizeInfeasible,
		},
		"only an event": {
			events: []corev1.Event{failed, retry},
			want:   model.ExpansionFailure{Error: "from an event"},
		},
		"an earlier expansion": {events: []corev1.Event{failed, succeeded}},
		"complete":             {capacity: "2Gi", events: []corev1.Event{failed}},
	} {
		t.Run(name, func(t *testing.T) {
			claim := &corev1.PersistentVolumeClaim{}
			claim.UID = "claim"
			claim.Spec.Resources.Requests = storage("2Gi")
			claim.Status = corev1.PersistentVolumeClaimStatus{
				Phase:                     corev1.ClaimBound,
				Capacity:                  storage(cmp.Or(c.capacity, "1Gi")),
				AllocatedResources:        storage(cmp.Or(c.allocated, "2Gi")),
				AllocatedResourceStatuses: map[corev1.ResourceName]corev1.ClaimResourceStatus{"storage": c.state},
				Conditions: []corev1.PersistentVolumeClaimCondition{
					{Type: c.condition, Status: corev1.ConditionTrue, Message: "from a condition"},
				},
			}

			o := Observer{Live: &eventReader{byUID: map[string][]corev1.Event{"claim": c.events}}}
			if got := o.expansionFailure(t.Context(), claim); got != c.want {
				t.Errorf("failure = %+v, want %+v", got, c.want)
			}
		})
	}
}
