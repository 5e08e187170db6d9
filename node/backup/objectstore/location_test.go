package objectstore_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"raftsman.dev/node/backup/objectstore"
)

// mistakenLocations lists relative paths that are not meant as directories, by the cause that the error must name.
var mistakenLocations = map[string][]string{
	"misspelled URL": {
		"s3:/bucket/x", "s3:bucket", "S3://bucket", "s3//bucket", `s3:\\bucket`, "s3:", "azblob:/container",
		"AzBlob://container", "s3:/user:hunter2@bucket",
	},
	"looks remote": {
		"gs:/bucket", "gs//bucket", "s3a://bucket", "file:/var/backups", "host:/path", "user@host:backups",
		"10.0.0.12:9000/bucket", "node12:/path", "[::1]:/path", `C:\backups`, `\\server\share`, "user:hunter2@host/a",
	},
	"variable that has not been expanded": {
		"$HOME/backups", "${HOME}/backups", "$(POD_NAME)", "%USERPROFILE%/backups", "backups/$cluster", "./$DIR",
		"backups-%Y%m%d", "{{ .Values.location }}", "${DIR:-/backups}",
	},
	"~ that has not been expanded": {"~", "~/backups", "~alice/backups"},
	"a quote": {
		`"s3://bucket"`, "'/var/backups'", `"backups`, "backups'", "“/var/backups”", "`pwd`/backups",
	},
	"a space or an invisible character": {
		" s3://bucket", " /var/backups", "backups ", "backups\r", "\u00a0/var/backups", "\ufeffs3://bucket",
	},
}

func TestOpenRejectsMistakenRelativePaths(t *testing.T) {
	for cause, locations := range mistakenLocations {
		for _, location := range locations {
			_, err := objectstore.Open(location)
			if err == nil || !strings.Contains(err.Error(), cause) || strings.Contains(err.Error(), "hunter2") {
				t.Errorf("Open(%q): error = %v, want %q, and no password", location, err, cause)
			}
		}
	}
}

func TestOpenAcceptsOrdinaryRelativePaths(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, location := range []string{
		".", "backups", "./backups", "a/../b", "s3", "s3/bucket", "s3-backups", "my backups", "bob's backups", "old~",
		"a/~", "100%", "50%-of-90%", "share$", "sauvegardes-été", "backups/host:2379", "./host:2379",
		"2027-01-05T09:00:00Z", "backup-2027-01-05T09:00:00+01:00/shop", "09:30",
	} {
		put(t, open(t, location), "name", "v")
		noError(t, os.Remove(filepath.Join(location, "name")))
	}
}

// Backups that are in a directory with such a name remain accessible in the way that the error describes.
func TestOpenAcceptsAbsolutePathsWithAnyName(t *testing.T) {
	for _, locations := range mistakenLocations {
		for _, location := range locations {
			_, err := objectstore.Open(location)
			wantError(t, err, "specify its absolute path")

			absolute := filepath.Join("/var", location)
			if got := open(t, absolute).Location(); got != absolute {
				t.Errorf("Location = %q, want %q", got, absolute)
			}
		}
	}
}
