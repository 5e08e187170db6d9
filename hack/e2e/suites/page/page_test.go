package page

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"raftsman.dev/api/admin"
)

// Sentences at the top of the page.
const (
	survivesOne  = `^The cluster is serving, and can survive the failure of 1 member\.$`
	survivesNone = `^The cluster is serving, but cannot survive the next failure of a member\.`
	noQuorum     = `^The cluster is not serving: it has no quorum, with 1 of 3 voters up\.`
)

func rowOf(name string) string { return `#members tr[data-key="` + name + `"]` }

// leader waits until the page shows a leader, and returns its name.
func (b *browser) leader() string {
	b.t.Helper()
	return b.await("#figures", `^Leader (m\d)`)[1]
}

// followers returns two of the first three members.
func (b *browser) followers() (string, string) {
	b.t.Helper()
	others := strings.Fields(strings.Replace("m0 m1 m2", b.leader(), "", 1))
	return others[0], others[1]
}

// remove removes a member, and confirms it.
func (b *browser) remove(name string) {
	b.t.Helper()
	b.click("Remove " + name)
	b.click("Remove the member")
}

// TestKillTheLeader reads from the page what a new user asks: who leads, why, and how many failures are survived.
func TestKillTheLeader(t *testing.T) {
	c := startCluster(t)
	c.startLoad()
	b := openBrowser(t, c.pageURL)

	b.await("#verdict", survivesOne)
	b.await("#trace", `^Committed after [\d.]+ m?s, when [23] of 3 voters had it on disk\.`)
	b.await("#charts", `now [1-9][\d,]*/s.*median [\d.]+ ms`)
	b.await("#protection", "^$")
	b.checkAccessibility("healthy")

	old := b.leader()
	b.click("Kill " + old)
	leader := b.await("#election", `^The leader `+old+` stopped: .* no longer answered\. `+
		`Pre-vote .* Candidate .* Votes 2 of 3 \(2 needed\) .*`+old+` did not answer.* Term \d+ (m\d) is the leader`)[1]

	b.await("#verdict", survivesNone+" "+old+" is down")
	b.await(rowOf(leader), "Leader")
	b.await(rowOf(old), `http://127\.0\.0\.1:\d+ Stopped figures from \d+ s ago`)
	b.await("#figures", `failover took [\d.]+ m?s`)
	b.await("#trace", "Proposed to "+leader+".*"+old+" acknowledges not seen")
	b.await("#timeline", leader+" was elected in term .* You killed "+old)

	if status, err := c.status(leader); err != nil || status.Role != admin.RoleLeader {
		t.Errorf("the page shows %s as leader, which reports %q, %v", leader, status.Role, err)
	}
	if _, err := c.status(old); err == nil {
		t.Errorf("%s still answers", old)
	}

	b.click("Explain")
	b.await("main", "Each voter has one vote per term")
	b.checkAccessibility("one member down, with explanations")

	b.click("Start " + old)
	b.await("#verdict", survivesOne)

	if strings.Contains(evaluate[string](b, "document.documentElement.outerHTML"), secretKey) {
		t.Error("the page has a key")
	}
}

// TestFreezeTheLeader: the page tells a leader that hangs from one that has ended.
func TestFreezeTheLeader(t *testing.T) {
	c := startCluster(t)
	b := openBrowser(t, c.pageURL)

	old := b.leader()
	b.click("Freeze " + old)
	b.await("#election", "^The leader "+old+" fell silent: .* is the leader")

	b.click("Resume " + old)
	b.await(rowOf(old), "Follower")
	b.await("#verdict", survivesOne)
}

func TestAddAndRemove(t *testing.T) {
	c := startCluster(t)
	b := openBrowser(t, c.pageURL)
	b.click("Keep writing")
	b.await("#charts", `now [1-9][\d,]*/s`)

	b.click("Add a member")
	b.await("#figures", "Voters up 4 of 4")
	b.await("#timeline", `m3 became a voter\..* m3 joined as a learner\.`)

	status, err := c.status("m3")
	must(t, err)
	if status.Role != admin.RoleFollower || len(status.Membership.Members) != 4 {
		t.Errorf("m3 is a %s in %+v", status.Role, status.Membership)
	}

	old := b.leader()
	b.click("Remove m3")
	b.await("#removal", `^Remove m3\?`)
	b.checkAccessibility("confirmation")
	b.click("Cancel") // m3 is among the three voters below

	b.remove(old)
	b.await("#timeline", old+` was removed\.`)
	b.await("#election", "^The leader "+old+" transferred its leadership")
	b.await(rowOf(old), "^$")
	b.await("#figures", "Voters up 3 of 3")
	b.await("#verdict", survivesOne)
}

// recordWarnings collects every warning that the timeline shows from now on, even if the warning goes away again.
const recordWarnings = `window.warnings = new Set();
new MutationObserver(() => {
	for (const entry of document.querySelectorAll("#timeline [data-level=warning]")) {
		warnings.add(entry.innerText);
	}
}).observe(document.getElementById("timeline"), { subtree: true, childList: true, attributes: true });
true`

// Removing the leader is no fault, whether the page transfers the leadership first, or the leader removes itself.
func TestRemoveTheLeader(t *testing.T) {
	c := startCluster(t, "--members=4")
	c.startLoad()
	b := openBrowser(t, c.pageURL)
	b.await("#figures", "Voters up 4 of 4")
	evaluate[bool](b, recordWarnings)

	for _, remove := range []func(string){b.remove, c.removeWithClient} {
		old := b.leader()
		remove(old)
		b.await(rowOf(old), "^$")
		b.await("#election", "^The leader "+old+" (transferred its leadership|stepped down: removed|was removed)"+
			".* is the leader")
	}

	b.await("#figures", "Voters up 2 of 2")
	if warnings := evaluate[[]string](b, "[...warnings]"); len(warnings) > 0 {
		t.Errorf("the timeline has shown the warnings %q, want none", warnings)
	}
}

// A restart resumes the cluster as the page has left it.
func TestShrinkAndRestart(t *testing.T) {
	c := startCluster(t, "--data-dir="+t.TempDir(), "--open-browser")
	b := openBrowser(t, c.pageURL)
	for _, name := range []string{"m0", "m2"} {
		b.remove(name)
		b.await(rowOf(name), "^$")
		b.await("#command-status", "is removed")
	}

	c.process.Stop()
	c.start()
	b.do(chromedp.Navigate(c.pageURL))
	b.await("#figures", "^Leader m1.* Voters up 1 of 1")
	if rows := evaluate[int](b, `document.querySelectorAll("#members tbody tr").length`); rows != 1 {
		t.Errorf("the page shows %d members, want 1", rows)
	}
}

// The write buttons increment the stored counter, even if another client has written it.
func TestCounterContinues(t *testing.T) {
	const key = "raftsman-local/counter"
	c := startCluster(t, "--members=1", "--data-dir="+t.TempDir(), "--open-browser")
	b := openBrowser(t, c.pageURL)
	write := func(want int) {
		t.Helper()
		b.click("Write a key")
		b.await("#command-status", fmt.Sprintf(`^The key %s now has the value %d\.$`, key, want))
	}
	write(1)
	write(2)

	c.process.Stop()
	c.start()
	b.do(chromedp.Navigate(c.pageURL))
	write(3)

	client := c.client()
	_, err := client.Put(t.Context(), key, "41\n")
	must(t, err)
	write(42)

	// Concurrent writes neither repeat a number nor skip one.
	const writeTenTimes = `Promise.all(Array.from({ length: 10 }, async () =>
		(await fetch("commands", { method: "POST", body: '{"action":"write"}' })).ok))`
	if results := evaluate[[]bool](b, writeTenTimes); slices.Contains(results, false) {
		t.Errorf("the concurrent writes have succeeded as follows: %v, want all", results)
	}
	write(53)

	_, err = client.Put(t.Context(), key, "many")
	must(t, err)
	b.click("Write a key")
	b.await("#command-error", "is not a counter: delete the key")

	_, err = client.Delete(t.Context(), key)
	must(t, err)
	write(1)
}

// delayViews holds back the page's requests for views until its next command has finished. A busy browser can cause the
// same order.
const delayViews = `{
	const send = window.fetch;
	const finished = Promise.withResolvers();
	window.fetch = (path, options) => path === "commands"
		? send(path, options).finally(finished.resolve)
		: finished.promise.then(() => send(path, options));
}
true`

func TestWriteAfterAPause(t *testing.T) {
	c := startCluster(t, "--members=1")
	b := openBrowser(t, c.pageURL)
	b.click("Write a key")
	b.await("#trace", "^Committed after")
	b.click("Pause")
	b.await("#connection", "^As of")

	// The leader forgets the page's last request for a trace after 3 s. It takes one sample per second.
	var options admin.ActivityOptions
	var activity admin.Activity
	samples := 0
	eventually(t, "the request for a trace has expired", func(ctx context.Context) (err error) {
		if activity, err = (admin.Client{}).Activity(ctx, "http://"+c.member("m0").Metrics, options); err != nil {
			return err
		}
		if options.After != "" {
			samples += len(activity.Samples)
		}
		options.After = activity.Cursor

		if samples < 5 {
			return fmt.Errorf("after %d samples", samples)
		}
		return nil
	})

	evaluate[bool](b, delayViews)
	b.click("Write a key")
	b.await("#command-status", "now has the value 2")
	b.await("#trace-caption", fmt.Sprintf("^entry %d ", activity.Status.Last+1))
}

// In the narrowest window, each client URL is shown in full and on one line.
func TestNarrowWindow(t *testing.T) {
	c := startCluster(t, "--members=1")
	b := openBrowser(t, c.pageURL)
	b.setScreen(narrow, "light")
	b.await(rowOf("m0"), "http://"+c.member("m0").Client)

	const measureURL = `{
		const element = document.querySelector("#members th small");
		const text = document.createRange();
		text.selectNodeContents(element);
		({ lines: text.getClientRects().length, hidden: element.scrollWidth - element.clientWidth });
	}`
	url := evaluate[struct{ Lines, Hidden int }](b, measureURL)
	if url.Hidden > 0 {
		t.Errorf("%d pixels of the URL are cut off", url.Hidden)
	}
	if url.Lines != 1 {
		t.Errorf("the URL has %d lines, want 1", url.Lines)
	}
}

// TestLostQuorum: the page never says that a cluster serves which does not, even after it has lost its own server.
func TestLostQuorum(t *testing.T) {
	c := startCluster(t, "--", "--archive="+t.TempDir(), "--archive-interval=1s")
	b := openBrowser(t, c.pageURL)
	leader := b.leader()
	frozen, killed := b.followers()
	b.await("#protection", `^Archive ok contains the changes up to \d+s ago, revision \d+; a restore replays`)

	b.click("Freeze " + frozen)
	b.await(rowOf(frozen), "Frozen")
	b.remove(killed)
	b.await("#command-error", "the remaining voters would have no quorum")

	b.click("Kill " + killed)
	b.await("#verdict", noQuorum)
	b.await("#election", "^The leader "+leader+" stepped down: lost contact with a quorum.* No leader")
	b.await("#protection", "unknown no leader answers this page$")

	b.click("Write a key")
	b.await("#command-error", "write")
	b.checkAccessibility("no quorum")

	b.click("Resume " + frozen)
	b.await("#verdict", survivesNone)

	// The command ends although a member is frozen, and leaves no data.
	b.click("Freeze " + frozen)
	b.await(rowOf(frozen), "Frozen")
	c.process.Stop()
	b.await("#verdict", "^This page has lost its connection")

	if left, err := os.ReadDir(c.tempDir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

func TestKeyboard(t *testing.T) {
	c := startCluster(t)
	b := openBrowser(t, c.pageURL)
	follower, _ := b.followers()

	b.tabTo("Explain")
	b.do(chromedp.KeyEvent(" "))
	b.await("main", "Raft keeps the same log")

	b.tabTo("Write a key")
	b.do(chromedp.KeyEvent(kb.Enter))
	b.await("#trace", "^Committed after")

	// The focus stays on the button while the page changes around it.
	b.tabTo("Kill " + follower)
	b.do(chromedp.KeyEvent(kb.Enter))
	b.await("#verdict", survivesNone)
	if got := b.focused(); got != "Start "+follower {
		t.Fatalf("after the kill, the focus is on %q", got)
	}

	b.do(chromedp.KeyEvent(kb.Enter))
	b.await("#verdict", survivesOne)

	b.tabTo("Events, newest first")
	b.tabTo("Pause")
	b.do(chromedp.KeyEvent(kb.Enter))
	b.await("#connection", `^As of \d\d:`)
	b.do(chromedp.KeyEvent(kb.Enter))
	b.await("#connection", "^Live$")
}
