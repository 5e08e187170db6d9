package kube

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/cluster/secrets"
)

const exportedSpec = `
replicas: 3
paused: true
bootstrap: {migration: {endpoints: ["http://etcd:2379"], secretName: leftover}}
backup:
  target: {s3: {bucket: backups, credentialsSecretName: s3}}
  encryption: {recipients: [age1], identitySecretName: identity}
tls: {sharedCASecretName: demo-kamaji, revocationListSecretName: crl}
access:
- {user: root, password: {secretName: login, key: pw}, certificate: {secretName: admin}}
- {serviceAccount: shop, prefixes: [shop/]}
networkPolicy: {clients: [{podSelector: {matchLabels: {app: shop}}}]}
serviceTemplate: {spec: {type: LoadBalancer}}
serviceAccountName: cloud
podTemplate:
  metadata: {annotations: {secretName: not-a-reference}}
  spec:
    topologySpreadConstraints: [{labelSelector: {matchLabels: {raftsman.dev/cluster: demo}}}]
    imagePullSecrets: [{name: registry}]
    containers:
    - name: sidecar
      env: [{name: A, valueFrom: {secretKeyRef: {name: absent, key: a, optional: true}}}]
      envFrom: [{configMapRef: {name: proxy}}]
    volumes: [{name: metrics, secret: {secretName: demo-metrics}}]
`

// newExportable returns a cluster with exportedSpec, a schedule, and the Secrets that the user and the operator create.
func newExportable(t *testing.T) Cluster {
	t.Helper()
	w := newFakeKube()
	if err := yaml.UnmarshalStrict([]byte(exportedSpec), &w.cluster.Spec); err != nil {
		t.Fatal(err)
	}
	w.cluster.UID = "source"
	w.cluster.Status.OperatorNamespace = "operator"
	w.cluster.Status.Migration = &api.MigrationStatus{Phase: api.PhaseComplete}
	w.addSchedule("nightly", "offsite")
	w.others = append(w.others, &corev1.ConfigMap{ObjectMeta: object("proxy")})
	for _, name := range []string{"s3", "identity", "crl", "login", "registry", "unrelated"} {
		data := map[string][]byte{"pw": []byte(name)}
		w.others = append(w.others, &corev1.Secret{ObjectMeta: object(name), Data: data})
	}
	c := w.open(t)

	// The operator would wait for a valid revocation list.
	created := c.DeepCopy()
	created.Spec.TLS.RevocationListSecretName = ""
	store := &secrets.Store{Objects: c.client.Objects, Live: c.client.Objects, Namespace: "operator"}
	c.Status.Signing = store.Load(t.Context(), created).Sync(t.Context(), model.Spec{}, model.Observation{},
		time.Now()).Signing
	return c
}

// exported returns the documents of an export by "KIND NAMESPACE/NAME", its RaftCluster, and its notes.
func exported(t *testing.T, c Cluster, o ExportOptions) (map[string]string, *api.RaftCluster, string) {
	t.Helper()
	export, err := c.Export(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}

	documents := map[string]string{}
	var cluster *api.RaftCluster
	for text := range strings.SplitSeq(string(export.YAML), "---\n") {
		o := &api.RaftCluster{}
		if err := yaml.Unmarshal([]byte(text), o); err != nil && strings.Contains(text, "kind: RaftCluster\n") {
			t.Fatal(err)
		}
		documents[o.Kind+" "+o.Namespace+"/"+o.Name] = text
		if o.Kind == api.Kind {
			cluster = o
		}
	}
	return documents, cluster, strings.Join(export.Notes, "\n")
}

func wantInExport(t *testing.T, documents map[string]string, object string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(documents[object], part) {
			t.Errorf("%s lacks %q:\n%s", object, part, documents[object])
		}
	}
}

func TestExportHasAllReferencedObjects(t *testing.T) {
	c := newExportable(t)
	documents, _, notes := exported(t, c, ExportOptions{Purpose: ForStandby})
	want := []string{
		"ConfigMap default/proxy", "RaftBackupSchedule default/nightly", "RaftCluster default/demo",
		"Secret default/crl", "Secret default/demo-backup-signing", "Secret default/demo-ca-import",
		"Secret default/identity", "Secret default/login", "Secret default/registry", "Secret default/s3",
		"Secret operator/raftsman-import.default.demo",
	}
	if got := slices.Sorted(maps.Keys(documents)); !slices.Equal(got, want) {
		t.Errorf("objects = %q, want %q", got, want)
	}
	for _, missing := range []string{"ServiceAccount cloud", "PersistentVolumeClaim offsite"} {
		if !strings.Contains(notes, missing) {
			t.Errorf("notes = %q, want %s", notes, missing)
		}
	}

	documents, _, _ = exported(t, c, ExportOptions{SecretsOnly: true})
	want = slices.DeleteFunc(want, func(object string) bool { return strings.HasPrefix(object, "Raft") })
	if got := slices.Sorted(maps.Keys(documents)); !slices.Equal(got, want) {
		t.Errorf("with SecretsOnly, objects = %q, want %q", got, want)
	}
}

func TestExportNeverStartsEmpty(t *testing.T) {
	c := newExportable(t)
	to := client.ObjectKey{Namespace: "new"}
	for _, test := range []struct {
		options            ExportOptions
		standby, hasBackup bool
		from               api.RelativePath
	}{
		{options: ExportOptions{Purpose: ForStandby}, standby: true, hasBackup: true},
		{options: ExportOptions{Purpose: ForStandby, To: to}, standby: true, hasBackup: true, from: "default/demo"},
		{options: ExportOptions{Purpose: ForRehearsal}, standby: true, from: "default/demo"},
		{options: ExportOptions{Purpose: ForRestore}, hasBackup: true},
		{options: ExportOptions{Purpose: ForRestore, To: to}, hasBackup: true, from: "default/demo"},
	} {
		_, got, _ := exported(t, c, test.options)
		spec, restore := got.Spec, got.Spec.Bootstrap.Restore
		if restore == nil || spec.Bootstrap.Migration != nil || spec.Paused {
			t.Fatalf("%+v: spec = %+v, want only a restore", test.options, spec)
		}

		var from api.RelativePath
		if restore.From != nil {
			from = restore.From.S3.Prefix
		}
		if spec.Standby != test.standby || (spec.Backup != nil) != test.hasBackup || from != test.from {
			t.Errorf("%+v: standby = %t, backup = %v, from = %q", test, spec.Standby, spec.Backup, from)
		}
		if want := []api.PublicKey{c.Status.Signing.PublicKey}; !slices.Equal(restore.PublicKeys, want) {
			t.Errorf("%+v: PublicKeys = %v, want %v", test.options, restore.PublicKeys, want)
		}
	}
}

func TestExportForMove(t *testing.T) {
	c := newExportable(t)
	move := ExportOptions{Purpose: ForMove, To: client.ObjectKey{Namespace: "new"}}
	documents, got, _ := exported(t, c, move)
	wantInExport(t, documents, "RaftCluster new/demo", "https://demo-2.demo-peer.default.svc:2379", "prefix: move-",
		"secretName: demo-client", "namespace: default", "kubernetes.io/metadata.name: default")
	if got.Spec.ServiceTemplate.Spec.Type != "" {
		t.Error("the new cluster has the source's Service template")
	}

	c.Status.TLS.Clients = api.TLSDisable
	documents, _, _ = exported(t, c, move)
	wantInExport(t, documents, "RaftCluster new/demo", "http://demo-0.", "secretName: demo-source")
	wantInExport(t, documents, "Secret new/demo-source", "username: cm9vdA==", "password: bG9naW4=") // root, login
}

func TestExportIntoTheSameNamespaceRenamesObjects(t *testing.T) {
	options := ExportOptions{Purpose: ForStandby, To: client.ObjectKey{Name: "copy"}}
	documents, _, _ := exported(t, newExportable(t), options)
	wantInExport(t, documents, "RaftCluster default/copy", "secretName: copy-admin", "SecretName: copy-kamaji",
		"raftsman.dev/cluster: copy")
	wantInExport(t, documents, "RaftBackupSchedule default/copy-nightly", "clusterName: copy")
	wantInExport(t, documents, "Secret default/copy-backup-signing", "signing.key")
}

func TestExportIsCompleteOrFails(t *testing.T) {
	remove := func(namespace, name string) func(Cluster) {
		return func(c Cluster) {
			secret := &corev1.Secret{ObjectMeta: object(name)}
			secret.Namespace = namespace
			if err := c.client.Objects.Delete(t.Context(), secret); err != nil {
				t.Fatal(err)
			}
		}
	}

	for want, change := range map[string]func(Cluster){
		"needs Secret default/login":               remove("default", "login"),
		"needs Secret default/demo-backup-signing": remove("default", "demo-backup-signing"),
		"from the operator's namespace":            remove("operator", "raftsman-ca.default.demo"),
		"follows another cluster":                  func(c Cluster) { c.Spec.Standby = true },
		"revocations may be missing":               func(c Cluster) { c.Generation++ },
		"has no spec.backup":                       func(c Cluster) { c.Spec.Backup = nil },
		"has no archive":                           func(c Cluster) { c.Spec.Backup.Archive.Enabled = new(false) },
		"are encrypted": func(c Cluster) {
			c.Spec.Backup.Encryption.IdentitySecretName = ""
		},
	} {
		c := newExportable(t)
		change(c)
		export, err := c.Export(t.Context(), ExportOptions{Purpose: ForStandby})
		if err == nil || !strings.Contains(err.Error(), want) || export.YAML != nil {
			t.Errorf("error = %v with %d bytes of output, want only the error %q", err, len(export.YAML), want)
		}
	}
}
