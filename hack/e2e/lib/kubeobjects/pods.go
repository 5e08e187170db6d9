package kubeobjects

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// deployments is the number of templates of Pods. Pods of one template have the same spec, as replicas do.
const deployments = 1000

var words = strings.Fields(`
	account adapter admin agent alert analytics api archive asset audit auth backend batch billing broker bucket
	budget cache campaign cart catalog channel checkout client cluster collector config consumer content coupon
	crawler customer dashboard database delivery device digest dispatch document domain edge email endpoint engine
	export feature feed filter forecast fraud frontend gateway graph health history identity image import index
	ingest inventory invoice journal kafka ledger limit locale logging loyalty market media merchant message
	metrics mobile model monitor network notify offer order partner payment pipeline policy pool portal postgres
	pricing profile proxy query queue quota ranking redis refund region registry render replica report retry review
	risk router sampler schema search secret session shard shipping signup socket storage stream support sync
	tenant ticket timeout token topic tracing upload vault vendor video wallet webhook worker`)

// Pods returns running Pods of 10 to 20 KB that belong to Deployments, with managed fields and status.
func Pods() *Kind {
	k := &Kind{Prefix: "/registry/pods/"}
	for seed := range deployments {
		b := newBuilder(seed)
		pod := b.pod()
		k.templates = append(k.templates, b.finish(k.Prefix+pod.Namespace+"/"+pod.Name, pod))
	}
	return k
}

// words returns n random words with a separator between them.
func (b *builder) words(n int, separator string) string {
	chosen := make([]string, n)
	for i := range chosen {
		chosen[i] = words[b.IntN(len(words))]
	}
	return strings.Join(chosen, separator)
}

func (b *builder) digest() string { return b.shared(strings.Repeat("%", 64)) }

func (b *builder) nodeName() string { return b.own("ip-10-1##-1##-1##.eu-west-1.compute.internal") }

func (b *builder) pod() *corev1.Pod {
	pod := &corev1.Pod{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Pod"},
		ObjectMeta: b.podMetadata(),
		Spec:       b.podSpec(),
	}

	// Admission and the scheduler add the rest of the spec, so the controller does not own it.
	controller := managedFields("kube-controller-manager", pod.CreationTimestamp, map[string]any{
		"metadata": map[string]any{
			"annotations":     pod.Annotations,
			"generateName":    pod.GenerateName,
			"labels":          pod.Labels,
			"ownerReferences": pod.OwnerReferences,
		},
		"spec": pod.Spec,
	})
	b.admit(&pod.Spec)

	pod.Status = b.podStatus(pod)
	kubelet := managedFields("kubelet", b.time(changedPattern), map[string]any{"status": pod.Status})
	kubelet.Subresource = "status"

	pod.ManagedFields = []metav1.ManagedFieldsEntry{controller, kubelet}
	return pod
}

func (b *builder) podMetadata() metav1.ObjectMeta {
	app := b.words(2, "-")
	hash := b.shared("**********")
	replicaSet := app + "-" + hash

	return metav1.ObjectMeta{
		Name:              replicaSet + "-" + b.suffix(),
		GenerateName:      replicaSet + "-",
		Namespace:         b.words(1, ""),
		UID:               types.UID(b.own(uidPattern)),
		Generation:        1,
		CreationTimestamp: b.time(createdPattern),
		Labels: map[string]string{
			"app.kubernetes.io/name":       app,
			"app.kubernetes.io/component":  b.words(1, ""),
			"app.kubernetes.io/managed-by": "Helm",
			"app.kubernetes.io/version":    b.shared("#.##.#"),
			"pod-template-hash":            hash,
		},
		Annotations: map[string]string{
			"checksum/config":                   b.digest(),
			"checksum/secrets":                  b.digest(),
			"cni.projectcalico.org/containerID": b.own(strings.Repeat("%", 64)),
			"kubectl.kubernetes.io/restartedAt": b.shared("2026-0#-1#T1#:3#:4#Z"),
			"prometheus.io/port":                b.shared("9###"),
			"prometheus.io/scrape":              "true",
		},
		OwnerReferences: []metav1.OwnerReference{{
			APIVersion:         "apps/v1",
			Kind:               "ReplicaSet",
			Name:               replicaSet,
			UID:                types.UID(b.shared(uidPattern)),
			Controller:         new(true),
			BlockOwnerDeletion: new(true),
		}},
	}
}

func (b *builder) podSpec() corev1.PodSpec {
	spec := corev1.PodSpec{
		RestartPolicy:                 corev1.RestartPolicyAlways,
		TerminationGracePeriodSeconds: new(int64(30)),
		DNSPolicy:                     corev1.DNSClusterFirst,
		NodeSelector:                  map[string]string{"kubernetes.io/os": "linux"},
		ServiceAccountName:            b.words(2, "-"),
		SecurityContext:               &corev1.PodSecurityContext{RunAsNonRoot: new(true)},
		SchedulerName:                 corev1.DefaultSchedulerName,
		EnableServiceLinks:            new(true),
	}

	// The number of settings determines the size of the Pod.
	for _, settings := range []int{26 + b.IntN(46), 6} {
		container := b.container(settings)
		spec.Containers = append(spec.Containers, container)
		spec.Volumes = append(spec.Volumes, corev1.Volume{
			Name: container.VolumeMounts[0].Name,
			VolumeSource: corev1.VolumeSource{
				Secret: &corev1.SecretVolumeSource{SecretName: b.words(2, "-") + b.shared("-**********")},
			},
		})
	}

	return spec
}

func (b *builder) container(settings int) corev1.Container {
	name := b.words(2, "-")
	port := 1024 + b.Int32N(9000)
	resources := corev1.ResourceList{
		corev1.ResourceCPU:    *resource.NewMilliQuantity(50+50*b.Int64N(40), resource.DecimalSI),
		corev1.ResourceMemory: *resource.NewQuantity((1+b.Int64N(64))<<26, resource.BinarySI),
	}

	c := corev1.Container{
		Name:      name,
		Image:     "registry.example.com/" + b.words(2, "/") + b.shared(":v#.##.#-%%%%%%%"),
		Args:      []string{"--" + b.words(2, "-") + "=" + b.setting(), "--" + b.words(2, "-") + "=" + b.setting()},
		Ports:     []corev1.ContainerPort{{Name: "http", ContainerPort: port, Protocol: corev1.ProtocolTCP}},
		Resources: corev1.ResourceRequirements{Limits: resources, Requests: resources},
		VolumeMounts: []corev1.VolumeMount{
			{Name: b.words(2, "-"), MountPath: "/etc/" + b.words(2, "/"), ReadOnly: true},
		},
		ReadinessProbe: &corev1.Probe{
			ProbeHandler: corev1.ProbeHandler{
				HTTPGet: &corev1.HTTPGetAction{Path: "/readyz", Port: intstr.FromInt32(port), Scheme: "HTTP"},
			},
			TimeoutSeconds:   1 + b.Int32N(5),
			PeriodSeconds:    5 + b.Int32N(25),
			SuccessThreshold: 1,
			FailureThreshold: 3,
		},
		TerminationMessagePath:   corev1.TerminationMessagePathDefault,
		TerminationMessagePolicy: corev1.TerminationMessageReadFile,
		ImagePullPolicy:          corev1.PullIfNotPresent,
	}

	for range settings {
		c.Env = append(c.Env, corev1.EnvVar{Name: strings.ToUpper(b.words(3, "_")), Value: b.setting()})
	}
	return c
}

// setting returns the value of an environment variable or a flag.
func (b *builder) setting() string {
	switch b.IntN(6) {
	case 0:
		return b.shared("####")
	case 1:
		return fmt.Sprintf("https://%s.svc:%s/%s", b.words(2, "."), b.shared("8###"), b.words(2, "/"))
	case 2:
		return b.words(2+b.IntN(8), ",")
	case 3:
		return b.shared(uidPattern)
	case 4:
		return "sha256:" + b.digest()
	default:
		return b.shared(strings.Repeat("*", 32+b.IntN(96)))
	}
}

// admit adds the node, the default tolerations and the token of the ServiceAccount.
func (b *builder) admit(spec *corev1.PodSpec) {
	spec.NodeName = b.nodeName()
	for _, taint := range []string{corev1.TaintNodeNotReady, corev1.TaintNodeUnreachable} {
		spec.Tolerations = append(spec.Tolerations, corev1.Toleration{
			Key:               taint,
			Operator:          corev1.TolerationOpExists,
			Effect:            corev1.TaintEffectNoExecute,
			TolerationSeconds: new(int64(300)),
		})
	}

	volume := "kube-api-access-" + b.own("*****")
	sources := []corev1.VolumeProjection{
		{ServiceAccountToken: &corev1.ServiceAccountTokenProjection{Path: "token"}},
		{ConfigMap: &corev1.ConfigMapProjection{
			LocalObjectReference: corev1.LocalObjectReference{Name: "kube-root-ca.crt"},
			Items:                []corev1.KeyToPath{{Key: "ca.crt", Path: "ca.crt"}},
		}},
	}
	spec.Volumes = append(spec.Volumes, corev1.Volume{
		Name:         volume,
		VolumeSource: corev1.VolumeSource{Projected: &corev1.ProjectedVolumeSource{Sources: sources}},
	})

	for i := range spec.Containers {
		spec.Containers[i].VolumeMounts = append(spec.Containers[i].VolumeMounts, corev1.VolumeMount{
			Name:      volume,
			MountPath: "/var/run/secrets/kubernetes.io/serviceaccount",
			ReadOnly:  true,
		})
	}
}

func (b *builder) podStatus(pod *corev1.Pod) corev1.PodStatus {
	hostIP := b.own("10.1##.1##.1##")
	podIP := b.own("100.1##.1##.1##")
	status := corev1.PodStatus{
		Phase:     corev1.PodRunning,
		HostIP:    hostIP,
		HostIPs:   []corev1.HostIP{{IP: hostIP}},
		PodIP:     podIP,
		PodIPs:    []corev1.PodIP{{IP: podIP}},
		StartTime: &pod.CreationTimestamp,
		QOSClass:  corev1.PodQOSGuaranteed,
	}

	for _, condition := range []corev1.PodConditionType{
		corev1.PodReadyToStartContainers, corev1.PodInitialized, corev1.PodReady, corev1.ContainersReady,
		corev1.PodScheduled,
	} {
		status.Conditions = append(status.Conditions, corev1.PodCondition{
			Type:               condition,
			Status:             corev1.ConditionTrue,
			LastTransitionTime: b.time(changedPattern),
		})
	}

	for _, c := range pod.Spec.Containers {
		repository, _, _ := strings.Cut(c.Image, ":")
		running := &corev1.ContainerStateRunning{StartedAt: b.time(changedPattern)}
		status.ContainerStatuses = append(status.ContainerStatuses, corev1.ContainerStatus{
			Name:               c.Name,
			State:              corev1.ContainerState{Running: running},
			Ready:              true,
			Image:              c.Image,
			ImageID:            repository + "@sha256:" + b.digest(),
			ContainerID:        "containerd://" + b.own(strings.Repeat("%", 64)),
			Started:            new(true),
			AllocatedResources: c.Resources.Requests,
			Resources:          &c.Resources,
		})
	}

	return status
}
