package v1beta1

import corev1 "k8s.io/api/core/v1"

// The names of the containers that the operator fills in. Pod templates use these names to customize them.
const (
	MemberContainer = "member"
	JobContainer    = "raftsman"
)

// Metadata is added to an object that the operator creates.
type Metadata struct {
	// Labels are the labels to add to the object.
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	// +kubebuilder:validation:XValidation:rule="self.all(key, !key.startsWith('raftsman.dev/')) && ['name', 'instance', 'component', 'managed-by', 'version'].all(name, !('app.kubernetes.io/' + name in self))",message="remove the labels raftsman.dev/* and app.kubernetes.io/name, instance, component, managed-by and version: the operator finds its objects by them"
	Labels map[string]string `json:"labels,omitempty"`
	// Annotations are the annotations to add to the object.
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	// +kubebuilder:validation:XValidation:rule="self.all(key, !key.startsWith('raftsman.dev/'))",message="remove the annotations raftsman.dev/*: the operator keeps its state in them"
	Annotations map[string]string `json:"annotations,omitempty"`
}

// MetadataTemplate is the template of an object of which only labels and annotations can be set.
type MetadataTemplate struct {
	// Metadata contains additional labels and annotations.
	// +optional
	Metadata Metadata `json:"metadata,omitzero"`
}

// PodTemplate is the template of Pods that the operator completes.
type PodTemplate struct {
	// Metadata contains additional labels and annotations.
	// +optional
	Metadata Metadata `json:"metadata,omitzero"`
	// Spec is a Pod spec; see kubectl explain pod.spec. Fields that the operator must control are rejected.
	// +optional
	// +kubebuilder:validation:XValidation:rule="!has(self.serviceAccountName) && !has(self.serviceAccount)",message="members and Jobs share one ServiceAccount: specify it in spec.serviceAccountName of the RaftCluster instead"
	// +kubebuilder:validation:XValidation:rule="!has(self.hostname) && !has(self.hostnameOverride) && !has(self.subdomain) && !(has(self.hostNetwork) && self.hostNetwork)",message="remove hostname, hostnameOverride, subdomain and hostNetwork: members find each other by the DNS names and ports of their Pods"
	// +kubebuilder:validation:XValidation:rule="!has(self.restartPolicy) && !has(self.activeDeadlineSeconds) && !has(self.ephemeralContainers)",message="remove restartPolicy, activeDeadlineSeconds and ephemeralContainers: the operator decides when its Pods run"
	// +kubebuilder:validation:XValidation:rule="!has(self.terminationGracePeriodSeconds) || (self.terminationGracePeriodSeconds >= 5 && self.terminationGracePeriodSeconds <= 600)",message="terminationGracePeriodSeconds must be between 5 and 600: a leader needs the time to transfer its leadership"
	// +kubebuilder:validation:XValidation:rule="!has(self.volumes) || self.volumes.all(v, v.name != 'data' && !v.name.startsWith('raftsman-'))",message="the volumes data and raftsman-* belong to the operator: choose another name"
	// +kubebuilder:validation:XValidation:rule="!has(self.containers) || self.containers.all(c, !(c.name in ['member', 'raftsman']) || !(has(c.image) || has(c.command) || has(c.args)))",message="remove image, command and args of the member or raftsman container: the operator derives the flags from the spec; for another image, set spec.image instead"
	// +kubebuilder:validation:XValidation:rule="!has(self.containers) || self.containers.all(c, !(c.name in ['member', 'raftsman']) || !(has(c.ports) || has(c.startupProbe) || has(c.livenessProbe) || has(c.readinessProbe)))",message="remove ports and probes of the member or raftsman container: Services and rolling updates depend on the operator's ports and probes"
	// +kubebuilder:validation:XValidation:rule="!has(self.containers) || self.containers.all(c, !(c.name in ['member', 'raftsman']) || !has(c.env) || c.env.all(e, !(e.name in ['POD_NAME', 'POD_NAMESPACE', 'TMPDIR'])))",message="remove the variables POD_NAME, POD_NAMESPACE and TMPDIR of the member or raftsman container: the operator sets them"
	// +kubebuilder:validation:XValidation:rule="!has(self.containers) || self.containers.all(c, !(c.name in ['member', 'raftsman']) || !has(c.volumeMounts) || c.volumeMounts.all(m, !m.mountPath.startsWith('/var/lib/raftsman') && !m.mountPath.startsWith('/etc/raftsman') && !m.mountPath.startsWith('/run/raftsman')))",message="the operator mounts its volumes below /var/lib/raftsman, /etc/raftsman and /run/raftsman: choose another mountPath"
	// +kubebuilder:validation:XValidation:rule="!has(self.containers) || self.containers.all(c, !(c.name in ['member', 'raftsman']) || !has(c.volumeMounts) || c.volumeMounts.all(m, !m.mountPath.matches('^[^/]|/[.]{0,2}/')))",message="mounts of the member or raftsman container need an absolute path without //, /./ and /../: choose another mountPath"
	Spec corev1.PodSpec `json:"spec,omitzero"`

	// Problem explains why the stored template cannot be decoded, in which case the other fields are empty.
	Problem string `json:"-"`
}

// ServiceTemplate is the template of the Service for clients, which has the name of the RaftCluster.
type ServiceTemplate struct {
	// Metadata contains additional labels and annotations, for instance those that configure a cloud's load balancer.
	// +optional
	Metadata Metadata `json:"metadata,omitzero"`
	// Spec is a Service spec; see kubectl explain service.spec. The types NodePort and LoadBalancer make the cluster
	// reachable from outside Kubernetes, so add the external host names to tls.extraHosts. ipFamilyPolicy also applies
	// to the headless Service of the members.
	// +optional
	// +kubebuilder:validation:XValidation:rule="!has(self.selector) && !(has(self.publishNotReadyAddresses) && self.publishNotReadyAddresses)",message="remove selector and publishNotReadyAddresses: the Service must route to the members that serve clients"
	// +kubebuilder:validation:XValidation:rule="!has(self.ports) || self.ports.all(p, p.port == 2379 && p.protocol == 'TCP' && !has(p.targetPort) && (!has(p.name) || p.name == 'client'))",message="ports can only add nodePort and appProtocol to port 2379: for other ports, create a Service of your own that selects the label raftsman.dev/cluster"
	// +kubebuilder:validation:XValidation:rule="!has(self.ports) || self.ports.all(p, !has(p.nodePort)) || (has(self.type) && self.type != 'ClusterIP')",message="nodePort applies only to external traffic: set type to NodePort or LoadBalancer, or remove nodePort"
	// +kubebuilder:validation:XValidation:rule="!has(self.externalName) && (!has(self.type) || self.type in ['ClusterIP', 'NodePort', 'LoadBalancer'])",message="the Service must route to the members: set type to ClusterIP, NodePort or LoadBalancer, and remove externalName"
	// +kubebuilder:validation:XValidation:rule="!has(self.loadBalancerSourceRanges) || self.loadBalancerSourceRanges.size() == 0 || (has(self.type) && self.type == 'LoadBalancer')",message="loadBalancerSourceRanges applies to a load balancer only: set type to LoadBalancer, or remove the ranges"
	// +kubebuilder:validation:XValidation:rule="!has(self.externalIPs)",message="remove externalIPs, with which a Service can take over any address (CVE-2020-8554): set type to NodePort or LoadBalancer instead"
	// +kubebuilder:validation:XValidation:rule="!has(self.externalTrafficPolicy) || (has(self.type) && self.type != 'ClusterIP')",message="externalTrafficPolicy applies only to external traffic: set type to NodePort or LoadBalancer, or remove the policy"
	Spec corev1.ServiceSpec `json:"spec,omitzero"`

	// Problem explains why the stored template cannot be decoded, in which case the other fields are empty.
	Problem string `json:"-"`
}
