package page

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// In these tests, the cluster does something other than what the buttons have asked for. The page must show what the
// cluster does.

// removeWithClient removes a member as etcdctl would.
func (c *cluster) removeWithClient(name string) {
	c.t.Helper()
	client := c.client()
	eventually(c.t, "the removal of "+name, func(ctx context.Context) error {
		list, err := client.MemberList(ctx)
		if err != nil {
			return err
		}

		for _, m := range list.Members {
			if m.Name == name {
				_, err = client.MemberRemove(ctx, m.ID)
			}
		}
		return err
	})
}

func TestRemovalByAnotherClient(t *testing.T) {
	dataDir := t.TempDir()
	c := startCluster(t, "--data-dir="+dataDir, "--open-browser")
	b := openBrowser(t, c.pageURL)

	for voters := 4; voters <= 6; voters++ {
		b.click("Add a member")
		b.await("#figures", fmt.Sprintf("Voters up %d of %[1]d", voters))
		b.await("#command-status", "is a voter")
	}

	// m4 is killed and m5 hangs, so only m3 learns of its removal.
	b.click("Kill m4")
	b.await(rowOf("m4"), "Stopped")
	hanging := b.pid("m5")
	must(t, syscall.Kill(hanging, syscall.SIGSTOP))

	for _, name := range []string{"m4", "m5", "m3"} {
		c.removeWithClient(name)
		b.await(rowOf(name), "^$")
	}
	if err := syscall.Kill(hanging, 0); !errors.Is(err, syscall.ESRCH) {
		t.Errorf("a signal to the process of m5: error = %v, want ESRCH", err)
	}

	// With its data in place, as if no page had been open, m4 learns of its removal at the next start.
	c.process.Stop()
	must(t, os.Rename(keptData(t, dataDir, "m4"), filepath.Join(dataDir, "m4")))
	c.start()
	b.do(chromedp.Navigate(c.pageURL))
	b.await("#verdict", survivesOne)
	b.await(rowOf("m4"), "^$")

	b.click("Add a member")
	b.await("#figures", "Voters up 4 of 4")
	keptData(t, dataDir, "m3")
}

// keptData returns the directory to which the data of a removed member was moved. The test fails if there is none.
func keptData(t *testing.T, dataDir, name string) string {
	t.Helper()
	kept, err := filepath.Glob(filepath.Join(dataDir, "removed-*", name))
	if len(kept) != 1 {
		t.Fatalf("the data of the removed %s is in %v (%v), want one directory", name, kept, err)
	}
	return kept[0]
}

// pid returns the process ID that a member's row shows.
func (b *browser) pid(name string) int {
	b.t.Helper()
	pid, err := strconv.Atoi(b.await(rowOf(name), `PID (\d+)`)[1])
	must(b.t, err)
	return pid
}

// A follower that is stopped from a shell still counts as running. The other two members have a quorum.
func TestFollowerStoppedFromAShell(t *testing.T) {
	c := startCluster(t)
	b := openBrowser(t, c.pageURL)
	b.await("#verdict", survivesOne)

	// The writes go to m0 first.
	if b.leader() == "m0" {
		c.moveLeader("m0", "m1")
		b.await("#figures", "^Leader m1")
	}
	must(t, syscall.Kill(b.pid("m0"), syscall.SIGSTOP))

	b.remove("m2")
	b.await("#command-error", "^cannot remove m2: the remaining voters would have no quorum")

	for n := 1; n <= 3; n++ {
		b.click("Write a key")
		b.await("#command-status", fmt.Sprintf(`now has the value %d\.$`, n))
	}

	b.click("Add a member")
	b.await("#command-status", "is a voter")
	b.await("#figures", "Voters up 3 of 4")

	b.remove("m0")
	b.await("#command-status", "is removed")
	b.await(rowOf("m0"), "^$")
	b.await("#verdict", survivesOne)
}

// killWhileJoining sends the command to add a member, and kills m3 as soon as it exists. The member has then barely
// started, which a click on its row would not achieve.
const killWhileJoining = `(async () => {
	const kill = { method: "POST", body: JSON.stringify({ action: "kill", member: "m3" }) };
	document.querySelector("[data-action=add]").click();
	for (let attempts = 0; attempts < 10000; attempts++) {
		if ((await fetch("commands", kill)).ok) {
			return true;
		}
	}
	return false;
})()`

func TestKillBeforePromotion(t *testing.T) {
	c := startCluster(t)
	b := openBrowser(t, c.pageURL)
	b.await("#verdict", survivesOne)

	if !evaluate[bool](b, killWhileJoining) {
		t.Fatal("m3 could not be killed")
	}
	b.await("#command-error", "m3 stopped before it became a voter")

	b.click("Start m3")
	b.await("#figures", "Voters up 4 of 4")
}

func TestNameOfARemovedMember(t *testing.T) {
	c := startCluster(t, "--members=4")
	b := openBrowser(t, c.pageURL)
	b.await(rowOf("m3"), `applied \d+ .* free`)
	b.remove("m3")
	b.await("#command-status", "is removed")

	if !evaluate[bool](b, killWhileJoining) {
		t.Fatal("m3 could not be killed")
	}
	b.await(rowOf("m3"), "Stopped – applied – committed – held – (as last known )?– – Start")

	b.click("Start m3")
	b.await(rowOf("m3"), `Follower \d+ applied \d+ .* free`)
}

func TestFrozenFollowers(t *testing.T) {
	c := startCluster(t, "--", "--election-timeout=3000", "--heartbeat-interval=300")
	b := openBrowser(t, c.pageURL)
	leader := b.leader()
	first, second := b.followers()

	var pids []int
	for _, name := range []string{first, second} {
		pids = append(pids, b.pid(name))
		b.click("Freeze " + name)
		b.await(rowOf(name), "Frozen")
	}

	// The leader keeps its role for an election timeout.
	b.click("Add a member")
	b.await("#command-error", "cannot add a member: the cluster has no leader with a quorum")
	b.await(rowOf("m3"), "^$")
	b.await("#election", "^The leader "+leader+" stepped down")
	b.await(rowOf(second), `figures from \d\d+ s ago`)

	// Without the old leader, one of the resumed members wins. Its silence has lasted longer than it can know.
	b.click("Kill " + leader)
	b.await(rowOf(leader), "Stopped")
	for _, pid := range pids {
		must(t, syscall.Kill(pid, syscall.SIGCONT))
	}
	b.await("#verdict", survivesNone)
	b.await("#figures", `Last election \d+ s ago$`)
}

func TestAuthenticationStopsTheLoad(t *testing.T) {
	c := startCluster(t)
	b := openBrowser(t, c.pageURL)

	b.click("Write a key")
	b.await("#command-status", `^The key raftsman-local/counter now has the value 1\.$`)
	client := c.client()
	if got, err := client.Get(t.Context(), "raftsman-local/counter"); err != nil || string(got.Kvs[0].Value) != "1" {
		t.Errorf("the counter is %v with the error %v, want 1", got, err)
	}

	b.click("Keep writing")
	b.await("#charts", `now [1-9][\d,]*/s.*median [\d.]+ ms`)

	_, err := client.UserAdd(t.Context(), "root", "secret")
	must(t, err)
	_, err = client.UserGrantRole(t.Context(), "root", "root")
	must(t, err)
	_, err = client.AuthEnable(t.Context())
	must(t, err)
	b.await("#notices", "has failed: cannot write, because authentication is enabled")
	b.checkAccessibility("failing writes")

	b.click("Keep writing")
	b.await("#notices", "^$")
}

func TestAlarms(t *testing.T) {
	c := startCluster(t)
	b := openBrowser(t, c.pageURL)
	maintenance := pb.NewMaintenanceClient(c.client().ActiveConnection())

	for _, alarm := range []pb.AlarmType{pb.AlarmType_NOSPACE, pb.AlarmType_CORRUPT} {
		request := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 1, Alarm: alarm}
		_, err := maintenance.Alarm(t.Context(), request)
		must(t, err)
		b.await("#verdict", "^The cluster is not serving writes: an alarm .*"+alarm.String()+".*etcdctl alarm disarm")

		request.Action = pb.AlarmRequest_DEACTIVATE
		_, err = maintenance.Alarm(t.Context(), request)
		must(t, err)
		b.await("#verdict", survivesOne)
	}
}

// clickAgain clicks the focused button as the second click of a double click.
func (b *browser) clickAgain() {
	b.t.Helper()
	box := evaluate[struct{ X, Y float64 }](b, `document.activeElement.getBoundingClientRect().toJSON()`)
	for _, kind := range []input.DispatchMouseEventType{"mousePressed", "mouseReleased"} {
		_, err := chromedp.Call(b.ctx, input.DispatchMouseEvent, input.DispatchMouseEventParams{
			Type:       kind,
			X:          box.X + 5,
			Y:          box.Y + 5,
			Button:     "left",
			ClickCount: 2,
		})
		must(b.t, err)
	}
}

func TestDoubleClickInOneOfManyTabs(t *testing.T) {
	c := startCluster(t)
	b := openBrowser(t, c.pageURL)
	for range 6 {
		ctx, closeTab := chromedp.NewContext(b.ctx)
		defer closeTab()
		_, err := chromedp.Run(ctx, chromedp.Navigate("about:blank")) // the tab lives as long as this context
		must(t, err)

		b = &browser{t: t, ctx: ctx}
		b.do(chromedp.Navigate(c.pageURL))
		b.await("#verdict", survivesOne)
	}

	follower, _ := b.followers()
	b.click("Kill " + follower)
	b.await(rowOf(follower), "Stopped.* Start")
	b.clickAgain()

	// The page has handled the second click before this one.
	b.click("Write a key")
	b.await("#command-status", "now has the value")
	b.await("#timeline", "You killed "+follower)
	b.await(rowOf(follower), "Stopped")
}

func TestCommandHasEnded(t *testing.T) {
	c := startCluster(t)
	b := openBrowser(t, c.pageURL)
	b.await("#verdict", survivesOne)

	// A paused page learns only from the click that the command has ended.
	b.click("Pause")
	c.process.Stop()
	b.click("Write a key")
	b.await("#command-error", "The command that serves this page does not answer")
	b.await("#connection", "^Disconnected$")

	if !evaluate[bool](b, `document.getElementById("command-error").getBoundingClientRect().bottom <= innerHeight`) {
		t.Error("the error is drawn below the window")
	}
	if n := evaluate[int](b, `document.querySelectorAll("[data-action]:not([aria-disabled])").length`); n > 0 {
		t.Errorf("%d buttons are still enabled", n)
	}
}
