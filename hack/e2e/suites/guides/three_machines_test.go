package guides

import (
	"fmt"
	"os"
	"os/exec"
	"strings"

	"raftsman.dev/hack/docpage"
	"raftsman.dev/hack/programs"
	"raftsman.dev/node/nodetest"
)

// threeMachines follows the chapter "Set up three machines" as a part of TestSystemd. A machine gets only the files
// that the chapter says to copy.
type threeMachines struct {
	guide       *page
	workstation sandbox
	machines    []sandbox // HOST-A, HOST-B and HOST-C
}

const survivesFailure = "Available; survives 1 failure"

func followThreeMachines(workstation sandbox, guide *page, install docpage.Block) {
	t := workstation.t
	etcdctl, err := programs.Path(t.Context(), "etcdctl")
	nodetest.NoError(t, err)
	binary, err := os.ReadFile(etcdctl)
	nodetest.NoError(t, err)
	nodetest.NoError(t, os.WriteFile(workstation.path("/usr/local/bin/etcdctl"), binary, 0o755))

	c := threeMachines{guide: guide, workstation: workstation}
	for range 3 {
		c.machines = append(c.machines, bootMachine(t, install))
	}
	connect(append([]sandbox{workstation}, c.machines...), "workstation", "HOST-A", "HOST-B", "HOST-C")

	c.start()
	workstation.follow(guide.next("Add a user"))
	workstation.await("raftsman put other 1 --cert-dir certs/shop", "permission denied")

	c.installTimer()
	workstation.run("raftsman put shop/greeting 'after the backup'")
	c.restore()

	// Root's restore must not have left anything in the location that stops the service's user.
	c.machines[0].run("systemctl start raftsman-backup")
	c.checkBackups(3)
}

// copy copies files from the workstation to a machine.
func (c threeMachines) copy(to sandbox, names ...string) {
	args := append([]string{"--recursive", "--parents", "--target-directory", to.path("/src")}, names...)
	cmd := exec.Command("cp", args...)
	cmd.Dir = c.workstation.path("/src")
	if out, err := cmd.CombinedOutput(); err != nil {
		to.t.Fatalf("copy %v: %v\n%s", names, err, out)
	}
}

func (c threeMachines) onEachMachine(block docpage.Block) {
	for _, s := range c.machines {
		s.follow(block)
	}
}

func (c threeMachines) start() {
	c.workstation.follow(c.guide.next("Create the certificates"))

	start := c.guide.next("Start the members")
	for i, s := range c.machines {
		c.copy(s, "certs/member")
		member := fmt.Sprintf("NAME=%c\nHOST=HOST-%c\n", 'a'+i, 'A'+i)
		s.run(strings.Replace(start.Text, "NAME=a\nHOST=HOST-A\n", member, 1))
	}

	// A warning, for example about this machine's disk, gives the status another exit code than 0.
	check := "set +e\n" + c.guide.next("Check the result").Text
	c.workstation.await(check, survivesFailure)
	c.workstation.await(check, "started, c,")
}

// installTimer installs the timer, and makes it fire as if the machine had been off at the time of the last backup.
func (c threeMachines) installTimer() {
	const heading = "Back up with a systemd timer"
	a := c.machines[0]

	c.workstation.follow(c.guide.next(heading))
	c.copy(a, "certs/backup", "key.pub", "signing.key")
	a.follow(c.guide.next(heading))
	a.run("systemctl is-active raftsman-backup.timer && systemctl stop raftsman-backup.timer")
	c.checkBackups(1)

	// The sample's empty recipient must not lead to an unencrypted backup.
	a.run(`echo BACKUP_RECIPIENT= >> /etc/raftsman/backup.env
if systemctl start raftsman-backup; then exit 1; fi
sed -i '$d' /etc/raftsman/backup.env`)
	a.await("journalctl --unit raftsman-backup", `"--recipient" flag: it must not be empty`)

	a.run(`mkdir /etc/systemd/system/raftsman-backup.timer.d
printf '[Timer]\nRandomizedDelaySec=0\nAccuracySec=1s\n' > /etc/systemd/system/raftsman-backup.timer.d/now.conf
touch --date '2 days ago' /var/lib/systemd/timers/stamp-raftsman-backup.timer
systemctl daemon-reload
systemctl start raftsman-backup.timer`)
	c.checkBackups(2)
}

// checkBackups waits until the service has succeeded, and has stored this many backups. All must be encrypted, and
// belong to the service's user.
func (c threeMachines) checkBackups(count int) {
	a := c.machines[0]
	want := fmt.Sprintf("backups: %d.", count)
	a.await("echo backups: $(find /var/backups/raftsman -name '*.db.zst.age' | wc -l).", want)
	a.await("systemctl is-active raftsman-backup", "inactive") // a failure would leave it "failed"

	if others := a.run("find /var/backups/raftsman ! -user raftsman -o -name '*.zst'"); others != "" {
		a.t.Errorf("these files are unencrypted, or belong to another user:\n%s", others)
	}

	// A backup is named after the second in which it begins, so the next backup needs a later second.
	second := strings.TrimSpace(a.run("date +%s"))
	a.await("test $(date +%s) -gt "+second+" && echo later", "later")
}

func (c threeMachines) restore() {
	const heading = "Restore a backup"
	a := c.machines[0]

	c.copy(a, "key.txt", "signing.pub")
	a.follow(c.guide.next(heading))
	c.onEachMachine(c.guide.next(heading))
	a.follow(c.guide.next(heading))
	c.onEachMachine(c.guide.next(heading))
	c.workstation.follow(c.guide.next(heading))

	c.workstation.await("raftsman status", survivesFailure)
	c.workstation.await("raftsman put other 1 --cert-dir certs/shop", "permission denied")
}
