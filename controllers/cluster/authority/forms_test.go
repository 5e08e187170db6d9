package authority

import (
	"bytes"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/textforms"
)

// The members get the clean files from a Secret in any form.
func TestUserSecretsInEveryForm(t *testing.T) {
	source := newRunningWorld(t)
	secret := source.newUserSecret(pki.Leaf{Hosts: []string{"demo"}, Server: true}, 365*day)
	secret[keyCRL] = listAsPEM(source.revoke(source.client)[keyCRL])

	for form := range textforms.All(nil) {
		t.Run(form, func(t *testing.T) {
			w := newWorld(t)
			w.Cluster.Spec.TLS = api.TLSSpec{
				ServerSecretName:         "s",
				ClientCASecretName:       "s",
				RevocationListSecretName: "s",
			}
			w.UserSecrets["s"] = Data{}
			for key, file := range secret {
				w.UserSecrets["s"][key] = textforms.All(file)[form]
			}

			w.reconcile()
			want := Data{
				pki.FileServerCert: secret[keyCert],
				pki.FileServerKey:  secret[keyKey],
				pki.FileClientCRL:  secret[keyCRL],
			}
			if !Contains(w.Directory, want) || !bytes.Contains(w.Directory[pki.FileClientCA], secret[keyCA]) {
				t.Errorf("the members lack the clean files (problem: %q)", w.tls.Status.Problem)
			}
		})
	}
}

// A password keeps every byte, because applications read the same Secret. Padding is reported.
func TestPaddedPasswordKeepsItsMeaning(t *testing.T) {
	for password, padded := range map[string]bool{"a b": false, "a\n": true, " a": true, "\ufeffa": true} {
		w := newWorld(t)
		w.addUser("shop")
		w.UserSecrets["shop"] = Data{"p": []byte(password)}
		w.settle()

		if err := bcrypt.CompareHashAndPassword([]byte(w.tls.Passwords.Hashes["shop"]), []byte(password)); err != nil {
			t.Errorf("%q does not match its hash: %v", password, err)
		}
		if got := w.tls.Status.Problem; strings.Contains(got, "clients must send too") != padded {
			t.Errorf("%q: Problem = %q, want a report of padding: %v", password, got, padded)
		}
		if got := w.tls.Refusal + w.tls.Passwords.Problem; got != "" {
			t.Errorf("%q is not in effect: %s", password, got)
		}
	}
}
