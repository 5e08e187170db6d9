package observe

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	api "raftsman.dev/api/v1beta1"
)

// dryRunServer returns a fake API server that accepts only dry-run creations, and responds with the result of answer.
func dryRunServer(t *testing.T, answer func(client.Object) error) client.Writer {
	create := func(_ context.Context, _ client.WithWatch, o client.Object, with ...client.CreateOption) error {
		if !slices.Contains(with, client.CreateOption(client.DryRunAll)) {
			t.Error("the request is not a dry run")
		}
		return answer(o)
	}
	return interceptor.NewClient(nil, interceptor.Funcs{Create: create})
}

// CheckTemplate creates a Pod from the new template with a dry run, to decide whether that template may be applied. An
// invalid Pod always rules the template out. A Pod that admission denies is tolerated only if nothing can get worse:
// there is no StatefulSet yet, or a member is already down and the current template is denied too.
func TestCheckTemplateAcceptsOnlySafeTemplates(t *testing.T) {
	kind, pods := schema.GroupKind{Kind: "Pod"}, corev1.Resource("pods")
	noImage := field.Required(field.NewPath("spec", "containers").Index(1).Child("image"), "")
	// The API server reports both as Invalid. Only a validation error lists fields, and a denial by an admission policy
	// does not.
	invalid := apierrors.NewInvalid(kind, "demo-0", field.ErrorList{noImage})
	denied := apierrors.NewInvalid(kind, "demo-0", nil)

	// The dry run uses the name of an existing Pod, so this is the response to an acceptable Pod.
	exists := apierrors.NewAlreadyExists(pods, "demo-0")

	for _, c := range []struct {
		name          string
		next, current error // responses to a Pod from the new template, and from the current template
		ready         int32 // ready Pods, out of 1
		first         bool  // no StatefulSet exists yet
		accepted      bool
	}{
		{name: "both templates are admitted", next: exists, current: exists, accepted: true},
		{name: "the new template corrects a denied one", next: exists, current: denied, accepted: true},
		{name: "only the new template is denied", next: denied, current: exists},
		{name: "both are denied, and a member is down", next: denied, current: denied, accepted: true},
		// With a full quota, every dry run is denied although all Pods are ready, so the current denial proves nothing.
		{name: "both are denied, but all members are ready", next: denied, current: denied, ready: 1},
		{name: "a new cluster's template is denied", next: denied, first: true, accepted: true},
		{name: "a new cluster's template is invalid", next: invalid, first: true},
		{name: "an invalid template would replace a denied one", next: invalid, current: denied},
		{name: "the API server does not respond", next: io.ErrUnexpectedEOF, current: exists},
	} {
		// The annotation tells the fake API server which template a Pod comes from.
		server := dryRunServer(t, func(o client.Object) error {
			if o.GetAnnotations()["current"] != "" {
				return c.current
			}
			return c.next
		})

		live := &appsv1.StatefulSet{}
		live.Spec.Template.Annotations = map[string]string{"current": "yes"}
		live.Status.ReadyReplicas = c.ready
		if c.first {
			live = nil
		}
		if err := CheckTemplate(t.Context(), server, &appsv1.StatefulSet{}, live); (err == nil) != c.accepted {
			t.Errorf("%s: CheckTemplate = %v, want accepted = %t", c.name, err, c.accepted)
		}
	}
}

// The fake API server has no StorageClass at all, which is a problem only for dynamically provisioned volumes.
func TestNewClaimNeedsItsStorageClass(t *testing.T) {
	for _, c := range []struct {
		name        string
		class       *string
		provisioner string
		problem     string
	}{
		{"deleted", new("gone"), "csi", "StorageClass gone does not exist"},
		{"no default any more", nil, "csi", "no default StorageClass"},
		{"statically provisioned", new("manual"), "", ""},
	} {
		set := &appsv1.StatefulSet{}
		set.Spec.VolumeClaimTemplates = make([]corev1.PersistentVolumeClaim, 1)
		set.Spec.VolumeClaimTemplates[0].Spec.StorageClassName = c.class
		old := &corev1.PersistentVolumeClaim{}
		old.Annotations = map[string]string{annotationProvisioner: c.provisioner}

		accept := func(client.Object) error { return nil }
		o := Observer{DryRun: dryRunServer(t, accept), Live: fake.NewFakeClient(), Nodes: &Nodes{}}

		s := &Observation{Cluster: &api.RaftCluster{}, claims: map[string]*corev1.PersistentVolumeClaim{"demo-0": old}}
		err := o.tryClaim(t.Context(), s, set, "demo-0")
		switch {
		case c.problem == "" && err != nil:
			t.Errorf("%s: tryClaim = %v, want nil", c.name, err)
		case c.problem != "" && (err == nil || !strings.Contains(err.Error(), c.problem)):
			t.Errorf("%s: tryClaim = %v, want an error that contains %q", c.name, err, c.problem)
		}
	}
}
