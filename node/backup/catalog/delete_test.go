package catalog

import (
	"strings"
	"testing"

	"raftsman.dev/node/backup/format"
)

func TestDelete(t *testing.T) {
	f := newFixture(t)
	f.add("a", "", 10, 3*day)
	f.add("a-b", "", 20, 2*day)
	f.add("damaged", "", 30, day)
	f.put(format.ManifestPath(testCluster, "damaged"), []byte("{"), day)
	f.unrelated(otherCluster).add("a", "", 10, day)

	for _, step := range []struct{ cluster, name, wantError string }{
		{name: "none", wantError: "has no backup none"},
		{name: "a", wantError: "set the cluster ID"},
		{cluster: testCluster, name: "a"},
		{name: "damaged"},
		{name: "a-b", wantError: "no other intact backup"},
	} {
		_, err := f.Delete(t.Context(), step.cluster, step.name)
		if (err == nil) != (step.wantError == "") || (err != nil && !strings.Contains(err.Error(), step.wantError)) {
			t.Errorf("delete %+v: got the error %v, want %q", step, err, step.wantError)
		}
	}

	findings, b := f.check(ReadEverything)
	if len(findings.Problems)+len(findings.Warnings) > 0 || len(b.Backups) != 1 {
		t.Errorf("%+v, with the backups %v", findings, b.Backups)
	}
}
