package observe

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"raftsman.dev/controllers/cluster/plan"
)

// TestRoomFor schedules three members. The first node has the given spec, and each node is in its own zone.
func TestRoomFor(t *testing.T) {
	const (
		cordoned = "unschedulable: true"
		tainted  = "taints: [{key: repair, effect: NoSchedule}]"
	)
	avoid := func(key, app string) string {
		return "affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: " +
			"[{topologyKey: " + key + ", labelSelector: {matchLabels: {app: " + app + "}}}]}}"
	}
	spread := func(fields string) string {
		return "topologySpreadConstraints: [{topologyKey: zone, labelSelector: {}, " + fields + "}]"
	}
	apart := avoid("zone", "db")

	for _, r := range []struct {
		name, pod, first string
		nodes            int
		want             plan.NodeProblem
	}{
		{"no rule", "", cordoned, 3, 0},
		{"anti-affinity", apart, cordoned, 3, plan.NodeCordoned},
		{"a spare node", apart, cordoned, 4, 0},
		{"a deleted node", apart, "", 2, plan.NodeDeleted},
		{"a taint", apart, tainted, 3, plan.NodeTainted},
		{"a tolerated taint", apart + ", tolerations: [{key: repair, operator: Exists}]", tainted, 3, 0},
		{"a soft taint", apart, "taints: [{key: repair, effect: PreferNoSchedule}]", 3, 0},
		{"anti-affinity to other Pods", avoid("zone", "web"), cordoned, 3, 0},
		{"nodes without the label", avoid("rack", "db"), cordoned, 3, 0},
		{"a required spread", spread("maxSkew: 1"), cordoned, 3, plan.NodeCordoned},
		{"a preferred spread", spread("maxSkew: 1, whenUnsatisfiable: ScheduleAnyway"), cordoned, 3, 0},
		{"a larger skew", spread("maxSkew: 2"), cordoned, 3, 0},
		{"a spread that honors taints", spread("maxSkew: 1, nodeTaintsPolicy: Honor"), tainted, 3, 0},
		{"two zones", spread("maxSkew: 1"), "", 2, 0},
		{"too few zones", spread("maxSkew: 1, minDomains: 3"), "", 2, plan.NodeDeleted},
	} {
		pod := &corev1.Pod{}
		if err := yaml.UnmarshalStrict([]byte("{metadata: {labels: {app: db}}, spec: {"+r.pod+"}}"), pod); err != nil {
			t.Fatal(err)
		}

		nodes := make([]corev1.Node, r.nodes)
		for i := range nodes {
			nodes[i].Labels = map[string]string{"zone": fmt.Sprint(i)}
			nodes[i].Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
		}
		if err := yaml.UnmarshalStrict([]byte(r.first), &nodes[0].Spec); err != nil {
			t.Fatal(err)
		}

		if room, missing := roomFor(pod, nodes, 3); missing.Problem != r.want || (room == 3) != (r.want == 0) {
			t.Errorf("%s: %d members fit without %+v, want the problem %d", r.name, room, missing, r.want)
		}
	}
}
