package observe

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

// TestCandidates has members on the nodes a, b and c. Node c is lost, and the spare node d is in the zone of a.
func TestCandidates(t *testing.T) {
	const (
		members = "labelSelector: {matchLabels: {app: db}}"
		apart   = "affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: "
		spread  = "topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, " + members + ", whenUnsatisfiable: "
		tainted = "taints: [{key: gpu, effect: NoSchedule}]"
	)

	for _, c := range []struct{ name, pod, spare, want string }{
		{"no constraints", "", "", "a b d"},
		{"cordoned", "", "unschedulable: true", "a b"},
		{"tainted", "", tainted, "a b"},
		{"tolerated", "tolerations: [{key: gpu, operator: Exists}]", tainted, "a b d"},
		{"only avoided", "", "taints: [{key: gpu, effect: PreferNoSchedule}]", "a b d"},
		{"selected", "nodeSelector: {zone: south}", "", "b"},
		{"one on a node", apart + "[{topologyKey: host, " + members + "}]}}", "", "d"},
		{"one in a zone", apart + "[{topologyKey: zone, " + members + "}]}}", "", ""},
		{"apart from others", apart + "[{topologyKey: zone, labelSelector: {matchLabels: {app: x}}}]}}", "", "a b d"},
		{"must be spread", spread + "DoNotSchedule}]", "", ""},
		{"spread over usable nodes", spread + "DoNotSchedule, nodeTaintsPolicy: Honor}]", "", "a b d"},
		{"should be spread", spread + "ScheduleAnyway}]", "", "a b d"},
	} {
		t.Run(c.name, func(t *testing.T) {
			nodes := []corev1.Node{
				nodeIn("a", "north"), nodeIn("b", "south"), nodeIn("c", "west"), nodeIn("d", "north"),
			}
			nodes[2].Status.Conditions = nil
			decodeInto(t, "taints: [{key: unreachable, effect: NoSchedule}]", &nodes[2].Spec)
			decodeInto(t, c.spare, &nodes[3].Spec)

			pods := make([]corev1.Pod, 3)
			for i := range pods {
				pods[i].Name = "on-" + nodes[i].Name
				pods[i].Spec.NodeName = nodes[i].Name
			}
			successor := &corev1.Pod{}
			decodeInto(t, "name: on-c, labels: {app: db}", &successor.ObjectMeta)
			decodeInto(t, c.pod, &successor.Spec)

			var names []string
			for _, n := range candidatesFor(successor, pods, nodes) {
				names = append(names, n.Name)
			}
			if got := strings.Join(names, " "); got != c.want {
				t.Errorf("got the nodes %q, want %q", got, c.want)
			}
		})
	}
}

func nodeIn(name, zone string) corev1.Node {
	ready := corev1.NodeCondition{Type: corev1.NodeReady, Status: corev1.ConditionTrue}
	return corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"host": name, "zone": zone}},
		Status:     corev1.NodeStatus{Conditions: []corev1.NodeCondition{ready}},
	}
}

func decodeInto(t *testing.T, fields string, into any) {
	t.Helper()
	if err := yaml.UnmarshalStrict([]byte("{"+fields+"}"), into); err != nil {
		t.Fatal(err)
	}
}
