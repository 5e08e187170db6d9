package authority

import (
	"strings"
	"testing"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/plan"
)

const openMetrics, closedMetrics = true, false

// wantAnonymous settles the world, and checks the wanted authentication setting and who may read the metrics.
func (w *world) wantAnonymous(when string, setting plan.Authentication, metrics bool) {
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

// newWorldOfFirstRelease returns a cluster as the operator of release 0.2.0 has left it.
func newWorldOfFirstRelease(t *testing.T, mode api.TLSMode, auth bool) *world {
	w := newWorld(t)
	w.Cluster.Spec.TLS.Clients = mode
	w.auth = auth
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
	return w
}

func TestClientModeOpensNothing(t *testing.T) {
	for _, mode := range []api.TLSMode{api.TLSAllow, api.TLSDisable} {
		created := newWorld(t)
		created.Cluster.Spec.TLS.Clients = mode
		created.wantAnonymous("a new cluster", plan.AuthenticationOn, closedMetrics)
		created.stored = nil
		created.wantAnonymous("after the loss of the state", plan.AuthenticationOn, closedMetrics)

		changed := newWorldOfFirstRelease(t, api.TLSRequire, true)
		changed.Cluster.Spec.TLS.Clients = mode
		changed.wantAnonymous("after a change from Require", plan.AuthenticationOn, closedMetrics)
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
	w.wantAnonymous("with anonymousMetrics", plan.AuthenticationOn, openMetrics)
	w.wantMode(pki.ModeRequire)
	if w.tls.Pending != "" {
		t.Errorf("Pending = %q, want none", w.tls.Pending)
	}

	spec.AnonymousMetrics = nil
	spec.AnonymousAccess = new(true)
	spec.TLS.Clients = api.TLSAllow
	w.wantAnonymous("with anonymousAccess", plan.AuthenticationOff, closedMetrics)

	spec.AnonymousAccess = nil
	w.wantAnonymous("without both", plan.AuthenticationOn, closedMetrics)
}

func TestUpgradeChangesNoAccess(t *testing.T) {
	for _, c := range []struct {
		mode        api.TLSMode
		auth        bool
		wantSetting plan.Authentication
		wantMetrics bool
	}{
		{api.TLSAllow, false, plan.AuthenticationInherited, openMetrics},
		{api.TLSDisable, false, plan.AuthenticationInherited, openMetrics},
		{api.TLSAllow, true, plan.AuthenticationOn, openMetrics},
		{api.TLSRequire, true, plan.AuthenticationOn, closedMetrics},
	} {
		w := newWorldOfFirstRelease(t, c.mode, c.auth)
		before := w.Directory
		w.wantAnonymous("after the upgrade", c.wantSetting, c.wantMetrics)
		if !equal(before, w.Directory) {
			t.Errorf("%s: the upgrade has changed the members' Secret", c.mode)
		}

		w.stored = nil
		w.wantAnonymous("after the loss of the state", c.wantSetting, c.wantMetrics)
	}
}

// Whatever closes an inherited opening closes it for good, even when it is undone.
func TestInheritedAccessDoesNotReturn(t *testing.T) {
	for name, c := range map[string]struct {
		change      func(*world)
		wantSetting plan.Authentication
		wantMetrics bool
	}{
		"anonymousAccess: false": {
			func(w *world) { w.Cluster.Spec.AnonymousAccess = new(false) }, plan.AuthenticationOn, openMetrics,
		},
		"anonymousAccess: true": {
			func(w *world) { w.Cluster.Spec.AnonymousAccess = new(true) }, plan.AuthenticationOn, openMetrics,
		},
		"a password":          {func(w *world) { w.addUser("shop") }, plan.AuthenticationOn, openMetrics},
		"etcdctl auth enable": {func(w *world) { w.auth = true }, plan.AuthenticationOn, openMetrics},
		"anonymousMetrics: false": {
			func(w *world) { w.Cluster.Spec.AnonymousMetrics = new(false) },
			plan.AuthenticationInherited, closedMetrics,
		},
		"Require": {
			func(w *world) { w.Cluster.Spec.TLS.Clients = api.TLSRequire }, plan.AuthenticationOn, closedMetrics,
		},
		"a user with a certificate, which closes nothing": {
			func(w *world) { w.Cluster.Spec.Access = []api.AccessEntry{{User: "shop"}} },
			plan.AuthenticationInherited, openMetrics,
		},
	} {
		w := newWorldOfFirstRelease(t, api.TLSAllow, false)
		original := w.Cluster.Spec
		c.change(w)
		w.settle()

		w.Cluster.Spec = original
		w.auth = false
		w.wantAnonymous("after undoing "+name, c.wantSetting, c.wantMetrics)
	}
}

func TestStatusReportsMembersThatIgnoreAnonymousMetrics(t *testing.T) {
	w := newWorld(t)
	w.release = "0.2"
	w.Cluster.Spec.TLS.Clients = api.TLSAllow
	w.settle()
	if s := w.tls.Status; !s.AnonymousMetrics || s.Problem != "" {
		t.Errorf("without the field, the status is %+v, want open metrics and no problem", s)
	}

	w.Cluster.Spec.AnonymousMetrics = new(false)
	w.settle()
	if s := w.tls.Status; !s.AnonymousMetrics || !strings.Contains(s.Problem, "upgrade the members") {
		t.Errorf("with the field, the status is %+v, want open metrics and a problem", s)
	}
}
