package secrets

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// The operator stores a cluster's CAs and certificates, its state, in the CA Secret in its own namespace. The members'
// Secret (demo-member) and the client Secrets (such as demo-client) are copies of parts of that state. A Secret is
// orphaned if its RaftCluster was deleted with --cascade=orphan, which removes the owner reference.

const caSecretName = "raftsman-ca.shop.demo"

// renewalDue is an age, in days, at which certificates are overdue for renewal but still valid. They last 90 days.
const renewalDue = 80

// server is a fake API server with one RaftCluster. It fails reads of the Secret whose name is in unreadable, and
// writes of the Secret whose name is in unwritable.
type server struct {
	client.Client
	cluster                *api.RaftCluster
	secrets                map[string]*corev1.Secret
	unreadable, unwritable string
	writes                 int // counts the successful creations and updates
	version                int // the last resource version
}

func (s *server) Get(_ context.Context, key client.ObjectKey, into client.Object, _ ...client.GetOption) error {
	secret := s.secrets[key.Name]
	switch {
	case key.Name == s.cluster.Name:
		into.(*metav1.PartialObjectMetadata).ObjectMeta = s.cluster.ObjectMeta
	case key.Name == s.unreadable:
		return errors.New("rejected")
	case secret == nil:
		return apierrors.NewNotFound(corev1.Resource("secrets"), key.Name)
	default:
		secret.DeepCopyInto(into.(*corev1.Secret))
	}
	return nil
}

func (s *server) Create(ctx context.Context, o client.Object, _ ...client.CreateOption) error {
	return s.Update(ctx, o)
}

func (s *server) Update(_ context.Context, o client.Object, _ ...client.UpdateOption) error {
	if o.GetName() == s.unwritable {
		return errors.New("rejected")
	}
	s.version++
	o.SetResourceVersion(strconv.Itoa(s.version))
	s.secrets[o.GetName()], s.writes = o.(*corev1.Secret).DeepCopy(), s.writes+1
	return nil
}

func (s *server) Delete(_ context.Context, o client.Object, _ ...client.DeleteOption) error {
	delete(s.secrets, o.GetName())
	return nil
}

func (s *server) clientKey() []byte { return s.secrets["demo-client"].Data["tls.key"] }

// startCluster returns a server with a cluster whose Secrets have been created, a Store for it, and a function that
// reconciles the cluster as if the given number of days had passed since now.
func startCluster(t *testing.T) (*server, *Store, func(days time.Duration) model.TLS) {
	s := &server{
		secrets: map[string]*corev1.Secret{},
		cluster: &api.RaftCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "demo", UID: "1"}},
	}
	store := &Store{Objects: s, Live: s, Namespace: "operator"}

	reconcile := func(days time.Duration) model.TLS {
		result := store.Load(t.Context(), s.cluster).Sync(t.Context(), model.Spec{}, model.Observation{},
			time.Now().Add(days*24*time.Hour))
		s.cluster.Status.TLS = result.TLS.Status
		return result.TLS
	}

	reconcile(0)
	s.writes = 0
	return s, store, reconcile
}

// An error while reading the CA Secret must not be mistaken for the loss of the CAs. The operator writes nothing, and
// keeps connecting to the members with the CAs that it has read before.
func TestUnreadableCAsAreNotLost(t *testing.T) {
	s, store, reconcile := startCluster(t)
	before := store.Load(t.Context(), s.cluster).HTTP
	s.unreadable = caSecretName
	got := reconcile(0).Status
	if s.writes != 0 {
		t.Errorf("writes = %d, want 0", s.writes)
	}
	if !strings.Contains(got.Problem, caSecretName) {
		t.Errorf("Problem = %q, want it to mention %s", got.Problem, caSecretName)
	}
	if got.CertificateExpirationTime == nil {
		t.Error("CertificateExpirationTime = nil, want the last known time")
	}
	if store.Load(t.Context(), s.cluster).HTTP != before {
		t.Error("the HTTP client for the members was replaced, want the previous client")
	}
}

// A request to move the cluster to another operator does not stop renewals. However, an operator whose view of the
// RaftCluster is outdated may have missed the move itself, and must write nothing.
func TestNoWriteAfterMove(t *testing.T) {
	s, store, reconcile := startCluster(t)
	s.cluster.Annotations = map[string]string{api.AnnotationOperatorNamespace: "other"}
	observed := s.cluster.DeepCopy()
	s.cluster.ResourceVersion = "later"

	due := time.Now().Add(renewalDue * 24 * time.Hour)
	store.Load(t.Context(), observed).Sync(t.Context(), model.Spec{}, model.Observation{}, due)
	if s.writes != 0 {
		t.Errorf("writes with an outdated RaftCluster = %d, want 0", s.writes)
	}

	reconcile(renewalDue)
	if s.writes == 0 {
		t.Error("writes with a current RaftCluster = 0, want a renewal despite the annotation")
	}
}

func TestFailedWritesPublishOnlyStoredState(t *testing.T) {
	s, _, reconcile := startCluster(t)
	key := s.clientKey()
	// If the state cannot be stored, the deleted client Secret is restored from the previous state.
	s.unwritable = caSecretName
	delete(s.secrets, "demo-client")
	reconcile(renewalDue)
	if !bytes.Equal(s.clientKey(), key) {
		t.Error("the client Secret has a new key although the new state could not be stored")
	}

	// If one copy cannot be written, the others are written nevertheless.
	s.unwritable = "demo-member"
	got := reconcile(renewalDue).Status.Problem
	if bytes.Equal(s.clientKey(), key) {
		t.Error("the client Secret was not renewed while the members' Secret is unwritable")
	}
	for _, want := range []string{"write Secret shop/demo-member", "has not been renewed"} {
		if !strings.Contains(got, want) {
			t.Errorf("Problem = %q, want it to contain %q", got, want)
		}
	}
}

// A recreated RaftCluster inherits the CAs of its predecessor only if the members' Secret was orphaned.
func TestOnlyOrphansPassOnTheirCAs(t *testing.T) {
	for _, orphaned := range []bool{false, true} {
		s, _, reconcile := startCluster(t)
		s.cluster.Spec.Access = []api.AccessEntry{{ServiceAccount: "app"}}
		reconcile(0)
		ca := s.secrets[caSecretName].Data["client-ca.crt"]

		// Recreate the RaftCluster, which gives it a new UID.
		s.cluster.UID = "2"
		if orphaned {
			s.secrets["demo-member"].OwnerReferences = nil
		}
		if _, err := s.podCertificate(t, "app"); !errors.Is(err, ErrNoCAs) {
			t.Errorf("issuing a Pod certificate before the first reconcile: error = %v, want ErrNoCAs", err)
		}

		reconcile(0)
		member := s.secrets["demo-member"]
		if trusted := bytes.Contains(member.Data[pki.FileClientCA], ca); trusted != orphaned {
			t.Errorf("orphaned %t: members trust the previous CA = %t, want %t", orphaned, trusted, orphaned)
		}
		if !metav1.IsControlledBy(member, s.cluster) {
			t.Errorf("orphaned %t: owners = %v, want the new RaftCluster", orphaned, member.OwnerReferences)
		}
		if kept := bytes.Equal(s.secrets[caSecretName].Data["client-ca.crt"], ca); kept != orphaned {
			t.Errorf("orphaned %t: the previous CA still signs = %t, want %t", orphaned, kept, orphaned)
		}
	}
}

// The namespace is recreated before the CA Secret is deleted. Its new owner forges an orphaned members' Secret that is
// complete except for the private keys.
func TestForgedOrphanReceivesNoKeys(t *testing.T) {
	s, _, reconcile := startCluster(t)
	forged := s.secrets["demo-member"]
	serverKey, clientKey := forged.Data[pki.FileServerKey], s.clientKey()
	forged.OwnerReferences = nil
	forged.Data[pki.FileMemberKey] = nil
	forged.Data[pki.FileServerKey] = nil
	s.cluster.UID = "2"
	s.secrets = map[string]*corev1.Secret{caSecretName: s.secrets[caSecretName], forged.Name: forged}
	reconcile(0)
	if bytes.Equal(s.secrets[forged.Name].Data[pki.FileServerKey], serverKey) {
		t.Error("the new RaftCluster received the server key of the deleted RaftCluster")
	}
	if bytes.Equal(s.clientKey(), clientKey) {
		t.Error("the new RaftCluster received the client key of the deleted RaftCluster")
	}
}

// The RaftCluster is being deleted with --cascade=orphan, but the operator's cache does not show that yet. Restoring
// the Secret's owner reference would make Kubernetes delete the Secret.
func TestOutdatedClusterWritesNothing(t *testing.T) {
	s, store, _ := startCluster(t)
	cached := s.cluster.DeepCopy()
	s.cluster.DeletionTimestamp, s.secrets["demo-member"].OwnerReferences = new(metav1.Now()), nil
	store.Load(t.Context(), cached).Sync(t.Context(), model.Spec{}, model.Observation{}, time.Now())
	if s.writes != 0 {
		t.Errorf("writes = %d, want 0: a RaftCluster that is being deleted must not adopt its orphan", s.writes)
	}
}

// An operator that does not sign Pod certificates creates a client Secret for each ServiceAccount in spec.access. Once
// it signs them, it keeps renewing the existing Secrets, because Pods still mount them, but creates no others.
func TestAccessSecretsAreCreatedKeptAndDeleted(t *testing.T) {
	const app, web = "demo-client.shop.app", "demo-client.shop.web"
	s, store, reconcile := startCluster(t)
	s.cluster.Spec.Access = []api.AccessEntry{{ServiceAccount: "app"}, {ServiceAccount: "web"}}
	reconcile(0)
	for _, name := range []string{app, web} {
		if s.secrets[name] == nil {
			t.Fatalf("Secret %s was not created", name)
		}
	}

	// The operator starts to sign Pod certificates, but cannot read the ClusterTrustBundle.
	key := s.secrets[app].Data["tls.key"]
	store.Signer, s.unreadable = true, "raftsman.dev:client:shop.demo"
	delete(s.secrets, web)
	if got := reconcile(renewalDue).Status.Problem; !strings.Contains(got, s.unreadable) {
		t.Errorf("Problem = %q, want it to mention the ClusterTrustBundle %s", got, s.unreadable)
	}
	if bytes.Equal(s.secrets[app].Data["tls.key"], key) {
		t.Errorf("a signing operator did not renew the existing Secret %s", app)
	}
	if s.secrets[web] != nil {
		t.Errorf("a signing operator restored the deleted Secret %s", web)
	}

	s.cluster.Spec.Access = nil
	reconcile(renewalDue) // deletes the Secret
	reconcile(renewalDue) // sees that it is gone, and removes it from the state
	if s.secrets[app] != nil {
		t.Errorf("Secret %s still exists after its entry was removed", app)
	}
	if got := store.Load(t.Context(), s.cluster).unwanted(); got != nil {
		t.Errorf("unwanted clients in the state = %q, want none", got)
	}
}

// chooseSecret makes the spec request a client Secret named "app", whose data keys start with prefix.
func (s *server) chooseSecret(prefix api.SecretKey) {
	s.cluster.Spec.Access = []api.AccessEntry{{
		User: "shop",
		Certificate: &api.CertificateSecret{
			SecretName:     "app",
			CAKey:          prefix + "ca",
			CertificateKey: prefix + "cert",
			PrivateKeyKey:  prefix + "key",
		},
	}}
}

// A chosen Secret is a client Secret whose name and data keys the spec specifies. The test follows one through its
// creation, a renaming of its keys, a renewal and its removal.
func TestChosenSecretFollowsTheSpec(t *testing.T) {
	s, store, reconcile := startCluster(t)
	s.chooseSecret("old-")
	reconcile(0)
	first := s.secrets["app"].Data["old-cert"]
	chain, err := pki.ParseCertificates(first)
	if err != nil {
		t.Fatal(err)
	}
	if got := pki.UserOf(chain[0]); got != "shop" {
		t.Fatalf("user of the certificate = %q, want shop", got)
	}

	// Renaming the keys keeps the certificate and the keys that others have added.
	s.secrets["app"].Data["added"] = []byte("by another program")
	s.chooseSecret("new-")
	if damaged := store.Load(t.Context(), s.cluster).damaged(); damaged != nil {
		t.Errorf("damaged Secrets after renaming the keys = %q, want none", damaged)
	}
	reconcile(0)
	keys := slices.Sorted(maps.Keys(s.secrets["app"].Data))
	if want := []string{"added", "new-ca", "new-cert", "new-key"}; !slices.Equal(keys, want) {
		t.Errorf("keys after renaming = %q, want %q", keys, want)
	}

	s.writes = 0
	reconcile(1)
	if s.writes != 0 {
		t.Errorf("writes without a change = %d, want 0", s.writes)
	}
	if !bytes.Equal(s.secrets["app"].Data["new-cert"], first) {
		t.Error("the certificate was replaced before its renewal was due")
	}

	reconcile(renewalDue)
	if bytes.Equal(s.secrets["app"].Data["new-cert"], first) {
		t.Error("the certificate was not renewed")
	}

	s.cluster.Spec.Access = nil
	reconcile(renewalDue)
	if s.secrets["app"] != nil {
		t.Error("the Secret still exists after its entry was removed")
	}
}

// An annotation that makes a tool copy a user's Secret must not reach the Secrets of root and of the members.
func TestMetadataOfChosenSecret(t *testing.T) {
	s, _, reconcile := startCluster(t)
	s.cluster.Spec.CommonMetadata.Labels = map[string]string{"team": "store", "site": "a"}
	s.chooseSecret("")
	certificate := s.cluster.Spec.Access[0].Certificate
	certificate.Metadata = &api.Metadata{
		Labels:      map[string]string{"team": "shop"},
		Annotations: map[string]string{"copy-to": "web"},
	}

	annotated := func() (names []string) {
		for name, secret := range s.secrets {
			if secret.Annotations["copy-to"] != "" {
				names = append(names, name)
			}
		}
		return names
	}

	reconcile(0)
	if got := annotated(); !slices.Equal(got, []string{"app"}) {
		t.Errorf("Secrets with the annotation = %q, want only app", got)
	}
	if got := s.secrets["app"].Labels; got["team"] != "shop" || got["site"] != "a" {
		t.Errorf("labels = %v, want team=shop and site=a", got)
	}

	s.writes = 0
	reconcile(0)
	if s.writes != 0 {
		t.Errorf("writes without a change = %d, want 0", s.writes)
	}

	certificate.Metadata = nil
	reconcile(0)
	if got := annotated(); got != nil {
		t.Errorf("Secrets with the annotation after its removal = %q, want none", got)
	}
	if got := s.secrets["app"].Labels["team"]; got != "store" {
		t.Errorf("the label team after its removal = %q, want the common value store", got)
	}
}

func TestChosenSecretOfAnotherOwnerIsLeftAlone(t *testing.T) {
	s, _, reconcile := startCluster(t)
	other := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "app"}, Data: map[string][]byte{"key": []byte("a")}}
	s.secrets["app"] = other

	s.chooseSecret("")
	const want = "Secret app exists but does not belong to this RaftCluster: choose another name"
	if got := reconcile(0).Refusal; !strings.Contains(got, want) {
		t.Errorf("Refusal = %q, want it to contain %q", got, want)
	}

	s.cluster.Spec.Access = nil
	if got := reconcile(0).Refusal; got != "" {
		t.Errorf("Refusal after removing the entry = %q, want none", got)
	}
	if s.secrets["app"] != other {
		t.Error("the other owner's Secret was written or deleted")
	}
}

func TestOperatorRenewsItsCertificate(t *testing.T) {
	s, store, _ := startCluster(t)
	before := store.Load(t.Context(), s.cluster).HTTP

	// The operator's own client certificate is due for renewal after two thirds of its lifetime.
	after, err := store.http.client(s.cluster, nil, time.Now().Add(operatorLifetime*3/4))
	if err != nil {
		t.Fatal(err)
	}
	if after == before {
		t.Error("the HTTP client was not replaced when its certificate was due for renewal")
	}
}

// A failed read, for example a throttled request, does not mean that the user's Secret is missing or that the spec is
// invalid.
func TestUnreadableSecretIsNotMissing(t *testing.T) {
	for name, spec := range map[string]api.RaftClusterSpec{
		"certificate":     {TLS: api.TLSSpec{ServerSecretName: "own"}},
		"revocation list": {TLS: api.TLSSpec{RevocationListSecretName: "own"}},
		"password": {
			Access: []api.AccessEntry{{User: "shop", Password: &api.PasswordSource{SecretName: "own"}}},
		},
	} {
		s, _, reconcile := startCluster(t)
		s.cluster.Spec = spec
		if got := reconcile(0); !strings.Contains(got.Refusal, "does not exist") {
			t.Errorf("missing %s: Refusal = %q, want it to contain \"does not exist\"", name, got.Refusal)
		}

		s.unreadable = "own"
		got := reconcile(0)
		const want = "read Secret shop/own: rejected; the operator will retry"
		if got.Status.Problem != want {
			t.Errorf("unreadable %s: Problem = %q, want %q", name, got.Status.Problem, want)
		}
		if got.Pending != want {
			t.Errorf("unreadable %s: Pending = %q, want %q", name, got.Pending, want)
		}
		if got.Refusal != "" {
			t.Errorf("unreadable %s: Refusal = %q, want none", name, got.Refusal)
		}
	}
}
