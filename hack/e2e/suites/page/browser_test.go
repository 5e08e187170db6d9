package page

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// Widths of the window, in CSS pixels. narrow is the width at which WCAG 1.4.10 demands that nothing scrolls sideways.
const (
	wide   = 1280
	medium = 800
	narrow = 320
)

// browser is a tab of a headless Chromium.
type browser struct {
	t   *testing.T
	ctx context.Context
}

// openBrowser opens a URL. The test fails if a script throws an exception or violates the Content-Security-Policy.
func openBrowser(t *testing.T, url string) *browser {
	t.Helper()
	options := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath("chromium"),
		chromedp.DisableGPU,
		chromedp.Flag("disable-component-update", true),
		chromedp.Flag("no-sandbox", os.Geteuid() == 0), // as root, Chromium does not start with its sandbox
	)

	var console sync.WaitGroup
	allocator, stopBrowser := chromedp.NewExecAllocator(context.Background(), options...)
	ctx, closeTab := chromedp.NewContext(allocator)
	t.Cleanup(func() {
		closeTab()
		stopBrowser()
		console.Wait()
	})

	messages := chromedp.Console(ctx)
	console.Go(func() {
		for message, err := range messages {
			if err != nil {
				return
			}
			if message.Source != "network" { // the tests provoke refused commands, and stop the server
				t.Errorf("console: %v", message)
			}
		}
	})

	b := &browser{t: t, ctx: ctx}
	b.setScreen(wide, "light")
	b.do(chromedp.Navigate(url))
	return b
}

func run[T any](b *browser, action chromedp.Action[T]) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, waitLimit)
	defer cancel()

	result, err := chromedp.Run(ctx, action)
	must(b.t, err)
	return result
}

func (b *browser) do(action chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	run(b, action)
}

// evaluate returns the value of an expression, after waiting for it if it is a promise.
func evaluate[T any](b *browser, expression string) T {
	b.t.Helper()
	return run(b, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
}

// setScreen sets the width of the window, and the colour scheme: light or dark. It switches transitions off.
func (b *browser) setScreen(width int64, scheme string) {
	b.t.Helper()
	b.do(chromedp.EmulateViewport(width, 900, chromedp.EmulateScale(1.5)))

	_, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{
			{Name: "prefers-color-scheme", Value: scheme},
			{Name: "prefers-reduced-motion", Value: "reduce"},
		},
	})
	must(b.t, err)
}

// text returns the visible text of the first element that a selector matches, on one line; "" if there is none.
func (b *browser) text(selector string) string {
	b.t.Helper()
	const expression = `(document.querySelector(%q)?.innerText ?? "").replace(/\s+/g, " ").trim()`
	return evaluate[string](b, fmt.Sprintf(expression, selector))
}

// await waits until the text of an element matches a regular expression, and returns the match and its groups.
func (b *browser) await(selector, pattern string) (groups []string) {
	b.t.Helper()
	expression := regexp.MustCompile(pattern)

	eventually(b.t, selector+" matches "+pattern, func(context.Context) error {
		text := b.text(selector)
		if groups = expression.FindStringSubmatch(text); groups == nil {
			return fmt.Errorf("it is %q; the page is %q", text, b.text("body"))
		}
		return nil
	})
	return groups
}

// click clicks the button with a name, as a screen reader would announce it.
func (b *browser) click(name string) {
	b.t.Helper()
	b.do(chromedp.Click(chromedp.Search(fmt.Sprintf(`//button[@aria-label=%[1]q or .=%[1]q]`, name))))
}

// focused returns the name of the element that has the focus.
func (b *browser) focused() string {
	b.t.Helper()
	return evaluate[string](b, `document.activeElement.ariaLabel ?? document.activeElement.innerText`)
}

// tabTo presses Tab until the element with a name has the focus, and checks that the focus is visible.
func (b *browser) tabTo(name string) {
	b.t.Helper()
	for range 60 {
		b.do(chromedp.KeyEvent(kb.Tab))
		if b.focused() != name {
			continue
		}

		if evaluate[string](b, `getComputedStyle(document.activeElement).outlineStyle`) == "none" {
			b.t.Errorf("the focus on %q is not visible", name)
		}
		return
	}
	b.t.Fatalf("the Tab key does not reach %q", name)
}

// axeExpression runs the rules of WCAG 2.2 AA and axe's best practices. It returns a line for each violation.
const axeExpression = `
axe.run({ runOnly: ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"], preload: false })
	.then(({ violations, passes }) => [
		...violations.flatMap((rule) => rule.nodes.map((node) => rule.id + ": " + node.html + node.failureSummary)),
		...(passes.some((rule) => rule.id === "color-contrast") ? [] : ["no contrast was checked"]),
	])`

// checkAccessibility checks the page as it is now: light and dark, wide and narrow.
func (b *browser) checkAccessibility(state string) {
	b.t.Helper()
	if !evaluate[bool](b, `"axe" in window`) {
		script, err := os.ReadFile(os.Getenv(envAxe))
		must(b.t, err)
		evaluate[bool](b, string(script)+";true")
	}

	screens := []struct {
		width  int64
		scheme string
	}{{narrow, "dark"}, {medium, "light"}, {wide, "dark"}, {wide, "light"}}

	for _, screen := range screens {
		b.setScreen(screen.width, screen.scheme)
		for _, violation := range evaluate[[]string](b, axeExpression) {
			b.t.Errorf("%s, on the screen %v: accessibility violation: %s", state, screen, violation)
		}

		const overflows = `[document.documentElement, ...document.querySelectorAll(".card")]
			.some((element) => element.scrollWidth > element.clientWidth)`
		if evaluate[bool](b, overflows) {
			b.t.Errorf("%s, %v: the content is wider than the window or its card", state, screen)
		}

		const cutOff = `[...document.querySelectorAll("#members small")]
			.filter((element) => element.scrollWidth > element.clientWidth)
			.map((element) => element.textContent)`
		if texts := evaluate[[]string](b, cutOff); len(texts) > 0 {
			b.t.Errorf("%s, %v: these texts are cut off: %q", state, screen, texts)
		}
	}
}
