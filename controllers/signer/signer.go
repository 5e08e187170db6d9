// Package signer is the signer raftsman.dev/client. It answers the PodCertificateRequests of kubelets with client
// certificates for the ServiceAccounts in spec.access of a RaftCluster. Package secrets holds the CAs and publishes
// the trust bundles.
//
// A denial is final for a Pod, even at a renewal. The signer therefore denies only what is wrong in the Pod itself. Any
// other request waits, and an event on the Pod says why. Requests for RaftClusters outside the watched namespaces are
// left to other operators.
//
// The markers below are the permissions that a signer needs beyond the operator's permissions. They are cluster-wide.
//
// +kubebuilder:rbac:groups=certificates.k8s.io,resources=podcertificaterequests,verbs=list;watch
// +kubebuilder:rbac:groups=certificates.k8s.io,resources=podcertificaterequests/status,verbs=update
// +kubebuilder:rbac:groups=certificates.k8s.io,resources=clustertrustbundles,verbs=get;list;watch;create;update;delete
// +kubebuilder:rbac:groups=certificates.k8s.io,resources=signers,resourceNames=raftsman.dev/client,verbs=sign;attest
package signer

import (
	"context"
	"fmt"
	"slices"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	certificatesclient "k8s.io/client-go/kubernetes/typed/certificates/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/events"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/manager"
)

const (
	// timeout bounds the work on one request, and Unavailable.
	timeout = 30 * time.Second
	// workers is the number of requests that are answered at the same time.
	workers = 4
)

// Signer answers PodCertificateRequests.
type Signer struct {
	// Objects reads requests from the cache, and writes them. Live reads everything on which an answer depends from the
	// API server.
	Objects client.Client
	Live    client.Reader
	Events  events.EventRecorder
	// Namespace is the operator's own, which holds the CAs. WatchNamespaces are the namespaces of its RaftClusters;
	// empty means all.
	Namespace       string
	WatchNamespaces []string
	// Poll is the interval between two attempts at a request that must wait.
	Poll time.Duration
}

// Unavailable returns why the operator cannot be a signer; empty if it can. An error means that this is unknown.
func Unavailable(config *rest.Config) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	c, err := certificatesclient.NewForConfig(config)
	if err == nil {
		_, err = c.PodCertificateRequests(metav1.NamespaceAll).List(ctx, metav1.ListOptions{Limit: 1})
	}

	switch {
	case apierrors.IsNotFound(err):
		return "Pod certificates need Kubernetes 1.37 or later", nil
	case apierrors.IsForbidden(err):
		return "the operator started without the signer's ClusterRole", nil
	case err != nil:
		return "", fmt.Errorf("find out whether Kubernetes supports Pod certificates: %w", err)
	}

	return "", nil
}

// AddTo adds the signer to a manager, whose cache must hold only the requests to this signer. It returns an error if
// the manager rejects the controller.
func (s *Signer) AddTo(m manager.Manager) error {
	return ctrl.NewControllerManagedBy(m).
		Named("signer").
		For(&certificatesv1.PodCertificateRequest{}).
		WithOptions(controller.Options{MaxConcurrentReconciles: workers, ReconciliationTimeout: timeout}).
		Complete(s)
}

func (s *Signer) watches(namespace string) bool {
	return len(s.WatchNamespaces) == 0 || slices.Contains(s.WatchNamespaces, namespace)
}
