package signer

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/go-logr/logr"
	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/authority"
	"raftsman.dev/controllers/cluster/secrets"
)

// The kubelet creates a PodCertificateRequest for each podCertificate volume source of a Pod. This file answers the
// requests for client certificates of a RaftCluster. Several operators may see the same request. The outcomes are:
//
//	situation                                         outcome
//	spec.access lists the Pod's ServiceAccount        issued
//	the Pod's own spec is wrong (denial)              denied, which is final
//	the cluster, its CA or the access is missing      pending: an event on the Pod, and a retry
//	another operator is responsible                   left unanswered

// eventPending is the reason of the event that explains why a Pod has no certificate yet.
const eventPending = "CertificatePending"

// maxNote is the maximum length of an event's note, in bytes.
const maxNote = 1000

// errNotWatched means that the request is outside this operator's namespaces, and is left to other operators.
var errNotWatched = errors.New("the request is not for a RaftCluster in a watched namespace")

// errOtherOperator means that another operator manages the RaftCluster, and will answer the request.
var errOtherOperator = errors.New("another operator manages the RaftCluster")

// errNoEntry means that the RaftCluster's spec.access has no entry for the ServiceAccount.
var errNoEntry = errors.New("add it to spec.access")

// denial is an error in the Pod's own spec, which only a new Pod can fix. It causes the request to be denied.
type denial struct{ error }

// Reconcile issues or denies a PodCertificateRequest, or records why the request must wait. It returns an error only if
// the request cannot be read.
func (s *Signer) Reconcile(ctx context.Context, item ctrl.Request) (ctrl.Result, error) {
	r := &certificatesv1.PodCertificateRequest{}
	if err := s.Objects.Get(ctx, item.NamespacedName, r); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	if len(r.Status.Conditions) > 0 { // already issued or denied
		return ctrl.Result{}, nil
	}

	log := logr.FromContextOrDiscard(ctx).WithValues("pod", r.Spec.PodName, "serviceAccount", r.Spec.ServiceAccountName)
	err := s.answer(ctx, r)
	// A conflict means that the request has changed, which triggers another reconcile.
	if errors.Is(err, errNotWatched) || apierrors.IsConflict(err) {
		return ctrl.Result{}, nil
	}
	if errors.Is(err, errOtherOperator) { // the cluster may move to this operator before the request is answered
		return ctrl.Result{RequeueAfter: s.Poll}, nil
	}
	if err != nil {
		log.Info("certificate request is pending", "reason", err.Error())
		s.recordPending(r, err)
		return ctrl.Result{RequeueAfter: s.Poll}, nil
	}

	answer := r.Status.Conditions[0]
	log.Info("certificate request answered", "answer", answer.Type, "message", answer.Message)
	return ctrl.Result{}, nil
}

// recordPending records an event on the Pod that explains why its request is waiting. The operator can write events
// only in watched namespaces.
func (s *Signer) recordPending(r *certificatesv1.PodCertificateRequest, cause error) {
	if !s.watches(r.Namespace) {
		return
	}
	pod := &corev1.ObjectReference{
		APIVersion: "v1",
		Kind:       "Pod",
		Namespace:  r.Namespace,
		Name:       r.Spec.PodName,
		UID:        r.Spec.PodUID,
	}
	s.Events.Eventf(pod, nil, corev1.EventTypeWarning, eventPending, actionOf(cause), "%s",
		admin.Shorten(cause.Error(), maxNote))
}

// actionOf returns the event action for err. Each cause needs its own action, because the recorder merges events with
// the same action, so that the Pod would show only the first cause.
func actionOf(err error) string {
	switch {
	case apierrors.IsNotFound(err):
		return "FindCluster"
	case errors.Is(err, errNoEntry):
		return "CheckAccess"
	case errors.Is(err, secrets.ErrNoCAs):
		return "FindRoot"
	}
	return "Sign"
}

// answer writes a certificate or a denial to the request's status.
func (s *Signer) answer(ctx context.Context, r *certificatesv1.PodCertificateRequest) error {
	key, err := s.clusterOf(ctx, r)
	if err == nil {
		err = s.issue(ctx, r, key)
	}

	answer := metav1.Condition{Status: metav1.ConditionTrue}
	switch {
	case err == nil:
		answer.Type = certificatesv1.PodCertificateRequestConditionTypeIssued
		answer.Reason = "AccessGranted"
		answer.Message = "a client certificate for RaftCluster " + key.String()
	case errors.As(err, &denial{}):
		answer.Type = certificatesv1.PodCertificateRequestConditionTypeDenied
		answer.Reason = certificatesv1.PodCertificateRequestConditionInvalidUserConfig
		answer.Message = err.Error()
	default:
		return err
	}

	meta.SetStatusCondition(&r.Status.Conditions, answer)
	return s.Objects.Status().Update(ctx, r)
}

// clusterOf returns the RaftCluster that the request is for. The Pod specifies it in one of two ways: with a user
// annotation, which is copied into the request, or by mounting the cluster's trust bundle in the same volume as the
// certificate. Pod volumes are immutable, so the result is the same for every renewal and for every operator.
func (s *Signer) clusterOf(
	ctx context.Context,
	r *certificatesv1.PodCertificateRequest,
) (key types.NamespacedName, err error) {
	value := r.Spec.UnverifiedUserAnnotations[api.AnnotationCluster]
	switch {
	case value != "":
		key, err = annotatedCluster(value, r.Namespace)
	// Without the annotation, the Pod must be read, which the operator does only in the namespaces that it watches.
	case !s.watches(r.Namespace):
		return key, errNotWatched
	default:
		pod := &corev1.Pod{}
		if err := s.Live.Get(ctx, types.NamespacedName{Namespace: r.Namespace, Name: r.Spec.PodName}, pod); err != nil {
			return key, fmt.Errorf("read the Pod: %w", err)
		}
		if pod.UID != r.Spec.PodUID {
			return key, fmt.Errorf("the request is for an earlier Pod with the name %s", pod.Name)
		}
		key, err = projectedCluster(pod.Spec.Volumes)
	}

	// err means that the Pod does not specify a cluster correctly. Only an operator that watches the Pod's namespace
	// denies the request for that.
	if err != nil {
		if s.watches(r.Namespace) {
			return key, denial{err}
		}
		return key, errNotWatched
	}

	// The cluster may be in another namespace than the Pod, and the cluster's namespace decides who answers.
	if !s.watches(key.Namespace) {
		return key, errNotWatched
	}
	return key, nil
}

// issue stores a certificate in the request's status if the RaftCluster grants access to the Pod's ServiceAccount.
func (s *Signer) issue(ctx context.Context, r *certificatesv1.PodCertificateRequest, key types.NamespacedName) error {
	for name := range r.Spec.UnverifiedUserAnnotations {
		if name != api.AnnotationCluster {
			return denial{fmt.Errorf("the user annotation %s is unknown: remove it from the podCertificate", name)}
		}
	}

	c := &api.RaftCluster{}
	if err := s.Live.Get(ctx, key, c); err != nil {
		return fmt.Errorf("waiting for RaftCluster %s: %w", key, err)
	}
	if c.HasOtherOperator(s.Namespace) {
		return errOtherOperator
	}

	granted := slices.ContainsFunc(c.AccessEntries(), func(e api.AccessEntry) bool {
		return e.Namespace == r.Namespace && e.ServiceAccount == r.Spec.ServiceAccountName
	})
	if !granted {
		return fmt.Errorf("RaftCluster %s grants no access to ServiceAccount %s of namespace %s: %w",
			key, r.Spec.ServiceAccountName, r.Namespace, errNoEntry)
	}

	account := pki.ServiceAccount{Namespace: r.Namespace, Name: r.Spec.ServiceAccountName}
	ca, leaf, err := secrets.PodIssuer(ctx, s.Live, s.Namespace, c, account)
	if err != nil {
		return fmt.Errorf("waiting for the client CA of RaftCluster %s: %w", key, err)
	}
	return sign(r, ca, leaf, authority.PodCertificateLifetime(c), time.Now())
}

// sign creates the certificate and stores it in the request's status. It uses only the public key from the PKCS #10
// request. The API server has already checked the key type, and that the kubelet holds the private key.
func sign(
	r *certificatesv1.PodCertificateRequest, ca *pki.CA, leaf pki.Leaf, lifetime time.Duration, now time.Time,
) error {
	stub, err := x509.ParseCertificateRequest(r.Spec.StubPKCS10Request)
	if err != nil {
		return fmt.Errorf("cannot read the key of the request; the kubelet must be of version 1.37 or later: %w", err)
	}
	if ca.Certificate.NotAfter.Sub(now) < time.Hour {
		return errors.New("the client CA expires within an hour, and Kubernetes does not accept certificates with a " +
			"shorter lifetime: raise spec.tls.caLifetime, or replace the CA")
	}

	// The API server always sets MaxExpirationSeconds.
	lifetime = min(lifetime, time.Duration(ptr.Deref(r.Spec.MaxExpirationSeconds, 0))*time.Second)
	// Subtract the backdating, because Kubernetes measures the lifetime from NotBefore.
	cert, err := ca.Sign(leaf, stub.PublicKey, now, lifetime-pki.Backdate)
	if err != nil {
		return err
	}

	r.Status = certificatesv1.PodCertificateRequestStatus{
		CertificateChain: string(pki.EncodeCertificates(cert)),
		NotBefore:        &metav1.Time{Time: cert.NotBefore},
		BeginRefreshAt:   &metav1.Time{Time: pki.RenewalTime(cert)},
		NotAfter:         &metav1.Time{Time: cert.NotAfter},
	}
	return nil
}
