package certs

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"raftsman.dev/api/pki"
	"raftsman.dev/hack/textforms"
)

// A member, its clients and its operator work with all of their files saved in each form.
func TestTLSFilesInEveryForm(t *testing.T) {
	for form := range textforms.All(nil) {
		t.Run(form, func(t *testing.T) {
			f := newFixture(t)
			peer := f.clientFrom(DirMember)
			f.writeAndReload(pki.FileClientMode, string(pki.ModeAllow))
			f.writeAndReload(pki.FileClientCRL, pki.NoRevocationList)
			f.writeAndReload(pki.FileClientGrants, "{}")

			check(filepath.WalkDir(f.dir, func(path string, entry fs.DirEntry, err error) error {
				if err != nil || entry.IsDir() {
					return err
				}
				return os.WriteFile(path, textforms.All(must(os.ReadFile(path)))[form], 0o600)
			}))

			if err := f.load(Options{Dir: f.path("")}); err != nil {
				t.Fatal(err)
			}
			if _, err := f.connect(Peer, peer); err != nil {
				t.Errorf("a peer cannot connect: %v", err)
			}
			if _, err := f.connect(Client, nil); err != nil {
				t.Errorf("a client cannot connect in plain text: %v", err)
			}

			operator, err := OperatorConfig(CredentialFiles(filepath.Join(f.dir, DirOperator)))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := f.connect(Admin, operator); err != nil {
				t.Errorf("the operator cannot connect: %v", err)
			}
		})
	}
}
