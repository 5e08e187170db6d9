package kube

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// A sidecar keeps all Pods out of the Service. The status reports the outage, and does not blame the operator.
func TestStatusReportsServiceWithoutEndpoints(t *testing.T) {
	w := newFakeKube()
	w.viewer = true
	w.cluster.Status.Conditions[0].Status = metav1.ConditionFalse
	for _, pod := range w.pods[:operatorPod] {
		pod.Status.Conditions[0].Status = corev1.ConditionFalse
		pod.Status.Conditions[1].Status = corev1.ConditionFalse
		pod.Status.ContainerStatuses[0].Ready = true
	}

	var text strings.Builder
	w.open(t).Inspect(t.Context(), nil).Write(&text)
	if want := "failed   Unavailable: no Pod is ready"; !strings.Contains(text.String(), want) {
		t.Errorf("status output:\n%s\nwant it to contain %q", &text, want)
	}
	if strings.Contains(text.String(), api.RunbookOperatorNotRunning) {
		t.Errorf("the status blames the operator:\n%s", &text)
	}
}
