package v1beta1

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/util/json"
)

// A number that Go cannot decode affects only its own template. The rest of the cluster and of the list is decoded.
func TestUndecodableTemplateAffectsOnlyItself(t *testing.T) {
	const (
		user = `{"spec":{"securityContext":{"runAsUser":%s}}}`
		port = `{"spec":{"containers":[{"name":"a","livenessProbe":{"tcpSocket":{"port":%s}}}]}}`
		bad  = "1000.0000000001"
	)

	for _, test := range []struct {
		field, template         string
		stopsMembers, stopsJobs bool
	}{
		{"podTemplate", user, true, true},
		{"podTemplate", port, true, true},
		{"jobPodTemplate", user, false, true},
		{"serviceTemplate", `{"spec":{"ports":[{"nodePort":%s}]}}`, true, false},
	} {
		item := fmt.Sprintf(`{"spec":{%q:%s,"replicas":5}}`, test.field, test.template)
		text := `{"items":[` + fmt.Sprintf(item, bad) + "," + fmt.Sprintf(item, "1000") + "]}"
		var list RaftClusterList
		if err := json.Unmarshal([]byte(text), &list); err != nil {
			t.Fatalf("decode %s: %v", text, err)
		}

		broken, intact := &list.Items[0], &list.Items[1].Spec
		members, jobs := broken.Spec.CheckMemberTemplates(), broken.Spec.CheckJobTemplates()
		if (members != nil) != test.stopsMembers || (jobs != nil) != test.stopsJobs {
			t.Errorf("%s: error for members = %v, for Jobs = %v, want errors: %t, %t",
				item, members, jobs, test.stopsMembers, test.stopsJobs)
		}
		message := fmt.Sprint(cmp.Or(members, jobs))
		if !strings.Contains(message, "spec."+test.field) || !strings.Contains(message, bad) {
			t.Errorf("error = %q, want it to name %s and the number", message, test.field)
		}
		if broken.DesiredReplicas() != 5 {
			t.Errorf("%s: replicas = %d, want 5", item, broken.DesiredReplicas())
		}
		if err := cmp.Or(intact.CheckMemberTemplates(), intact.CheckJobTemplates()); err != nil {
			t.Errorf("%s with 1000: %v", item, err)
		}
	}
}
