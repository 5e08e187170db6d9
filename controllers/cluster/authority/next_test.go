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

// These tests run Next in a simulated cluster (see world_test.go). w.settle and w.pass fail the test as soon as any TLS
// connection in that cluster would fail, so some tests need no further checks.

// A cluster with default settings runs for eleven years without human intervention.
func TestClusterOutlivesItsCertificatesAndCAs(t *testing.T) {
	w := running(t)
	w.wantMode(pki.ModeRequire)
	first := w.Directory
	for range 11 * 365 / 80 {
		w.Now = w.Now.Add(80 * day)
		w.check()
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
			w.down = 1
			w.rotate()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := running(t)
			prepare(w)
			w.settle()
			before := w.stored
			w.pass(60*day - time.Second)
			if !equal(before, w.stored) {
				t.Error("the state has changed before the renewal was due")
			}

			w.pass(time.Second)
			if left := w.tls.Status.CertificateExpirationTime.Sub(w.Now); left != 90*day {
				t.Errorf("after the renewal was due, certificates expire in %s, want 90 days", left)
			}
		})
	}
}

// If no certificate is valid any more, one reconcile repairs the Secrets, although no member can respond.
func TestOneReconcileReplacesExpiredCertificates(t *testing.T) {
	for _, absence := range []time.Duration{100 * day, 4000 * day, -day} {
		w := running(t)
		w.rotate()
		w.reconcile()
		w.Now, w.down = w.Now.Add(absence), 3
		w.reconcile()
		w.down = 0
		w.load()
		w.check()
	}
}

func TestSpecChangesReplaceCertificates(t *testing.T) {
	w := running(t)
	first := w.Directory
	w.Hosts = append(w.Hosts, "192.0.2.1")
	w.settle()
	if err := parse(w.Directory[pki.FileServerCert])[0].VerifyHostname("192.0.2.1"); err != nil {
		t.Errorf("server certificate does not cover the added host: %v", err)
	}

	w.Cluster.Spec.TLS = api.TLSSpec{
		CertificateLifetime: duration(time.Minute),
		CALifetime:          duration(10 * time.Minute),
	}
	w.settle()
	if left := w.tls.Status.CertificateExpirationTime.Sub(w.Now); left != time.Minute {
		t.Errorf("after shortening the lifetime, certificates expire in %s, want 1m", left)
	}

	w.pass(4 * time.Minute)
	w.wantOnlyNewCAs(first)
	w.pass(10 * time.Minute)
}

func TestRotationWaitsInEachStep(t *testing.T) {
	w := running(t)
	first := w.Directory
	// Trusting waits for a member that is down.
	w.down = 1
	w.rotate()
	w.pass(10 * day)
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
	w.pass(30*day - time.Second)
	w.wantRotation(api.RotationTrusting)
	if !bytes.Equal(w.Directory[pki.FileServerCert], first[pki.FileServerCert]) {
		t.Fatal("the server certificate has changed before clients had time to load the new CA")
	}

	// Issuing waits for a member that is down.
	w.Now = w.Now.Add(time.Second)
	w.reconcile()
	w.down = 1
	w.pass(day)
	w.wantRotation(api.RotationIssuing)
	// Retiring waits until the client certificates of the previous CA have expired.
	w.down = 0
	w.check()
	w.settle()
	w.pass(90*day - time.Second)
	w.wantRotation(api.RotationRetiring)
	if !bytes.Contains(w.Directory[pki.FileClientCA], first[pki.FileClientCA]) {
		t.Fatal("the previous client CA was removed while its certificates may be valid")
	}

	w.pass(time.Second)
	w.wantOnlyNewCAs(first)
}

func TestRotationWaitsForClientSecrets(t *testing.T) {
	w := running(t)
	w.Cluster.Spec.TLS.TrustDelay = duration(0)
	w.rotate()
	for range 5 { // simulate that only the members' Secret can be written
		w.decide()
		w.Directory = Decode(w.stored).Directory()
		w.load()
	}
	w.check()
}

func TestRotationWaitsForTheTrustBundle(t *testing.T) {
	w := running(t)
	w.Cluster.Spec.TLS.TrustDelay, w.TrustBundleOutdated = duration(0), true
	w.rotate()
	w.settle()
	w.wantRotation(api.RotationTrusting)
	w.TrustBundleOutdated = false
	w.settle()
	w.wantRotation(api.RotationRetiring)
}

func TestCAOutlivesPodCertificates(t *testing.T) {
	w := running(t)
	first := w.Directory
	w.Cluster.Spec.Access = []api.AccessEntry{{ServiceAccount: "app"}}
	w.settle()
	w.Cluster.Spec.Access = nil
	w.Cluster.Spec.TLS = api.TLSSpec{CertificateLifetime: duration(6 * time.Hour), TrustDelay: duration(0)}
	w.rotate()
	w.settle()
	w.pass(day - time.Second)
	w.wantRotation(api.RotationRetiring)
	w.pass(time.Second)
	w.wantOnlyNewCAs(first)
}

// Only ServiceAccounts get Pod certificates, so other access entries must not prolong the trust in a compromised CA.
func TestUsersDoNotDelayRotation(t *testing.T) {
	w := running(t)
	first := w.Directory
	w.Cluster.Spec.Access = []api.AccessEntry{{User: "shop"}}
	w.settle()

	w.Cluster.Spec.TLS = api.TLSSpec{CertificateLifetime: duration(6 * time.Hour), TrustDelay: duration(0)}
	w.rotate()
	w.settle()
	w.pass(6 * time.Hour)
	w.wantOnlyNewCAs(first)
}

func TestLostCAsAreReplacedWithoutFailure(t *testing.T) {
	for _, key := range []string{keyState, keyMemberCAKey, keyClientCA} {
		w := running(t)
		first := w.Directory
		w.stored[key] = []byte("damaged")
		planted := w.foreignSecret(pki.Leaf{}, day)[keyCA]
		w.Published[clientName][keyCA] = slices.Concat(w.client[keyCA], planted)
		w.settle()
		if bytes.Contains(w.client[keyCA], planted) {
			t.Errorf("with a corrupt %s: a CA planted in a client's Secret is still trusted, want it dropped", key)
		}
		w.pass(90 * day)
		w.wantOnlyNewCAs(first)
	}
}

// A cluster starts with Secrets that were copied from another cluster. Its first certificates must work without a
// report from any member, and no CA or key of the original cluster may remain.
func TestCopiedSecretsAreReplaced(t *testing.T) {
	for _, name := range [][2]string{{"staging", "demo"}, {"shop", "other"}} {
		original, copied := running(t), newWorld(t)
		copied.Cluster.Namespace, copied.Cluster.Name = name[0], name[1]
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
			isSetting := file == pki.FileClientMode || string(old) == pki.NoRevocationList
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

func TestLostStateKeepsRequiringTLS(t *testing.T) {
	for name, lose := range map[string]func(*world){
		"Secrets and status": func(w *world) { w.Directory, w.Cluster.Status = nil, api.RaftClusterStatus{} },
		"Secrets":            func(w *world) { w.Directory, w.Cluster.Spec.TLS.Clients = nil, api.TLSDisable },
		"status": func(w *world) {
			w.Cluster.Status = api.RaftClusterStatus{}
			w.Cluster.Spec.TLS.Clients = api.TLSDisable
		},
		"edited mode": func(w *world) { w.Directory = Data{pki.FileClientMode: []byte("Allow")} },
	} {
		t.Run(name, func(t *testing.T) {
			w := running(t)
			w.stored = nil
			lose(w)
			w.reconcile()
			w.wantMode(pki.ModeRequire)
			w.client = nil // the client's old files cannot keep working
			w.settle()
		})
	}
}

func TestModesChangeOneStepAtATime(t *testing.T) {
	w := newWorld(t)
	spec := &w.Cluster.Spec.TLS
	spec.Clients = api.TLSAllow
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

	// The mode stays at Require while authentication needs client certificates.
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
	spec.Clients, w.down = api.TLSDisable, 0
	w.settle()
	w.wantMode(pki.ModeDisable)
}

func TestRequireIsRevertedWhileAMemberIsDown(t *testing.T) {
	w := newWorld(t)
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
	// Provide the Secrets, and then replace them with Secrets from different CAs.
	var clients []Data
	for _, delay := range []time.Duration{0, day} {
		w.UserSecrets = map[string]Data{
			"m": w.foreignSecret(pki.Leaf{URI: w.memberIdentity().URI(), Server: true, Client: true}, 60*day),
			"s": w.foreignSecret(pki.Leaf{Server: true}, 60*day),
			"c": w.foreignSecret(pki.Leaf{Client: true}, 200*day),
		}

		clients = append(clients, w.UserSecrets["c"])
		w.settle()
		w.pass(delay)
		if !Contains(w.Directory, Data{
			pki.FileMemberCert: w.UserSecrets["m"][keyCert],
			pki.FileServerCert: w.UserSecrets["s"][keyCert],
		}) {
			t.Fatal("the members do not use the user's certificates")
		}
	}

	wantAccepted := func(old, current bool) {
		t.Helper()
		if err := w.accepts(w.Directory, clients[0]); (err == nil) != old {
			t.Fatalf("client of the previous CA: verification error = %v, want accepted = %t", err, old)
		}
		if err := w.accepts(w.Directory, clients[1]); (err == nil) != current {
			t.Fatalf("client of the current CA: verification error = %v, want accepted = %t", err, current)
		}
	}
	wantAccepted(true, true)
	if w.accepts(w.Directory, w.UserSecrets["s"]) == nil {
		t.Error("members accept a client certificate signed by the server CA, want it rejected")
	}

	// Without the Secrets, the members keep the last certificates until they are about to expire.
	provided := w.UserSecrets["s"]
	w.UserSecrets = nil
	w.pass(51 * day)
	if !bytes.Equal(w.Directory[pki.FileServerCert], provided[keyCert]) {
		t.Fatal("the user's server certificate was replaced before its expiry")
	}
	if want := "the server certificate expires at"; !strings.Contains(w.tls.Status.Problem, want) {
		t.Fatalf("Problem = %q, want it to contain %q", w.tls.Status.Problem, want)
	}
	w.pass(8*day - userCertMargin/2)
	w.pass(40 * day) // the operator issues the certificates now
	wantAccepted(false, true)
	// Removing the fields from the spec ends the trust in the user's CAs.
	w.Cluster.Spec.TLS = api.TLSSpec{}
	w.settle()
	wantAccepted(false, false)
	w.wantOnlyNewCAs(nil)
}

func TestUnusableUserSecretsAreRejected(t *testing.T) {
	w := running(t)
	member := pki.Leaf{URI: w.memberIdentity().URI(), Server: true}
	good, other := w.foreignSecret(member, day), w.foreignSecret(pki.Leaf{Server: true}, day)
	for want, data := range map[string]Data{
		"ca.crt: no certificate": {keyCert: good[keyCert], keyKey: good[keyKey]},
		"does not match":         {keyCA: good[keyCA], keyCert: good[keyCert], keyKey: other[keyKey]},
		"unknown authority":      {keyCA: other[keyCA], keyCert: good[keyCert], keyKey: good[keyKey]},
		"larger than":            {keyCA: bytes.Repeat(good[keyCA], 200)},
		"shop.demo/member":       other,
		"valid only from":        w.foreignSecret(member, time.Second),
	} {
		before := w.stored
		w.Cluster.Spec.TLS.MemberSecretName, w.UserSecrets["m"] = "m", data
		w.settle()
		if !strings.Contains(w.tls.Refusal, want) {
			t.Errorf("Refusal = %q, want it to contain %q", w.tls.Refusal, want)
		}
		if !equal(before, w.stored) {
			t.Errorf("%s: the unusable Secret changed the stored state", want)
		}
	}
}

func TestMembersThatLoadNothingAreReported(t *testing.T) {
	w := running(t)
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
			w, rng := running(t), rand.New(rand.NewPCG(seed, 0))
			w.Cluster.Spec.TLS.TrustDelay = duration(2 * time.Hour)
			for range 250 {
				n := rng.IntN(60)
				switch {
				case n == 0:
					w.rotate()
				case n == 1:
					w.stored = nil
				case n < 4:
					w.Cluster.Spec.TLS.Clients = api.TLSMode(clientModes[rng.IntN(3)])
				case n < 8:
					w.decide()
				case n < 12:
					w.decide()
					w.Directory = Decode(w.stored).Directory()
				case n < 24:
					w.reconcile()
				case n < 32:
					w.Now, w.client = w.Now.Add(time.Hour), w.Published[clientName]
				default:
					w.members[n%3] = w.Directory
				}
				w.check()
			}

			w.Cluster.Spec.TLS.CertificateLifetime = duration(day)
			w.pass(2 * day)
			w.wantOnlyNewCAs(nil)
		})
	}
}
