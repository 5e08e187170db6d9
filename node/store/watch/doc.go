// Package watch implements the watch service of one member. The applier (the goroutine that applies committed log
// entries to the store) publishes the changes of every applied batch to the Hub. Each watcher receives the events in
// its key range in order and exactly once.
//
// # Data flow
//
// Hub.Publish never blocks: it only appends the batch, as encoded by the store, to a ring buffer. A single goroutine,
// the pump, owns all watchers and indexes, and distributes the events in iterations of bounded length. A stream (one
// client connection) has a queue of responses. The stream's sender, which is the goroutine that writes to the client,
// takes them with Stream.Next. The pump never waits for a stream either. If a watcher's responses do not fit in the
// queue, the pump only remembers the next revision that the watcher needs.
//
//	Publish --> ring (bytes bounded) --\
//	                                    +--> pump: groups of watchers --> queue of a stream (bytes bounded) --> Next
//	          History (the store) -----/
//
// The pump reads the history sequentially, and never does a random read (a "lookup") for a large value or a previous
// version. Each stream does the lookups for its own queue (lookup.go, read_ahead.go), so a watcher that waits for the
// disk does not delay other streams. If a watcher has a backlog, the sender can join its responses into larger messages
// (extend.go).
//
// # Groups
//
// A group consists of watchers that have received everything up to the same revision. It has an index by key and by
// range, so each event is decoded and matched only once for the whole group. The synced group follows the end of the
// ring; its watchers are "synced" in etcd's terms. A watcher that is behind, because it has an old start revision or
// its stream was full, joins a catch-up group. A catch-up group reads from the ring if the ring reaches back far
// enough, and otherwise from the store's history. Once it reaches the revision of the synced group, the two are merged.
// The synced group also reads from history if the ring no longer holds its next revision, or if the store has installed
// a snapshot. Only pump.advance moves a group forward, and always by whole revisions.
//
// Each watcher also has its own next revision, and skips the revisions below it. A watcher can therefore join a group
// that is behind it without receiving events twice.
//
// In this example A watches from now on, B from revision 4 and C from revision 7. The store is at revision 10. "@3" is
// a group's revision, and "C:7" a watcher that skips the revisions below 7.
//
//	                               synced group      catch-up group    without a group
//	B and C are created            @10  A                              B:4  C:7  (waiting)
//	they get one group             @10  A            @3   B  C:7
//	it reads 4 to 6, for B         @10  A            @6   B  C
//	11 finds A's queue full        @11               @6   B  C         A:11      (blocked)
//	A's client reads               @11               @6   B  C         A:11      (waiting)
//	A joins the older group        @11               @6   B  C  A:11
//	12 arrives; it reads 7 to 12   @11               @12  B  C  A
//	it is merged                   @11  A:13  B:13  C:13
//
// The history was read only once for all three watchers. A received revision 11 late, but did not receive 7 to 10
// again, and the synced group will not send 12 again to any of them. Hub.CheckInvariants lists the invariants that hold
// between two iterations of the pump.
//
// # Memory limits
//
// The ring holds at most Options.RingBytes. It is empty while the member has no watchers; a new watcher with an old
// start revision then reads from history. An event is copied out of the ring once, when the first watcher needs it, so
// a queue does not keep the ring's blocks in memory. An event that has a block to itself needs no copy. Control
// responses (created, canceled) are limited by number, not by size: Watch, Cancel and Reject block while too many are
// queued.
//
// Each queue holds at most Options.StreamBytes, except that an empty queue accepts a response of any size. All queues
// together, including the responses that are being sent, hold at most Options.QueueBytes. Three things may exceed
// QueueBytes:
//
//   - One revision, because the limit is checked before the revision is queued. A queued revision takes at most 4 MiB
//     plus one event for each watcher.
//   - One previous version for each running lookup.
//   - A reserve for each stream: 16 KiB in its queue, and 16 KiB being sent.
//
// # Clients that stop reading
//
// A watcher never waits for the client of another stream. While the queues are full, small events pass through the
// stream's 16 KiB reserve, and larger events are queued as a Large (see below). Because both paths are slower, the hub
// frees memory when they affect a client that is still reading: it ends the streams that have not taken a response for
// 3 s, with ErrUnread. A response that Stream.Extend has joined gets 3 s for each of its parts. As long as no other
// stream is affected, a stream may stay unread indefinitely.
//
// # Large revisions
//
// One request can delete any number of keys. The store does not publish the events of such a batch, so the pump reads
// them from history, once for each group. When the events of a revision, or their previous versions, exceed 4 MiB, the
// pump only counts further events for the watchers that already have one. Such a watcher gets a placeholder, a Large,
// instead of its events, and the sender reads the events from the store (Stream.ReadLarge). The hub keeps compacted
// history readable for up to 10 s for this purpose (compaction.go). A watcher that needs the history later than that is
// canceled as compacted.
//
// Even the previous versions of a few events may take more memory than the member has. A stream caches about
// Options.StreamBytes of previous versions for its queue, and none while the queues are full. For the remaining events
// it records only the size (Event.DeferredBytes). The sender reads those versions from the store again
// (Stream.Previous), one message at a time. A version that was compacted in the meantime is omitted. The same happens
// in etcd, which reads all previous versions when it sends the events.
//
// A watcher that accepts fragments (Request.Fragment) can receive a revision of any size. Any other watcher must
// receive a revision in one message. If the keys and values of its events take more than Options.MessageBytes, the
// watcher is canceled with ErrTooLarge. It has then received all earlier revisions, and no event of this revision. A
// revision with a single event is always sent.
package watch
