package signer

import (
	"errors"
	"testing"

	certificatesv1 "k8s.io/api/certificates/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	api "raftsman.dev/api/v1beta1"
)

// After a cluster has moved to another operator, the previous operator still has its CAs, but must not sign with them.
// The new operator gets as far as checking spec.access.
func TestSignerIgnoresOtherOperatorsClusters(t *testing.T) {
	scheme := runtime.NewScheme()
	if err := api.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	c := &api.RaftCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "demo"}}
	c.Status.OperatorNamespace = "new"
	live := fake.NewClientBuilder().WithScheme(scheme).WithObjects(c).Build()

	for namespace, want := range map[string]error{"old": errOtherOperator, "new": errNoEntry} {
		s := &Signer{Live: live, Namespace: namespace}
		err := s.issue(t.Context(), &certificatesv1.PodCertificateRequest{}, client.ObjectKeyFromObject(c))
		if !errors.Is(err, want) {
			t.Errorf("operator in namespace %s: issue error = %v, want %v", namespace, err, want)
		}
	}
}
