package page

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"
)

// phone is the width of a common phone, in CSS pixels.
const phone = 390

// TestScreenshots takes pictures of a real cluster in several states. hack/scripts/page.sh copies some to the docs.
func TestScreenshots(t *testing.T) {
	if os.Getenv(envScreenshots) == "" {
		t.Skip("run make screenshots")
	}

	c := startCluster(t)
	b := openBrowser(t, c.pageURL)
	b.await("#verdict", survivesOne)
	b.shoot("first-view", "body")

	c.startLoad()
	b.awaitSeconds(25)

	old := b.leader()
	b.click("Kill " + old)
	b.await("#election", "stopped.* is the leader")
	b.awaitSeconds(3)
	b.shoot("one-down", "body")
	b.shoot("members", `[aria-labelledby="members-title"]`)
	b.shoot("election", `[aria-labelledby="election-title"]`)

	b.click("Start " + old)
	b.await("#verdict", survivesOne)
	b.awaitSeconds(18)
	b.shoot("page", "body")
	b.shoot("entry", `[aria-labelledby="trace-title"]`)

	b.setScreen(medium, "light")
	b.shoot("medium", "body")

	b.setScreen(phone, "light")
	b.shoot("phone", "body")

	b.setScreen(narrow, "light")
	b.shoot("narrow", "body")

	b.setScreen(wide, "dark")
	b.click("Explain")
	b.shoot("dark-explained", "body")
	b.click("Explain")

	b.setScreen(wide, "light")
	b.click("Add a member")
	b.await("#timeline", "m3 became a voter")
	b.remove("m3")
	b.await(rowOf("m3"), "^$")
	b.await("#command-status", "^$")
	b.shoot("events", `[aria-labelledby="timeline-title"]`)

	frozen, killed := b.followers()
	b.click("Freeze " + frozen)
	b.awaitSeconds(2)
	b.click("Kill " + killed)
	b.await("#election", "No leader")
	b.shoot("no-quorum", ".summary")

	b.setScreen(wide, "dark")
	b.shoot("dark-no-quorum", "body")
}

// awaitSeconds waits until the curves have moved on n times.
func (b *browser) awaitSeconds(n int) {
	b.t.Helper()
	seen := map[string]bool{}

	eventually(b.t, "the curves move on", func(context.Context) error {
		seen[b.text(".time-labels")] = true
		if len(seen) <= n {
			return fmt.Errorf("after %d of %d steps", len(seen), n)
		}
		return nil
	})
}

// shoot writes a picture of an element, without the pointer on a button.
func (b *browser) shoot(name, selector string) {
	b.t.Helper()
	b.do(chromedp.MouseEvent("mouseMoved", 0, 0))

	picture := run(b, chromedp.Screenshot(chromedp.CSS(selector)))
	must(b.t, os.WriteFile(filepath.Join(os.Getenv(envScreenshots), name+".png"), picture, 0o644))
}
