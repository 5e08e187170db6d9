package kubeobjects

import (
	"fmt"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Leases returns the Lease objects of nodes, of about 500 bytes.
func Leases() *Kind {
	b := newBuilder(0)
	node := b.own("pool-%%%%%%%%-") + b.suffix()
	renewed := b.time(changedPattern)

	lease := &coordinationv1.Lease{
		TypeMeta: metav1.TypeMeta{APIVersion: "coordination.k8s.io/v1", Kind: "Lease"},
		ObjectMeta: metav1.ObjectMeta{
			Name:              node,
			Namespace:         corev1.NamespaceNodeLease,
			UID:               types.UID(b.own(uidPattern)),
			CreationTimestamp: b.time(createdPattern),
			OwnerReferences: []metav1.OwnerReference{
				{APIVersion: "v1", Kind: "Node", Name: node, UID: types.UID(b.own(uidPattern))},
			},
		},
		Spec: coordinationv1.LeaseSpec{
			HolderIdentity:       &node,
			LeaseDurationSeconds: new(int32(40)),
			RenewTime:            &metav1.MicroTime{Time: renewed.Time},
		},
	}
	lease.ManagedFields = append(lease.ManagedFields, managedFields("kubelet", renewed, map[string]any{
		"metadata": map[string]any{"ownerReferences": lease.OwnerReferences},
		"spec":     lease.Spec,
	}))

	k := &Kind{Prefix: "/registry/leases/"}
	k.templates = append(k.templates, b.finish(k.Prefix+lease.Namespace+"/"+node, lease))
	return k
}

// Events returns Events about Pods, of about 700 bytes.
func Events() *Kind {
	k := &Kind{Prefix: "/registry/events/"}
	for seed := range deployments {
		b := newBuilder(seed)
		event := b.event()
		k.templates = append(k.templates, b.finish(k.Prefix+event.Namespace+"/"+event.Name, event))
	}
	return k
}

func (b *builder) event() *corev1.Event {
	pod := b.words(2, "-") + b.shared("-**********-") + b.suffix()
	namespace := b.words(1, "")
	when := b.time(createdPattern)

	event := &corev1.Event{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Event"},
		ObjectMeta: metav1.ObjectMeta{
			Name:              pod + b.own(".18%%%%%%%%%%%%%%"),
			Namespace:         namespace,
			UID:               types.UID(b.own(uidPattern)),
			CreationTimestamp: when,
		},
		InvolvedObject: corev1.ObjectReference{
			APIVersion: "v1",
			Kind:       "Pod",
			Namespace:  namespace,
			Name:       pod,
			UID:        types.UID(b.own(uidPattern)),
		},
		Reason: "Pulled",
		Message: fmt.Sprintf("Successfully pulled image \"registry.example.com/%s\" in %s",
			b.words(2, "/"), b.own("#.###s. Image size: 1######## bytes.")),
		Source:         corev1.EventSource{Component: "kubelet", Host: b.nodeName()},
		FirstTimestamp: when,
		LastTimestamp:  when,
		Count:          1,
		Type:           corev1.EventTypeNormal,
	}

	owned := map[string]any{"source": event.Source}
	for _, name := range []string{
		"count", "firstTimestamp", "involvedObject", "lastTimestamp", "message", "reason", "type",
	} {
		owned[name] = nil
	}
	event.ManagedFields = append(event.ManagedFields, managedFields("kubelet", when, owned))
	return event
}
