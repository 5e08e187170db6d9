package authority

import (
	"strings"
	"testing"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

const openMetrics, closedMetrics = true, false

// wantAnonymous settles the world, and checks the wanted authentication setting and who may read the metrics.
func (w *world) wantAnonymous(when string, setting model.Authentication, metrics bool) {
	w.t.Helper()
	w.settle()
	if got := w.tls.Authentication; got != setting {
		w.t.Errorf("%s: Authentication = %d, want %d", when, got, setting)
	}

	open := modeOf(w.Directory) != pki.ModeRequire
	if explicit := w.grants().AnonymousMetrics; explicit != nil {
		open = *explicit
	}
	if open != metrics || w.tls.Status.AnonymousMetrics != metrics {
		w.t.Errorf("%s: the metrics are open = %t, and the status says %t; want %t",
			when, open, w.tls.Status.AnonymousMetrics, metrics)
	}
}

// grants returns the grants that the last member has loaded.
func (w *world) grants() pki.Grants {
	w.t.Helper()
	grants, err := pki.ParseGrants(w.members[len(w.members)-1][pki.FileClientGrants])
	if err != nil {
		w.t.Fatal(err)
	}
	return grants
}

func TestClientModeOpensNothing(t *testing.T) {
	for _, mode := range []api.TLSMode{api.TLSAllow, api.TLSDisable} {
		created := newWorld(t)
		created.Cluster.Spec.TLS.Clients = mode
		created.wantAnonymous("a new cluster", model.AuthenticationOn, closedMetrics)
		created.stored = nil
		created.wantAnonymous("after the loss of the state", model.AuthenticationOn, closedMetrics)

		changed := newRunningWorld(t)
		changed.auth = true
		changed.Cluster.Spec.TLS.Clients = mode
		changed.wantAnonymous("after a change from Require", model.AuthenticationOn, closedMetrics)
		changed.wantMode(pki.Mode(mode))
	}
}

// An administrator or a restore may have disabled authentication. Plain text must wait until it is enabled again.
func TestPlainTextWaitsForAuthentication(t *testing.T) {
	w := newRunningWorld(t)
	w.Cluster.Spec.TLS.Clients = api.TLSAllow
	w.settle()
	w.wantMode(pki.ModeRequire)

	w.auth = true
	w.settle()
	w.wantMode(pki.ModeAllow)
}

func TestAnonymousSettingsLastWhileTheyAreInTheSpec(t *testing.T) {
	w := newRunningWorld(t)
	spec := &w.Cluster.Spec

	spec.AnonymousMetrics = new(true)
	w.reconcile()
	if !strings.Contains(w.tls.Pending, "metrics") {
		t.Errorf("Pending before the members have loaded the setting = %q, want it to mention metrics", w.tls.Pending)
	}
	w.wantAnonymous("with anonymousMetrics", model.AuthenticationOn, openMetrics)
	w.wantMode(pki.ModeRequire)
	if w.tls.Pending != "" {
		t.Errorf("Pending = %q, want none", w.tls.Pending)
	}

	spec.AnonymousMetrics = nil
	spec.AnonymousAccess = new(true)
	spec.TLS.Clients = api.TLSAllow
	w.wantAnonymous("with anonymousAccess", model.AuthenticationOff, closedMetrics)

	spec.AnonymousAccess = nil
	w.wantAnonymous("without both", model.AuthenticationOn, closedMetrics)
}

// A stored state may leave the keys and the metrics open although the spec does not ask for that. Only the spec counts.
func TestStoredStateOpensNothing(t *testing.T) {
	w := newWorld(t)
	w.Cluster.Spec.TLS.Clients = api.TLSAllow
	w.settle()

	s := Decode(w.stored)
	s.Authenticates = false
	s.Grants.AnonymousMetrics = nil
	var err error
	if w.stored, err = s.Encode(); err != nil {
		t.Fatal(err)
	}
	w.Directory = s.Directory()
	w.loadSecrets()

	w.wantAnonymous("with an open state", model.AuthenticationOn, closedMetrics)
	if !Decode(w.stored).Authenticates {
		t.Error("Authenticates = false, so a rollback of the operator could leave the cluster open")
	}
}
