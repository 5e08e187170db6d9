//go:build integration

package integration

// This file lists the cases of TestInvalidSpecsAreRejected.

// invalidSpec is a spec that the API server must reject.
type invalidSpec struct {
	name    string
	before  string // if not empty, a valid spec that is applied first
	spec    string // NAME- is replaced by the RaftCluster's name and a dash
	wantErr string // the part of the error that tells the user what to do
}

func invalidSpecs() []invalidSpec {
	return []invalidSpec{
		{
			name:    "even replicas",
			spec:    "{replicas: 4}",
			wantErr: "replicas must be odd (or 0 to hibernate)",
		},
		{
			name:    "replicas changed to an even number",
			before:  "{replicas: 3}",
			spec:    "{replicas: 2}",
			wantErr: "choose an odd number or set allowEvenReplicas: true",
		},
		{
			name:    "negative replicas",
			spec:    "{replicas: -1}",
			wantErr: "should be greater than or equal to 0",
		},
		{
			name:    "too many replicas",
			spec:    "{replicas: 17}",
			wantErr: "should be less than or equal to 15",
		},
		{
			name:    "maxSize below size",
			spec:    "{storage: {size: 2Gi, maxSize: 1Gi}}",
			wantErr: "storage.maxSize must be at least storage.size",
		},
		{
			name:    "replaceAfterNodeLoss too short",
			spec:    "{replaceAfterNodeLoss: 5s}",
			wantErr: "replaceAfterNodeLoss must be a duration between",
		},
		{
			name:    "autoFinalize.after too short",
			spec:    "{autoFinalize: {after: 0s}}",
			wantErr: "autoFinalize.after must be a duration between",
		},
		{
			name:    "duration in days",
			spec:    "{replaceAfterNodeLoss: 1d}",
			wantErr: "write 24h for a day",
		},
		{
			name:    "size without a unit",
			spec:    "{storage: {size: 8}}",
			wantErr: "for example 8Gi",
		},
		{
			name:    "size in GB",
			spec:    "{storage: {size: 8GB}}",
			wantErr: "for example 8Gi",
		},
		{
			name:    "dash as storage class",
			spec:    `{storage: {storageClassName: "-"}}`,
			wantErr: "write an empty string",
		},
		{
			name:    "memory limit too low",
			spec:    "{resources: {limits: {memory: 64Mi}}}",
			wantErr: "at least 96Mi",
		},
		{
			name:    "URL as bucket name",
			spec:    `{backup: {target: {s3: {bucket: "s3://abc/d"}}}}`,
			wantErr: "remove s3://",
		},
		{
			name:    "S3 endpoint is not a URL",
			spec:    "{backup: {target: {s3: {bucket: abc, endpoint: minio}}}}",
			wantErr: "endpoint must be a URL",
		},
		{
			name:    "migration endpoint is not a URL",
			spec:    "{bootstrap: {migration: {endpoints: [etcd]}}}",
			wantErr: "endpoints must be URLs",
		},
		{
			name:    "access mode changed",
			before:  "{}",
			spec:    "{storage: {accessMode: ReadWriteOncePod}}",
			wantErr: "storage.accessMode is immutable",
		},
		{
			name:    "unsupported access mode",
			spec:    "{storage: {accessMode: ReadWriteMany}}",
			wantErr: "supported values",
		},
		{
			name:    "election timeout below five heartbeats",
			spec:    "{electionTimeout: 300ms, heartbeatInterval: 100ms}",
			wantErr: "electionTimeout must be at least 5 times heartbeatInterval",
		},
		{
			name:    "election timeout below five default heartbeats",
			spec:    "{electionTimeout: 400ms}",
			wantErr: "electionTimeout must be at least 5 times heartbeatInterval",
		},
		{
			name:    "election timeout too short",
			spec:    "{electionTimeout: 50ms, heartbeatInterval: 10ms}",
			wantErr: "electionTimeout must be between 100ms and 60s",
		},
		{
			name:    "heartbeat interval too long",
			spec:    "{electionTimeout: 60s, heartbeatInterval: 11s}",
			wantErr: "heartbeatInterval must be between 10ms and 10s",
		},
		{
			name:    "election timeout is not a duration",
			spec:    "{electionTimeout: soon}",
			wantErr: "spec.electionTimeout",
		},
		{
			name:    "ServiceAccount name includes a namespace",
			spec:    "{access: [{serviceAccount: 'other:shop', prefixes: [a]}]}",
			wantErr: "set its namespace in the namespace field",
		},
		{
			name:    "access for all namespaces",
			spec:    "{access: [{serviceAccount: shop, namespace: '*', prefixes: [a]}]}",
			wantErr: "must be the name of one namespace",
		},
		{
			name:    "unknown volume retention policy",
			spec:    "{storage: {retention: {whenScaled: Burn}}}",
			wantErr: "supported values",
		},
		{
			name:    "volume too small",
			spec:    "{storage: {size: 1Mi}}",
			wantErr: "storage.size must be at least 64Mi",
		},
		{
			name:    "size is not a quantity",
			spec:    "{storage: {size: much}}",
			wantErr: "spec.storage.size",
		},
		{
			name:    "compaction retention without a unit",
			spec:    "{autoCompaction: {retention: '5'}}",
			wantErr: "retention must be a duration between",
		},
		{
			name:    "compaction by both time and revisions",
			spec:    "{autoCompaction: {retention: 5m, revisions: 9}}",
			wantErr: "are mutually exclusive",
		},
		{
			name:    "revisions while compaction is disabled",
			spec:    "{autoCompaction: {enabled: false, revisions: 9}}",
			wantErr: "is not enabled",
		},
		{
			name:    "request size limit too high",
			spec:    "{requestLimits: {maxSize: 16Mi}}",
			wantErr: "maxSize must be a size between 1Ki and 15Mi",
		},
		{
			name:    "lease limit too high",
			spec:    "{requestLimits: {maxLeases: 2000001}}",
			wantErr: "less than or equal to 2000000",
		},
		{
			name:    "progressDeadline too short",
			spec:    "{progressDeadline: 1s}",
			wantErr: "progressDeadline must be a duration between 30s and 24h",
		},
		{
			name:    "empty and restore",
			spec:    "{bootstrap: {empty: {}, restore: {backupName: a}}}",
			wantErr: "are mutually exclusive",
		},
		{
			name:    "restore file without a location",
			spec:    "{bootstrap: {restore: {file: a.db}}}",
			wantErr: "set restore.from",
		},
		{
			name:    "object lock retention is not whole days",
			spec:    "{backup: {target: {s3: {bucket: abc, objectLock: {mode: Governance, retention: 36h}}}}}",
			wantErr: "objectLock.retention must be a multiple of 24h",
		},
		{
			name:    "a KMS key for SSE-S3",
			spec:    "{backup: {target: {s3: {bucket: abc, serverSideEncryption: {algorithm: AES256, kmsKeyID: a}}}}}",
			wantErr: "set algorithm to aws:kms, or remove kmsKeyID",
		},
		{
			name: "SSE-KMS on Google Cloud Storage",
			spec: "{backup: {target: {s3: {bucket: abc, endpoint: 'https://storage.googleapis.com', " +
				"serverSideEncryption: {algorithm: 'aws:kms'}}}}}",
			wantErr: "set a default Cloud KMS key on the bucket",
		},
		{
			name:    "watch progress interval too short",
			spec:    "{watchProgressNotifyInterval: 1ms}",
			wantErr: "watchProgressNotifyInterval must be between 1s and 1h",
		},
		{
			name:    "unknown log level",
			spec:    "{logLevel: verbose}",
			wantErr: `supported values: "Debug", "Info", "Warn", "Error"`,
		},
		{
			name:    "ranges without a load balancer",
			spec:    "{serviceTemplate: {spec: {loadBalancerSourceRanges: [10.0.0.0/8]}}}",
			wantErr: "set type to LoadBalancer, or remove the ranges",
		},
		{
			name:    "certificate lifetime too short",
			spec:    "{tls: {certificateLifetime: 59s}}",
			wantErr: "tls.certificateLifetime must be between 1m and",
		},
		{
			name:    "certificate lifetime in days",
			spec:    "{tls: {certificateLifetime: 90d}}",
			wantErr: "tls.certificateLifetime must be between 1m and",
		},
		{
			name:    "trustDelay too long for the CA lifetime",
			spec:    "{tls: {caLifetime: 8760h, trustDelay: 9000h}}",
			wantErr: "raise caLifetime or lower trustDelay",
		},
		{
			name:    "CA lifetime too short for the certificates",
			spec:    "{tls: {caLifetime: 2160h}}",
			wantErr: "raise caLifetime or lower certificateLifetime",
		},
		{
			name:    "URL as extra host",
			spec:    "{tls: {extraHosts: ['https://a']}}",
			wantErr: "spec.tls.extraHosts",
		},
		{
			name:    "restore and migration",
			spec:    "{bootstrap: {restore: {backupName: a}, migration: {endpoints: ['http://a']}}}",
			wantErr: "bootstrap.restore and bootstrap.migration are mutually exclusive",
		},
		{
			name:    "restore added to an existing cluster",
			before:  "{}",
			spec:    "{bootstrap: {restore: {backupName: a}}}",
			wantErr: "cannot be added to an existing RaftCluster",
		},
		{
			name:    "migration added to an existing cluster",
			before:  "{}",
			spec:    "{bootstrap: {migration: {endpoints: ['http://a']}}}",
			wantErr: "cannot be added to an existing RaftCluster",
		},
		{
			name:    "unfinished restore removed",
			before:  "{bootstrap: {restore: {backupName: a}}}",
			spec:    "{}",
			wantErr: "restore cannot be removed before it is complete",
		},
		{
			name:    "unfinished migration removed",
			before:  "{bootstrap: {migration: {endpoints: ['http://a']}}}",
			spec:    "{}",
			wantErr: "migration cannot be removed",
		},
		{
			name:    "in-place restore without a cluster ID",
			spec:    "{restoreInPlace: {revision: 5}}",
			wantErr: "needs both",
		},
		{
			name:    "in-place restore without a state to restore",
			spec:    "{restoreInPlace: {clusterID: 00000000000000ab}}",
			wantErr: "needs both",
		},
		{
			name:    "in-place restore of a file without a location",
			spec:    "{restoreInPlace: {clusterID: 00000000000000ab, file: a}}",
			wantErr: "needs a location",
		},
		{
			name:    "restore without a source",
			spec:    "{bootstrap: {restore: {revision: 5}}}",
			wantErr: "bootstrap.restore has no source",
		},
		{
			name:    "restore to both a time and a revision",
			spec:    "{bootstrap: {restore: {backupName: a, revision: 5, time: '2026-12-24T14:05:00Z'}}}",
			wantErr: "restore.time and restore.revision are mutually exclusive",
		},
		{
			name:    "private key in publicKeys",
			spec:    "{bootstrap: {restore: {backupName: a, publicKeys: [MC4CAQAwBQYDK2Vw]}}}",
			wantErr: "spec.bootstrap.restore.publicKeys[0]",
		},
		{
			name:    "a branch without a number",
			spec:    "{bootstrap: {restore: {backupName: a, branch: 00000000000000ab}}}",
			wantErr: "spec.bootstrap.restore.branch",
		},
		{
			name:    "skipHashCheck without a file",
			spec:    "{bootstrap: {restore: {backupName: a, skipHashCheck: true}}}",
			wantErr: "applies only to restore.file",
		},
		{
			name:    "restore of a file with publicKeys",
			spec:    "{bootstrap: {restore: {from: {s3: {bucket: abc}}, file: a.db, publicKeys: []}}}",
			wantErr: "restore.file has no signature",
		},
		{
			name:    "restore of a file with a branch",
			spec:    "{bootstrap: {restore: {from: {s3: {bucket: abc}}, file: a.db, branch: 00000000000000ab-1}}}",
			wantErr: "restore.file has only one state",
		},
		{
			name:    "a time without a zone",
			spec:    "{bootstrap: {restore: {backupName: a, time: '2026-12-24T14:05:00'}}}",
			wantErr: "spec.bootstrap.restore.time",
		},
		{
			name:    "restore of a file with a revision",
			spec:    "{bootstrap: {restore: {from: {s3: {bucket: abc}}, file: a.db, revision: 5}}}",
			wantErr: "restore.file has only one state",
		},
		{
			name:    "empty backup target",
			spec:    "{backup: {target: {}}}",
			wantErr: "set exactly one of s3, azure and volume",
		},
		{
			name:    "backup target with S3 and a volume",
			spec:    "{backup: {target: {s3: {bucket: abc}, volume: {claimName: a}}}}",
			wantErr: "set exactly one of s3, azure and volume",
		},
		{
			name:    "backup target with S3 and Azure",
			spec:    "{backup: {target: {s3: {bucket: abc}, azure: {storageAccount: abc, container: abc}}}}",
			wantErr: "set exactly one of s3, azure and volume",
		},
		{
			name:    "a host as storage account",
			spec:    "{backup: {target: {azure: {storageAccount: abc.blob.core, container: abc}}}}",
			wantErr: "storageAccount must be only the account name",
		},
		{
			name:    "a path as container",
			spec:    "{backup: {target: {azure: {storageAccount: abc, container: abc/d}}}}",
			wantErr: "write the rest of the path as prefix",
		},
		{
			name: "a SAS token in the endpoint",
			spec: `{backup: {target: {azure: {storageAccount: abc, container: abc, ` +
				`endpoint: "https://abc/?sig=a"}}}}`,
			wantErr: "without a container or a SAS token",
		},
		{
			name:    "a path outside the volume",
			spec:    "{backup: {target: {volume: {claimName: a, path: a/../..}}}}",
			wantErr: "spec.backup.target.volume.path",
		},
		{
			name:    "a password in an endpoint",
			spec:    "{bootstrap: {migration: {endpoints: ['https://root:secret@a']}}}",
			wantErr: "spec.bootstrap.migration.endpoints",
		},
		{
			name:    "a private key as recipient",
			spec:    "{backup: {target: {s3: {bucket: abc}}, encryption: {recipients: [AGE-SECRET-KEY-1]}}}",
			wantErr: "spec.backup.encryption.recipients",
		},
		{
			name:    "recovery with a name as cluster ID",
			spec:    "{recovery: {clusterID: demo, survivor: demo-0, abandon: []}}",
			wantErr: "spec.recovery.clusterID",
		},
	}
}

// invalidTemplates returns templates that set fields which the operator must own.
func invalidTemplates() []invalidSpec {
	pod := func(fields string) string { return "{podTemplate: {spec: {" + fields + "}}}" }
	member := func(fields string) string { return pod("containers: [{name: member, " + fields + "}]") }
	service := func(fields string) string { return "{serviceTemplate: {spec: {" + fields + "}}}" }

	return []invalidSpec{
		{
			name:    "grace period too short",
			spec:    pod("terminationGracePeriodSeconds: 1"),
			wantErr: "must be between 5 and 600",
		},
		{
			name:    "ServiceAccount in the Pod template",
			spec:    pod("serviceAccountName: a"),
			wantErr: "specify it in spec.serviceAccountName",
		},
		{
			name:    "host network",
			spec:    pod("hostNetwork: true"),
			wantErr: "members find each other",
		},
		{
			name:    "restart policy",
			spec:    pod("restartPolicy: Never"),
			wantErr: "the operator decides when its Pods run",
		},
		{
			name:    "ephemeral container",
			spec:    pod("ephemeralContainers: [{name: a, image: a}]"),
			wantErr: "and ephemeralContainers",
		},
		{
			name: "probe on the Job container",
			spec: "{jobPodTemplate: {spec: {containers: " +
				"[{name: raftsman, livenessProbe: {tcpSocket: {port: 1}}}]}}}",
			wantErr: "remove ports and probes",
		},
		{
			name:    "volume with the reserved name data",
			spec:    pod("volumes: [{name: data, emptyDir: {}}]"),
			wantErr: "choose another name",
		},
		{
			name:    "misspelled member container",
			spec:    pod("containers: [{name: members}]"),
			wantErr: "name it member",
		},
		{
			name:    "image on the member container",
			spec:    member("image: a"),
			wantErr: "set spec.image instead",
		},
		{
			name:    "probe on the member container",
			spec:    member("readinessProbe: {tcpSocket: {port: 1}}"),
			wantErr: "remove ports and probes",
		},
		{
			name:    "reserved variable on the member container",
			spec:    member("env: [{name: POD_NAME, value: a}]"),
			wantErr: "the operator sets them",
		},
		{
			name:    "resources on the member container",
			spec:    member("resources: {limits: {cpu: 1}}"),
			wantErr: "in spec.resources",
		},
		{
			name:    "reserved mount path with a double slash",
			spec:    member("volumeMounts: [{name: a, mountPath: /var//lib/raftsman}]"),
			wantErr: "another mountPath",
		},
		{
			name:    "reserved mount path with a dot",
			spec:    member("volumeMounts: [{name: a, mountPath: /etc/./raftsman}]"),
			wantErr: "another mountPath",
		},
		{
			name:    "reserved mount path with two dots",
			spec:    member("volumeMounts: [{name: a, mountPath: /a/../run/raftsman}]"),
			wantErr: "another mountPath",
		},
		{
			name:    "reserved mount path without the leading slash",
			spec:    member("volumeMounts: [{name: a, mountPath: var/lib/raftsman}]"),
			wantErr: "another mountPath",
		},
		{
			name:    "mount path inside the data directory",
			spec:    member("volumeMounts: [{name: a, mountPath: /var/lib/raftsman/log}]"),
			wantErr: "another mountPath",
		},
		{
			name:    "sidecar as a regular Job container",
			spec:    "{jobPodTemplate: {spec: {containers: [{name: a, image: a}]}}}",
			wantErr: "initContainers",
		},
		{
			name:    "arguments on the Job container",
			spec:    "{jobPodTemplate: {spec: {containers: [{name: raftsman, args: [a]}]}}}",
			wantErr: "and args",
		},
		{
			name:    "Service selector",
			spec:    service("selector: {a: b}"),
			wantErr: "remove selector and",
		},
		{
			name:    "Service port other than the client port",
			spec:    service("ports: [{port: 2380}]"),
			wantErr: "a Service of your own",
		},
		{
			name:    "Service targetPort other than the client port",
			spec:    service("ports: [{port: 2379, targetPort: admin}]"),
			wantErr: "a Service of your own",
		},
		{
			name:    "Service protocol UDP",
			spec:    service("ports: [{port: 2379, protocol: UDP}]"),
			wantErr: "a Service of your own",
		},
		{
			name:    "nodePort on a ClusterIP Service",
			spec:    service("ports: [{port: 2379, nodePort: 30079}]"),
			wantErr: "or remove nodePort",
		},
		{
			name:    "ExternalName Service",
			spec:    service("type: ExternalName"),
			wantErr: "set type to ClusterIP, NodePort or LoadBalancer",
		},
		{
			name:    "Service with externalIPs",
			spec:    service("externalIPs: [192.0.2.1]"),
			wantErr: "remove externalIPs",
		},
		{
			name:    "externalTrafficPolicy on a ClusterIP Service",
			spec:    service("externalTrafficPolicy: Local"),
			wantErr: "or remove the policy",
		},
		{
			name:    "both serviceAccountName and serviceAccountTemplate",
			spec:    "{serviceAccountName: a, serviceAccountTemplate: {}}",
			wantErr: "are mutually exclusive",
		},
		{
			name:    "reserved Pod label",
			spec:    "{podTemplate: {metadata: {labels: {raftsman.dev/cluster: a}}}}",
			wantErr: "remove the labels",
		},
		{
			name:    "claim label by which Argo CD prunes",
			spec:    "{storage: {claimTemplate: {metadata: {labels: {app.kubernetes.io/instance: a}}}}}",
			wantErr: "remove the labels",
		},
		{
			name:    "reserved claim annotation",
			spec:    "{storage: {claimTemplate: {metadata: {annotations: {raftsman.dev/member-id: a}}}}}",
			wantErr: "remove the annotations",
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
		{
			name:    "neither user nor ServiceAccount",
			spec:    allow("{prefixes: [a]}"),
			wantErr: "either serviceAccount or user",
		},
		{
			name:    "both user and ServiceAccount",
			spec:    allow("{user: a, serviceAccount: a, prefixes: [a]}"),
			wantErr: "write two entries",
		},
		{
			name:    "user without prefixes",
			spec:    allow("{user: a}"),
			wantErr: "needs prefixes",
		},
		{
			name:    "root with prefixes",
			spec:    allow("{user: root, prefixes: [a]}"),
			wantErr: "remove prefixes and permission",
		},
		{
			name:    "root with a permission",
			spec:    allow("{user: root, permission: Read}"),
			wantErr: "remove prefixes and permission",
		},
		{
			name:    "reserved user name",
			spec:    allow("{user: raftsman-metrics, prefixes: [a]}"),
			wantErr: "choose a name such as",
		},
		{
			name:    "user named like a ServiceAccount",
			spec:    allow("{user: 'system:serviceaccount:a:b', prefixes: [a]}"),
			wantErr: "choose a name",
		},
		{
			name:    "user with a namespace",
			spec:    allow("{user: a, namespace: b, prefixes: [a]}"),
			wantErr: "remove namespace",
		},
		{
			name:    "ServiceAccount with a password",
			spec:    allow("{serviceAccount: a, prefixes: [a], password: {secretName: p}}"),
			wantErr: "use user instead",
		},
		{
			name:    "user with a password in two entries",
			spec:    allow(password + "," + password),
			wantErr: "in only one",
		},
		{
			name:    "two certificates in the same Secret",
			spec:    allow(certificate + "," + certificate),
			wantErr: "a different name for each",
		},
		{
			name:    "password and certificate in the same Secret",
			spec:    allow(password + "," + certificate),
			wantErr: "choose two different names",
		},
		{
			name:    "password login while certificates are required",
			spec:    "{access: [" + password + "]}",
			wantErr: "set tls.clients to Allow",
		},
		{
			name:    "passwords without TLS and without a root password",
			spec:    with("clients: Disable", password),
			wantErr: "user: root and a password",
		},
		{
			name:    "certificate while TLS is disabled",
			spec:    with("clients: Disable", certificate),
			wantErr: "set it to Allow",
		},
		{
			name:    "certificate in the Secret of the shared CA",
			spec:    with("sharedCASecretName: p", certificate),
			wantErr: "choose another name",
		},
		{
			name:    "shared CA while plaintext is allowed",
			spec:    with("clients: Allow, sharedCASecretName: p", ""),
			wantErr: "set it to Require",
		},
		{
			name:    "anonymous access while certificates are required",
			spec:    "{anonymousAccess: true}",
			wantErr: "remove anonymousAccess, or set tls.clients to Allow",
		},
		{
			name:    "anonymous access with a password",
			spec:    "{anonymousAccess: true, tls: {clients: Allow}, access: [" + password + "]}",
			wantErr: "passwords would protect nothing",
		},
		{
			name:    "no way to authenticate",
			spec:    "{tls: {clients: Disable}}",
			wantErr: "no client can authenticate",
		},
		{
			name:    "last password removed while TLS is disabled",
			before:  with("clients: Disable", "{user: root, password: {secretName: p}}"),
			spec:    "{tls: {clients: Disable}}",
			wantErr: "no client can authenticate",
		},
		{
			name:    "anonymous access removed while TLS is disabled",
			before:  "{anonymousAccess: true, tls: {clients: Disable}}",
			spec:    "{tls: {clients: Disable}}",
			wantErr: "no client can authenticate",
		},
		{
			name:    "caKey equals the certificate's key in the Secret",
			spec:    secret("secretName: a, caKey: tls.crt"),
			wantErr: "choose three different names",
		},
		{
			name:    "Secret name reserved for ServiceAccounts",
			spec:    secret("secretName: a-client.b.c"),
			wantErr: "choose another",
		},
		{
			name:    "certificate in the members' Secret",
			spec:    secret("secretName: NAME-member"),
			wantErr: "already writes",
		},
		{
			name:    "shared CA in the signing key's Secret",
			spec:    with("sharedCASecretName: NAME-backup-signing", ""),
			wantErr: "already writes",
		},
	}
}
