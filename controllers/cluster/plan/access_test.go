package plan

import (
	"fmt"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// These tests cover the SetAccess step, which sends the members the users from spec.access and turns authentication on
// or off. Most tests take an observation of a healthy simulated cluster (see world_test.go), modify it, and check which
// step Next returns.

// observeAccess returns an observation of the simulated cluster in the client TLS mode Require, in which the members
// report the given authentication setting and users.
func (w *world) observeAccess(enabled bool, users ...admin.User) Observation {
	seen := w.observe().seen
	seen.TLS = model.TLS{Authentication: model.AuthenticationOn, PublishedClients: api.TLSRequire}
	for _, p := range seen.Pods {
		if p.Joined() {
			p.Report.Access = &admin.AccessStatus{Enabled: enabled, UsersDigest: admin.UsersDigest(users)}
		}
	}
	return seen
}

// Authentication is disabled only on request, whatever the client TLS mode.
//
// Each case runs twice. In the second run the members have a user that the spec lacks, so SetAccess is always needed.
func TestAuthenticationIsDisabledOnlyOnRequest(t *testing.T) {
	w := readyWorld(t)
	for _, c := range []struct {
		name        string
		setting     model.Authentication
		published   api.TLSMode // the client mode in the members' Secret
		enabled     bool        // whether the members report that authentication is enabled
		wantEnabled bool
		wantReason  string // the reason of the AccessControlled condition, before the step
	}{
		{
			name:        "Require enables authentication",
			setting:     model.AuthenticationOn,
			published:   api.TLSRequire,
			enabled:     false,
			wantEnabled: true,
			wantReason:  api.ReasonUpdatingAccess,
		},
		{
			name:        "Require keeps authentication enabled",
			setting:     model.AuthenticationOn,
			published:   api.TLSRequire,
			enabled:     true,
			wantEnabled: true,
			wantReason:  api.ReasonPodCertificates,
		},
		{
			name:        "Allow enables authentication",
			setting:     model.AuthenticationOn,
			published:   api.TLSAllow,
			enabled:     false,
			wantEnabled: true,
			wantReason:  api.ReasonUpdatingAccess,
		},
		{
			name:        "Allow keeps authentication enabled",
			setting:     model.AuthenticationOn,
			published:   api.TLSAllow,
			enabled:     true,
			wantEnabled: true,
			wantReason:  api.ReasonPodCertificates,
		},
		{
			name:        "Disable keeps authentication enabled",
			setting:     model.AuthenticationOn,
			published:   api.TLSDisable,
			enabled:     true,
			wantEnabled: true,
			wantReason:  api.ReasonUpdatingAccess,
		},
		{
			name:        "anonymous access disables authentication",
			setting:     model.AuthenticationOff,
			published:   api.TLSAllow,
			enabled:     true,
			wantEnabled: false,
			wantReason:  api.ReasonUpdatingAccess,
		},
		{
			name:        "anonymous access keeps authentication disabled",
			setting:     model.AuthenticationOff,
			published:   api.TLSDisable,
			enabled:     false,
			wantEnabled: false,
			wantReason:  api.ReasonNotEnforced,
		},
		{
			name:        "unreadable Secrets change nothing",
			enabled:     true,
			wantEnabled: true,
			wantReason:  api.ReasonPodCertificates,
		},
	} {
		for _, users := range [][]admin.User{nil, {{Name: "removed"}}} {
			seen := w.observeAccess(c.enabled, users...)
			seen.TLS = model.TLS{Authentication: c.setting, PublishedClients: c.published}
			step := Next(w.want, seen, w.now)
			a, sent := step.Action.(model.SetAccess)
			if wantSent := c.enabled != c.wantEnabled || users != nil; sent != wantSent {
				t.Errorf("%s, users %v: step = %s, want SetAccess = %t", c.name, users, step, wantSent)
			}
			if sent && a.Access.Enabled != c.wantEnabled {
				t.Errorf("%s, users %v: Enabled = %t, want %t", c.name, users, a.Access.Enabled, c.wantEnabled)
			}
			reason := describedCondition(w.want, seen, w.now, api.ConditionAccessControlled).Reason
			if users == nil && reason != c.wantReason {
				t.Errorf("%s: AccessControlled reason = %s, want %s", c.name, reason, c.wantReason)
			}
		}
	}
}

// If a user has a password, authentication is enabled in every TLS mode, but only once the password's hash is known.
// root has no password here, so it is not sent.
func TestPasswordsEnableAuthenticationInEveryMode(t *testing.T) {
	w := readyWorld(t)
	w.want.Users = []admin.User{{Name: "shop"}, {Name: api.RootUser}}
	w.want.HasPasswords = true
	want := fmt.Sprint(admin.Access{Enabled: true, Users: []admin.User{{Name: "shop", PasswordHash: "h"}}})

	for _, published := range []api.TLSMode{api.TLSRequire, api.TLSAllow, api.TLSDisable} {
		seen := w.observeAccess(published == api.TLSRequire)
		seen.TLS.PublishedClients = published
		if step := Next(w.want, seen, w.now); step.Kind() == "SetAccess" {
			t.Errorf("%s: step = %s, want no SetAccess while the hashes are unknown", published, step)
		}

		seen.TLS.Passwords.Hashes = map[string]string{"shop": "h"}
		action, _ := Next(w.want, seen, w.now).Action.(model.SetAccess)
		if got := fmt.Sprint(action.Access); got != want {
			t.Errorf("%s: Access = %s, want %s", published, got, want)
		}
	}
}

// Removing a user takes effect even while the operator is waiting for something else.
func TestRevocationWaitsForNoOperation(t *testing.T) {
	w := readyWorld(t)
	for _, c := range []struct {
		state  string
		change func(*Spec, *Observation)
		sent   bool
	}{
		{"a blocked scale-out", func(s *Spec, _ *Observation) { s.Replicas = 5 }, true},
		{
			"outdated objects",
			func(_ *Spec, o *Observation) { o.Outdated = []model.OutdatedObject{{Kind: "Service"}} },
			true,
		},
		{"a foreign member", func(_ *Spec, o *Observation) { o.Pods[2].Report.ClusterID = "other" }, true},
		{"an unreachable leader", func(s *Spec, o *Observation) {
			leader, _ := o.Leader()
			o.Pods[s.Ordinal(leader.Name)].Report = nil
		}, true},
		{"spec.paused", func(s *Spec, _ *Observation) { s.Paused = true }, false},
		{"a cluster that is not initialized", func(_ *Spec, o *Observation) { o.Persisted.Initialized = false }, false},
	} {
		want, seen := w.want, w.observeAccess(true, admin.User{Name: "removed"})
		c.change(&want, &seen)
		if step := Next(want, seen, w.now); (step.Kind() == "SetAccess") != c.sent {
			t.Errorf("with %s: step = %s, want SetAccess = %t", c.state, step, c.sent)
		}
	}
}

// requireAccessStepAndFailIt checks that seen leads to a SetAccess step, and returns the observation after that step
// has failed.
func (w *world) requireAccessStepAndFailIt(t *testing.T, seen Observation) Observation {
	t.Helper()
	step := Next(w.want, seen, w.now)
	if step.Kind() != "SetAccess" || !step.Housekeeping() {
		t.Fatalf("step = %s, want a SetAccess that can be deferred", step)
	}
	return seen.AssumeDone(model.DeferredStep{Step: step, Refusal: "refused"})
}

func TestFailingAccessIsReportedAndDoesNotDelayReplacement(t *testing.T) {
	w := readyWorld(t)
	seen := w.requireAccessStepAndFailIt(t, w.observeAccess(false))
	access := describedCondition(w.want, seen, w.now, api.ConditionAccessControlled)
	is, message := access.Status, access.Message
	if is != "False" {
		t.Errorf("AccessControlled = %s, want False", is)
	}
	if !strings.Contains(message, "refused") {
		t.Errorf("AccessControlled message = %q, want it to quote the rejection", message)
	}
	if step := Next(w.want, seen, w.now); step.Done() {
		t.Errorf("step = %s, want it to wait for the retry", step)
	}

	// While SetAccess keeps failing, a corrupt member is still removed.
	w.claims[1].corrupt = true
	seen = w.requireAccessStepAndFailIt(t, w.observeAccess(false))
	if step := Next(w.want, seen, w.now); step.Kind() != "ChangeMembership" {
		t.Errorf("with a corrupt member: step = %s, want ChangeMembership", step)
	}
}

// A new cluster is opened to clients only once the access rules in the spec are in force. Otherwise its first clients
// would have more access than they should.
func TestNewClusterOpensWithAuthentication(t *testing.T) {
	w := readyWorld(t)
	w.currentGroup().openToClients = false

	const opens, staysClosed = true, false
	check := func(state string, seen Observation, wantOpen bool) {
		if step := Next(w.want, seen, w.now); (step.Kind() == "OpenToClients") != wantOpen {
			t.Errorf("%s: step = %s, want OpenToClients = %t", state, step, wantOpen)
		}
	}

	check("authentication is enabled", w.observeAccess(true), opens)
	check("enabling it has failed", w.requireAccessStepAndFailIt(t, w.observeAccess(false)), staysClosed)

	// A restore brings back the users that were in the backup, which may differ from those in the spec.
	restored := w.observeAccess(true)
	for _, p := range restored.Pods {
		p.Report.Access = &admin.AccessStatus{Enabled: true, UsersDigest: "of an earlier spec"}
	}
	check("replacing the restored users has failed", w.requireAccessStepAndFailIt(t, restored), staysClosed)

	// The mode Allow needs authentication too, unless the spec asks for anonymous access.
	seen := w.observeAccess(false)
	seen.TLS.PublishedClients = api.TLSAllow
	check("the mode is Allow", w.requireAccessStepAndFailIt(t, seen), staysClosed)
	seen.TLS.Authentication = model.AuthenticationOff
	check("anonymous access", seen, opens)
	w.want.HasPasswords = true
	check("anonymous access, with passwords", seen, staysClosed)

	// An unknown setting is treated as enabled.
	w.want.HasPasswords = false
	seen.TLS = model.TLS{}
	check("the setting is unknown", seen, staysClosed)
}
