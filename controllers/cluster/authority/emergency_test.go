package authority

import (
	"slices"
	"testing"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
)

// wantConnection checks whether a member keeps a connection that was opened with the files of a client Secret.
func (w *world) wantConnection(what string, client Data, wantOpen bool) {
	w.t.Helper()
	chain := slices.Concat(parse(client[keyCert]), parse(client[keyCA]))
	if err := w.grants().Check(chain); (err == nil) != wantOpen {
		w.t.Errorf("%s: Check error = %v, want the connection open = %t", what, err, wantOpen)
	}
}

func TestOnlyEmergencyRotationClosesConnections(t *testing.T) {
	w := newRunningWorld(t)
	w.Cluster.Spec.Access = []api.AccessEntry{{ServiceAccount: "app"}} // its Pod certificates must not delay anything
	rotateRoutinely := func() {
		before := w.Directory
		w.Cluster.Annotations[api.AnnotationRotateCAs] = formatTime(w.Now)
		w.settle()
		w.runFor(29 * day)
		w.wantRotation(api.RotationTrusting)
		w.runFor(120 * day)
		w.wantOnlyNewCAs(before)
	}

	oldest := w.client
	rotateRoutinely()
	w.wantConnection("after a routine rotation", oldest, true)

	stolen, before := w.client, w.Directory
	w.Cluster.Spec.TLS.TrustDelay = duration(30 * day)
	w.Cluster.Annotations[api.AnnotationRotateCAs] = api.EmergencyRotationPrefix + "-1"
	w.settle()
	w.wantRotation(api.RotationTrusting)
	w.runFor(trustBundleDelay)
	w.wantOnlyNewCAs(before)
	w.wantRejected("the stolen certificate", stolen)
	w.wantConnection("the stolen certificate", stolen, false)
	w.wantConnection("a certificate from before the routine rotation", oldest, false)
	w.wantConnection("the new certificate", w.client, true)

	current := w.client
	rotateRoutinely()
	w.wantConnection("after the next routine rotation", current, true)
}

// An emergency rotation withdraws the user's client CA only if the user has replaced it.
func TestEmergencyRotationWithdrawsReplacedUserCA(t *testing.T) {
	w := newWorld(t)
	leaf := pki.Leaf{CommonName: "root", Client: true}
	replaced, kept := w.newUserSecret(leaf, day), w.newUserSecret(leaf, day)
	w.Cluster.Spec.TLS.ClientCASecretName = "company"
	w.UserSecrets["company"] = replaced
	w.settle()
	w.UserSecrets["company"] = kept
	w.settle()
	w.wantAccepted("the replaced CA, while it retires", replaced)

	w.Cluster.Annotations[api.AnnotationRotateCAs] = api.EmergencyRotationPrefix
	w.settle()
	w.runFor(secretDelay)
	w.wantRotation("")
	w.wantRejected("the replaced CA", replaced)
	w.wantConnection("the replaced CA", replaced, false)
	w.wantAccepted("the current CA", kept)
	w.wantConnection("the current CA", kept, true)
}
