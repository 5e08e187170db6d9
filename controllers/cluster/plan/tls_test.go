package plan

import (
	"strings"
	"testing"

	"raftsman.dev/api/admin"
)

// TestTemplateTLS checks that --tls-dir is passed to every image that supports it, and to no other.
func TestTemplateTLS(t *testing.T) {
	tag := func(image string) string { _, tag, _ := strings.Cut(image, ":"); return tag }
	set := func(image string, tls bool) *StatefulSet {
		return &StatefulSet{Image: image, Version: tag(image), TLS: tls, Revision: "r"}
	}
	old, recent, secret := &admin.Status{}, &admin.Status{TLS: &admin.TLS{}}, TLS{HasSecret: true}
	for _, c := range []struct {
		name, image string
		seen        Observation
		want        bool
	}{
		{"new cluster", "i:0.2.0-next", Observation{}, true},
		{"new cluster without a tag", "i", Observation{}, true},
		{"new cluster with an old image", "i:0.1.0", Observation{}, false},
		{"upgrade", "i:0.2.0", Observation{StatefulSet: set("i:0.1.0", false), TLS: secret}, true},
		{"upgrade without the Secret", "i:0.2.0", Observation{StatefulSet: set("i:0.1.0", false)}, false},
		{"unknown image stays", "i", Observation{StatefulSet: set("i", false), TLS: secret}, false},
		{"member supports it", "i", Observation{StatefulSet: set("i", false), TLS: secret, Pods: []Pod{{Image: "mirror/i", Revision: "r", Report: recent}}}, true},
		{"misleading tag", "i:7.0.0", Observation{StatefulSet: set("i:7.0.0", false), TLS: secret, Pods: []Pod{{Image: "i:7.0.0", Report: old}}}, false},
		{"misleading tag, no answer", "i:7.0.0", Observation{StatefulSet: set("i:7.0.0", false), TLS: secret, Pods: []Pod{{Image: "i:7.0.0"}}}, false},
		{"reverted upgrade", "i", Observation{StatefulSet: set("j", true), TLS: secret, Pods: []Pod{{Image: "i", Report: old}}}, false},
		{"no way back", "i:0.1.0", Observation{StatefulSet: set("i:0.1.0", false), TLS: TLS{Mandatory: true}}, true},
	} {
		if got := c.seen.TemplateTLS(Spec{Image: c.image, Version: tag(c.image)}); got != c.want {
			t.Errorf("%s: %t, want %t", c.name, got, c.want)
		}
	}
}
