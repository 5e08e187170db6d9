package watch

import "testing"

// wantExtended takes the next response, extends it to at most the given number of small events, and compares it with
// want. The format is "watcherID@revision key=value/modRevision(previousValue/modRevision) ...".
func (b *fixture) wantExtended(events int, want string) {
	b.Helper()
	b.runUntilIdle()
	r := b.next()

	b.stream.Extend(&r, events*(eventOverhead+20))
	if got := describe(r); got != want {
		b.Errorf("extended response:\ngot   %q\nwant  %q", got, want)
	}
}

// Extend joins a watcher's responses across the responses of other watchers, but not across a progress notification.
func TestExtendJoinsUpToProgress(t *testing.T) {
	b := newFixture(t, Options{})
	b.hub.limits.joinBytes = 0
	b.watch(Request{Key: key(1), PrevKV: true})
	b.watch(Request{Key: key(2)})
	b.wantResponses("0@1 created", "1@1 created")

	for _, value := range []string{"a", "b", "c"} {
		b.write(put(1, value))
		b.write(put(2, value))
	}
	b.stream.Progress()
	b.runUntilIdle()
	b.write(put(2, "d"))

	b.wantExtended(2, "0@4 k001=a/2 k001=b/4(a/2)")
	b.wantExtended(9, "1@7 k002=a/3 k002=b/5 k002=c/7")
	b.wantResponses("0@6 k001=c/6(b/4)", "-1@7", "1@8 k002=d/8")

	wantNothingQueued(t, b.hub)
	if got := b.hub.Stats().Events; got != 7 {
		t.Errorf("Events = %d, want 7", got)
	}
}

// An event that arrives during or after Extend is neither lost nor sent without its previous version.
func TestExtendKeepsLaterEvents(t *testing.T) {
	b := newFixture(t, Options{})
	b.hub.limits.joinBytes = 0
	b.watch(Request{Key: key(1), PrevKV: true})
	b.wantResponses("0@1 created")
	b.write(put(1, "a"))
	b.write(put(1, "b"))
	b.runUntilIdle()

	b.hub.limits = defaultLimits()
	b.store.onLookup = func() {
		b.store.onLookup = nil
		b.write(put(1, "c"))
		b.runUntilIdle()
	}
	b.wantExtended(9, "0@4 k001=a/2 k001=b/3(a/2) k001=c/4(b/3)")

	b.write(put(1, "d"))
	b.wantResponses("0@5 k001=d/5(c/4)")
}

// If the value of a queued event is compacted, the earlier events are delivered, and then the watcher is canceled.
func TestExtendStopsBeforeCompactedValue(t *testing.T) {
	b := newFixture(t, Options{})
	b.hub.limits.joinBytes = 0
	for _, value := range []string{"a", "b", "c", "d"} {
		b.write(put(1, value))
	}
	b.watch(Request{Key: key(1), Start: 3})
	b.wantExtended(9, "0@5 created")

	b.hub.Publish(b.store.compact(5))
	b.tick(keptTicks + 1)
	b.wantExtended(9, "0@3 k001=b/3")
	b.wantResponses("0@5 canceled compacted 5")
}

// A client that needs longer for a large, joined message does not count as having stopped reading.
func TestExtendedResponseGetsMoreTime(t *testing.T) {
	b := newFixture(t, Options{})
	b.hub.limits.joinBytes = 0
	b.watch(Request{Key: key(1)})
	b.wantResponses("0@1 created")
	for range 5 {
		b.write(put(1, "a"))
	}

	b.wantExtended(3, "0@4 k001=a/2 k001=a/3 k001=a/4")
	b.wantExtended(1, "0@5 k001=a/5") // sending this response blocks until the large message is read

	b.tick(3 * int(b.hub.limits.unreadTicks))
	if b.stream.unreadBytes() > 0 {
		t.Error("the stream counts as unread within the time for three responses")
	}

	b.tick(3)
	if b.stream.unreadBytes() == 0 {
		t.Error("the stream does not count as unread after the time for three responses")
	}
}
