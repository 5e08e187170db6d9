package controllers

import (
	"context"
	"fmt"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/manager"

	api "raftsman.dev/api/v1beta1"
)

// checkTimeout limits each list request that checkAccess makes.
const checkTimeout = 30 * time.Second

// clusterObjects returns the cache settings for each kind of object that belongs to a RaftCluster.
func clusterObjects() map[client.Object]cache.ByObject {
	// Keep managedFields for the objects that the operator applies. Package ownership uses them to detect edits by
	// other clients.
	applied := cache.ByObject{Label: hasClusterLabel()}
	stripped := cache.ByObject{Label: hasClusterLabel(), Transform: cache.TransformStripManagedFields()}

	return map[client.Object]cache.ByObject{
		&appsv1.StatefulSet{}:           applied,
		&corev1.Service{}:               applied,
		&corev1.ServiceAccount{}:        applied,
		&policyv1.PodDisruptionBudget{}: applied,
		&networkingv1.NetworkPolicy{}:   {Transform: stripOtherPolicy},
		&corev1.Pod{}:                   stripped,
		&corev1.PersistentVolumeClaim{}: stripped,
		&corev1.Secret{}:                stripped,
	}
}

// stripOtherPolicy is a cache transform that saves memory. For a NetworkPolicy that the operator did not create, it
// drops the rules, because only the set of Pods that the policy isolates matters.
func stripOtherPolicy(object any) (any, error) {
	if p, ok := object.(*networkingv1.NetworkPolicy); ok && p.Labels[api.LabelCluster] == "" {
		p.Annotations, p.ManagedFields = nil, nil
		p.Spec.Ingress, p.Spec.Egress = nil, nil
	}
	return object, nil
}

func hasClusterLabel() labels.Selector {
	selector, _ := labels.Parse(api.LabelCluster) // a label name is always a valid selector
	return selector
}

// cacheOptions limits the manager's cache to the watched namespaces. Within them, it caches only Raftsman's custom
// resources, the objects that belong to them, and NetworkPolicies. This keeps the operator's memory use independent of
// other applications' Pods and Secrets.
func cacheOptions(o Options) cache.Options {
	options := cache.Options{ByObject: clusterObjects(), DefaultNamespaces: map[string]cache.Config{}}
	for _, namespace := range o.WatchNamespaces {
		options.DefaultNamespaces[namespace] = cache.Config{}
	}

	// noSigner is the reason why the operator does not sign Pod certificates. It is empty if the operator does.
	if o.noSigner == "" {
		options.ByObject[&certificatesv1.ClusterTrustBundle{}] = cache.ByObject{Label: hasClusterLabel()}
		options.ByObject[&certificatesv1.PodCertificateRequest{}] = cache.ByObject{
			Namespaces: map[string]cache.Config{}, // all namespaces, because clients may run anywhere
			Field:      fields.OneTermEqualSelector("spec.signerName", api.SignerName),
		}
	}
	return options
}

// checkAccess returns an error if a cached kind cannot be listed in a watched namespace. Without this check, the
// manager would wait two minutes for its cache to sync, and then report only a timeout.
func checkAccess(m manager.Manager, o Options) error {
	kinds := []client.Object{&api.RaftCluster{}, &api.RaftBackup{}, &api.RaftBackupSchedule{}}
	for kind := range clusterObjects() {
		kinds = append(kinds, kind)
	}
	if o.noSigner == "" {
		// Signer.Unavailable has already checked the access to PodCertificateRequests.
		kinds = append(kinds, &certificatesv1.ClusterTrustBundle{})
	}

	for _, namespace := range o.namespaces() {
		for _, kind := range kinds {
			if err := checkList(m, namespace, kind); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkList(m manager.Manager, namespace string, kind client.Object) error {
	ctx, cancel := context.WithTimeout(context.Background(), checkTimeout)
	defer cancel()

	gvk, err := m.GetClient().GroupVersionKindFor(kind)
	if err != nil {
		return err
	}
	list := &metav1.PartialObjectMetadataList{}
	list.SetGroupVersionKind(gvk)

	// Retry, because an installation creates the CRDs and starts the operator at the same time, and the API server
	// takes a moment to serve a new CRD.
	isMissing := func(err error) bool { return meta.IsNoMatchError(err) || apierrors.IsNotFound(err) }
	err = retry.OnError(wait.Backoff{Steps: 10, Duration: 500 * time.Millisecond}, isMissing, func() error {
		return m.GetAPIReader().List(ctx, list, client.InNamespace(namespace), client.Limit(1))
	})

	switch {
	case isMissing(err):
		return fmt.Errorf("the kind %s does not exist: install the CRDs of this version: %w", gvk.Kind, err)
	case apierrors.IsForbidden(err):
		return fmt.Errorf("%w: grant the operator its role there, or correct --watch-namespaces "+
			"(chart value watchNamespaces)", err)
	case err != nil:
		return fmt.Errorf("list the kind %s: %w", gvk.Kind, err)
	}
	return nil
}
