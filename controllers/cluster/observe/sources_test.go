package observe

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
)

// The API server accepts an in-place restore for a cluster without spec.backup, so the status must explain the problem.
func TestRestoreInPlaceWithoutASourceSaysSo(t *testing.T) {
	c := &api.RaftCluster{}
	c.Spec.RestoreInPlace.ClusterID = "00000000000000c1"
	c.Spec.RestoreInPlace.Revision = 5

	got, err := Observer{Live: fake.NewFakeClient()}.restoreInPlace(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if want := "the restore has no source"; !strings.HasPrefix(got.Restore.Problem, want) {
		t.Errorf("Problem = %q, want it to begin with %q", got.Restore.Problem, want)
	}
}

// A saved signing key is trusted in addition to the other keys. If it cannot be used, the restore must not run.
func TestRestoreWithASavedSigningKey(t *testing.T) {
	private, public, err := pki.NewSigningKey()
	if err != nil {
		t.Fatal(err)
	}
	saved := api.PublicKey(strings.Split(string(public), "\n")[1])
	secret := func(name string, key []byte) *corev1.Secret {
		return &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name}, Data: map[string][]byte{"signing.key": key}}
	}
	o := Observer{Live: fake.NewFakeClient(secret("saved", private), secret("cut", private[:len(private)/2]))}

	for name, test := range map[string]struct {
		options     api.RestoreOptions
		wantKeys    []api.PublicKey
		wantProblem string
	}{
		"no Secret is specified": {},
		"only the Secret": {
			options:  api.RestoreOptions{SigningSecretName: "saved"},
			wantKeys: []api.PublicKey{saved},
		},
		"the Secret and a key": {
			options:  api.RestoreOptions{SigningSecretName: "saved", PublicKeys: []api.PublicKey{"older"}},
			wantKeys: []api.PublicKey{"older", saved},
		},
		"a missing Secret": {options: api.RestoreOptions{SigningSecretName: "other"}, wantProblem: "does not exist"},
		"a damaged key":    {options: api.RestoreOptions{SigningSecretName: "cut"}, wantProblem: "no valid Ed25519"},
		"a snapshot file": {
			options:     api.RestoreOptions{SigningSecretName: "saved", File: "snapshot.db"},
			wantProblem: "remove signingSecretName",
		},
	} {
		test.options.From = &api.Location{S3: &api.S3Location{Bucket: "backups"}}
		got, err := o.restore(t.Context(), &api.RaftCluster{}, &api.RestoreSpec{RestoreOptions: test.options})
		if err != nil {
			t.Fatal(err)
		}

		if !slices.Equal(got.Spec.PublicKeys, test.wantKeys) {
			t.Errorf("%s: PublicKeys = %q, want %q", name, got.Spec.PublicKeys, test.wantKeys)
		}
		if (got.Problem == "") != (test.wantProblem == "") || !strings.Contains(got.Problem, test.wantProblem) {
			t.Errorf("%s: Problem = %q, want %q", name, got.Problem, test.wantProblem)
		}
	}
}
