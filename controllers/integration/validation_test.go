//go:build integration

package integration

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	corev1 "k8s.io/api/core/v1"

	api "raftsman.dev/api/v1beta1"
)

// invalidSpec is a spec that the API server must reject. before is the previous spec, if that matters, and message is
// the part of the error that tells the user what to do. In spec, NAME- is replaced by the RaftCluster's name and a
// dash.
type invalidSpec struct{ name, before, spec, message string }

func invalidSpecs() []invalidSpec {
	return []invalidSpec{
		{"even", "", "{replicas: 4}", "replicas must be odd (or 0 to hibernate)"},
		{"even by an edit", "{replicas: 3}", "{replicas: 2}", "choose an odd number or set allowEvenReplicas: true"},
		{"negative", "", "{replicas: -1}", "should be greater than or equal to 0"},
		{"too many", "", "{replicas: 17}", "should be less than or equal to 15"},
		{"small maxSize", "", "{storage: {size: 2Gi, maxSize: 1Gi}}", "storage.maxSize must be at least storage.size"},
		{"hasty replacement", "", "{replaceAfterNodeLoss: 5s}", "replaceAfterNodeLoss must be a duration between"},
		{"hasty finalization", "", "{autoFinalize: {after: 0s}}", "autoFinalize.after must be a duration between"},
		{"days", "", "{replaceAfterNodeLoss: 1d}", "write 24h for a day"},
		{"a size without a unit", "", "{storage: {size: 8}}", "for example 8Gi"},
		{"a size in GB", "", "{storage: {size: 8GB}}", "for example 8Gi"},
		{"a dash as class", "", `{storage: {storageClassName: "-"}}`, "write an empty string"},
		{"little memory", "", "{resources: {limits: {memory: 64Mi}}}", "at least 96Mi"},
		{"a URL as bucket", "", `{backup: {target: {s3: {bucket: "s3://abc/d"}}}}`, "remove s3://"},
		{"no URL of S3", "", "{backup: {target: {s3: {bucket: abc, endpoint: minio}}}}", "endpoint must be a URL"},
		{"no URL of etcd", "", "{bootstrap: {migration: {endpoints: [etcd]}}}", "endpoints must be URLs"},
		{"another access mode", "{}", "{storage: {accessMode: ReadWriteOncePod}}", "storage.accessMode is immutable"},
		{"shared access", "", "{storage: {accessMode: ReadWriteMany}}", "supported values"},
		{
			"hasty elections",
			"",
			"{electionTimeout: 300ms, heartbeatInterval: 100ms}",
			"electionTimeout must be at least 5 times heartbeatInterval",
		},
		{
			"hasty against the default",
			"",
			"{electionTimeout: 400ms}",
			"electionTimeout must be at least 5 times heartbeatInterval",
		},
		{
			"short elections",
			"",
			"{electionTimeout: 50ms, heartbeatInterval: 10ms}",
			"electionTimeout must be between 100ms and 60s",
		},
		{
			"rare heartbeats",
			"",
			"{electionTimeout: 60s, heartbeatInterval: 11s}",
			"heartbeatInterval must be between 10ms and 10s",
		},
		{"no duration", "", "{electionTimeout: soon}", "spec.electionTimeout"},
		{
			"a user as ServiceAccount",
			"",
			"{access: [{serviceAccount: 'other:shop', prefixes: [a]}]}",
			"set its namespace in the namespace field",
		},
		{
			"access for all namespaces",
			"",
			"{access: [{serviceAccount: shop, namespace: '*', prefixes: [a]}]}",
			"must be the name of one namespace",
		},
		{"no retention", "", "{storage: {retention: {whenScaled: Burn}}}", "supported values"},
		{"tiny volume", "", "{storage: {size: 1Mi}}", "storage.size must be at least 64Mi"},
		{"no size", "", "{storage: {size: much}}", "spec.storage.size"},
		{"history without a unit", "", "{autoCompaction: {retention: '5'}}", "retention must be a duration between"},
		{"history by time and count", "", "{autoCompaction: {retention: 5m, revisions: 9}}", "are mutually exclusive"},
		{"history without compaction", "", "{autoCompaction: {enabled: false, revisions: 9}}", "is not enabled"},
		{"huge requests", "", "{requestLimits: {maxSize: 16Mi}}", "maxSize must be a size between 1Ki and 15Mi"},
		{"too many leases", "", "{requestLimits: {maxLeases: 2000001}}", "less than or equal to 2000000"},
		{"no deadline", "", "{progressDeadline: 1s}", "progressDeadline must be a duration between 30s and 24h"},
		{"empty and restore", "", "{bootstrap: {empty: {}, restore: {backupName: a}}}", "are mutually exclusive"},
		{"a file from nowhere", "", "{bootstrap: {restore: {file: a.db}}}", "set restore.from"},
		{
			"a lock for some hours",
			"",
			"{backup: {target: {s3: {bucket: abc, objectLock: {mode: Governance, retention: 36h}}}}}",
			"objectLock.retention must be a multiple of 24h",
		},
		{
			"a KMS key for SSE-S3",
			"",
			"{backup: {target: {s3: {bucket: abc, serverSideEncryption: {algorithm: AES256, kmsKeyID: a}}}}}",
			"set algorithm to aws:kms, or remove kmsKeyID",
		},
		{
			"SSE-KMS on Google Cloud Storage",
			"",
			"{backup: {target: {s3: {bucket: abc, endpoint: 'https://storage.googleapis.com', " +
				"serverSideEncryption: {algorithm: 'aws:kms'}}}}}",
			"set a default Cloud KMS key on the bucket",
		},
		{
			"hasty progress",
			"",
			"{watchProgressNotifyInterval: 1ms}",
			"watchProgressNotifyInterval must be between 1s and 1h",
		},
		{
			"unknown log level",
			"",
			"{logLevel: verbose}",
			`supported values: "Debug", "Info", "Warn", "Error"`,
		},
		{
			"ranges without a load balancer",
			"",
			"{serviceTemplate: {spec: {loadBalancerSourceRanges: [10.0.0.0/8]}}}",
			"set type to LoadBalancer, or remove the ranges",
		},
		{
			"short certificates",
			"",
			"{tls: {certificateLifetime: 59s}}",
			"tls.certificateLifetime must be between 1m and",
		},
		{"lifetime in days", "", "{tls: {certificateLifetime: 90d}}", "tls.certificateLifetime must be between 1m and"},
		{"long delay", "", "{tls: {caLifetime: 8760h, trustDelay: 9000h}}", "raise caLifetime or lower trustDelay"},
		{"short CAs", "", "{tls: {caLifetime: 2160h}}", "raise caLifetime or lower certificateLifetime"},
		{"no host", "", "{tls: {extraHosts: ['https://a']}}", "spec.tls.extraHosts"},
		{
			"restore and migration",
			"",
			"{bootstrap: {restore: {backupName: a}, migration: {endpoints: ['http://a']}}}",
			"bootstrap.restore and bootstrap.migration are mutually exclusive",
		},
		{
			"a restore added",
			"{}",
			"{bootstrap: {restore: {backupName: a}}}",
			"cannot be added to an existing RaftCluster",
		},
		{
			"a migration added", "{}", "{bootstrap: {migration: {endpoints: ['http://a']}}}",
			"cannot be added to an existing RaftCluster",
		},
		{
			"a restore removed",
			"{bootstrap: {restore: {backupName: a}}}",
			"{}",
			"restore cannot be removed before it is complete",
		},
		{
			"a migration removed",
			"{bootstrap: {migration: {endpoints: ['http://a']}}}",
			"{}",
			"migration cannot be removed",
		},
		{"in place, no ID", "", "{restoreInPlace: {revision: 5}}", "needs both"},
		{"in place, no state", "", "{restoreInPlace: {clusterID: 00000000000000ab}}", "needs both"},
		{"in place, no location", "", "{restoreInPlace: {clusterID: 00000000000000ab, file: a}}", "needs a location"},
		{"a restore from nowhere", "", "{bootstrap: {restore: {revision: 5}}}", "bootstrap.restore has no source"},
		{
			"time and revision",
			"",
			"{bootstrap: {restore: {backupName: a, revision: 5, time: '2026-12-24T14:05:00Z'}}}",
			"restore.time and restore.revision are mutually exclusive",
		},
		{
			"a private key",
			"",
			"{bootstrap: {restore: {backupName: a, publicKeys: [MC4CAQAwBQYDK2Vw]}}}",
			"spec.bootstrap.restore.publicKeys[0]",
		},
		{
			"a branch without a number",
			"",
			"{bootstrap: {restore: {backupName: a, branch: 00000000000000ab}}}",
			"spec.bootstrap.restore.branch",
		},
		{
			"no hash to skip",
			"",
			"{bootstrap: {restore: {backupName: a, skipHashCheck: true}}}",
			"applies only to restore.file",
		},
		{
			"a signed file",
			"",
			"{bootstrap: {restore: {from: {s3: {bucket: abc}}, file: a.db, publicKeys: []}}}",
			"restore.file has no signature",
		},
		{
			"a file of a branch",
			"",
			"{bootstrap: {restore: {from: {s3: {bucket: abc}}, file: a.db, branch: 00000000000000ab-1}}}",
			"restore.file has only one state",
		},
		{
			"a time without a zone",
			"",
			"{bootstrap: {restore: {backupName: a, time: '2026-12-24T14:05:00'}}}",
			"spec.bootstrap.restore.time",
		},
		{
			"a file at a revision",
			"",
			"{bootstrap: {restore: {from: {s3: {bucket: abc}}, file: a.db, revision: 5}}}",
			"restore.file has only one state",
		},
		{"no location", "", "{backup: {target: {}}}", "set exactly one of s3, azure and volume"},
		{
			"two locations",
			"",
			"{backup: {target: {s3: {bucket: abc}, volume: {claimName: a}}}}",
			"set exactly one of s3, azure and volume",
		},
		{
			"S3 and Azure",
			"",
			"{backup: {target: {s3: {bucket: abc}, azure: {storageAccount: abc, container: abc}}}}",
			"set exactly one of s3, azure and volume",
		},
		{
			"a host as storage account",
			"",
			"{backup: {target: {azure: {storageAccount: abc.blob.core, container: abc}}}}",
			"storageAccount must be only the account name",
		},
		{
			"a path as container",
			"",
			"{backup: {target: {azure: {storageAccount: abc, container: abc/d}}}}",
			"write the rest of the path as prefix",
		},
		{
			"a SAS token in the endpoint",
			"",
			`{backup: {target: {azure: {storageAccount: abc, container: abc, endpoint: "https://abc/?sig=a"}}}}`,
			"without a container or a SAS token",
		},
		{
			"a path outside the volume",
			"",
			"{backup: {target: {volume: {claimName: a, path: a/../..}}}}",
			"spec.backup.target.volume.path",
		},
		{
			"a password in an endpoint",
			"",
			"{bootstrap: {migration: {endpoints: ['https://root:secret@a']}}}",
			"spec.bootstrap.migration.endpoints",
		},
		{
			"a private key as recipient",
			"",
			"{backup: {target: {s3: {bucket: abc}}, encryption: {recipients: [AGE-SECRET-KEY-1]}}}",
			"spec.backup.encryption.recipients",
		},
		{
			"a recovery of no cluster",
			"",
			"{recovery: {clusterID: demo, survivor: demo-0, abandon: []}}",
			"spec.recovery.clusterID",
		},
	}
}

// invalidTemplates returns templates that set fields which the operator must own.
func invalidTemplates() []invalidSpec {
	pod := func(fields string) string { return "{podTemplate: {spec: {" + fields + "}}}" }
	member := func(fields string) string { return pod("containers: [{name: member, " + fields + "}]") }
	service := func(fields string) string { return "{serviceTemplate: {spec: {" + fields + "}}}" }

	return []invalidSpec{
		{"no grace", "", pod("terminationGracePeriodSeconds: 1"), "must be between 5 and 600"},
		{"a Pod's account", "", pod("serviceAccountName: a"), "specify it in spec.serviceAccountName"},
		{"the host's network", "", pod("hostNetwork: true"), "members find each other"},
		{"no restarts", "", pod("restartPolicy: Never"), "the operator decides when its Pods run"},
		{"a debugger", "", pod("ephemeralContainers: [{name: a, image: a}]"), "and ephemeralContainers"},
		{
			"a Job's probe",
			"",
			"{jobPodTemplate: {spec: {containers: [{name: raftsman, livenessProbe: {tcpSocket: {port: 1}}}]}}}",
			"remove ports and probes",
		},
		{"another data volume", "", pod("volumes: [{name: data, emptyDir: {}}]"), "choose another name"},
		{"a mistyped container", "", pod("containers: [{name: members}]"), "name it member"},
		{"a member's image", "", member("image: a"), "set spec.image instead"},
		{"a member's probe", "", member("readinessProbe: {tcpSocket: {port: 1}}"), "remove ports and probes"},
		{"a member's name", "", member("env: [{name: POD_NAME, value: a}]"), "the operator sets them"},
		{"a member's resources", "", member("resources: {limits: {cpu: 1}}"), "in spec.resources"},
		{"double slash", "", member("volumeMounts: [{name: a, mountPath: /var//lib/raftsman}]"), "another mountPath"},
		{"dot", "", member("volumeMounts: [{name: a, mountPath: /etc/./raftsman}]"), "another mountPath"},
		{"two dots", "", member("volumeMounts: [{name: a, mountPath: /a/../run/raftsman}]"), "another mountPath"},
		{"relative", "", member("volumeMounts: [{name: a, mountPath: var/lib/raftsman}]"), "another mountPath"},
		{"hidden data", "", member("volumeMounts: [{name: a, mountPath: /var/lib/raftsman/log}]"), "another mountPath"},
		{"a Job's sidecar", "", "{jobPodTemplate: {spec: {containers: [{name: a, image: a}]}}}", "initContainers"},
		{"a Job's command", "", "{jobPodTemplate: {spec: {containers: [{name: raftsman, args: [a]}]}}}", "and args"},
		{"a selector", "", service("selector: {a: b}"), "remove selector and"},
		{"another port", "", service("ports: [{port: 2380}]"), "a Service of your own"},
		{"another target", "", service("ports: [{port: 2379, targetPort: admin}]"), "a Service of your own"},
		{"another protocol", "", service("ports: [{port: 2379, protocol: UDP}]"), "a Service of your own"},
		{"a node port inside", "", service("ports: [{port: 2379, nodePort: 30079}]"), "or remove nodePort"},
		{"an alias", "", service("type: ExternalName"), "set type to ClusterIP, NodePort or LoadBalancer"},
		{"another's address", "", service("externalIPs: [192.0.2.1]"), "remove externalIPs"},
		{"no outside", "", service("externalTrafficPolicy: Local"), "or remove the policy"},
		{"two accounts", "", "{serviceAccountName: a, serviceAccountTemplate: {}}", "are mutually exclusive"},
		{"own label", "", "{podTemplate: {metadata: {labels: {raftsman.dev/cluster: a}}}}", "remove the labels"},
		{
			"a label by which claims are pruned",
			"",
			"{storage: {claimTemplate: {metadata: {labels: {app.kubernetes.io/instance: a}}}}}",
			"remove the labels",
		},
		{
			"own annotation",
			"",
			"{storage: {claimTemplate: {metadata: {annotations: {raftsman.dev/member-id: a}}}}}",
			"remove the annotations",
		},
	}
}

// invalidAccessEntries returns spec.access entries that contradict themselves, each other or spec.tls.
func invalidAccessEntries() []invalidSpec {
	const (
		password    = "{user: a, prefixes: [a], password: {secretName: p}}"
		certificate = "{user: a, prefixes: [a], certificate: {secretName: p}}"
	)
	with := func(tls, entries string) string { return "{tls: {" + tls + "}, access: [" + entries + "]}" }
	allow := func(entries string) string { return with("clients: Allow", entries) }
	secret := func(fields string) string { return allow("{user: root, certificate: {" + fields + "}}") }

	return []invalidSpec{
		{"access for no one", "", allow("{prefixes: [a]}"), "either serviceAccount or user"},
		{"access for two", "", allow("{user: a, serviceAccount: a, prefixes: [a]}"), "write two entries"},
		{"access to nothing", "", allow("{user: a}"), "needs prefixes"},
		{"access of root limited", "", allow("{user: root, prefixes: [a]}"), "remove prefixes and permission"},
		{"access of root read-only", "", allow("{user: root, permission: Read}"), "remove prefixes and permission"},
		{"access for metrics", "", allow("{user: raftsman-metrics, prefixes: [a]}"), "choose a name such as"},
		{"access as an account", "", allow("{user: 'system:serviceaccount:a:b', prefixes: [a]}"), "choose a name"},
		{"access in a namespace", "", allow("{user: a, namespace: b, prefixes: [a]}"), "remove namespace"},
		{
			"access of an account by password",
			"",
			allow("{serviceAccount: a, prefixes: [a], password: {secretName: p}}"),
			"use user instead",
		},
		{"access with two passwords", "", allow(password + "," + password), "in only one"},
		{"access with one Secret twice", "", allow(certificate + "," + certificate), "a different name for each"},
		{"access with one Secret for both", "", allow(password + "," + certificate), "choose two different names"},
		{"access without a certificate", "", "{access: [" + password + "]}", "set tls.clients to Allow"},
		{"access without root", "", with("clients: Disable", password), "user: root and a password"},
		{"access without TLS", "", with("clients: Disable", certificate), "set it to Allow"},
		{"access in the shared CA", "", with("sharedCASecretName: p", certificate), "choose another name"},
		{"access for all tenants", "", with("clients: Allow, sharedCASecretName: p", ""), "set it to Require"},
		{"access with one key twice", "", secret("secretName: a, caKey: tls.crt"), "choose three different names"},
		{"access in an account's Secret", "", secret("secretName: a-client.b.c"), "choose another"},
		{"access in the members' Secret", "", secret("secretName: NAME-member"), "already writes"},
		{"access in the signing key", "", with("sharedCASecretName: NAME-backup-signing", ""), "already writes"},
	}
}

// Invalid specs are rejected with a message that tells the user what to do.
func TestInvalidSpecsAreRejected(t *testing.T) {
	c := newCluster(t, "")
	for i, r := range slices.Concat(invalidSpecs(), invalidTemplates(), invalidAccessEntries()) {
		t.Run(r.name, func(t *testing.T) {
			one := *c
			one.name = fmt.Sprintf("refused-%d", i)
			if r.before != "" {
				if err := one.apply(t.Context(), r.before); err != nil {
					t.Fatalf("the spec before: %v", err)
				}
			}
			err := one.apply(t.Context(), strings.ReplaceAll(r.spec, "NAME-", one.name+"-"))
			if !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), r.message) {
				t.Errorf("%s: got %v, want an error that contains %q", r.spec, err, r.message)
			}
		})
	}
	for _, name := range []string{"1st", strings.Repeat("a", 46), "a.b"} {
		t.Run("name "+name, func(t *testing.T) {
			one := *c
			one.name = name
			err := one.apply(t.Context(), "{}")
			if !apierrors.IsInvalid(err) ||
				!strings.Contains(err.Error(), "metadata.name must be at most 45 characters") {
				t.Errorf("error = %v, want Invalid with \"metadata.name must be at most 45 characters\"", err)
			}
		})
	}
}

// S3 options must be rejected for Azure, because a silently ignored objectLock would leave backups unprotected.
func TestAzureRejectsOptionsOfS3(t *testing.T) {
	c := newCluster(t, "")
	for field, value := range map[string]string{
		"region":               "a",
		"pathStyle":            "true",
		"objectLock":           "{mode: Governance, retention: 24h}",
		"serverSideEncryption": "{algorithm: AES256}",
	} {
		spec := fmt.Sprintf("{backup: {target: {azure: {storageAccount: abc, container: abc, %s: %s}}}}", field, value)
		err := c.apply(t.Context(), spec)
		if want := "azure." + field; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error that contains %q", spec, err, want)
		}
	}
}

func TestEmptySpecGetsDefaults(t *testing.T) {
	c := newCluster(t, "{}")
	s := c.get(t).Spec
	if s.Replicas == nil {
		t.Fatal("replicas is not set, want 3")
	}
	checkEqual(t, "replicas", *s.Replicas, 3)
	checkEqual(t, "storage.size", s.Storage.Size.String(), "1Gi")
	checkEqual(t, "electionTimeout", s.ElectionTimeout, "1s")
	checkEqual(t, "heartbeatInterval", s.HeartbeatInterval, "100ms")
	checkEqual(t, "whenDeleted", s.Storage.Retention.WhenDeleted, api.Retain)
	checkEqual(t, "whenScaled", s.Storage.Retention.WhenScaled, api.Delete)

	// Without this field, helm --wait returns before the operator has seen the object.
	if got := c.kubectl(t, "get", "raft/demo", "-o", "jsonpath={.status.observedGeneration}"); got != "0" {
		t.Errorf("the observed generation of a new RaftCluster is %q, want 0", got)
	}
}

// TestSpecThatKubernetesRefuses checks a spec that passes the CRD's validation and is rejected when the StatefulSet is
// applied. The status reports this once, and a valid spec solves it.
func TestSpecThatKubernetesRefuses(t *testing.T) {
	c := newCluster(t, "{replicas: 3, resources: {requests: {memory: 2Gi}, limits: {memory: 1Gi}}}")
	c.runOperator(t)
	r := c.waitFor(t, "Stalled by InvalidSpec", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionStalled).Reason == api.ReasonInvalidSpec
	})
	checkNoCondition(t, r, api.ConditionReconciling)
	checkConditionNotTrue(t, r, api.ConditionReady)
	checkContains(t, "Stalled message", condition(r, api.ConditionStalled).Message, "memory")

	c.checkNotWrittenFor(t, 4*time.Second, r.ResourceVersion)
	c.setSpec(t, "{replicas: 3}")

	c.waitReady(t)
	c.checkSettledMembers(t, 3)
}

// TestInvalidSidecarStopsNoMember checks that a template from which no Pod can be created never reaches the
// StatefulSet. With KUBERNETES=1.30, the API server would accept it there.
func TestInvalidSidecarStopsNoMember(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	set, pods := c.statefulSet(t), c.podUIDs(t)

	const sidecar = "{name: proxy, image: proxy, volumeMounts: [{name: misspelled, mountPath: /config}]}"
	c.setSpec(t, "{replicas: 3, podTemplate: {spec: {containers: ["+sidecar+"]}}}")
	c.waitFor(t, "Stalled by the misspelled volume", func(r *api.RaftCluster) bool {
		stalled := condition(r, api.ConditionStalled)
		return stalled.Reason == api.ReasonInvalidSpec && strings.Contains(stalled.Message, "misspelled")
	})

	if now := c.statefulSet(t); now.Generation != set.Generation {
		t.Errorf("the StatefulSet now has the containers %+v, want it unchanged", now.Spec.Template.Spec.Containers)
	}
	if now := c.podUIDs(t); !maps.Equal(now, pods) {
		t.Errorf("Pod UIDs = %v, want the unchanged %v", now, pods)
	}
}

// TestPodsReturnDespiteInvalidSpec checks that Pods are recreated with the old template while Kubernetes rejects the
// one in the spec, both after the StatefulSet was scaled down by hand and after hibernation.
func TestPodsReturnDespiteInvalidSpec(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	const invalid = "resources: {requests: {memory: 2Gi}, limits: {memory: 1Gi}}"
	c.setSpec(t, "{replicas: 3, "+invalid+"}")

	c.waitFor(t, "Stalled by InvalidSpec", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionStalled).Reason == api.ReasonInvalidSpec
	})

	// Pods that were removed by hand come back.
	c.kubectl(t, "scale", "statefulset/demo", "--replicas=1")
	c.waitFor(t, "one Pod", func(r *api.RaftCluster) bool { return r.Status.ReadyReplicas < 3 })
	c.waitFor(t, "three members again", func(r *api.RaftCluster) bool { return r.Status.ReadyReplicas == 3 })

	// They also come back after hibernation.
	c.setSpec(t, "{replicas: 0, "+invalid+"}")

	c.waitFor(t, "hibernated", func(r *api.RaftCluster) bool {
		return r.Status.Replicas == 0 && r.Status.HibernatedReplicas == 3
	})
	c.setSpec(t, "{replicas: 3, "+invalid+"}")

	c.waitFor(t, "resumed from hibernation", func(r *api.RaftCluster) bool { return r.Status.ReadyReplicas == 3 })

	// A valid spec is rolled out as usual.
	c.setSpec(t, "{replicas: 3, resources: {requests: {memory: 1Gi}}}")

	c.waitReady(t)
	c.checkSettledMembers(t, 3)
}

// The operator does not change a Service or a StatefulSet that has its name but another owner, and reports them.
func TestObjectsOfOtherOwnersAreReported(t *testing.T) {
	c := newCluster(t, "")
	other := &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: "demo"},
		Spec:       corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: 80}}},
	}
	set, none := trialStatefulSet(t), int32(0)
	set.Namespace = c.namespace
	set.Name = "demo"
	set.Spec.Replicas = &none
	if err := errors.Join(c.suite.api.Create(t.Context(), other), c.suite.api.Create(t.Context(), set)); err != nil {
		t.Fatal(err)
	}

	c.setSpec(t, "{}")

	c.runOperator(t)
	r := c.waitFor(t, "Stalled by InvalidSpec", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionStalled).Reason == api.ReasonInvalidSpec
	})

	for _, kind := range []string{"Service", "StatefulSet"} {
		checkContains(t, "Stalled message", condition(r, api.ConditionStalled).Message,
			kind+" demo exists but does not belong to this RaftCluster")
	}

	if err := errors.Join(c.suite.api.Delete(t.Context(), other), c.suite.api.Delete(t.Context(), set)); err != nil {
		t.Fatal(err)
	}

	c.waitReady(t)
}
