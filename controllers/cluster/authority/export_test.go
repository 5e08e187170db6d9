package authority

import (
	"maps"
	"strings"
	"testing"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
)

// newSource returns a serving cluster with a shared CA, and with a second client named admin.
func newSource(t *testing.T) *world {
	w := newWorld(t)
	w.Seen.Persisted.Initialized = true
	w.Cluster.Spec.TLS.SharedCASecretName = clientName
	w.Clients["admin"] = pki.Leaf{CommonName: "root", Client: true}
	w.settle()
	return w
}

func (w *world) export() Import {
	w.t.Helper()
	export, err := Decode(w.stored).Export()
	if err != nil {
		w.t.Fatal(err)
	}
	return Import{SecretName: "demo-ca-import", Export: export}
}

func (w *world) secretOf(name string) Data { return Decode(w.stored).ClientSecret(name) }

// importOnce applies an import that is then deleted, and returns the problem that it caused.
func (w *world) importOnce(i Import) (problem string) {
	w.t.Helper()
	w.Import = i
	w.reconcile()
	problem = w.tls.Status.Problem
	w.Import = Import{}

	// An import may replace all CAs at once, because no client is connected then.
	w.members = [3]Data{w.Directory, w.Directory, w.Directory}
	w.client = w.Published[clientName]
	w.settle()
	return problem
}

// newStandby returns a standby that was created from an export of w.
func (w *world) newStandby() *world {
	w.t.Helper()
	standby := newWorld(w.t)
	standby.Now = w.Now
	standby.Clients = maps.Clone(w.Clients)
	standby.Cluster.Spec = *w.Cluster.Spec.DeepCopy()
	standby.Cluster.Spec.Standby = true
	if problem := standby.importOnce(w.export()); problem != "" {
		w.t.Fatalf("Problem = %q, want none", problem)
	}
	standby.Seen.Persisted.Initialized = true
	return standby
}

// wantConnects checks that the members and a client with an unchanged Secret accept each other.
func (w *world) wantConnects(what string, client Data) {
	w.t.Helper()
	w.wantAdmitted(what, client, true)
	server := certificate{Cert: w.Directory[pki.FileServerCert], Key: w.Directory[pki.FileServerKey]}
	if err := server.verify(client[keyCA], w.Now); err != nil {
		w.t.Errorf("%s rejects the server certificate: %v", what, err)
	}
}

func TestImportKeepsClientsAndRevocations(t *testing.T) {
	source := newSource(t)
	removed, tenant := source.secretOf("admin"), source.issueTenantCert()
	delete(source.Clients, "admin")
	source.settle()

	standby := source.newStandby()
	standby.wantConnects("the source's client", source.client)
	standby.wantAccepted("a tenant of the shared CA", tenant)
	standby.wantAdmitted("a removed client", removed, false)
	source.wantConnects("the standby's client", standby.client)
	source.wantAccepted("a tenant of the standby", standby.issueTenantCert())
	if string(standby.Directory[pki.FileMemberCA]) == string(source.Directory[pki.FileMemberCA]) {
		t.Error("the standby has the source's member CA, want its own")
	}

	second := standby.newStandby()
	second.wantConnects("the first cluster's client after two imports", source.client)
	second.wantAdmitted("a removed client after two imports", removed, false)

	standby.stored = nil
	standby.settle()
	standby.wantAdmitted("a removed client after the loss of the state", removed, false)
}

// The source's clients may not have loaded its next CA yet, so the new cluster must wait for them too.
func TestImportDuringRotation(t *testing.T) {
	source := newSource(t)
	before := source.client
	source.requestRotation()
	source.settle()
	source.wantRotation(api.RotationTrusting)

	standby := source.newStandby()
	standby.wantConnects("a client from before the rotation", before)

	source.runFor(31 * day)
	standby.runFor(31 * day)
	standby.wantRotation(api.RotationRetiring)
	standby.wantConnects("a client from after the rotation", source.client)
}

func TestOldExportUndoesNoRevocation(t *testing.T) {
	source := newSource(t)
	standby := source.newStandby()
	old, admin := source.export(), source.secretOf("admin")
	standby.wantConnects("the admin", admin)

	delete(source.Clients, "admin")
	source.settle()
	standby.importOnce(source.export())
	standby.wantAdmitted("the admin after a refresh", admin, false)
	standby.importOnce(old)
	standby.wantAdmitted("the admin after an old export", admin, false)

	stolen := source.client
	source.Cluster.Annotations[api.AnnotationRotateCAs] = api.EmergencyRotationPrefix
	source.settle()
	source.runFor(secretDelay)
	standby.Now = source.Now
	standby.importOnce(source.export())
	standby.wantConnects("a client of the new CA", source.client)
	standby.wantAdmitted("a client of the withdrawn CA", stolen, false)

	if problem := standby.importOnce(old); !strings.Contains(problem, "withdrawn") {
		t.Errorf("Problem = %q, want a withdrawn CA", problem)
	}
	standby.wantAdmitted("a client of the withdrawn CA after an old export", stolen, false)
}

// After a switchover, the former standby revokes certificates that the former source has issued.
func TestRevocationAfterSwitchover(t *testing.T) {
	first := newSource(t)
	second, admin := first.newStandby(), first.secretOf("admin")
	first.Cluster.Spec.Standby = true
	second.Cluster.Spec.Standby = false

	delete(second.Clients, "admin")
	second.settle()
	second.wantAdmitted("the admin at the second site", admin, false)

	first.importOnce(second.export())
	first.wantAdmitted("the admin at the first site", admin, false)
	first.wantConnects("the second site's client", second.client)
}

func TestImportNeverReplacesTheCAsOfAServingCluster(t *testing.T) {
	w, other := newSource(t), newSource(t)
	client := w.client
	if problem := w.importOnce(other.export()); !strings.Contains(problem, "already serves clients") {
		t.Errorf("Problem = %q, want a rejected import", problem)
	}
	w.wantConnects("its own client", client)
	w.wantAdmitted("the other cluster's client", other.client, false)

	// An export that is applied to its own source by mistake changes nothing.
	before := w.Directory
	if problem := other.importOnce(other.export()); problem != "" {
		t.Errorf("after its own export, Problem = %q, want none", problem)
	}
	w.importOnce(w.export())
	if !equal(w.Directory, before) {
		t.Error("the cluster's own export has changed the members' files")
	}
}

func TestNewClusterWaitsForAUsableImport(t *testing.T) {
	export := newSource(t).export()
	for want, change := range map[string]func(*world){
		"damaged":         func(w *world) { w.Import.Export = []byte("{}") },
		"valid only from": func(w *world) { w.Now = w.Now.Add(defaultCALifetime) },
	} {
		w := newWorld(t)
		w.Import = export
		change(w)
		w.reconcile()
		w.wantRefusal(want)
		if w.stored != nil {
			t.Errorf("%s: the cluster has generated CAs, want it to wait", want)
		}
	}
}
