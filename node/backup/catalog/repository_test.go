package catalog_test

import (
	"testing"

	. "raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/objectstore"
)

// The command that errors suggest includes the location's query parameters, and quotes them for the shell.
func TestSuggestedCommandIsComplete(t *testing.T) {
	const location = "s3://backups/shop?endpoint=http://127.0.0.1:9000&pathStyle=true"
	store, err := objectstore.Open(location)
	if err != nil {
		t.Fatal(err)
	}

	got := Repository{Store: store}.ListCommand()
	if want := "raftsman backup list --from '" + location + "'"; got != want {
		t.Errorf("listCommand() = %q, want %q", got, want)
	}
}
