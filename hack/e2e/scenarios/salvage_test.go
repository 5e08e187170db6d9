package scenarios

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
)

// salvaged damages the volume of a cluster's only member, so that it cannot start, and follows
// docs/guides/damaged-data.md.
func (s *suite) salvaged(t *testing.T) {
	s.objectStore(t)
	c := s.newDeployment(t, "salvaged", name)
	c.set(t, "spec: {replicas: 1}")
	c.install(t)
	c.put(t, "kept", "1")

	c.alterVolumes(t, func(_ int, dir string) {
		if err := os.Truncate(filepath.Join(dir, "member", "identity"), 20); err != nil {
			t.Fatal(err)
		}
	}, 0)
	c.until(t, "the member reports the damage", func(ctx context.Context) error {
		m, err := c.k.Member(ctx, c.pod(0), admin.StatusOptions{})
		if err == nil && m.State != admin.StateCorrupt {
			err = fmt.Errorf("it is %s", m.State)
		}
		return err
	})
	c.say("  %s", c.runDocs(t, docSalvage))

	restored := s.newDeployment(t, "salvaged-export", name)
	restored.set(t, "spec: {replicas: 1, bootstrap: {restore: {from: {s3: {"+s3Bucket+", prefix: salvaged/export}}}}}")
	restored.install(t)
	restored.checkAfterGuide(t)
	if !restored.keys(t, "kept")["kept"] {
		t.Error("the export lacks the key")
	}
	if got := restored.get(t).Status.Restore.Salvage; !strings.Contains(got, "was salvaged") {
		t.Errorf("status.restore.salvage is %q, want it to say that the backup was salvaged", got)
	}
}
