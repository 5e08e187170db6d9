//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers"
	"raftsman.dev/controllers/cluster/secrets"
)

// The operator runs two CAs for each cluster, one for members and one for clients, and writes the certificates to the
// Secrets demo-member and demo-client. The client TLS mode is Require, Allow (TLS or plaintext) or Disable.

// readSecret returns the named Secret, or an empty Secret if it does not exist.
func readSecret(t *testing.T, namespace, name string) *corev1.Secret {
	t.Helper()
	secret := &corev1.Secret{}
	err := shared.api.Get(t.Context(), client.ObjectKey{Namespace: namespace, Name: name}, secret)
	if client.IgnoreNotFound(err) != nil {
		t.Fatal(err)
	}
	return secret
}

// caSecret returns the Secret with the cluster's CAs, which is in the operator's namespace.
func (c *cluster) caSecret(t *testing.T) *corev1.Secret {
	t.Helper()
	key := client.ObjectKey{Namespace: c.namespace, Name: c.name}
	return readSecret(t, "raftsman-system", secrets.CASecretName(key))
}

// memberFile returns a file from the Secret that the members mount as their TLS directory.
func (c *cluster) memberFile(t *testing.T, file string) []byte {
	t.Helper()
	return readSecret(t, c.namespace, "demo-member").Data[file]
}

func (c *cluster) waitCAsDeleted(t *testing.T) {
	t.Helper()
	err := wait(t.Context(), waitLimit, "the CAs are deleted", func() error {
		if name := c.caSecret(t).Name; name != "" {
			return fmt.Errorf("%s exists", name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// This test moves a running cluster through all client TLS modes. No Pod is replaced for that.
func TestClientTLSModesNeedNoRestart(t *testing.T) {
	c := newCluster(t, "{replicas: 3, tls: {clients: Allow}}")
	c.runOperator(t)
	r := c.waitReady(t)
	checkEqual(t, "status.tls.clients", r.Status.TLS.Clients, api.TLSAllow)
	checkEqual(t, "reason of Encrypted", condition(r, api.ConditionEncrypted).Reason, api.ReasonPlainTextAllowed)
	if got := r.Status.TLS.PlainTextClients; !slices.Equal(got, []string{plainTextClient}) {
		t.Errorf("PlainTextClients = %v, want [%s]", got, plainTextClient)
	}

	generation, pods := c.statefulSet(t).Generation, c.podUIDs(t)
	endpoints := map[api.TLSMode]string{
		api.TLSRequire: "https://demo." + c.namespace + ".svc:2379 demo-client",
		api.TLSDisable: "http://demo." + c.namespace + ".svc:2379 ",
	}
	for _, mode := range []api.TLSMode{api.TLSRequire, api.TLSDisable} {
		anonymous := mode == api.TLSDisable
		c.setSpec(t, fmt.Sprintf("{replicas: 3, tls: {clients: %s}, anonymousAccess: %t}", mode, anonymous))
		r := c.waitReady(t)
		if got := r.Status.Endpoint + " " + r.Status.ClientSecretName; got != endpoints[mode] {
			t.Errorf("with %s, endpoint and Secret are %q, want %q", mode, got, endpoints[mode])
		}

		encrypted := slices.Contains(trueConditions(r), api.ConditionEncrypted)
		checkEqual(t, "status.tls.clients", r.Status.TLS.Clients, mode)
		checkEqual(t, "Encrypted with "+string(mode), encrypted, mode == api.TLSRequire)
	}

	checkEqual(t, "generation of the StatefulSet", c.statefulSet(t).Generation, generation)
	if now := c.podUIDs(t); !maps.Equal(now, pods) {
		t.Errorf("Pod UIDs = %v, want the unchanged %v", now, pods)
	}
}

// When a cluster is opened to anonymous clients, its members accept plaintext only after authentication has been
// disabled, and after the NetworkPolicy that admits all sources has been deleted.
func TestPlainTextWaitsForAuthAndPolicy(t *testing.T) {
	const allow = "{replicas: 1, tls: {clients: Allow}, anonymousAccess: true}"
	c := newCluster(t, "replicas: 1")
	c.runOperator(t, func(o *controllers.Options) { o.NetworkPolicies = true })
	c.waitReady(t)
	wantMode := func(want pki.Mode, when string) {
		t.Helper()
		if got := pki.Mode(c.memberFile(t, pki.FileClientMode)); got != want {
			t.Fatalf("client mode %s = %s, want %s", when, got, want)
		}
	}

	// First obstacle: the members reject the request that disables authentication. The NetworkPolicy is deleted, but
	// the mode must stay Require.
	c.suite.sim.withGroup(c.namespace, func(g *group, _ map[string]*process) { g.rejectsAccess = true })
	c.setSpec(t, allow)
	c.waitNoPolicy(t)
	c.applyAccess(t, "{replicas: 1, tls: {clients: Disable}, anonymousAccess: true}", api.ReasonUpdatingAccess,
		"cannot be changed now")
	wantMode(pki.ModeRequire, "while authentication is enabled")

	// Second obstacle: go back to Require, and keep the new NetworkPolicy from being deleted with a finalizer. Now
	// authentication can be disabled, but the mode must still stay Require.
	c.setSpec(t, "replicas: 1")
	c.waitReady(t)
	finalizers := func(list string) {
		c.kubectl(t, "patch", "networkpolicy/demo-member", "--type=merge", "-p", `{"metadata":{"finalizers":`+list+`}}`)
	}
	finalizers(`["example.com/keep"]`)
	c.suite.sim.withGroup(c.namespace, func(g *group, _ map[string]*process) { g.rejectsAccess = false })
	c.applyAccess(t, allow, api.ReasonNotEnforced, "")
	// Trigger one more reconcile.
	c.applyAccess(t, "{replicas: 1, tls: {clients: Allow, trustDelay: 1h}, anonymousAccess: true}",
		api.ReasonNotEnforced, "")
	wantMode(pki.ModeRequire, "while the NetworkPolicy admits all")

	// Without both obstacles, the mode changes.
	finalizers("null")
	c.waitReady(t)
	wantMode(pki.ModeAllow, "when the cluster is ready")
}

// This test rotates both CAs with operators that crash between any two writes. It then deletes the RaftCluster while no
// operator is running, and the next operator must delete the CAs.
func TestRotationWithCrashes(t *testing.T) {
	c := newCluster(t, "{replicas: 1, tls: {trustDelay: 0s}}")
	op := c.runOperator(t)
	c.waitReady(t)
	if err := op.stop(); err != nil {
		t.Fatal(err)
	}
	old := c.caSecret(t).Data
	c.kubectl(t, "annotate", "raftcluster/demo", api.AnnotationRotateCAs+"=1")

	// Run until the last step of the rotation, which keeps the old client CA until its certificates have expired. The
	// old member CA is removed at once.
	isRetiring := func() bool {
		s := c.get(t).Status.TLS
		return s.RotationRequest == "1" && s.Rotation == api.RotationRetiring &&
			bytes.Equal(c.memberFile(t, pki.FileMemberCA), c.caSecret(t).Data["member-ca.crt"])
	}
	crashPoints := &crashes{at: map[crash]bool{}}
	c.runCrashingOperators(t, rand.New(rand.NewPCG(c.suite.seed, 0)), crashPoints.next, "rotation", isRetiring)

	if bytes.Contains(c.memberFile(t, pki.FileMemberCA), old["member-ca.crt"]) {
		t.Error("the members still trust the old member CA, want only the new one")
	}
	bothClientCAs := slices.Concat(old["client-ca.crt"], c.caSecret(t).Data["client-ca.crt"])
	if got := c.memberFile(t, pki.FileClientCA); !bytes.Equal(got, bothClientCAs) {
		t.Errorf("trusted client CAs:\n%s\nwant the old and the new CA:\n%s", got, bothClientCAs)
	}

	c.delete(t)
	c.runOperator(t)
	c.waitCAsDeleted(t)
}

// This test edits and deletes the cluster's Secrets, and then deletes its CAs.
func TestSecretsAreRepaired(t *testing.T) {
	c := newCluster(t, "{replicas: 1, tls: {trustDelay: 0s}}")
	c.runOperator(t)
	c.waitReady(t)
	key, ca := readSecret(t, c.namespace, "demo-client").Data["tls.key"], c.memberFile(t, pki.FileMemberCA)

	// Deleted and edited Secrets are restored with the same key, and events report that.
	c.kubectl(t, "delete", "secret/demo-client", "--wait=false")
	c.kubectl(t, "patch", "secret/demo-member", "-p", `{"stringData":{"client-mode":"Allow"}}`)
	c.waitFor(t, "the Secrets are restored", func(*api.RaftCluster) bool {
		return string(c.memberFile(t, pki.FileClientMode)) == "Require" &&
			bytes.Equal(key, readSecret(t, c.namespace, "demo-client").Data["tls.key"])
	})
	c.waitEventMessage(t, api.EventSecretRepaired, "Secret demo-client ")
	c.waitEventMessage(t, api.EventSecretRepaired, "Secret demo-member ")

	// Lost CAs cannot be restored, so the operator rotates to new ones.
	if err := c.suite.api.Delete(t.Context(), c.caSecret(t)); err != nil {
		t.Fatal(err)
	}

	c.waitFor(t, "new CAs", func(r *api.RaftCluster) bool {
		return r.Status.TLS.Rotation == api.RotationRetiring && !bytes.Contains(c.memberFile(t, pki.FileMemberCA), ca)
	})
	c.waitReady(t)
}

// A lost member is replaced even while one Secret belongs to another owner and another Secret is missing.
func TestSecretProblemsDoNotBlockReplacement(t *testing.T) {
	c := newCluster(t, "replicas: 3")

	// The first problem is a foreign Secret with the name of the client Secret.
	foreign := &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: "demo-client"},
		StringData: map[string]string{"a": "b"},
	}
	c.create(t, foreign)
	c.runOperator(t)
	c.waitNotReady(t, api.ReasonInvalidSpec, "Secret demo-client exists but does not belong")

	// The second problem is a server certificate whose Secret is missing.
	c.setSpec(t, "{replicas: 3, tls: {serverSecretName: own, trustDelay: 0s}}")
	c.waitNotReady(t, api.ReasonInvalidSpec, "cannot use Secret own")

	// Lose a member.
	lost := c.suite.sim.memberIDs(c.namespace)["demo-1"]
	if err := c.suite.sim.loseDisks(t.Context(), c.namespace, "demo-1"); err != nil {
		t.Fatal(err)
	}
	c.waitFor(t, "demo-1 is replaced", func(r *api.RaftCluster) bool {
		return r.Status.ReadyReplicas == 3 &&
			!slices.ContainsFunc(r.Status.Members, func(m api.MemberStatus) bool { return m.ID == lost })
	})
	if readSecret(t, c.namespace, foreign.Name).ResourceVersion != foreign.ResourceVersion {
		t.Error("the operator has changed a Secret of another owner")
	}

	// Once both problems are fixed, the cluster becomes Ready with the user's server certificate.
	ca, err := pki.NewCA("company", time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(pki.Leaf{Server: true}, time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	c.create(t, &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: "own"},
		Data:       map[string][]byte{"ca.crt": ca.Cert, "tls.crt": pair.Cert, "tls.key": pair.Key},
	})
	c.kubectl(t, "delete", "secret/demo-client", "--wait=false")
	c.waitReady(t)
	c.waitFor(t, "the user's certificate is in use", func(*api.RaftCluster) bool {
		return bytes.Equal(c.memberFile(t, pki.FileServerCert), pair.Cert)
	})
}

// A certificate renewal needs no poll, no event and no response from a member.
func TestRenewalWhilePausedAndUnreachable(t *testing.T) {
	c := newCluster(t, "replicas: 1")
	c.runOperator(t, func(o *controllers.Options) { o.Poll = time.Hour })
	c.waitReady(t)
	c.suite.sim.disconnect(c.namespace, "demo-0")
	c.setSpec(t, "{replicas: 1, paused: true, tls: {certificateLifetime: 1m}}")
	first := c.waitFor(t, "short certificates", func(r *api.RaftCluster) bool {
		return time.Until(r.Status.TLS.CertificateExpirationTime.Time) <= time.Minute
	})
	c.waitFor(t, "their renewal", func(r *api.RaftCluster) bool {
		return first.Status.TLS.CertificateExpirationTime.Before(r.Status.TLS.CertificateExpirationTime)
	})
}
