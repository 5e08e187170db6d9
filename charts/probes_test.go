//go:build integration

package charts

import (
	"cmp"
	"os"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// TestProbesTolerateBusyNode: a slow response passes the operator's probes, and only a long silence restarts it.
func TestProbesTolerateBusyNode(t *testing.T) {
	manifest, err := os.ReadFile("../config/manager/deployment.yaml")
	if err != nil {
		t.Fatal(err)
	}

	for source, text := range map[string]string{
		"the chart": template(t, "--show-only=templates/deployment.yaml"),
		"config/":   string(manifest),
	} {
		var d appsv1.Deployment
		if err := yaml.Unmarshal([]byte(text), &d); err != nil {
			t.Fatal(err)
		}

		operator := d.Spec.Template.Spec.Containers[0]
		for name, test := range map[string]struct {
			probe       *corev1.Probe
			wantSeconds int32 // how long the probe may fail without effect
		}{
			"startup":   {operator.StartupProbe, 300},
			"liveness":  {operator.LivenessProbe, 120},
			"readiness": {operator.ReadinessProbe, 15},
		} {
			if got := test.probe.TimeoutSeconds; got < 10 {
				t.Errorf("%s: timeoutSeconds of the %s probe = %d, want at least 10", source, name, got)
			}

			const defaultThreshold = 3
			got := test.probe.PeriodSeconds * cmp.Or(test.probe.FailureThreshold, defaultThreshold)
			if got < test.wantSeconds {
				t.Errorf("%s: the %s probe fails after %d s, want at least %d s", source, name, got, test.wantSeconds)
			}
		}
	}
}
