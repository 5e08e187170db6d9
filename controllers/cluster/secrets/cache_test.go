package secrets

import (
	"bytes"
	"context"
	"maps"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// The operator stores a cluster's CAs, certificates and password hashes, its state, in the CA Secret. The members'
// Secret and the client Secrets are copies of parts of that state. These tests check that an outdated cache never makes
// the operator go back to an earlier state. reconcile(n) reconciles as if n days had passed.

// stalledCache is a client that writes to the fake API server, but reads from an earlier snapshot of it.
type stalledCache struct {
	*server
	earlier *server
}

func stall(s *server) stalledCache {
	return stalledCache{server: s, earlier: &server{cluster: s.cluster, secrets: maps.Clone(s.secrets)}}
}

func (c stalledCache) Get(ctx context.Context, key client.ObjectKey, into client.Object, _ ...client.GetOption) error {
	return c.earlier.Get(ctx, key, into)
}

// The certificates are renewed while the cache receives the update of only one Secret. In the cache, the copies then
// disagree with the state, but the operator must not "repair" them.
func TestOutdatedCAsAreNotPublished(t *testing.T) {
	for _, received := range []string{"demo-client", "demo-member", caSecretName} {
		s, store, reconcile := startCluster(t)
		seen := model.Observation{Persisted: model.PersistedState{Initialized: true}}
		// The first sync of an initialized cluster updates the backup signing key's Secret. Get that write out of the
		// way.
		store.Load(t.Context(), s.cluster).Sync(t.Context(), model.Spec{}, seen, time.Now())

		// Freeze the cache, renew the certificates, and let only one Secret's update reach the cache.
		cache, old := stall(s), s.clientKey()
		reconcile(renewalDue) // renews the certificates
		reconcile(renewalDue) // lets the state settle, so that nothing is left to write
		cache.earlier.secrets[received] = s.secrets[received]
		store.Objects = cache

		s.writes = 0
		now := time.Now().AddDate(0, 0, renewalDue)
		got := store.Load(t.Context(), s.cluster).Sync(t.Context(), model.Spec{}, seen, now)
		if s.writes != 0 {
			t.Errorf("only %s is current in the cache: writes = %d, want 0", received, s.writes)
		}
		if bytes.Equal(s.clientKey(), old) {
			t.Errorf("only %s is current in the cache: the client Secret has the old key, want the new key", received)
		}
		if len(got.Repaired) > 0 {
			t.Errorf("only %s is current in the cache: Repaired = %q, want none", received, got.Repaired)
		}
	}
}

// The cache stops before a password changes. The operator must still use the hash of the new password.
func TestOutdatedPasswordsAreNotPublished(t *testing.T) {
	s, store, reconcile := startCluster(t)
	password := &api.PasswordSource{SecretName: "login", Key: "password"}
	s.cluster.Spec.Access = []api.AccessEntry{{User: "shop", Password: password}}
	hashOf := func(text string) string {
		s.secrets["login"] = &corev1.Secret{Data: map[string][]byte{"password": []byte(text)}}
		return reconcile(0).Passwords.Hashes["shop"]
	}

	old := hashOf("old")
	store.Objects = stall(s)
	current := hashOf("new")
	if current == old {
		t.Fatal("the hash did not change with the password")
	}

	delete(s.secrets, "login") // the user keeps the password that is stored in the state
	if got := reconcile(0).Passwords.Hashes["shop"]; got != current {
		t.Errorf("hash = %q, want the current hash %q (the old hash is %q)", got, current, old)
	}
}

// Copies that match the state need no request to the API server. The test makes such a request fail.
func TestMatchingCopiesComeFromTheCache(t *testing.T) {
	s, store, _ := startCluster(t)
	store.Objects = stall(s)
	s.unreadable = "demo-member"
	if err := store.Load(t.Context(), s.cluster).err; err != nil {
		t.Errorf("Load: error = %v, want nil, because the members' Secret is cached", err)
	}
}
