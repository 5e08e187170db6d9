package main

import (
	"fmt"
	"strings"
	"testing"
)

// TestEveryFieldIsInOneGroup: the pages are written only while their templates and the CRDs have the same fields.
func TestEveryFieldIsInOneGroup(t *testing.T) {
	t.Chdir("../..")

	for _, c := range []struct{ name, add, remove, want string }{
		{name: "unchanged", want: "<nil>"},
		{name: "new field", add: "shards", want: "RaftCluster spec.shards is in 0 groups"},
		{name: "removed field", remove: "paused", want: "RaftCluster has no field spec.paused"},
	} {
		t.Run(c.name, func(t *testing.T) {
			kinds, err := readKinds("config/crd/bases")
			if err != nil {
				t.Fatal(err)
			}

			fields := kinds["RaftCluster"].Properties["spec"].Properties
			delete(fields, c.remove)
			if c.add != "" {
				fields[c.add] = schema{Type: "integer"}
			}

			if _, err := fillTemplates(kinds); !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("got the error %v, want %s", err, c.want)
			}
		})
	}
}
