package secrets

import (
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/authority"
	"raftsman.dev/controllers/cluster/model"
)

const memberSecretName = "demo-member"

// repaired reconciles an initialized cluster as if the given number of days had passed, and returns the Secrets that
// it reports as repaired.
func repaired(t *testing.T, s *server, store *Store, days int) []string {
	seen := model.Observation{Persisted: model.PersistedState{Initialized: true}}
	now := time.Now().AddDate(0, 0, days)
	return store.Load(t.Context(), s.cluster).Sync(t.Context(), model.Spec{}, seen, now).Repaired
}

// The operator corrects every difference in a Secret, but reports a repair only if someone else has caused it.
func TestOnlyEditsAreReportedAsRepairs(t *testing.T) {
	otherFormat := func(s *corev1.Secret) { s.Data[pki.FileClientCRL] = []byte(pki.NoRevocationList) }
	removeFile := func(s *corev1.Secret) { delete(s.Data, pki.FileClientCRL) }
	removeRecord := func(s *corev1.Secret) { delete(s.Annotations, api.AnnotationWrittenData) }
	addFile := func(s *corev1.Secret) { s.Data["other"] = []byte("value") }

	type changes = []func(*corev1.Secret)
	for name, test := range map[string]struct {
		changes changes
		want    []string
	}{
		"a file is edited":                       {changes{otherFormat}, []string{memberSecretName}},
		"a file is removed":                      {changes{removeFile}, []string{memberSecretName}},
		"another program adds a file":            {changes{addFile}, nil},
		"another release wrote another format":   {changes{otherFormat, recordData, addFile}, nil},
		"another release wrote fewer files":      {changes{removeFile, recordData}, nil},
		"another release wrote one more file":    {changes{otherFormat, addFile, recordData}, nil},
		"a release without records wrote it":     {changes{removeRecord}, nil},
		"such a release has used another format": {changes{otherFormat, removeRecord}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s, store, _ := startCluster(t)
			original := s.secrets[memberSecretName].DeepCopy()
			for _, change := range test.changes {
				change(s.secrets[memberSecretName])
			}

			if got := repaired(t, s, store, 0); !slices.Equal(got, test.want) {
				t.Errorf("Repaired = %q, want %q", got, test.want)
			}
			if !authority.Contains(s.secrets[memberSecretName].Data, original.Data) {
				t.Error("the Secret does not have its original files")
			}

			otherFormat(s.secrets[memberSecretName])
			if got := repaired(t, s, store, 0); len(got) != 1 {
				t.Errorf("after a later edit: Repaired = %q, want %s", got, memberSecretName)
			}
		})
	}
}

// The operator stores renewed certificates in the state, but can write them to the Secret only in a later reconcile.
func TestInterruptedRenewalIsNoRepair(t *testing.T) {
	s, store, _ := startCluster(t)
	oldKey := s.clientKey()
	s.unwritable = "demo-client"
	repaired(t, s, store, renewalDue)

	s.unwritable = ""
	if got := repaired(t, s, store, renewalDue); len(got) > 0 {
		t.Errorf("Repaired = %q, want none", got)
	}
	if slices.Equal(s.clientKey(), oldKey) {
		t.Error("the client Secret has the old key, want the renewed key")
	}
}
