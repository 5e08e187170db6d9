// Package watch delivers the store's changes to the watchers of one member. The applier publishes the changes of every
// applied batch to the Hub. Each watcher receives the events of its key range in order, each exactly once.
//
// # Data flow
//
// The applier publishes a batch with Hub.Publish, which never blocks: it only appends the batch, as encoded by the
// store, to a ring buffer. One goroutine, the pump, owns every watcher and every index and does all other work in
// bounded iterations. A stream (one client connection) has a queue of responses, and its sender takes them with Next.
// The pump never waits for a stream either: for a watcher whose responses do not fit in the queue it keeps only the
// next revision that the watcher needs.
//
//	Publish --> ring (bytes bounded) --\
//	                                    +--> pump: groups of watchers --> queue of a stream (bytes bounded) --> Next
//	          History (the store) -----/
//
// The pump reads the history in order, and never looks up a value or a previous version. Each stream does that for its
// own queue (lookup.go, read_ahead.go), so a watcher that waits for the disk delays no other stream. The sender of a
// watcher that has a backlog can join its responses into larger messages (extend.go).
//
// # Groups
//
// The watchers of a group have received everything up to the same revision. A group has an index by key and by range,
// so each event is decoded once and looked up once for the whole group. The synced group follows the ring; its watchers
// are "synced" in etcd's terms. A watcher that is behind (it has an old start revision, or its stream was full) joins a
// catch-up group. Such a group reads from the ring if the ring reaches back far enough, otherwise from the store's
// history. When it reaches the synced group, it is merged into it. If the ring no longer holds what the synced group
// needs next, or the store has switched to another state, the synced group reads from history as well. Only
// pump.advance moves a group forward, always by whole revisions.
//
// A watcher in a group has received everything below the higher of its own next revision and the group's. Lower
// revisions are skipped. A watcher can therefore join a group that is behind it without receiving events twice.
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
// History was read once for all three. A has received 11 late, but neither 7 to 10 again, nor will any of them receive
// 12 again from the synced group. Hub.CheckInvariants lists what holds between two iterations of the pump.
//
// # Bounds
//
// The ring holds at most Options.RingBytes. It is empty while the member has no watchers; a new watcher with an old
// start revision then reads from history. Events are copied out of the ring's blocks once, when the first watcher needs
// them, so a queue keeps no block in memory. Responses to requests (created, canceled) are limited by number, not by
// size: Watch, Cancel and Reject wait while too many are queued.
//
// Each queue holds at most Options.StreamBytes; an empty queue accepts a response of any size. All queues together,
// including the responses that are being sent, hold at most Options.QueueBytes. Three things may exceed QueueBytes:
//
//   - One revision. The limit is checked before the revision is queued. It takes at most 4 MiB and one event for each
//     watcher.
//   - One previous version for each running lookup.
//   - 16 KiB in each stream's queue, and 16 KiB being sent.
//
// # Streams that are not read
//
// A watcher never waits for the client of another stream. While the queues are full, small events pass through the
// stream's own 16 KiB, and larger ones are queued as a Large (see below). That is slower. So when it happens to a
// stream that is read, the hub ends streams that have taken no response for 3 s, with ErrUnread. A response that
// Extend has joined gets that time for each of its parts. Otherwise a stream may stay unread for any time.
//
// # Large revisions
//
// One request can delete any number of keys. The store does not publish the events of such a batch, so the pump reads
// them from history, once for each group. When the events of a revision, or their previous versions, take 4 MiB,
// it only counts the further events of each watcher that has some already. Such a watcher gets a Large instead of its
// events, and the sender reads them from the store (Stream.ReadLarge). The hub keeps compacted history for such reads
// for up to 10 s (compaction.go). A watcher that needs it later is canceled as compacted.
//
// The previous versions of a few events may also take more memory than the member has. A stream keeps about
// Options.StreamBytes of them for its queue, and none while the queues are full. Of the others it records only the size
// (Event.DeferredBytes), and the sender reads them again from the store (Stream.Previous), as many as it sends at a
// time. A version that was compacted in the meantime is missing. The same happens in etcd, which reads all previous
// versions when it sends.
//
// A watcher that accepts fragments (Request.Fragment) receives a revision of any size. Any other watcher must receive
// it in one message: if the keys and values of its events take more than Options.MessageBytes, the watcher is canceled
// with ErrTooLarge. It has then received everything before this revision, and nothing of it. A revision with a single
// event is always sent.
package watch
