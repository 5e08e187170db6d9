package act

import (
	"errors"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// A Service with the cluster's name may be the operator's own, so the error must not advise deleting it. The cluster's
// own Service is no obstacle.
func TestServiceOfAnotherOwnerIsNotSuggestedForDeletion(t *testing.T) {
	c := &api.RaftCluster{}
	c.Name = "raftsman"
	c.UID = "uid-cluster"
	service := &corev1.Service{}
	service.Name = c.Name

	err := checkOwner(c, service, "Service raftsman")
	if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), "choose another name") {
		t.Fatalf("error = %v, want ErrInvalid with the advice to choose another name", err)
	}
	if strings.Contains(err.Error(), "delete") {
		t.Errorf("error = %v, want no advice to delete the Service", err)
	}

	service.OwnerReferences = []metav1.OwnerReference{{UID: c.UID, Controller: new(true)}}
	if err := checkOwner(c, service, "Service raftsman"); err != nil {
		t.Errorf("the cluster's own Service: error = %v, want nil", err)
	}
}
