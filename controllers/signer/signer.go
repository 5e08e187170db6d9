// Package signer issues client certificates to Pods, under the signer name raftsman.dev/client. It answers the
// kubelets' PodCertificateRequests for the ServiceAccounts that are listed in a RaftCluster's spec.access. Package
// secrets stores the CAs and publishes the trust bundles.
//
// A denial is final for a Pod, even during a renewal. The signer therefore denies a request only if the Pod's own spec
// is wrong. Any other request that cannot be issued stays pending, and an event on the Pod explains why. Requests for
// RaftClusters outside the watched namespaces are left to other operators.
//
// The kubebuilder markers below list the additional, cluster-wide permissions that the signer needs.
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
	// timeout limits the processing of one request, and the check in Unavailable.
	timeout = 30 * time.Second
	// workers is the number of requests that are processed concurrently.
	workers = 4
)

// Signer answers PodCertificateRequests.
type Signer struct {
	// Objects is the cached client, which reads and updates the requests. Everything that an answer depends on is read
	// through Live, directly from the API server.
	Objects client.Client
	Live    client.Reader
	Events  events.EventRecorder
	// Namespace is the operator's namespace, which holds the CAs. WatchNamespaces are the namespaces of the
	// RaftClusters that the operator manages, or empty for all namespaces.
	Namespace       string
	WatchNamespaces []string
	// Poll is the retry interval for a pending request.
	Poll time.Duration
}

// Unavailable returns the reason why the operator cannot sign Pod certificates, or "" if it can. It returns an error if
// that cannot be determined.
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

// AddTo adds the signer to the manager, whose cache must contain only the requests for this signer. It returns an error
// if the manager rejects the controller.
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
