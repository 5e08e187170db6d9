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

// checkTimeout bounds one request of checkAccess.
const checkTimeout = 30 * time.Second

// clusterObjects returns the kinds of a RaftCluster's objects, each with what the cache holds of it.
func clusterObjects() map[client.Object]cache.ByObject {
	// Package ownership needs the managedFields of the objects that the operator applies, to find edits by others.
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

// stripOtherPolicy keeps of a NetworkPolicy that is not the operator's only which Pods it isolates.
func stripOtherPolicy(object any) (any, error) {
	if p, ok := object.(*networkingv1.NetworkPolicy); ok && p.Labels[api.LabelCluster] == "" {
		p.Annotations, p.ManagedFields = nil, nil
		p.Spec.Ingress, p.Spec.Egress = nil, nil
	}
	return object, nil
}

func hasClusterLabel() labels.Selector {
	selector, _ := labels.Parse(api.LabelCluster) // the name of a label is a valid selector
	return selector
}

// cacheOptions limits the manager's cache to the watched namespaces, and there to the custom resources, their objects
// and the NetworkPolicies. So the operator's memory does not grow with the Pods and Secrets of other applications.
func cacheOptions(o Options) cache.Options {
	options := cache.Options{ByObject: clusterObjects(), DefaultNamespaces: map[string]cache.Config{}}
	for _, namespace := range o.WatchNamespaces {
		options.DefaultNamespaces[namespace] = cache.Config{}
	}

	if o.noSigner == "" {
		options.ByObject[&certificatesv1.ClusterTrustBundle{}] = cache.ByObject{Label: hasClusterLabel()}
		options.ByObject[&certificatesv1.PodCertificateRequest{}] = cache.ByObject{
			Namespaces: map[string]cache.Config{}, // all: clients may run outside the watched namespaces
			Field:      fields.OneTermEqualSelector("spec.signerName", api.SignerName),
		}
	}
	return options
}

// checkAccess returns an error if a cached kind cannot be listed in a watched namespace. The manager would wait for
// its cache for two minutes, and then report only a timeout.
func checkAccess(m manager.Manager, o Options) error {
	kinds := []client.Object{&api.RaftCluster{}, &api.RaftBackup{}, &api.RaftBackupSchedule{}}
	for kind := range clusterObjects() {
		kinds = append(kinds, kind)
	}
	if o.noSigner == "" {
		kinds = append(kinds, &certificatesv1.ClusterTrustBundle{}) // signer.Unavailable has listed the requests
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

	// The API server serves a new CRD only after a moment, and an installation starts the operator at the same time.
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
