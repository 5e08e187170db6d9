package kube

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"
	"sigs.k8s.io/yaml"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/secrets"
	"raftsman.dev/controllers/resource"
)

// An export is a list of objects from which another site or namespace creates a cluster with the same data, the same
// settings and the same clients. Unlike a clone, the new cluster can take the place of its source.

// Purpose selects how the exported cluster gets its data.
type Purpose string

const (
	// ForStandby follows the source's archive.
	ForStandby Purpose = "standby"
	// ForRehearsal is a standby without backups of its own, which is meant to be detached and deleted.
	ForRehearsal Purpose = "rehearsal"
	// ForRestore restores the newest state from the source's backups.
	ForRestore Purpose = "restore"
	// ForMove migrates from the running source.
	ForMove Purpose = "move"
)

// ExportOptions describe the cluster that an export creates.
type ExportOptions struct {
	Purpose Purpose
	// To and OperatorNamespace default to the source's values.
	To                client.ObjectKey
	OperatorNamespace string
	// Endpoints are the source's client URLs for a move. They default to the members' DNS names.
	Endpoints []string
	// SecretsOnly omits the RaftCluster and its schedules. Purpose is then ignored.
	SecretsOnly bool
}

// Export is the result of Cluster.Export.
type Export struct {
	// YAML has the objects in the order in which they must be applied.
	YAML []byte
	// Notes list what the user must provide or check at the destination.
	Notes []string
}

// createOnly is the metadata.uid of an exported RaftCluster. The API server ignores it when it creates the object, and
// quotes it when it rejects an update. Without it, an export that is applied in the wrong context, or again after a
// promotion, would turn a serving cluster into a standby.
const createOnly = "an export never changes an existing RaftCluster: refresh with --secrets-only"

// exporter builds one Export.
type exporter struct {
	ExportOptions
	source Cluster
	// to is the new cluster.
	to *api.RaftCluster
	// dependencies are the Secrets and ConfigMaps.
	dependencies []client.Object
	notes        []string
}

// Export returns everything that is needed to create the cluster elsewhere. The result contains private keys. Export
// returns an error instead of an incomplete result.
func (c Cluster) Export(ctx context.Context, o ExportOptions) (Export, error) {
	if err := c.checkExportable(); err != nil {
		return Export{}, err
	}

	e := c.newExporter(o)
	if err := errors.Join(e.addCAs(ctx), e.addSigningKey(ctx)); err != nil {
		return Export{}, err
	}
	if !o.SecretsOnly {
		if err := e.setBootstrap(ctx); err != nil {
			return Export{}, err
		}
	}

	manifests, err := e.manifests(ctx)
	if err != nil {
		return Export{}, err
	}
	if err := e.addReferenced(ctx, manifests); err != nil {
		return Export{}, err
	}
	if o.SecretsOnly {
		manifests = nil
	}

	text, err := encodeAll(c.client.Objects.Scheme(), slices.Concat(e.dependencies, manifests))
	return Export{YAML: text, Notes: e.notes}, err
}

// checkExportable returns an error unless the cluster's CAs, revocations and spec are the ones that clients depend on.
func (c Cluster) checkExportable() error {
	switch {
	case c.IsStandby() || c.Migrates():
		return fmt.Errorf("%s follows another cluster: export the cluster that serves the clients", c.Name)
	case c.Status.OperatorNamespace == "" || c.Status.ObservedGeneration != c.Generation:
		return fmt.Errorf("the operator has not processed the latest spec of %s, so revocations may be missing: "+
			"check that the operator runs, and try again", c.Name)
	}
	return cmp.Or(c.Spec.CheckMemberTemplates(), c.Spec.CheckJobTemplates())
}

func (c Cluster) newExporter(o ExportOptions) *exporter {
	e := &exporter{ExportOptions: o, source: c}
	e.To = client.ObjectKey{Namespace: cmp.Or(o.To.Namespace, c.Namespace), Name: cmp.Or(o.To.Name, c.Name)}
	e.OperatorNamespace = cmp.Or(o.OperatorNamespace, c.Status.OperatorNamespace)

	e.to = c.copyAs(e.To)
	e.to.UID = createOnly
	if e.to.Annotations[api.AnnotationOperatorNamespace] != "" {
		e.to.Annotations[api.AnnotationOperatorNamespace] = e.OperatorNamespace
	}
	if c.DesiredReplicas() == 0 {
		e.to.Spec.Replicas = nil
		e.note("%s hibernates, so the new cluster has the default number of replicas", c.Name)
	}

	if e.isRelocated() {
		e.relocate()
	}
	return e
}

func (e *exporter) note(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(e.notes, text) {
		e.notes = append(e.notes, text)
	}
}

// isRelocated reports whether the new cluster has another namespace or name than its source.
func (e *exporter) isRelocated() bool { return e.To != client.ObjectKeyFromObject(e.source) }

// relocate adapts the settings that depend on the source's namespace and name, or that two clusters cannot share.
func (e *exporter) relocate() {
	spec := &e.to.Spec
	if spec.TLS.MemberSecretName != "" {
		spec.TLS.MemberSecretName = ""
		e.note("spec.tls.memberSecretName is omitted, because its certificate identifies the source")
	}
	if t := spec.ServiceTemplate; t.Spec.Type != "" || t.Spec.ClusterIP != "" || len(t.Metadata.Annotations) > 0 {
		spec.ServiceTemplate = api.ServiceTemplate{}
		e.note("spec.serviceTemplate is omitted, because it may claim the source's address or DNS name")
	}

	e.spreadOwnMembers()
	if e.To.Namespace != e.source.Namespace {
		e.keepClientsOfOldNamespace()
	}
	if name := spec.TLS.SharedCASecretName; name != "" {
		spec.TLS.SharedCASecretName = api.ObjectName(e.unusedName(string(name)))
	}
	for _, entry := range spec.Access {
		if c := entry.Certificate; c != nil {
			c.SecretName = api.ObjectName(e.unusedName(string(c.SecretName)))
		}
	}
}

// spreadOwnMembers makes the rules that keep the source's members apart select the new cluster's members instead.
func (e *exporter) spreadOwnMembers() {
	rename := func(s *metav1.LabelSelector) {
		if s != nil && s.MatchLabels[api.LabelCluster] == e.source.Name {
			s.MatchLabels[api.LabelCluster] = e.To.Name
		}
	}

	pod := &e.to.Spec.PodTemplate.Spec
	for _, constraint := range pod.TopologySpreadConstraints {
		rename(constraint.LabelSelector)
	}
	if pod.Affinity == nil || pod.Affinity.PodAntiAffinity == nil {
		return
	}
	for _, term := range pod.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution {
		rename(term.LabelSelector)
	}
	for _, term := range pod.Affinity.PodAntiAffinity.PreferredDuringSchedulingIgnoredDuringExecution {
		rename(term.PodAffinityTerm.LabelSelector)
	}
}

// keepClientsOfOldNamespace names the source's namespace wherever the spec only implies it.
func (e *exporter) keepClientsOfOldNamespace() {
	spec, old := &e.to.Spec, e.source.Namespace
	for i, entry := range e.source.AccessEntries() {
		spec.Access[i].Namespace = entry.Namespace
	}

	for _, peer := range e.source.Spec.NetworkPolicy.Clients {
		if peer.PodSelector != nil && peer.NamespaceSelector == nil {
			spec.NetworkPolicy.Clients = append(spec.NetworkPolicy.Clients, networkingv1.NetworkPolicyPeer{
				PodSelector:       peer.PodSelector,
				NamespaceSelector: &metav1.LabelSelector{MatchLabels: map[string]string{corev1.LabelMetadataName: old}},
			})
		}
	}
}

// unusedName returns the name for the new cluster's counterpart of an object that belongs to the source.
func (e *exporter) unusedName(name string) string {
	if e.To.Namespace != e.source.Namespace || !e.isRelocated() {
		return name
	}
	return e.To.Name + "-" + strings.TrimPrefix(name, e.source.Name+"-")
}

// setBootstrap specifies where the new cluster gets its data. In no case can it start empty.
func (e *exporter) setBootstrap(ctx context.Context) error {
	if e.Purpose == ForMove {
		return e.setMigration(ctx)
	}

	c := e.source
	isStandby := e.Purpose != ForRestore
	switch {
	case c.Spec.Backup == nil:
		return fmt.Errorf("%s has no spec.backup: configure it, or export the cluster for a move", c.Name)
	case isStandby && !c.Archives():
		return fmt.Errorf("%s has no archive that a standby could follow: set spec.backup.archive.enabled", c.Name)
	}

	restore, err := c.Source(ctx, api.RestoreOptions{})
	if err != nil {
		return err
	}

	if e.Purpose == ForRehearsal {
		e.to.Spec.Backup = nil
		e.to.Spec.ServiceTemplate = api.ServiceTemplate{}
		e.to.Spec.Storage.Retention.WhenDeleted = api.Delete
	} else if !e.isRelocated() {
		restore.From = nil // only then does a restore wait until the source has stopped using the directory
	}
	if e.Purpose == ForRestore && e.isRelocated() {
		e.note("with another namespace or name, the new cluster serves clients even if %s still runs", c.Name)
	}

	e.to.Spec.Standby = isStandby
	e.to.Spec.Bootstrap.Restore = &api.RestoreSpec{RestoreOptions: *restore}
	return nil
}

// setMigration makes the new cluster copy the running source.
func (e *exporter) setMigration(ctx context.Context) error {
	c := e.source
	m := &api.MigrationSpec{Endpoints: e.Endpoints}
	e.to.Spec.Bootstrap.Migration = m

	service, certificate := resource.Endpoint(c.RaftCluster)
	switch {
	case c.DesiredReplicas() == 0:
		return fmt.Errorf("%s hibernates, and a move copies a running cluster: scale it up first", c.Name)
	case len(m.Endpoints) == 0 && !e.isRelocated():
		return errors.New("a move needs a destination: set --to, or --endpoints for another Kubernetes cluster")
	case len(m.Endpoints) == 0:
		scheme, _, _ := strings.Cut(service, "://")
		for n := range c.DesiredReplicas() {
			url := resource.ClientURL(c.RaftCluster, fmt.Sprint(c.Name, "-", n))
			m.Endpoints = append(m.Endpoints, scheme+strings.TrimPrefix(url, "http"))
		}
	}

	// The new cluster begins a history of its own. Its usual directory may hold another one, for example from an
	// earlier attempt, and a restore would then have to ask which of them is meant.
	if b := e.to.Spec.Backup; b != nil {
		b.Target = *b.Target.DirectoryOf("move-"+time.Now().UTC().Format("20060102-150405"), "")
	}

	if certificate != "" { // the clusters share their CA, so the source accepts the new cluster's own certificate
		m.SecretName = api.ObjectName(resource.ClientSecretName(e.To.Name))
		return nil
	}

	root, hasPassword := c.Passwords()[api.RootUser]
	if !hasPassword {
		return nil
	}
	login, err := e.copySecret(ctx, string(root.SecretName), e.To.Name+"-source")
	if err != nil {
		return err
	}
	login.Type = corev1.SecretTypeOpaque
	login.Data = map[string][]byte{"username": []byte(api.RootUser), "password": login.Data[string(root.Key)]}
	m.SecretName = api.ObjectName(login.Name)
	return nil
}

// addCAs adds the client CAs and the revocations.
func (e *exporter) addCAs(ctx context.Context) error {
	cas, err := secrets.Export(ctx, e.source.client.Objects, e.source.RaftCluster, e.to, e.OperatorNamespace)
	if err != nil {
		return fmt.Errorf("an export needs the cluster's CAs from the operator's namespace: %w", err)
	}
	for _, secret := range cas {
		e.dependencies = append(e.dependencies, secret)
	}
	return nil
}

// addSigningKey adds the key that the operator has generated, so that the same public key verifies the backups of both
// clusters. The user's own key is one of the Secrets that the spec refers to.
func (e *exporter) addSigningKey(ctx context.Context) error {
	if resource.HasOwnSigningKey(e.source.RaftCluster) || e.Purpose == ForRehearsal {
		return nil
	}

	key, err := e.copySecret(ctx, resource.SigningSecretName(e.source.RaftCluster), resource.SigningSecretName(e.to))
	if err == nil {
		key.Labels = e.to.Labels
	}
	return err
}

// manifests returns the new cluster and its backup schedules.
func (e *exporter) manifests(ctx context.Context) ([]client.Object, error) {
	all := []client.Object{e.to}
	if e.Purpose == ForRehearsal {
		return all, nil
	}

	schedules, err := e.source.schedules(ctx)
	if err != nil {
		return nil, fmt.Errorf("list RaftBackupSchedules: %w", err)
	}
	for _, s := range schedules {
		s.Spec.Backup.ClusterName = e.To.Name
		all = append(all, &api.RaftBackupSchedule{ObjectMeta: e.metadata(&s, e.unusedName(s.Name)), Spec: s.Spec})
	}
	return all, nil
}

// metadata returns the metadata for a copy of o. Annotations are omitted, because they refer to the tools that manage
// the original.
func (e *exporter) metadata(o client.Object, name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: e.To.Namespace, Name: name, Labels: withoutTrackingKeys(o.GetLabels())}
}

// encodeAll returns the objects as YAML documents, without their status.
func encodeAll(scheme *runtime.Scheme, objects []client.Object) ([]byte, error) {
	var documents [][]byte
	for _, o := range objects {
		kind, err := apiutil.GVKForObject(o, scheme)
		if err != nil {
			return nil, err
		}
		o.GetObjectKind().SetGroupVersionKind(kind)

		fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(o)
		if err != nil {
			return nil, fmt.Errorf("encode %s %s: %w", kind.Kind, o.GetName(), err)
		}
		delete(fields, "status")

		text, err := yaml.Marshal(fields)
		if err != nil {
			return nil, fmt.Errorf("encode %s %s: %w", kind.Kind, o.GetName(), err)
		}
		documents = append(documents, text)
	}
	return bytes.Join(documents, []byte("---\n")), nil
}
