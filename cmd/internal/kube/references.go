package kube

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

// This file finds and copies the objects that the manifests of an export refer to. It recognizes references by the
// naming conventions of Kubernetes, so that it also covers Pod templates and the fields of later releases.

const (
	kindSecret    = "Secret"
	kindConfigMap = "ConfigMap"
)

// reference is the use of another object of the same namespace.
type reference struct {
	kind, name string
	optional   bool
}

// referencesIn returns the references in the value of the named field, and in everything below it.
func referencesIn(field string, value any) (found []reference) {
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			found = append(found, referencesIn(field, item)...)
		}
	case map[string]any:
		// The keys of metadata are arbitrary, and the operator writes the Secret of an access entry's certificate.
		if field == "metadata" || field == "certificate" {
			return nil
		}
		for _, key := range slices.Sorted(maps.Keys(value)) {
			name, _ := value[key].(string)
			if kind := referencedKind(field, key); kind != "" && name != "" {
				found = append(found, reference{kind: kind, name: name, optional: value["optional"] == true})
			}
			found = append(found, referencesIn(key, value[key])...)
		}
	}
	return found
}

// referencedKind returns the kind of object that the given key of a field names, or "".
func referencedKind(field, key string) string {
	field = strings.ToLower(field)
	switch {
	case key == "sharedCASecretName": // the operator writes it
		return ""
	case key == "secretName", strings.HasSuffix(key, "SecretName"), key == "name" && strings.Contains(field, "secret"):
		return kindSecret
	case key == "name" && strings.HasPrefix(field, "configmap"):
		return kindConfigMap
	case key == "claimName":
		return "PersistentVolumeClaim"
	case key == "serviceAccountName":
		return "ServiceAccount"
	}
	return ""
}

// addReferenced adds the Secrets and ConfigMaps that the manifests refer to. It reports all that cannot be read.
func (e *exporter) addReferenced(ctx context.Context, manifests []client.Object) error {
	var errs []error
	for _, manifest := range manifests {
		fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(manifest)
		if err != nil {
			return fmt.Errorf("encode %s: %w", manifest.GetName(), err)
		}

		for _, r := range referencesIn("spec", fields["spec"]) {
			if err := e.add(ctx, r); !r.optional || !apierrors.IsNotFound(err) {
				errs = append(errs, err)
			}
		}
	}
	return errors.Join(errs...)
}

// add adds the referenced object, unless the export already has it or the destination provides it.
func (e *exporter) add(ctx context.Context, r reference) error {
	isAdded := slices.ContainsFunc(e.dependencies, func(o client.Object) bool {
		_, isSecret := o.(*corev1.Secret)
		return o.GetName() == r.name && isSecret == (r.kind == kindSecret)
	})
	migration := e.to.Spec.Bootstrap.Migration

	switch {
	case r.kind != kindSecret && r.kind != kindConfigMap:
		e.note("%s %s is not included: provide it in namespace %s", r.kind, r.name, e.To.Namespace)
	case isAdded, r.name == "kube-root-ca.crt", migration != nil && migration.SecretName == api.ObjectName(r.name):
	case r.kind == kindSecret:
		return e.addUserSecret(ctx, r.name)
	default:
		m := &corev1.ConfigMap{}
		if err := e.read(ctx, r.kind, r.name, m); err != nil {
			return err
		}
		m.ObjectMeta = e.metadata(m, r.name)
		e.dependencies = append(e.dependencies, m)
	}
	return nil
}

// addUserSecret adds the named Secret, unless it is one of the operator's, which a sidecar may mount.
func (e *exporter) addUserSecret(ctx context.Context, name string) error {
	secret := &corev1.Secret{}
	if err := e.read(ctx, kindSecret, name, secret); err != nil {
		return err
	}

	if !metav1.IsControlledBy(secret, e.source) {
		e.addSecret(secret, name)
	} else if e.To.Name != e.source.Name {
		e.note("the manifest refers to the source's Secret %s: replace it with the new cluster's Secret", name)
	}
	return nil
}

// copySecret adds a copy of the source's Secret from, and returns the copy.
func (e *exporter) copySecret(ctx context.Context, from, to string) (*corev1.Secret, error) {
	secret := &corev1.Secret{}
	if err := e.read(ctx, kindSecret, from, secret); err != nil {
		return nil, err
	}
	e.addSecret(secret, to)
	return secret, nil
}

func (e *exporter) addSecret(secret *corev1.Secret, name string) {
	secret.ObjectMeta = e.metadata(secret, name)
	e.dependencies = append(e.dependencies, secret)
}

func (e *exporter) read(ctx context.Context, kind, name string, into client.Object) error {
	if err := e.source.client.Objects.Get(ctx, e.source.key(name), into); err != nil {
		return fmt.Errorf("an export needs %s %s: %w", kind, e.source.key(name), err)
	}
	return nil
}
