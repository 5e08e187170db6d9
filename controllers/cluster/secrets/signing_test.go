package secrets

import (
	"strings"
	"testing"
	"time"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/resource"
)

// Neither an API server error nor an invalid key causes the operator to generate a new key.
func TestSigningKeyIsNeverReplaced(t *testing.T) {
	const name = "demo-backup-signing"
	s, store, _ := startCluster(t)
	sync := func() api.SigningStatus {
		result := store.Load(t.Context(), s.cluster).Sync(t.Context(), model.Spec{}, model.Observation{}, time.Now())
		s.cluster.Status.Signing = result.Signing
		return result.Signing
	}

	first := sync()
	if got, want := first.PublicKey.PEM(), string(s.secrets[name].Data[resource.PublicKeyFile]); got != want {
		t.Errorf("PublicKey = %q, want the Secret's key %q", got, want)
	}
	if first.Problem != "" {
		t.Errorf("Problem = %q, want none", first.Problem)
	}

	s.unreadable = name
	got := sync()
	if got.PublicKey != first.PublicKey {
		t.Errorf("unreadable Secret: PublicKey = %q, want the last known key %q", got.PublicKey, first.PublicKey)
	}
	if want := "rejected"; !strings.Contains(got.Problem, want) {
		t.Errorf("unreadable Secret: Problem = %q, want it to contain %q", got.Problem, want)
	}

	s.unreadable = ""
	s.secrets[name].Data[resource.SigningKeyFile] = []byte("damaged")
	got = sync()
	if got.PublicKey != "" {
		t.Errorf("invalid key: PublicKey = %q, want none", got.PublicKey)
	}
	if want := "cannot use signing.key"; !strings.Contains(got.Problem, want) {
		t.Errorf("invalid key: Problem = %q, want it to contain %q", got.Problem, want)
	}

	if s.writes != 0 {
		t.Errorf("writes = %d, want 0", s.writes)
	}
}

// A signing key with a byte order mark is the same key.
func TestSigningKeyWithByteOrderMark(t *testing.T) {
	s, store, _ := startCluster(t)
	status := func() api.SigningStatus {
		loaded := store.Load(t.Context(), s.cluster)
		return loaded.Sync(t.Context(), model.Spec{}, model.Observation{}, time.Now()).Signing
	}

	want := status()
	data := s.secrets["demo-backup-signing"].Data
	data[resource.SigningKeyFile] = append([]byte("\ufeff"), data[resource.SigningKeyFile]...)

	if got := status(); got != want || got.Problem != "" {
		t.Errorf("status = %+v, want %+v without a problem", got, want)
	}
}

// The signing key has no owner, so Argo CD would prune it if an admission policy gave it an application's label.
func TestArgoCDKeepsALabelledSigningKey(t *testing.T) {
	const name = "demo-backup-signing"
	s, store, _ := startCluster(t)
	syncOptions := func() string {
		store.Load(t.Context(), s.cluster).Sync(t.Context(), model.Spec{}, model.Observation{}, time.Now())
		return s.secrets[name].Annotations["argocd.argoproj.io/sync-options"]
	}

	if got := syncOptions(); got != "" {
		t.Errorf("without the label: sync options = %q, want none", got)
	}

	s.secrets[name].Labels[api.LabelInstance] = "team-a"
	for range 2 {
		if got, want := syncOptions(), "Prune=false,Delete=false"; got != want {
			t.Errorf("with the label: sync options = %q, want %q", got, want)
		}
	}
	if s.writes != 1 {
		t.Errorf("writes = %d, want 1", s.writes)
	}
}
