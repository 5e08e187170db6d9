package secrets

import (
	"strings"
	"testing"
	"time"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/plan"
	"raftsman.dev/controllers/resource"
)

// Neither an API server error nor an invalid key causes the operator to generate a new key.
func TestSigningKeyIsNeverReplaced(t *testing.T) {
	const name = "demo-backup-signing"
	s, store, _ := start(t)
	sync := func() api.SigningStatus {
		result := store.Load(t.Context(), s.cluster).Sync(t.Context(), plan.Spec{}, plan.Observation{}, time.Now())
		s.cluster.Status.Signing = result.Signing
		return result.Signing
	}

	first := sync()
	if first.PublicKey.PEM() != string(s.secrets[name].Data[resource.PublicKeyFile]) || first.Problem != "" {
		t.Errorf("the status is %+v, but the Secret has %s", first, s.secrets[name].Data[resource.PublicKeyFile])
	}

	s.unreadable = name
	if got := sync(); got.PublicKey != first.PublicKey || !strings.Contains(got.Problem, "rejected") {
		t.Errorf("with an unreadable Secret: %+v", got)
	}

	s.unreadable = ""
	s.secrets[name].Data[resource.SigningKeyFile] = []byte("damaged")
	if got := sync(); got.PublicKey != "" || !strings.Contains(got.Problem, "cannot use signing.key") {
		t.Errorf("with an invalid key: %+v", got)
	}

	if s.writes != 0 {
		t.Errorf("%d Secrets were written", s.writes)
	}
}
