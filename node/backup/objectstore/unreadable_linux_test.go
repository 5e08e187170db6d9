package objectstore_test

import (
	"errors"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"raftsman.dev/hack/filemodes"
	"raftsman.dev/node/backup/objectstore"
)

// unusedServer is a location whose server is never contacted, because reading the credentials fails first.
const unusedServer = "s3://bucket?endpoint=https://127.0.0.1:1&region=r"

// wantUnreadable checks that err mentions the file and wraps cause, and does not blame the endpoint.
func wantUnreadable(t *testing.T, err, cause error, path string) {
	t.Helper()
	wantError(t, err, path)
	wantError(t, err, "user ID")
	if !errors.Is(err, cause) {
		t.Errorf("error = %v, want it to wrap %v", err, cause)
	}
	if err != nil && strings.Contains(err.Error(), "check the endpoint") {
		t.Errorf("error = %v, want it not to blame the endpoint", err)
	}
}

// makeUnreadable replaces the file with a symlink to itself, which not even root can open.
func makeUnreadable(t *testing.T, path string) {
	t.Helper()
	noError(t, errors.Join(os.RemoveAll(path), os.Symlink(path, path)))
}

func TestUnreadableCredentialsAndCA(t *testing.T) {
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"} {
		dir := writeCredentials(t, t.TempDir(), accessKey, secretKey)
		file := filepath.Join(dir, name)
		makeUnreadable(t, file)

		_, err := open(t, unusedServer+"&credentials="+dir).List(t.Context(), "")
		wantUnreadable(t, err, syscall.ELOOP, file)
		_, err = objectstore.Open(unusedServer + "&ca=" + file)
		wantUnreadable(t, err, syscall.ELOOP, file)
	}
}

// Without explicit credentials, the store tries the AWS environment variables, ~/.aws/credentials and the machine's
// identity. The error must explain what is wrong with that file.
func TestUnusableAWSFiles(t *testing.T) {
	// Rule out the other two sources.
	home := clearAWSEnvironment(t)
	noIdentity := startRoleService(t, http.NotFound)

	list := func() error {
		_, err := noIdentity.attach(open(t, unusedServer)).List(t.Context(), "")
		return err
	}
	wantError(t, list(), "no credentials found")

	// A malformed file is reported without quoting the line that contains the secret.
	file := filepath.Join(home, ".aws", "credentials")
	noError(t, os.Mkdir(filepath.Dir(file), 0o700))
	noError(t, os.WriteFile(file, []byte("[default]\naws_secret_access_key hunter2\n"), 0o600))
	err := list()
	wantError(t, err, "correct ~/.aws/credentials")
	if err != nil && strings.Contains(err.Error(), "hunter2") {
		t.Errorf("error = %v, want it not to contain the secret", err)
	}

	makeUnreadable(t, file)
	wantUnreadable(t, list(), syscall.ELOOP, file)
}

// An unreadable directory must not be mistaken for a location without backups.
func TestUnreadableDirectory(t *testing.T) {
	dir := t.TempDir()
	store := open(t, dir)
	put(t, store, "sub/name", "v")
	noError(t, os.Chmod(dir, 0))
	defer os.Chmod(dir, 0o700)
	filemodes.Obey(t)

	_, err := store.List(t.Context(), "sub")
	wantUnreadable(t, err, fs.ErrPermission, dir)
	_, err = store.Get(t.Context(), "sub/name")
	wantUnreadable(t, err, fs.ErrPermission, dir)

	// A location that is a file gets different advice.
	_, err = open(t, tempFile(t, nil)).List(t.Context(), "")
	wantError(t, err, "is a directory")
}

func TestReadOnlyDirectory(t *testing.T) {
	dir := t.TempDir()
	store := open(t, dir)
	noError(t, os.Chmod(dir, 0o500))
	defer os.Chmod(dir, 0o700)
	filemodes.Obey(t)

	wantUnreadable(t, store.PutIfAbsent(t.Context(), "name", nil), fs.ErrPermission, filepath.Join(dir, "name"))
}
