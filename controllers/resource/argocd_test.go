package resource

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	api "raftsman.dev/api/v1beta1"
)

// If an admission policy forces the instance label on a claim, Argo CD must still neither prune nor delete the claim.
func TestArgoCDKeepsLabelledClaims(t *testing.T) {
	const syncOptions = "argocd.argoproj.io/sync-options"

	for name, x := range map[string]struct {
		labelled  bool
		own, want string // the options in the spec, and on the claim
	}{
		"no label":                  {},
		"no label, and own options": {own: "Replace=true", want: "Replace=true"},
		"a label":                   {labelled: true, want: "Prune=false,Delete=false"},
		"a label, and own options": {
			labelled: true,
			own:      "Replace=true",
			want:     "Prune=false,Delete=false,Replace=true",
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := load(t, "testdata/demo.cr.yaml")
			if x.own != "" {
				c.Spec.CommonMetadata.Annotations = map[string]string{syncOptions: x.own}
			}
			admit := func(claim *corev1.PersistentVolumeClaim) *corev1.PersistentVolumeClaim {
				if x.labelled {
					claim.Labels[api.LabelInstance] = "team-a"
				}
				return claim
			}

			created := admit(Claim(c, "demo-0", c.Spec.Storage.Size))
			updated := admit(WithRetention(c, created))

			if got := updated.Annotations[syncOptions]; got != x.want {
				t.Errorf("sync options = %q, want %q", got, x.want)
			}
			if !HasRetention(c, updated) {
				t.Error("HasRetention after one update = false, want true")
			}
		})
	}
}
