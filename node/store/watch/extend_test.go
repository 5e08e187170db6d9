package watch

import "testing"

// Stream.Extend appends a watcher's later queued responses to the response that was just taken, so that a backlog is
// sent in fewer messages. The hub normally joins small responses already when it queues them. These tests turn that off
// with joinBytes = 0, so that each revision is queued as a separate response.

// wantExtended takes the next response, extends it to at most maxEvents small events, and compares it with want. For
// example, "0@4 k001=b/4(a/2)" is a response to watcher 0 at revision 4. Its event puts b at revision 4, and has the
// previous value a from revision 2. The watcher ID -1 denotes a progress notification.
func (f *fixture) wantExtended(maxEvents int, want string) {
	f.Helper()
	f.runUntilIdle()
	r := f.next()

	const keyAndValueBytes = 20 // enough for the events of these tests
	f.stream.Extend(&r, maxEvents*(eventOverhead+keyAndValueBytes))
	if got := describe(r); got != want {
		f.Errorf("extended response:\ngot   %q\nwant  %q", got, want)
	}
}

// Extend joins a watcher's responses across the responses of other watchers, but not across a progress notification.
func TestExtendJoinsUpToProgress(t *testing.T) {
	f := newFixture(t, Options{})
	f.hub.limits.joinBytes = 0
	f.watch(Request{Key: key(1), PrevKV: true})
	f.watch(Request{Key: key(2)})
	f.wantResponses("0@1 created", "1@1 created")

	// The store starts at revision 1. Key 1 is written at revisions 2, 4 and 6, and key 2 at 3, 5 and 7.
	for _, value := range []string{"a", "b", "c"} {
		f.write(put(1, value))
		f.write(put(2, value))
	}
	f.stream.Progress()
	f.runUntilIdle()
	f.write(put(2, "d"))

	// Watcher 0 stops at its limit of two events. Watcher 1 has room for more, but "d" comes after the progress.
	f.wantExtended(2, "0@4 k001=a/2 k001=b/4(a/2)")
	f.wantExtended(9, "1@7 k002=a/3 k002=b/5 k002=c/7")
	f.wantResponses("0@6 k001=c/6(b/4)", "-1@7", "1@8 k002=d/8")

	wantNothingQueued(t, f.hub)
	if got := f.hub.Stats().Events; got != 7 {
		t.Errorf("Events = %d, want 7", got)
	}
}

// An event that arrives during or after Extend is neither lost nor sent without its previous version.
func TestExtendKeepsLaterEvents(t *testing.T) {
	f := newFixture(t, Options{})
	f.hub.limits.joinBytes = 0
	f.watch(Request{Key: key(1), PrevKV: true})
	f.wantResponses("0@1 created")
	f.write(put(1, "a"))
	f.write(put(1, "b"))
	f.runUntilIdle()

	// Write "c" while Extend looks up a previous version. With the default limits, the hub tries to append the new
	// event to a response that is still queued.
	f.hub.limits = defaultLimits()
	f.store.onLookup = func() {
		f.store.onLookup = nil
		f.write(put(1, "c"))
		f.runUntilIdle()
	}
	f.wantExtended(9, "0@4 k001=a/2 k001=b/3(a/2) k001=c/4(b/3)")

	f.write(put(1, "d"))
	f.wantResponses("0@5 k001=d/5(c/4)")
}

// If the value of a queued event is compacted, the earlier events are delivered, and then the watcher is canceled.
func TestExtendStopsBeforeCompactedValue(t *testing.T) {
	f := newFixture(t, Options{})
	f.hub.limits.joinBytes = 0
	for _, value := range []string{"a", "b", "c", "d"} {
		f.write(put(1, value))
	}
	// The fake store returns the events of even revisions without their values. The value "c" of revision 4 therefore
	// has to be read when it is sent, while "b" of revision 3 is complete.
	f.watch(Request{Key: key(1), Start: 3})
	f.wantExtended(9, "0@5 created")

	// The hub keeps compacted history readable for keptTicks. Wait until it has let go.
	f.hub.Publish(f.store.compact(5))
	f.tick(keptTicks + 1)
	f.wantExtended(9, "0@3 k001=b/3")
	f.wantResponses("0@5 canceled compacted 5")
}

// A client that needs longer for a large, joined message does not count as having stopped reading.
func TestExtendedResponseGetsMoreTime(t *testing.T) {
	f := newFixture(t, Options{})
	f.hub.limits.joinBytes = 0
	f.watch(Request{Key: key(1)})
	f.wantResponses("0@1 created")
	for range 5 {
		f.write(put(1, "a"))
	}

	f.wantExtended(3, "0@4 k001=a/2 k001=a/3 k001=a/4")
	f.wantExtended(1, "0@5 k001=a/5") // sending this response blocks until the large message is read

	// One response may wait for unreadTicks. The large message joins three, so it gets three times as long.
	f.tick(3 * int(f.hub.limits.unreadTicks))
	if f.stream.unreadBytes() > 0 {
		t.Error("the stream counts as unread within the time for three responses")
	}

	f.tick(3)
	if f.stream.unreadBytes() == 0 {
		t.Error("the stream does not count as unread after the time for three responses")
	}
}
