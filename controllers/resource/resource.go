// Package resource builds the Kubernetes objects for a RaftCluster, with one file per kind of object. All builders are
// pure functions of the RaftCluster and of the sizes that the operator's planner chooses. They use no client, logger or
// clock.
package resource

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"

	quantity "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

// Ports of a member.
const (
	ClientPort  = 2379
	PeerPort    = 2380
	MetricsPort = 2381
	AdminPort   = 2382
)

// FieldOwner is the field manager of everything that the operator applies.
const FieldOwner = "raftsman-operator"

// Sizes holds the values that the planner (package plan) chooses. They are never taken directly from the spec, so that
// the cluster is scaled only in safe steps.
type Sizes struct {
	// Replicas of the StatefulSet.
	Replicas int32
	// MinAvailable is the disruption budget's minAvailable.
	MinAvailable int32
	// Storage is the size of new volumes; zero means the size in the spec. It must not change for an existing
	// StatefulSet.
	Storage quantity.Quantity
}

// Defaults holds the operator-wide settings, including the defaults for fields that a RaftCluster leaves unset.
type Defaults struct {
	// Image of the members.
	Image string
	// PullSecrets are the names of the Secrets for pulling the image.
	PullSecrets []string
	// AssignedIDs is set if the platform assigns user and group IDs to Pods and rejects other IDs, as OpenShift does.
	AssignedIDs bool
	// NetworkPolicies enables the clusters' NetworkPolicies. They admit the operator's Pods in OperatorNamespace.
	NetworkPolicies   bool
	OperatorNamespace string
	// Isolated is set, per cluster, if another NetworkPolicy already restricts connections to the members. See
	// observe.WithIsolation.
	Isolated bool
	// RecursiveChown is set, per cluster, if the kubelet must keep changing the group of all files when a member
	// starts. See NeedsRecursiveChown.
	RecursiveChown bool
}

// All returns the RaftCluster's objects in the order in which they are applied. It returns an error if an object cannot
// be encoded.
func All(c *api.RaftCluster, d Defaults, s Sizes) ([]client.Object, error) {
	var objects []client.Object
	if c.Spec.ServiceAccountName == "" {
		objects = append(objects, ServiceAccount(c, d))
	}
	objects = append(objects,
		PeerService(c), ClientService(c), DisruptionBudget(c, s.MinAvailable), StatefulSet(c, d, s))
	if policy := NetworkPolicy(c, d); policy != nil {
		objects = append(objects, policy)
	}

	for _, o := range objects {
		if err := AddChecksum(o); err != nil {
			return nil, err
		}
	}

	return objects, nil
}

// PeerServiceName returns the name of the headless Service for the connections between members.
func PeerServiceName(c *api.RaftCluster) string { return c.Name + "-peer" }

// ClaimName returns the name of a Pod's volume claim.
func ClaimName(pod string) string { return volume + "-" + pod }

// volume is the name of the claim template and of the volume in the Pod.
const volume = "data"

// PeerAddress returns the address at which other members reach the member in the given Pod. It omits the Kubernetes
// cluster's DNS domain, which the resolver's search path adds.
func PeerAddress(c *api.RaftCluster, pod string) string {
	return fmt.Sprintf("%s.%s.%s.svc:%d", pod, PeerServiceName(c), c.Namespace, PeerPort)
}

// ClientURL returns the URL of one member for clients inside Kubernetes.
func ClientURL(c *api.RaftCluster, pod string) string {
	return fmt.Sprintf("http://%s.%s.%s.svc:%d", pod, PeerServiceName(c), c.Namespace, ClientPort)
}

// Endpoint returns the URL of the client Service, and the name of the Secret with the client certificate. The name is
// empty if the members accept only plain text.
func Endpoint(c *api.RaftCluster) (url, secret string) {
	address := fmt.Sprintf("%s.%s.svc:%d", c.Name, c.Namespace, ClientPort)
	if cmp.Or(c.Status.TLS.Clients, c.Spec.TLS.Clients) == api.TLSDisable {
		return "http://" + address, ""
	}
	return "https://" + address, ClientSecretName(c.Name)
}

// ClusterLabel returns the label that identifies all of a RaftCluster's objects. Services and the disruption budget
// select by this label alone, because users and tools overwrite other labels, such as app.kubernetes.io/instance.
func ClusterLabel(c *api.RaftCluster) map[string]string {
	return map[string]string{api.LabelCluster: c.Name}
}

// MemberLabels returns the labels by which the scheduling constraints in the Pod template select the members. They must
// never change, because that would replace all Pods. Volume claims do not have the instance label (see WithRetention).
func MemberLabels(c *api.RaftCluster) map[string]string {
	return map[string]string{api.LabelCluster: c.Name, api.LabelInstance: c.Name}
}

// labels merges spec.commonMetadata's labels, others and the operator's own labels, in increasing order of precedence.
func labels(c *api.RaftCluster, others map[string]string) map[string]string {
	all := merged(map[string]string{api.LabelPartOf: "raftsman"}, c.Spec.CommonMetadata.Labels, others)
	maps.Copy(all, map[string]string{
		api.LabelName:      "raftsman",
		api.LabelComponent: "member",
		api.LabelManagedBy: "raftsman-operator",
	})
	maps.Copy(all, MemberLabels(c))
	return all
}

// annotations merges spec.commonMetadata's annotations and others, which take precedence.
func annotations(c *api.RaftCluster, others map[string]string) map[string]string {
	return merged(c.Spec.CommonMetadata.Annotations, others)
}

// meta returns the metadata for an object that the RaftCluster controls.
func meta(c *api.RaftCluster, name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Name:            name,
		Namespace:       c.Namespace,
		Labels:          labels(c, nil),
		Annotations:     annotations(c, nil),
		OwnerReferences: []metav1.OwnerReference{*metav1.NewControllerRef(c, api.GroupVersion().WithKind(api.Kind))},
	}
}

// metaWith is like meta, but adds the labels and annotations from the object's template in the spec.
func metaWith(c *api.RaftCluster, name string, template api.Metadata) metav1.ObjectMeta {
	m := meta(c, name)
	m.Labels = labels(c, template.Labels)
	m.Annotations = annotations(c, template.Annotations)
	return m
}

// merged returns a new map with the entries of all the maps. Later maps take precedence.
func merged(all ...map[string]string) map[string]string {
	result := map[string]string{}
	for _, m := range all {
		maps.Copy(result, m)
	}
	return result
}

// BelongsTo reports whether the RaftCluster owns an object or may adopt it.
func BelongsTo(c *api.RaftCluster, o client.Object) bool {
	return metav1.IsControlledBy(o, c) || IsOrphan(o, c.Name)
}

// IsOrphan reports whether o was left behind by a deleted RaftCluster with the given name. Such an object has the
// operator's labels, but no controller.
func IsOrphan(o metav1.Object, cluster string) bool {
	return metav1.GetControllerOf(o) == nil && o.GetLabels()[api.LabelCluster] == cluster &&
		o.GetLabels()[api.LabelManagedBy] == FieldOwner
}

// AddChecksum stores a checksum of the object in an annotation. Comparing checksums detects every change to the desired
// object, including removed fields. It returns an error if the object cannot be encoded.
func AddChecksum(o client.Object) error {
	text, err := json.Marshal(o)
	if err != nil {
		return fmt.Errorf("encode %s %s: %w",
			o.GetObjectKind().GroupVersionKind().Kind, client.ObjectKeyFromObject(o), err)
	}
	sum := sha256.Sum256(text)
	notes := map[string]string{}
	maps.Copy(notes, o.GetAnnotations())
	notes[api.AnnotationChecksum] = hex.EncodeToString(sum[:8])
	o.SetAnnotations(notes)
	return nil
}

// Empty returns an empty object of the same type, into which the existing object can be read.
func Empty(o client.Object) client.Object {
	return reflect.New(reflect.TypeOf(o).Elem()).Interface().(client.Object)
}
