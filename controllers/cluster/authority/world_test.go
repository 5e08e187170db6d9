package authority

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

const (
	day        = 24 * time.Hour
	clientName = "demo-client"
)

// world simulates a cluster with three members, one client and the operator.
//
// A change reaches the members in three separate steps, and a test can stop between any two of them: the operator
// stores its next state (storeNextState), copies it into the Secrets (reconcile does both), and the members and the
// client load their Secrets (loadSecrets). The operator keeps nothing in memory between two reconciles.
//
// The invariant is that all TLS connections work at every moment. checkConnections checks it by verifying the
// certificates that each party has loaded against the CAs that the others have loaded.
type world struct {
	// Input holds the RaftCluster, the clock, and the Secrets that the operator has written: Directory for the members
	// and Published for the client.
	Input
	t *testing.T
	// stored is the encoded State, which holds the CAs. Setting it to nil simulates its loss.
	stored Data
	// members and client hold the TLS files that each member and the client have loaded.
	members [3]Data
	client  Data
	// down is the number of members, counted from the first, that neither respond nor load files.
	down int
	// auth is true if the members report that authentication is enabled.
	auth bool
	// tls is the result of Describe in the last reconcile.
	tls model.TLS
}

func newWorld(t *testing.T) *world {
	return &world{
		t: t,
		Input: Input{
			Cluster: &api.RaftCluster{
				ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "demo", Annotations: map[string]string{}},
			},
			Seen: model.Observation{
				StatefulSet: &model.StatefulSet{Replicas: 3},
				Persisted:   model.PersistedState{ClusterID: "c"},
			},
			Hosts:       []string{"demo"},
			Clients:     map[string]pki.Leaf{clientName: {CommonName: "root", Client: true}},
			Published:   map[string]Data{},
			UserSecrets: map[string]Data{},
			Now:         time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC),
		},
	}
}

// newRunningWorld returns a world in which all members and the client have loaded their first certificates.
func newRunningWorld(t *testing.T) *world {
	w := newWorld(t)
	w.settle()
	return w
}

// storeNextState computes and stores the next state, but does not write the cluster's Secrets.
func (w *world) storeNextState() {
	w.t.Helper()

	// Each running member reports the digest of the files that it has loaded. All claim to be the leader, because only
	// the existence of a leader matters here.
	w.Seen.Pods = nil
	for i, files := range w.members[:w.Seen.StatefulSet.Replicas] {
		p := model.Pod{Name: fmt.Sprint("demo-", i)}
		if i >= w.down {
			p.Report = &admin.Status{
				State:      admin.StateJoined,
				ClusterID:  "c",
				Role:       admin.RoleLeader,
				Quorate:    true,
				Membership: &admin.Membership{},
				TLS:        &admin.TLS{Digest: pki.Digest(files)},
				Access:     &admin.AccessStatus{Enabled: w.auth},
			}
		}
		w.Seen.Pods = append(w.Seen.Pods, p)
	}

	next, err := Next(Decode(w.stored), w.Input)
	if next != nil && err == nil {
		w.stored, err = next.Encode()
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

// reconcile stores the next state, and then writes the cluster's Secrets and the status.
func (w *world) reconcile() {
	w.t.Helper()
	w.storeNextState()
	s := Decode(w.stored)
	if s != nil {
		w.Directory, w.Published[clientName] = s.Directory(), s.ClientSecret(clientName)
	}
	w.tls = Describe(s, w.Input)
	w.Cluster.Status.TLS = w.tls.Status
}

// loadSecrets makes the running members and then the client load their Secrets. If all connections worked before, it
// checks that they still work while only one member has the new files.
func (w *world) loadSecrets() {
	w.t.Helper()
	worked := w.connectionError() == nil
	for i := w.down; i < len(w.members); i++ {
		if !equal(w.members[i], w.Directory) {
			w.members[i] = w.Directory
			if worked && i == w.down {
				w.checkConnections()
			}
		}
	}
	w.client = w.Published[clientName]
}

// settle reconciles and loads files, without advancing the clock, until nothing changes. It then checks all
// connections.
func (w *world) settle() {
	w.t.Helper()
	const maxRounds = 12 // more than the steps of a rotation and a mode change together
	for range maxRounds {
		before := w.stored
		w.reconcile()
		behind := slices.ContainsFunc(w.members[w.down:], func(d Data) bool { return !equal(d, w.Directory) })
		if !behind && equal(before, w.stored) && equal(w.client, w.Published[clientName]) {
			w.checkConnections()
			return
		}
		w.loadSecrets()
	}
	w.t.Fatal("the state does not stop changing")
}

// runFor advances the clock by d while the operator runs, and checks all connections at every step.
func (w *world) runFor(d time.Duration) {
	w.t.Helper()
	for d > 0 {
		step := min(d, Lifetime(w.Cluster)/9) // three steps fit between a certificate's renewal time and its expiry
		w.Now, d = w.Now.Add(step), d-step
		w.checkConnections()
		w.settle()
	}
}

// checkConnections fails the test if any connection would fail.
func (w *world) checkConnections() {
	w.t.Helper()
	if err := w.connectionError(); err != nil {
		w.t.Fatalf("at %s a connection fails: %v; status: %+v", formatTime(w.Now), err, w.tls.Status)
	}
}

// connectionError returns an error if a connection between two running members, or between the client and a running
// member, would fail.
func (w *world) connectionError() error {
	// Verification is slow, so skip members that have the same files as their neighbor.
	members := slices.CompactFunc(slices.Clone(w.members[w.down:]), equal)
	for _, a := range members {
		if err := w.verifyClient(a, w.client); err != nil {
			return fmt.Errorf("a member rejects the client: %w", err)
		}

		for _, host := range w.Hosts {
			if err := w.verifyServer(a, host); err != nil {
				return fmt.Errorf("the client rejects a member as %s: %w", host, err)
			}
		}

		for _, b := range members {
			err := pki.Verify(parse(b[pki.FileMemberCert]), parse(a[pki.FileMemberCA]), w.Now, pki.Identity{
				Cluster: "shop.demo",
				Role:    pki.RoleMember,
			})
			if err != nil {
				return fmt.Errorf("a member rejects another: %w", err)
			}
			if modeOf(a) == pki.ModeDisable && modeOf(b) == pki.ModeRequire {
				return fmt.Errorf("members have the modes %v and %v", modeOf(a), modeOf(b))
			}
		}
	}
	return nil
}

// verifyServer returns an error if the client would reject the certificate that member presents for host.
func (w *world) verifyServer(member Data, host string) error {
	for _, c := range []certificate{
		{Cert: member[pki.FileServerCert], Key: member[pki.FileServerKey]},
		{Cert: member[pki.FileFallbackCert], Key: member[pki.FileFallbackKey]},
	} {
		if chain := parse(c.Cert); len(chain) > 0 && chain[0].VerifyHostname(host) == nil {
			return c.verify(w.client[keyCA], w.Now)
		}
	}
	return errors.New("no certificate has this name")
}

// verifyClient returns an error if member would reject the client's certificate.
func (w *world) verifyClient(member, client Data) error {
	return certificate{Cert: client[keyCert], Key: client[keyKey]}.verify(member[pki.FileClientCA], w.Now)
}

// requestRotation requests a CA rotation, by giving the annotation a value that it has not had before.
func (w *world) requestRotation() { w.Cluster.Annotations[api.AnnotationRotateCAs] += "x" }

func (w *world) wantRotation(want api.RotationStep) {
	w.t.Helper()
	if got := w.tls.Status; got.Rotation != want {
		w.t.Fatalf("the rotation is at %q (%s), want %q", got.Rotation, got.Message, want)
	}
}

func (w *world) wantMode(want pki.Mode) {
	w.t.Helper()
	if got := modeOf(w.Directory); got != want {
		w.t.Fatalf("the client mode is %v, want %v", got, want)
	}
}

// wantOnlyNewCAs checks that no rotation is in progress, and that each bundle has exactly one CA, which the earlier TLS
// directory old did not have.
func (w *world) wantOnlyNewCAs(old Data) {
	w.t.Helper()
	w.wantRotation("")
	for bundle, cas := range map[string][]byte{
		"the members' bundle of member CAs": w.Directory[pki.FileMemberCA],
		"the members' bundle of client CAs": w.Directory[pki.FileClientCA],
		"the client's bundle":               w.client[keyCA],
	} {
		if got := len(parse(cas)); got != 1 {
			w.t.Fatalf("%s has %d CAs, want 1", bundle, got)
		}
		if bytes.Equal(cas, old[pki.FileMemberCA]) || bytes.Equal(cas, old[pki.FileClientCA]) {
			w.t.Fatalf("%s has an old CA, want a new CA", bundle)
		}
	}
}

// newUserSecret returns a Secret like those that cert-manager writes, with a certificate signed by a new CA.
func (w *world) newUserSecret(leaf pki.Leaf, lifetime time.Duration) Data {
	w.t.Helper()
	ca, err := pki.NewCA("company", w.Now, 3650*day)
	if err != nil {
		w.t.Fatal(err)
	}
	pair, err := ca.Issue(leaf, w.Now, lifetime)
	if err != nil {
		w.t.Fatal(err)
	}
	return Data{keyCA: ca.Cert, keyCert: pair.Cert, keyKey: pair.Key}
}

func modeOf(d Data) pki.Mode { return pki.Mode(d[pki.FileClientMode]) }

func equal(a, b Data) bool { return maps.EqualFunc(a, b, bytes.Equal) }

func duration(d time.Duration) api.Duration { return api.Duration(d.String()) }
