package resource

import (
	"maps"
	"reflect"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	api "raftsman.dev/api/v1beta1"
)

// The default security contexts. The tests state the expected contexts as changes to these.
const (
	podWithoutIDs    = "runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}"
	defaultPod       = podWithoutIDs + ", runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532"
	defaultContainer = "allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}"
)

// parseFields parses the YAML fields of a T. The fields of later arguments replace those of earlier arguments.
func parseFields[T any](t *testing.T, layers ...string) *T {
	t.Helper()
	all := map[string]any{}
	for _, text := range layers {
		var fields map[string]any
		if err := yaml.Unmarshal([]byte("{"+text+"}"), &fields); err != nil {
			t.Fatal(err)
		}
		maps.Copy(all, fields)
	}

	var value T
	if err := yaml.UnmarshalStrict([]byte(asYAML(t, all)), &value); err != nil {
		t.Fatal(err)
	}
	return &value
}

func asYAML(t *testing.T, value any) string {
	t.Helper()
	text, err := yaml.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// securityOnly returns a Pod template with the given fields in the security contexts of the Pod and of one container.
func securityOnly(t *testing.T, name, podFields, containerFields string) corev1.PodSpec {
	spec := corev1.PodSpec{Containers: []corev1.Container{{Name: name}}}
	if podFields != "" {
		spec.SecurityContext = parseFields[corev1.PodSecurityContext](t, podFields)
	}
	if containerFields != "" {
		spec.Containers[0].SecurityContext = parseFields[corev1.SecurityContext](t, containerFields)
	}
	return spec
}

// checkSecurity checks that the security contexts of a Pod are the defaults with the given changes.
func checkSecurity(t *testing.T, kind string, spec corev1.PodSpec, podChanges, containerChanges string) {
	t.Helper()
	wantPod := parseFields[corev1.PodSecurityContext](t, defaultPod, podChanges)
	if got, want := asYAML(t, spec.SecurityContext), asYAML(t, wantPod); got != want {
		t.Errorf("%s: the Pod's security context:\n%swant:\n%s", kind, got, want)
	}

	wantContainer := parseFields[corev1.SecurityContext](t, defaultContainer, containerChanges)
	if got, want := asYAML(t, spec.Containers[0].SecurityContext), asYAML(t, wantContainer); got != want {
		t.Errorf("%s: the container's security context:\n%swant:\n%s", kind, got, want)
	}
}

// A security context in either template changes only the fields that it sets, and those that contradict them.
func TestSecurityContextsAreMerged(t *testing.T) {
	const (
		noIDs       = "runAsUser: null, runAsGroup: null, fsGroup: null"
		completePod = podWithoutIDs + ", runAsUser: 1, runAsGroup: 1, fsGroup: 1"
		ownProfile  = "seccompProfile: {type: Localhost, localhostProfile: own}"
	)
	for name, test := range map[string]struct {
		defaults                               Defaults
		pod, container, wantPod, wantContainer string
	}{
		"no context":         {},
		"only fsGroup":       {pod: "fsGroup: 1", wantPod: "fsGroup: 1"},
		"no ID":              {pod: ownProfile, wantPod: ownProfile},
		"a complete context": {pod: completePod, wantPod: completePod},
		"IDs are left out":   {pod: podWithoutIDs, wantPod: noIDs},
		"one ID is set":      {pod: "runAsNonRoot: true, runAsUser: 1", wantPod: "runAsUser: 1"},
		"the Pod is root":    {pod: "runAsUser: 0", wantPod: "runAsUser: 0, runAsNonRoot: false"},
		"assigned IDs": {
			defaults: Defaults{AssignedIDs: true},
			pod:      "fsGroup: 1",
			wantPod:  "runAsUser: null, runAsGroup: null, fsGroup: 1",
		},

		"only the container's user": {container: "runAsUser: 1", wantContainer: "runAsUser: 1"},
		"the container is root":     {container: "runAsUser: 0", wantContainer: "runAsUser: 0, runAsNonRoot: false"},
		"one capability is dropped": {container: "capabilities: {drop: [NET_RAW]}"},
		"one capability is added": {
			container:     "capabilities: {add: [IPC_LOCK]}",
			wantContainer: "capabilities: {add: [IPC_LOCK], drop: [ALL]}",
		},
		"a protection is turned off": {
			container:     "readOnlyRootFilesystem: false",
			wantContainer: "readOnlyRootFilesystem: false",
		},
		"privileged": {
			container:     "privileged: true",
			wantContainer: "privileged: true, allowPrivilegeEscalation: true",
		},
		"CAP_SYS_ADMIN": {
			container:     "capabilities: {add: [CAP_SYS_ADMIN]}",
			wantContainer: "capabilities: {add: [CAP_SYS_ADMIN], drop: [ALL]}, allowPrivilegeEscalation: true",
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := &api.RaftCluster{}
			c.Spec.PodTemplate.Spec = securityOnly(t, api.MemberContainer, test.pod, test.container)
			before := c.DeepCopy()
			checkSecurity(t, "member", memberPod(c, test.defaults), test.wantPod, test.wantContainer)
			checkSecurity(t, "Job", jobPod(c, test.defaults), test.wantPod, test.wantContainer)
			if !reflect.DeepEqual(c, before) {
				t.Error("the RaftCluster was modified")
			}

			c = &api.RaftCluster{}
			c.Spec.JobPodTemplate.Spec = securityOnly(t, api.JobContainer, test.pod, test.container)
			checkSecurity(t, "Job with its own template", jobPod(c, test.defaults), test.wantPod, test.wantContainer)
		})
	}
}

func jobPod(c *api.RaftCluster, d Defaults) corev1.PodSpec {
	return jobTemplate(c, d, inheritedByJobs(c)).Spec
}

// A partial context in the Job template keeps what the user has set for the members.
func TestJobSecurityIsMergedWithThatOfMembers(t *testing.T) {
	const ownProfile = "seccompProfile: {type: Localhost, localhostProfile: own}"
	c := &api.RaftCluster{}
	c.Spec.PodTemplate.Spec = securityOnly(t, api.MemberContainer, "runAsNonRoot: true, fsGroup: 1", ownProfile)
	c.Spec.JobPodTemplate.Spec = securityOnly(t, api.JobContainer, "runAsUser: 0", "runAsGroup: 2")

	checkSecurity(t, "Job", jobPod(c, Defaults{}),
		"fsGroup: 1, runAsUser: 0, runAsNonRoot: false", ownProfile+", runAsGroup: 2")
}

// A container that asks for root, for example to prepare a volume, is exempt from the default runAsNonRoot. It is not
// exempt from the user's own runAsNonRoot, and other containers are left as they are.
func TestOtherContainersMayAskForRoot(t *testing.T) {
	for _, test := range []struct{ pod, container, want string }{
		{"fsGroup: 1", "runAsUser: 0", "runAsUser: 0, runAsNonRoot: false"},
		{"fsGroup: 1", "runAsUser: 1", "runAsUser: 1"},
		{"runAsNonRoot: true", "runAsUser: 0", "runAsUser: 0"},
	} {
		c := &api.RaftCluster{}
		c.Spec.PodTemplate.Spec = securityOnly(t, "sidecar", test.pod, test.container)
		c.Spec.PodTemplate.Spec.InitContainers = securityOnly(t, "init", "", test.container).Containers

		spec := memberPod(c, Defaults{})
		want := asYAML(t, parseFields[corev1.SecurityContext](t, test.want))
		for _, container := range []corev1.Container{spec.InitContainers[0], spec.Containers[1]} {
			if got := asYAML(t, container.SecurityContext); got != want {
				t.Errorf("%+v: the security context of %s:\n%swant:\n%s", test, container.Name, got, want)
			}
		}
	}
}
