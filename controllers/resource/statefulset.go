package resource

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"

	api "raftsman.dev/api/v1beta1"
)

// DataDir is the mount path of a member's volume.
const DataDir = "/var/lib/raftsman"

// StatefulSet returns the StatefulSet that runs the members. It starts all Pods in parallel, because the cluster is
// bootstrapped only once all members respond. It uses the OnDelete update strategy, so that the operator, which knows
// the leader, decides when to replace each Pod. It never deletes a volume claim (see WithRetention).
func StatefulSet(c *api.RaftCluster, d Defaults, s Sizes) *appsv1.StatefulSet {
	spec := memberPod(c, d)
	addTLS(c, &spec)
	if c.Archives() {
		addArchive(&spec, c)
	}
	if ArchiveClaim(c) != "" && !d.RecursiveChown {
		skipRecursiveChown(&spec)
	}
	if ids := c.Status.AbandonedClusterIDs; len(ids) > 0 {
		addArgs(&spec, abandonedFlag+strings.Join(ids, ","))
	}

	template := corev1.PodTemplateSpec{ObjectMeta: podMeta(c, d), Spec: spec}
	// Earlier releases do not know the flags of a standby. The planner refuses spec.standby for them, and that must not
	// make the members crash.
	if c.IsStandby() && !api.PredatesStandbys(c.Status.ClusterVersion) {
		addFollow(&template, c)
	}

	return &appsv1.StatefulSet{
		TypeMeta:   metav1.TypeMeta{APIVersion: "apps/v1", Kind: "StatefulSet"},
		ObjectMeta: meta(c, c.Name),
		Spec: appsv1.StatefulSetSpec{
			Replicas:            &s.Replicas,
			ServiceName:         PeerServiceName(c),
			PodManagementPolicy: appsv1.ParallelPodManagement,
			UpdateStrategy:      appsv1.StatefulSetUpdateStrategy{Type: appsv1.OnDeleteStatefulSetStrategyType},
			PersistentVolumeClaimRetentionPolicy: &appsv1.StatefulSetPersistentVolumeClaimRetentionPolicy{
				WhenDeleted: appsv1.RetainPersistentVolumeClaimRetentionPolicyType,
				WhenScaled:  appsv1.RetainPersistentVolumeClaimRetentionPolicyType,
			},
			// Also copied to new claims as labels.
			Selector:             &metav1.LabelSelector{MatchLabels: ClusterLabel(c)},
			VolumeClaimTemplates: []corev1.PersistentVolumeClaim{claim(c, s.Storage)},
			Template:             template,
		},
	}
}

// KeepImmutable copies the immutable fields from the live StatefulSet to set. They can differ if an admission webhook
// changed them at creation.
func KeepImmutable(set, live *appsv1.StatefulSet) {
	set.Spec.Selector, set.Spec.VolumeClaimTemplates = live.Spec.Selector, live.Spec.VolumeClaimTemplates
	set.Spec.ServiceName, set.Spec.PodManagementPolicy = live.Spec.ServiceName, live.Spec.PodManagementPolicy
}

// Pod returns the named Pod as Kubernetes would create it for the StatefulSet. It is used only for checks and dry runs.
func Pod(set *appsv1.StatefulSet, name string) *corev1.Pod {
	template := set.Spec.Template.DeepCopy()
	pod := &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
	pod.Namespace, pod.Name = set.Namespace, name
	pod.Spec.Hostname, pod.Spec.Subdomain = name, set.Spec.ServiceName
	pod.Labels = merged(pod.Labels, map[string]string{
		appsv1.StatefulSetPodNameLabel:        name,
		appsv1.PodIndexLabel:                  strings.TrimPrefix(name, set.Name+"-"),
		appsv1.ControllerRevisionHashLabelKey: set.Status.UpdateRevision,
	})

	if set.UID != "" { // policies often reject Pods without a controller
		owner := Controller(set, "StatefulSet")
		owner.APIVersion = appsv1.SchemeGroupVersion.String()
		pod.OwnerReferences = []metav1.OwnerReference{owner}
	}

	for _, claim := range set.Spec.VolumeClaimTemplates {
		source := &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim.Name + "-" + name}
		pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{
			Name:         claim.Name,
			VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: source},
		})
	}
	return pod
}

// claim returns the StatefulSet's claim template. If size is zero, the size in the spec is used.
func claim(c *api.RaftCluster, size quantity.Quantity) corev1.PersistentVolumeClaim {
	if size.IsZero() {
		size = c.Spec.Storage.Size
	}

	m := metav1.ObjectMeta{Name: volume, Labels: labels(c, nil)}
	delete(m.Labels, api.LabelInstance) // see WithRetention
	SetMetadata(&m, ClaimMetadata(c))
	if class := c.Spec.Storage.StorageClassName; class != nil {
		m.Annotations[api.AnnotationRequestedClass] = *class
	}

	var attributesClass *string
	if name := string(c.Spec.Storage.VolumeAttributesClassName); name != "" {
		attributesClass = &name
		m.Annotations[api.AnnotationRequestedAttributesClass] = name
	}

	return corev1.PersistentVolumeClaim{
		ObjectMeta: m,
		Spec: corev1.PersistentVolumeClaimSpec{
			AccessModes: []corev1.PersistentVolumeAccessMode{
				cmp.Or(c.Spec.Storage.AccessMode, corev1.ReadWriteOnce),
			},
			StorageClassName:          c.Spec.Storage.StorageClassName,
			VolumeAttributesClassName: attributesClass,
			Resources: corev1.VolumeResourceRequirements{
				Requests: corev1.ResourceList{corev1.ResourceStorage: size},
			},
		},
	}
}

// memberPod returns the spec of a member's Pod, without the volumes for certificates and the archive.
func memberPod(c *api.RaftCluster, d Defaults) corev1.PodSpec {
	spec := pod(c, d, &c.Spec.PodTemplate.Spec, api.MemberContainer)
	spec.Affinity = affinity(c)
	spec.TopologySpreadConstraints = spread(c)

	member := &spec.Containers[0]
	member.Args = args(c)
	member.Resources = resources(c)
	member.ResizePolicy = withRestartForMemory(member.ResizePolicy)
	member.VolumeMounts = append(member.VolumeMounts, corev1.VolumeMount{Name: volume, MountPath: DataDir})
	member.Env = slices.Insert(member.Env, 0, // first, so that the template's variables can refer to them
		downward("POD_NAME", "metadata.name"),
		downward("POD_NAMESPACE", "metadata.namespace"),
	)
	member.Ports = []corev1.ContainerPort{
		{Name: "client", ContainerPort: ClientPort, Protocol: corev1.ProtocolTCP},
		{Name: "peer", ContainerPort: PeerPort, Protocol: corev1.ProtocolTCP},
		{Name: "metrics", ContainerPort: MetricsPort, Protocol: corev1.ProtocolTCP},
		{Name: "admin", ContainerPort: AdminPort, Protocol: corev1.ProtocolTCP},
	}

	// Allow ten minutes for startup, because replaying a long log may take minutes. After that, a member that makes no
	// progress is restarted.
	member.StartupProbe = probe("/livez", 1, 600)
	member.LivenessProbe = probe("/livez", 10, 3)
	// An unhealthy member closes its client connections 4 s after it becomes unready. The Service must have removed the
	// Pod by then, or the clients would reconnect to it.
	member.ReadinessProbe = probe("/readyz", 1, 2)
	return spec
}

// withRestartForMemory adds a policy that restarts the container when its memory is resized, unless the template has
// its own policy for memory. A member sizes its caches and queues from the limit at startup, and would be OOM-killed
// under a lower limit.
func withRestartForMemory(own []corev1.ContainerResizePolicy) []corev1.ContainerResizePolicy {
	isForMemory := func(p corev1.ContainerResizePolicy) bool { return p.ResourceName == corev1.ResourceMemory }
	if slices.ContainsFunc(own, isForMemory) {
		return own
	}

	restart := corev1.ContainerResizePolicy{ResourceName: corev1.ResourceMemory, RestartPolicy: corev1.RestartContainer}
	return append(own, restart)
}

// Image returns the members' image.
func Image(c *api.RaftCluster, d Defaults) string {
	return cmp.Or(c.Spec.Image, d.Image)
}

// Tag returns the image's tag, or "" if it has none.
func Tag(image string) string {
	image, _, _ = strings.Cut(image, "@")
	_, tag, _ := strings.Cut(image[strings.LastIndex(image, "/")+1:], ":")
	return tag
}

// podMeta returns the labels and annotations for the member Pods. In addition to those in the spec, it sets the
// annotation that triggers a rolling restart, and sets the version label to the image tag if that is a valid label
// value.
func podMeta(c *api.RaftCluster, d Defaults) metav1.ObjectMeta {
	own := c.Spec.PodTemplate.Metadata
	m := metav1.ObjectMeta{Labels: labels(c, own.Labels), Annotations: annotations(c, own.Annotations)}
	if tag := Tag(Image(c, d)); tag != "" && len(validation.IsValidLabelValue(tag)) == 0 {
		m.Labels[api.LabelVersion] = tag
	}
	if isClone(c) {
		m.Labels[api.LabelAuxiliary] = "clone"
	}
	if at, ok := c.Annotations[api.AnnotationRestartedAt]; ok {
		metav1.SetMetaDataAnnotation(&m, api.AnnotationRestartedAt, at)
	}
	return m
}

// args returns the arguments for `raftsman node`. Addresses omit the DNS domain, which the resolver's search path adds.
// The URL schemes do not depend on spec.tls.clients, because members read that mode from their TLS directory without a
// restart.
func args(c *api.RaftCluster) []string {
	peers := PeerServiceName(c) + ".$(POD_NAMESPACE).svc"
	all := []string{
		"node",
		"--name=$(POD_NAME)",
		"--data-dir=" + DataDir,
		fmt.Sprintf("--listen-client-urls=https://0.0.0.0:%d", ClientPort),
		fmt.Sprintf("--listen-peer-urls=https://0.0.0.0:%d", PeerPort),
		fmt.Sprintf("--listen-metrics-urls=https://0.0.0.0:%d", MetricsPort),
		fmt.Sprintf("--listen-admin-urls=https://0.0.0.0:%d", AdminPort),
		fmt.Sprintf("--initial-advertise-peer-urls=https://$(POD_NAME).%s:%d", peers, PeerPort),
		fmt.Sprintf("--advertise-client-urls=http://$(POD_NAME).%s:%d", peers, ClientPort),
		fmt.Sprintf("--discover=%s:%d", peers, PeerPort),
		"--managed",
		"--election-timeout=" + string(c.Spec.ElectionTimeout),
		"--heartbeat-interval=" + string(c.Spec.HeartbeatInterval),
	}

	// Pass an optional flag only if its spec field is set, so that a new field or a changed default does not replace
	// Pods.
	all = append(all, compactionArgs(c.Spec.AutoCompaction)...)
	if every := c.Spec.WatchProgressNotifyInterval; every != "" {
		all = append(all, "--watch-progress-notify-interval="+string(every))
	}
	if size := c.Spec.RequestLimits.MaxSize; size != nil {
		all = append(all, fmt.Sprint("--max-request-bytes=", size.Value()))
	}
	if count := c.Spec.RequestLimits.MaxTxnOperations; count > 0 {
		all = append(all, fmt.Sprint("--max-txn-ops=", count))
	}
	if count := c.Spec.RequestLimits.MaxTxnWork; count > 0 {
		all = append(all, fmt.Sprint("--max-txn-work=", count))
	}
	if count := c.Spec.RequestLimits.MaxLeases; count > 0 {
		all = append(all, fmt.Sprint("--max-leases=", count))
	}
	if version := c.Spec.TLS.MinVersion; version != "" {
		all = append(all, "--tls-min-version="+version)
	}
	if level := c.Spec.LogLevel; level != "" {
		all = append(all, "--log-level="+strings.ToLower(level))
	}
	if c.Spec.AuditWrites {
		all = append(all, "--audit-writes")
	}

	return all
}

// compactionArgs returns the flags for automatic compaction. It returns none if the members' default applies.
func compactionArgs(a api.AutoCompactionSpec) []string {
	switch {
	case !api.IsEnabled(a.Enabled):
		return []string{"--auto-compaction-retention=0"}
	case a.Revisions > 0:
		return []string{"--auto-compaction-mode=revision", fmt.Sprint("--auto-compaction-retention=", a.Revisions)}
	case a.Retention != "":
		return []string{"--auto-compaction-retention=" + string(a.Retention)}
	}
	return nil
}

func downward(name, path string) corev1.EnvVar {
	return corev1.EnvVar{
		Name:      name,
		ValueFrom: &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{APIVersion: "v1", FieldPath: path}},
	}
}

func probe(path string, period, failures int32) *corev1.Probe {
	return &corev1.Probe{
		ProbeHandler: corev1.ProbeHandler{
			HTTPGet: &corev1.HTTPGetAction{
				Path:   path,
				Port:   intstr.FromString("metrics"),
				Scheme: corev1.URISchemeHTTPS,
			},
		},
		PeriodSeconds:    period,
		TimeoutSeconds:   2,
		SuccessThreshold: 1,
		FailureThreshold: failures,
	}
}

// spread returns the topology spread constraints from the spec. By default, members prefer different nodes. There is no
// default constraint for zones, because many clusters have no zones, and the scheduler ignores all constraints on a
// node that lacks the label for any of them.
func spread(c *api.RaftCluster) []corev1.TopologySpreadConstraint {
	all := slices.Clone(c.Spec.PodTemplate.Spec.TopologySpreadConstraints)
	for i := range all {
		all[i].LabelSelector = withoutAuxiliary(all[i].LabelSelector)
	}

	if len(all) == 0 {
		all = []corev1.TopologySpreadConstraint{
			{MaxSkew: 1, TopologyKey: corev1.LabelHostname, WhenUnsatisfiable: corev1.ScheduleAnyway},
		}
	}
	for i := range all {
		all[i].LabelSelector = cmp.Or(all[i].LabelSelector, &metav1.LabelSelector{MatchLabels: MemberLabels(c)})
	}
	return all
}

// affinity returns the affinity from the spec. If the spec has neither anti-affinity nor spread constraints, it adds a
// preference for zones without other members.
func affinity(c *api.RaftCluster) *corev1.Affinity {
	own := &c.Spec.PodTemplate.Spec
	if own.Affinity != nil && own.Affinity.PodAntiAffinity != nil {
		all := own.Affinity.DeepCopy()
		ignoreAuxiliary(all.PodAntiAffinity)
		return all
	}
	if len(own.TopologySpreadConstraints) > 0 {
		return own.Affinity
	}

	all := cmp.Or(own.Affinity.DeepCopy(), &corev1.Affinity{})
	all.PodAntiAffinity = &corev1.PodAntiAffinity{
		PreferredDuringSchedulingIgnoredDuringExecution: []corev1.WeightedPodAffinityTerm{{
			Weight: 100, // the maximum
			PodAffinityTerm: corev1.PodAffinityTerm{
				TopologyKey:   corev1.LabelTopologyZone,
				LabelSelector: &metav1.LabelSelector{MatchLabels: MemberLabels(c)},
			},
		}},
	}
	return all
}

// ignoreAuxiliary applies withoutAuxiliary to the selectors of all terms.
func ignoreAuxiliary(a *corev1.PodAntiAffinity) {
	for i := range a.RequiredDuringSchedulingIgnoredDuringExecution {
		term := &a.RequiredDuringSchedulingIgnoredDuringExecution[i]
		term.LabelSelector = withoutAuxiliary(term.LabelSelector)
	}
	for i := range a.PreferredDuringSchedulingIgnoredDuringExecution {
		term := &a.PreferredDuringSchedulingIgnoredDuringExecution[i].PodAffinityTerm
		term.LabelSelector = withoutAuxiliary(term.LabelSelector)
	}
}

// withoutAuxiliary returns a copy of a user's selector that excludes auxiliary Pods, such as those of Jobs, tests and
// the operator. It returns nil for a nil selector.
//
// This is needed because anti-affinity is symmetric. If three members on three nodes avoid Pods with the label
// team=shop, a backup Pod with that label cannot be scheduled anywhere. A policy may require the backup to have the
// label, so the selector is narrowed instead.
func withoutAuxiliary(selector *metav1.LabelSelector) *metav1.LabelSelector {
	if selector == nil {
		return nil
	}

	narrowed := selector.DeepCopy()
	narrowed.MatchExpressions = append(narrowed.MatchExpressions, metav1.LabelSelectorRequirement{
		Key:      api.LabelAuxiliary,
		Operator: metav1.LabelSelectorOpDoesNotExist,
	})
	return narrowed
}
