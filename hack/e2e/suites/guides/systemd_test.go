package guides

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"raftsman.dev/hack/docpage"
)

func TestSystemd(t *testing.T) {
	skipUnlessEnabled(t)
	t.Parallel()
	setup := openPage(t, "docs/guides/standalone.md")
	setup.keepChapter("Set up three machines")
	install := setup.next("Install the unit")

	guide := openPage(t, "docs/guides/standalone.md")
	guide.keepChapter("Run under systemd")

	s := bootMachine(t, install)
	s.follow(guide.next("Start one member"))
	checkSignals(s)

	s.follow(guide.next("Back up and restore under systemd"))
	s.run("raftsman put greeting 'after the backup'")
	restore := guide.next("Back up and restore under systemd")
	s.follow(restore)
	checkRestoreWithoutChown(s, restore)
	checkRestoreIntoMountPoint(s, restore)

	// Without its member, the first machine serves as the workstation.
	s.run("systemctl stop raftsman")
	followThreeMachines(s, setup, install)
}

// bootMachine starts a sandbox with systemd, and installs the unit.
func bootMachine(t *testing.T, install docpage.Block) sandbox {
	s := bootSandbox(t, "hack/e2e/suites/guides/systemd.sh")
	s.await("systemctl is-system-running", "running")
	t.Cleanup(func() {
		if t.Failed() {
			journal, _ := s.try(context.Background(), "journalctl --unit 'raftsman*' --lines 20 --output cat")
			t.Logf("the end of the journal:\n%s", journal)
		}
	})

	s.run("make build")
	s.follow(install)
	return s
}

// checkSignals requires that the member outlives SIGHUP, and that systemd starts it again after a crash.
func checkSignals(s sandbox) {
	s.run("systemctl kill --signal HUP raftsman")
	s.run("raftsman put after hangup")

	// After an orderly exit there would be no process to kill, and no restart.
	s.run("systemctl kill --signal KILL raftsman")
	s.await("raftsman get after", "hangup")
	s.await("systemctl show --property NRestarts raftsman", "NRestarts=1\n")
}

// checkRestoreWithoutChown omits the guide's chown. systemd would then not give root's files to the service, so the
// restore must refuse, and its advice must work.
func checkRestoreWithoutChown(s sandbox, restore docpage.Block) {
	const chown = "chown root /var/lib/raftsman"

	_, err := s.try(s.t.Context(), strings.Replace(restore.Text, chown, "", 1))
	advice := "chown -R 0 /var/lib/raftsman"
	if !strings.Contains(fmt.Sprint(err), advice) {
		s.t.Fatalf("root's restore into the service's directory does not advise %q: %v", advice, err)
	}

	// The directory is already empty, so only the commands after the chown remain.
	_, remaining, _ := strings.Cut(restore.Text, chown)
	restore.Text = "(\nset -e\n" + advice + remaining
	s.follow(restore)
}

// checkRestoreIntoMountPoint repeats the restore for a data directory on its own disk, which cannot be renamed.
func checkRestoreIntoMountPoint(s sandbox, restore docpage.Block) {
	s.run("mount --bind /var/lib/raftsman /var/lib/raftsman")
	s.run("raftsman put greeting 'after the backup'")
	s.follow(restore)
}
