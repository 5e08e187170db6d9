package objectstore_test

import (
	"strings"
	"testing"
	"time"

	"raftsman.dev/node/backup/objectstore"
)

func TestOpenParsesLocations(t *testing.T) {
	for _, test := range []struct {
		location   string
		name       string
		lockPeriod time.Duration
	}{
		{"/var/backups", "/var/backups", 0},
		{"s3://bucket", "s3://bucket", 0},
		{"s3://bucket/a/b/?endpoint=http://localhost:1/&region=r&pathStyle=false", "s3://bucket/a/b", 0},
		{"s3://bucket/a?lockMode=compliance&lockDays=3", "s3://bucket/a", 72 * time.Hour},
		{"azblob://backups/a/b/?storageAccount=example", "azblob://backups/a/b", 0},
	} {
		store := open(t, test.location)
		if got := store.String(); got != test.name {
			t.Errorf("Open(%q).String() = %q, want %q", test.location, got, test.name)
		}
		if got := store.LockPeriod(); got != test.lockPeriod {
			t.Errorf("Open(%q).LockPeriod() = %v, want %v", test.location, got, test.lockPeriod)
		}
	}
}

// Each invalid location produces a helpful error. The error never repeats a password ("hunter2"), because errors end up
// in logs and in the cluster's status.
func TestOpenRejectsInvalidLocations(t *testing.T) {
	t.Setenv("AZURE_STORAGE_ACCOUNT", "")
	const azure = "azblob://backups?storageAccount=example"

	for location, want := range map[string]string{
		"":                             "is not supported",
		"gs://bucket":                  "is not supported",
		"s3:///prefix":                 "not a valid URL",
		"s3://user:hunter2@bucket":     "without credentials",
		"s3://b?secretKey=hunter2":     `"secretKey" is unknown`,
		"s3://b?endpoint=host:9000":    "the endpoint is not valid",
		"s3://b?endpoint=ftp://host":   "the endpoint is not valid",
		"s3://b?endpoint=http://h/b":   "the endpoint is not valid",
		"s3://b?pathStyle=yes":         "true or false",
		"s3://b?ca=/no/such/file":      "no PEM certificate",
		"s3://b?lockDays=1":            "set lockMode",
		"s3://b?lockMode=governance":   "set lockMode",
		"s3://b?lockMode=a&lockDays=1": "set lockMode",
		"s3://b?sse=kms":               "set it to AES256 or aws:kms",
		"s3://b?sse=":                  "is empty",
		"s3://b?kmsKeyID=a":            "set sse to aws:kms",
		"s3://b?sse=AES256&kmsKeyID=a": "set sse to aws:kms",

		"s3://b?lockMode=governance&lockDays=0":     "set lockMode",
		"s3://b?endpoint=https://user:hunter2@host": "without credentials",
		"s3://b?endpoint=https://host?key=hunter2":  "without credentials",
		"s3://b?region=a&region=hunter2":            "is repeated",
		"s3://user:/hunter2@bucket":                 "without credentials",
		"s3://bucket#hunter2":                       "not a valid URL",
		"https://user:hunter2@host/bucket":          "is not supported",

		"AccountName=example;AccountKey=hunter2":     "is not supported",
		"example.blob.core.windows.net/backups":      "is not supported",
		"azblob:///prefix":                           "write it as azblob://CONTAINER/PREFIX",
		"azblob://backups":                           "set the parameter storageAccount",
		"azblob://backups?storageAccount=hunter2.x/": "lowercase letters and digits",
		azure + "&sig=hunter2":                       "set AZURE_STORAGE_SAS_TOKEN instead",
		azure + "&endpoint=https://host?sig=hunter2": "without credentials or a SAS token",
		azure + "&ca=/no/such/file":                  "no PEM certificate",
		azure + "&region=r":                          `"region" is only for S3`,
		azure + "&pathStyle=true":                    `"pathStyle" is only for S3`,
		azure + "&lockMode=governance&lockDays=1":    "is only for S3",
		azure + "&sse=aws:kms&kmsKeyID=a":            "is only for S3",

		"s3://bucket/a/../..":                           `remove ".."`,
		"azblob://backups/..?storageAccount=example":    `remove ".."`,
		"azblob://backups/a%5Cb?storageAccount=example": "remove backslashes",
	} {
		_, err := objectstore.Open(location)
		wantError(t, err, want)
		if err != nil && strings.Contains(err.Error(), "hunter2") {
			t.Errorf("error = %v, want it not to contain the password", err)
		}
	}
}
