package archive_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/version"
)

// A cluster without marks has a failing archive, unless it takes no marks because it is a standby.
func TestMissingMarksAreNoProblemOfAStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startSolo(t, nodetest.NewRepository(t))
		m.apply(command.Command{Version: version.Standbys, Versions: &command.VersionChange{Raise: true}})
		m.term.Store(1)
		m.put("v", "k")
		advance(10 * time.Second)

		m.onBarrier.Store(new(func() error { // too slow for a mark
			<-time.After(2 * format.MarkTolerance)
			return nil
		}))
		advance(3 * time.Minute)
		if s := m.archiver.Status(); s == nil || !strings.Contains(s.Problem, "the newest archived state") {
			t.Errorf("status without marks = %+v, want a problem with the age", s)
		}

		m.onBarrier.Store(nil)
		m.apply(command.Command{Version: version.Standbys, Role: &command.RoleRequest{}})
		advance(5 * time.Minute)
		if s := m.archiver.Status(); s == nil || s.Problem != "" {
			t.Errorf("status of a standby = %+v, want no problem", s)
		}
	})
}
