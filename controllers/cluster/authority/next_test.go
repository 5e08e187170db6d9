package authority

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/seeds"
)

// These tests run Next in a simulated cluster with three members and one client (see world_test.go). w.settle runs the
// operator until nothing changes, and w.runFor does that while time passes. Both fail the test as soon as any TLS
// connection in the cluster would fail, so some tests need no further checks. w.wantOnlyNewCAs(old) checks that no
// rotation is in progress, and that no CA from the directory old is trusted any more.
//
// w.down is the number of members that are down, and w.stored is the operator's state, including its CAs. w.Directory
// holds the files in the members' Secret, w.Published the clients' Secrets, and w.client the files that the client has
// loaded.
//
// The durations in the tests follow from the defaults:
//
//   - Certificates last 90 days, and are renewed after 60. They are overdue in the last sixth of their lifetime.
//   - CAs last ten years, and are rotated when a third of that is left.
//   - A rotation has three steps. Trusting adds the new CA, and gives clients 30 days (trustDelay) to load it. Issuing
//     replaces the certificates. Retiring keeps the old client CA for another certificate lifetime.

// A cluster with default settings runs for eleven years without human intervention.
func TestClusterOutlivesItsCertificatesAndCAs(t *testing.T) {
	w := newRunningWorld(t)
	w.wantMode(pki.ModeRequire)
	first := w.Directory

	// Jump ahead in steps after which the 90-day certificates are due for renewal, but still valid.
	const stepDays = 80
	for range 11 * 365 / stepDays {
		w.Now = w.Now.Add(stepDays * day)
		w.checkConnections()
		w.settle()
		s := w.tls.Status
		if s.Problem != "" {
			t.Fatalf("at %s: Problem = %q, want none", w.Now, s.Problem)
		}
		if left := s.CertificateExpirationTime.Sub(w.Now); left < 30*day {
			t.Fatalf("at %s: certificates expire in %s, want at least 30 days", w.Now, left)
		}
		if left := s.CAExpirationTime.Sub(w.Now); left < 1000*day {
			t.Fatalf("at %s: CAs expire in %s, want at least 1000 days", w.Now, left)
		}
	}

	w.wantOnlyNewCAs(first)
}

func TestRenewalAfterTwoThirdsOfLifetime(t *testing.T) {
	for name, prepare := range map[string]func(*world){
		"healthy":      func(*world) {},
		"paused":       func(w *world) { w.Cluster.Spec.Paused = true },
		"hibernated":   func(w *world) { w.Seen.StatefulSet.Replicas = 0 },
		"quorum lost":  func(w *world) { w.down = 2 },
		"invalid spec": func(w *world) { w.Cluster.Spec.TLS.ServerSecretName = "missing" },
		"in a rotation": func(w *world) {
			w.down = 1 // keeps the rotation from finishing
			w.requestRotation()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newRunningWorld(t)
			prepare(w)
			w.settle()
			before := w.stored
			w.runFor(60*day - time.Second)
			if !equal(before, w.stored) {
				t.Error("the state has changed before the renewal was due")
			}

			w.runFor(time.Second)
			if left := w.tls.Status.CertificateExpirationTime.Sub(w.Now); left != 90*day {
				t.Errorf("after the renewal was due, certificates expire in %s, want 90 days", left)
			}
		})
	}
}

// If no certificate is valid any more, one reconcile repairs the Secrets, although no member can respond. In the middle
// of a rotation, the clock jumps past the expiry of the certificates, past the expiry of the CAs, or back to before
// they were issued.
func TestOneReconcileReplacesExpiredCertificates(t *testing.T) {
	for _, absence := range []time.Duration{100 * day, 4000 * day, -day} {
		w := newRunningWorld(t)
		w.requestRotation()
		w.reconcile()

		w.Now, w.down = w.Now.Add(absence), len(w.members)
		w.reconcile()

		w.down = 0
		w.loadSecrets()
		w.checkConnections()
	}
}

func TestNewHostReplacesServerCertificate(t *testing.T) {
	w := newRunningWorld(t)
	w.Hosts = append(w.Hosts, "192.0.2.1")
	w.settle()
	if err := parse(w.Directory[pki.FileServerCert])[0].VerifyHostname("192.0.2.1"); err != nil {
		t.Errorf("server certificate does not cover the added host: %v", err)
	}
}

func TestShorterLifetimesReplaceCertificatesAndCAs(t *testing.T) {
	w := newRunningWorld(t)
	first := w.Directory
	w.Cluster.Spec.TLS = api.TLSSpec{
		CertificateLifetime: duration(time.Minute),
		CALifetime:          duration(10 * time.Minute),
	}
	w.settle()
	if left := w.tls.Status.CertificateExpirationTime.Sub(w.Now); left != time.Minute {
		t.Errorf("after shortening the lifetime, certificates expire in %s, want 1m", left)
	}

	// The ten-year CAs no longer match the spec, so they are rotated. That takes two minutes for the clients to load
	// the new CA, and one certificate lifetime to retire the old CA.
	w.runFor(4 * time.Minute)
	w.wantOnlyNewCAs(first)

	// The connections keep working beyond the expiry of the first short-lived CAs.
	w.runFor(10 * time.Minute)
}

func TestRotationWaitsInEachStep(t *testing.T) {
	w := newRunningWorld(t)
	first := w.Directory
	// Trusting waits for a member that is down.
	w.down = 1
	w.requestRotation()
	w.runFor(10 * day)
	w.wantRotation(api.RotationTrusting)
	if !bytes.Equal(w.Directory[pki.FileMemberCert], first[pki.FileMemberCert]) {
		t.Fatal("the member certificate changed before demo-0 trusted the new CA")
	}
	if got := w.tls.Status.Message; !strings.Contains(got, "demo-0") {
		t.Fatalf("Message = %q, want it to mention demo-0", got)
	}

	// Trusting then gives clients 30 days to load the new CA.
	w.down = 0
	w.settle()
	w.runFor(30*day - time.Second)
	w.wantRotation(api.RotationTrusting)
	if !bytes.Equal(w.Directory[pki.FileServerCert], first[pki.FileServerCert]) {
		t.Fatal("the server certificate has changed before clients had time to load the new CA")
	}

	// Issuing waits for a member that is down.
	w.Now = w.Now.Add(time.Second)
	w.reconcile()
	w.down = 1
	w.runFor(day)
	w.wantRotation(api.RotationIssuing)
	// Retiring waits until the client certificates of the previous CA have expired.
	w.down = 0
	w.checkConnections()
	w.settle()
	w.runFor(90*day - time.Second)
	w.wantRotation(api.RotationRetiring)
	if !bytes.Contains(w.Directory[pki.FileClientCA], first[pki.FileClientCA]) {
		t.Fatal("the previous client CA was removed while its certificates may be valid")
	}

	w.runFor(time.Second)
	w.wantOnlyNewCAs(first)
}

// The members must not present a certificate from the new CA while the client's Secret lacks that CA, even without a
// trust delay. If they did, the client's connections would fail.
func TestRotationWaitsForClientSecrets(t *testing.T) {
	w := newRunningWorld(t)
	w.Cluster.Spec.TLS.TrustDelay = duration(0)
	w.requestRotation()
	for range 5 { // simulate that only the members' Secret can be written
		w.storeNextState()
		w.Directory = Decode(w.stored).Directory()
		w.loadSecrets()
	}
	w.checkConnections()
}

func TestRotationWaitsForTheTrustBundle(t *testing.T) {
	w := newRunningWorld(t)
	w.Cluster.Spec.TLS.TrustDelay, w.TrustBundleOutdated = duration(0), true
	w.requestRotation()
	w.settle()
	w.wantRotation(api.RotationTrusting)
	w.TrustBundleOutdated = false
	w.settle()
	w.wantRotation(api.RotationRetiring)
}

// The old client CA stays trusted until the Pod certificates that it may have signed have expired, which takes a day.
// That holds even if the ServiceAccount has left the spec, and the certificate lifetime is now only six hours.
func TestCAOutlivesPodCertificates(t *testing.T) {
	w := newRunningWorld(t)
	first := w.Directory
	w.Cluster.Spec.Access = []api.AccessEntry{{ServiceAccount: "app"}}
	w.settle()
	w.Cluster.Spec.Access = nil
	w.Cluster.Spec.TLS = api.TLSSpec{CertificateLifetime: duration(6 * time.Hour), TrustDelay: duration(0)}
	w.requestRotation()
	w.settle()
	w.runFor(day - time.Second)
	w.wantRotation(api.RotationRetiring)
	w.runFor(time.Second)
	w.wantOnlyNewCAs(first)
}

// Only ServiceAccounts get Pod certificates, so other access entries must not prolong the trust in a compromised CA.
func TestUsersDoNotDelayRotation(t *testing.T) {
	w := newRunningWorld(t)
	first := w.Directory
	w.Cluster.Spec.Access = []api.AccessEntry{{User: "shop"}}
	w.settle()

	w.Cluster.Spec.TLS = api.TLSSpec{CertificateLifetime: duration(6 * time.Hour), TrustDelay: duration(0)}
	w.requestRotation()
	w.settle()
	w.runFor(6 * time.Hour)
	w.wantOnlyNewCAs(first)
}

// If any part of the stored state is corrupt, the operator creates new CAs and rotates to them without breaking a
// connection. It rebuilds the list of trusted CAs from the Secrets, but must not adopt a CA that someone has added to a
// client's Secret.
func TestLostCAsAreReplacedWithoutFailure(t *testing.T) {
	for _, key := range []string{keyState, keyMemberCAKey, keyClientCA} {
		w := newRunningWorld(t)
		first := w.Directory
		w.stored[key] = []byte("damaged")
		planted := w.newUserSecret(pki.Leaf{}, day)[keyCA]
		w.Published[clientName][keyCA] = slices.Concat(w.client[keyCA], planted)
		w.settle()
		if bytes.Contains(w.client[keyCA], planted) {
			t.Errorf("with a corrupt %s: a CA planted in a client's Secret is still trusted, want it dropped", key)
		}
		w.runFor(90 * day)
		w.wantOnlyNewCAs(first)
	}
}

// A cluster starts with Secrets that were copied from another cluster. Its first certificates must work without a
// report from any member, and no CA or key of the original cluster may remain.
func TestCopiedSecretsAreReplaced(t *testing.T) {
	// The original is shop/demo. The copy has another namespace or another name.
	for _, name := range []struct{ namespace, cluster string }{{"staging", "demo"}, {"shop", "other"}} {
		original, copied := newRunningWorld(t), newWorld(t)
		copied.Cluster.Namespace, copied.Cluster.Name = name.namespace, name.cluster
		copied.Cluster.Spec.TLS.Clients = api.TLSDisable
		copied.Directory, copied.Published[clientName] = original.Directory, original.client
		copied.down = 3
		copied.reconcile()

		files := copied.Directory
		err := pki.Verify(parse(files[pki.FileMemberCert]), parse(files[pki.FileMemberCA]), copied.Now,
			copied.memberIdentity())
		if err != nil {
			t.Errorf("%s: member certificate is invalid for the new cluster: %v", name, err)
		}
		if got := modeOf(files); got != pki.ModeRequire {
			t.Errorf("%s: client mode = %s, want %s", name, got, pki.ModeRequire)
		}

		for file, old := range original.Directory {
			isSetting := file == pki.FileClientMode || string(old) == emptyRevocationList
			if !isSetting && len(old) > 0 && bytes.Contains(files[file], old) {
				t.Errorf("%s: member file %s still has the original cluster's contents, want new contents", name, file)
			}
		}
		for file, old := range original.client {
			if bytes.Contains(copied.Published[clientName][file], old) {
				t.Errorf("%s: client file %s still has the original cluster's contents, want new contents", name, file)
			}
		}
	}
}

// After the state is lost, the operator recovers the client mode from the members' Secret and from the status, and the
// stricter one wins. Each case also loses or edits some of these. The first reconcile must still publish Require, even
// if the spec asks for Disable, which may be reached only step by step.
func TestLostStateKeepsRequiringTLS(t *testing.T) {
	for name, lose := range map[string]func(*world){
		"the members' Secret and the status are lost": func(w *world) {
			w.Directory = nil
			w.Cluster.Status = api.RaftClusterStatus{}
		},
		"the members' Secret is lost, and the spec asks for Disable": func(w *world) {
			w.Directory = nil
			w.Cluster.Spec.TLS.Clients = api.TLSDisable
		},
		"the status is lost, and the spec asks for Disable": func(w *world) {
			w.Cluster.Status = api.RaftClusterStatus{}
			w.Cluster.Spec.TLS.Clients = api.TLSDisable
		},
		"the members' Secret is edited to Allow": func(w *world) {
			w.Directory = Data{pki.FileClientMode: []byte("Allow")}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newRunningWorld(t)
			w.stored = nil
			lose(w)
			w.reconcile()
			w.wantMode(pki.ModeRequire)
			w.client = nil // the client's old files cannot keep working
			w.settle()
		})
	}
}

// The client mode moves through Disable, Allow and Require one step at a time, so that no two members ever use Disable
// and Require at once.
func TestModesChangeOneStepAtATime(t *testing.T) {
	w := newWorld(t)
	spec := &w.Cluster.Spec.TLS
	spec.Clients = api.TLSAllow
	w.Cluster.Spec.AnonymousAccess = new(true)
	w.settle()
	w.wantMode(pki.ModeAllow)

	// The mode survives the loss of the state.
	w.stored = nil
	w.settle()
	w.wantMode(pki.ModeAllow)

	// The mode does not change while the cluster is paused.
	spec.Clients, w.Cluster.Spec.Paused = api.TLSRequire, true
	w.settle()
	w.wantMode(pki.ModeAllow)
	w.Cluster.Spec.Paused = false
	w.settle()

	// The mode stays at Require until authentication is disabled, as the spec asks.
	spec.Clients, w.auth = api.TLSDisable, true
	w.settle()
	w.wantMode(pki.ModeRequire)
	if !strings.Contains(w.tls.Pending, "authentication") {
		t.Errorf("Pending = %q, want it to mention authentication", w.tls.Pending)
	}
	// While a member is down, the mode gets only as far as Allow, and that step can be reverted.
	w.auth, w.down = false, 1
	w.settle()
	w.wantMode(pki.ModeAllow)
	spec.Clients = ""
	w.settle()
	w.wantMode(pki.ModeRequire)

	// With all members up, the mode gets all the way to Disable.
	spec.Clients, w.down = api.TLSDisable, 0
	w.settle()
	w.wantMode(pki.ModeDisable)
}

// Require may have locked clients out, so going back to Allow must not wait for a member that is down. Going on to
// Disable must wait for it.
func TestRequireIsRevertedWhileAMemberIsDown(t *testing.T) {
	w := newWorld(t)
	w.auth = true
	for _, mode := range []api.TLSMode{api.TLSAllow, api.TLSRequire, api.TLSAllow} {
		w.Cluster.Spec.TLS.Clients = mode
		w.settle()
		w.wantMode(pki.Mode(mode))
		w.down = 1
	}
	w.Cluster.Spec.TLS.Clients = api.TLSDisable
	w.settle()
	w.wantMode(pki.ModeAllow) // the member that is down may have loaded Require
}

// This test follows a cluster with user-provided Secrets through its life: the Secrets are missing, provided, replaced,
// deleted, and finally removed from the spec. "m" has the member certificate, "s" the server certificate, and "c" the
// client CA.
func TestUserSecretsAreUsedRotatedAndRemoved(t *testing.T) {
	w := newWorld(t)
	w.Cluster.Spec.TLS = api.TLSSpec{
		MemberSecretName:   "m",
		ServerSecretName:   "s",
		ClientCASecretName: "c",
		TrustDelay:         duration(day),
	}
	// A new cluster waits for the user's Secrets.
	w.reconcile()
	if w.stored != nil {
		t.Fatal("a state was stored before the user's Secrets exist")
	}
	if want := "spec.tls.serverSecretName"; !strings.Contains(w.tls.Refusal, want) {
		t.Fatalf("Refusal = %q, want it to contain %q", w.tls.Refusal, want)
	}

	// provide creates all three Secrets from new CAs, waits for delay, and checks that the members use them. It returns
	// the client CA's Secret, which also holds a client certificate signed by that CA.
	const userLifetime = 60 * day
	provide := func(delay time.Duration) (client Data) {
		t.Helper()
		w.UserSecrets = map[string]Data{
			"m": w.newUserSecret(pki.Leaf{URI: w.memberIdentity().URI(), Server: true, Client: true}, userLifetime),
			"s": w.newUserSecret(pki.Leaf{Server: true}, userLifetime),
			"c": w.newUserSecret(pki.Leaf{Client: true}, 200*day), // outlives the test
		}

		w.settle()
		w.runFor(delay)
		if !Contains(w.Directory, Data{
			pki.FileMemberCert: w.UserSecrets["m"][keyCert],
			pki.FileServerCert: w.UserSecrets["s"][keyCert],
		}) {
			t.Fatal("the members do not use the user's certificates")
		}
		return w.UserSecrets["c"]
	}

	// The first Secrets are used at once. Their replacements are used after the trust delay of one day.
	oldClient := provide(0)
	currentClient := provide(day)

	// During that rotation, the members accept the clients of both CAs.
	type accepted struct{ old, current bool }
	wantAccepted := func(want accepted) {
		t.Helper()
		if err := w.verifyClient(w.Directory, oldClient); (err == nil) != want.old {
			t.Fatalf("client of the previous CA: verification error = %v, want accepted = %t", err, want.old)
		}
		if err := w.verifyClient(w.Directory, currentClient); (err == nil) != want.current {
			t.Fatalf("client of the current CA: verification error = %v, want accepted = %t", err, want.current)
		}
	}
	wantAccepted(accepted{old: true, current: true})
	if w.verifyClient(w.Directory, w.UserSecrets["s"]) == nil {
		t.Error("members accept a client certificate signed by the server CA, want it rejected")
	}

	// Without the Secrets, the members keep the last certificates until they are about to expire.
	provided := w.UserSecrets["s"]
	w.UserSecrets = nil
	w.runFor(51 * day) // 8 of the certificates' 60 days are left, so they are overdue
	if !bytes.Equal(w.Directory[pki.FileServerCert], provided[keyCert]) {
		t.Fatal("the user's server certificate was replaced before its expiry")
	}
	if want := "the server certificate expires at"; !strings.Contains(w.tls.Status.Problem, want) {
		t.Fatalf("Problem = %q, want it to contain %q", w.tls.Status.Problem, want)
	}

	// Just before they expire, the operator takes over and issues its own certificates. Another 40 days later, the
	// previous client CA has been unused for more than 90 days and is gone, but the current one is still trusted.
	w.runFor(8*day - userCertMargin/2)
	w.runFor(40 * day)
	wantAccepted(accepted{old: false, current: true})

	// Removing the fields from the spec ends the trust in the user's CAs.
	w.Cluster.Spec.TLS = api.TLSSpec{}
	w.settle()
	wantAccepted(accepted{old: false, current: false})
	w.wantOnlyNewCAs(nil)
}

// An invalid user-provided member Secret is rejected with the reason, and does not change the stored state.
func TestUnusableUserSecretsAreRejected(t *testing.T) {
	w := newRunningWorld(t)
	member := pki.Leaf{URI: w.memberIdentity().URI(), Server: true}
	good := w.newUserSecret(member, day)
	other := w.newUserSecret(pki.Leaf{Server: true}, day) // from another CA, and without the member identity

	for _, c := range []struct {
		name   string
		secret Data
		want   string // a part of the rejection
	}{
		{
			name:   "the CA is missing",
			secret: Data{keyCert: good[keyCert], keyKey: good[keyKey]},
			want:   "ca.crt: no certificate",
		},
		{
			name:   "the key belongs to another certificate",
			secret: Data{keyCA: good[keyCA], keyCert: good[keyCert], keyKey: other[keyKey]},
			want:   "does not match",
		},
		{
			name:   "the CA has not signed the certificate",
			secret: Data{keyCA: other[keyCA], keyCert: good[keyCert], keyKey: good[keyKey]},
			want:   "unknown authority",
		},
		{
			name:   "the Secret is too large",
			secret: Data{keyCA: bytes.Repeat(good[keyCA], 200)},
			want:   "larger than",
		},
		{
			name:   "the certificate lacks the member identity",
			secret: other,
			want:   "shop.demo/member",
		},
		{
			name:   "the certificate is about to expire",
			secret: w.newUserSecret(member, time.Second),
			want:   "valid only from",
		},
	} {
		before := w.stored
		w.Cluster.Spec.TLS.MemberSecretName = "m"
		w.UserSecrets["m"] = c.secret
		w.settle()
		if !strings.Contains(w.tls.Refusal, c.want) {
			t.Errorf("%s: Refusal = %q, want it to contain %q", c.name, w.tls.Refusal, c.want)
		}
		if !equal(before, w.stored) {
			t.Errorf("%s: the unusable Secret changed the stored state", c.name)
		}
	}
}

// The operator renews the certificates after 80 of their 90 days, but no member loads the new files. The status must
// show the expiry of the certificates that are really in use, and warn about it.
func TestMembersThatLoadNothingAreReported(t *testing.T) {
	w := newRunningWorld(t)
	w.Now = w.Now.Add(80 * day)
	w.reconcile()
	s := w.tls.Status
	if left := s.CertificateExpirationTime.Sub(w.Now); left != 10*day {
		t.Errorf("certificates expire in %s, want 10 days", left)
	}
	if want := "demo-1 still uses"; !strings.Contains(s.Problem, want) {
		t.Errorf("Problem = %q, want it to contain %q", s.Problem, want)
	}
}

// TestRandomOrder mixes rotations, lost CAs and mode changes with an operator that stops between two writes, and with
// members and a client that load their files late. No connection may ever fail.
func TestRandomOrder(t *testing.T) {
	for seed := range uint64(seeds.Count(4)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w, rng := newRunningWorld(t), rand.New(rand.NewPCG(seed, 0))
			w.Cluster.Spec.TLS.TrustDelay = duration(2 * time.Hour)
			for range 250 {
				n := rng.IntN(60) // the width of each range below is the weight of its event
				switch {
				case n == 0:
					w.requestRotation()
				case n == 1: // the CAs are lost
					w.stored = nil
				case n < 4: // the user changes the client mode
					w.Cluster.Spec.TLS.Clients = api.TLSMode(clientModes[rng.IntN(3)])
				case n < 8: // the operator stops after storing the state
					w.storeNextState()
				case n < 12: // the operator stops after also writing the members' Secret
					w.storeNextState()
					w.Directory = Decode(w.stored).Directory()
				case n < 24:
					w.reconcile()
				case n < 32: // an hour passes, and the client loads its Secret, well within the trust delay
					w.Now, w.client = w.Now.Add(time.Hour), w.Published[clientName]
				default: // one member loads its Secret
					w.members[n%3] = w.Directory
				}
				w.checkConnections()
			}

			// Any rotation that is left must finish. A short lifetime speeds up the retirement of the old CAs.
			w.Cluster.Spec.TLS.CertificateLifetime = duration(day)
			w.runFor(2 * day)
			w.wantOnlyNewCAs(nil)
		})
	}
}
