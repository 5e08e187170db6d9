package resource

import (
	"cmp"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	api "raftsman.dev/api/v1beta1"
)

// PeerService returns the headless Service through which members find each other. It includes Pods that are not ready,
// because members must reach each other in order to become ready.
func PeerService(c *api.RaftCluster) *corev1.Service {
	return &corev1.Service{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Service"},
		ObjectMeta: meta(c, PeerServiceName(c)),
		Spec: corev1.ServiceSpec{
			ClusterIP:                corev1.ClusterIPNone,
			PublishNotReadyAddresses: true,
			IPFamilyPolicy:           ipFamilyPolicy(c),
			Selector:                 ClusterLabel(c),
			Ports: []corev1.ServicePort{
				port("client", ClientPort), port("peer", PeerPort), port("metrics", MetricsPort),
				port("admin", AdminPort),
			},
		},
	}
}

// ClientService returns the Service for clients. It routes only to ready members, which are voters that serve clients.
func ClientService(c *api.RaftCluster) *corev1.Service {
	spec := c.Spec.ServiceTemplate.Spec.DeepCopy()

	clientPort := port("client", ClientPort)
	if len(spec.Ports) > 0 { // the CRD allows only this port
		clientPort.NodePort = spec.Ports[0].NodePort
		clientPort.AppProtocol = spec.Ports[0].AppProtocol
	}

	spec.Type = cmp.Or(spec.Type, corev1.ServiceTypeClusterIP)
	spec.Selector = ClusterLabel(c)
	spec.Ports = []corev1.ServicePort{clientPort}
	spec.IPFamilyPolicy = ipFamilyPolicy(c)

	return &corev1.Service{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Service"},
		ObjectMeta: metaWith(c, c.Name, c.Spec.ServiceTemplate.Metadata),
		Spec:       *spec,
	}
}

// ipFamilyPolicy returns the IP family policy from the spec, or SingleStack by default. The field is always set,
// because Kubernetes keeps a Service dual-stack if the field is merely removed.
func ipFamilyPolicy(c *api.RaftCluster) *corev1.IPFamilyPolicy {
	return cmp.Or(c.Spec.ServiceTemplate.Spec.IPFamilyPolicy, new(corev1.IPFamilyPolicySingleStack))
}

func port(name string, number int32) corev1.ServicePort {
	return corev1.ServicePort{
		Name:       name,
		Port:       number,
		TargetPort: intstr.FromString(name),
		Protocol:   corev1.ProtocolTCP,
	}
}
