package revert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"raftsman.dev/cmd/internal/output"
)

// This file lists the recent changes under a prefix, so that the user can find the revision to revert to. It reads the
// history with a watch that starts at a past revision.
//
// Normally each revision is listed as one change. However, a script that deletes keys one by one would fill the whole
// list. Such a series of single-key deletions is called a "run", and is listed as one change.

const (
	// searchedRevisions is how many revisions are searched by default. The search is limited because a watch transfers
	// all values, and the history may span years.
	searchedRevisions = 100_000
	// maxLargest is the number of older changes that are listed because they affected many keys.
	maxLargest = 10
	// progressRequestInterval matches the interval at which etcd syncs watchers that are behind.
	progressRequestInterval = 100 * time.Millisecond
)

// change summarizes the writes under the prefix in one revision, or in a run of single-key deletions (see deletionRun).
type change struct {
	revision, lastRevision    int64 // they differ only for a run
	firstKey                  []byte
	created, changed, deleted int
	// interleaved counts the other changes below the prefix during a run.
	interleaved int
}

func (c change) keys() int { return c.created + c.changed + c.deleted }

func (c change) String() string {
	if c.lastRevision > c.revision {
		return c.describeRun()
	}

	var parts []string
	verbs := []string{"created ", "changed ", "deleted "}
	for i, count := range []int{c.created, c.changed, c.deleted} {
		if count > 0 {
			parts = append(parts, verbs[i]+output.Count(count, "key"))
		}
	}

	text := fmt.Sprintf("revision %d %s: %q", c.revision, strings.Join(parts, ", "), c.firstKey)
	if c.keys() > 1 {
		text += ", ..."
	}
	return text
}

func (c change) describeRun() string {
	text := fmt.Sprintf("revisions %d to %d deleted %d keys one by one", c.revision, c.lastRevision, c.deleted)
	if c.interleaved > 0 {
		text += ", among " + output.Count(c.interleaved, "other change")
	}
	return fmt.Sprintf("%s: %q, ... (undo with --to-revision %d)", text, c.firstKey, c.revision-1)
}

// history selects the changes to list. Under a busy prefix, a mistake drops out of the latest changes within seconds,
// so history also keeps the largest of the older changes.
type history struct {
	limit   int64
	latest  []change // sorted by lastRevision, at most limit entries
	largest []change // sorted by number of keys, descending; excludes single-key puts

	// These changes are not in the lists yet, because further events may extend them.
	current change
	run     deletionRun
}

func (h *history) add(e *mvccpb.Event) {
	if revision := e.Kv.ModRevision; revision != h.current.revision {
		h.endRevision()
		h.current = change{revision: revision, lastRevision: revision, firstKey: e.Kv.Key}
	}

	switch {
	case e.Type == mvccpb.Event_DELETE:
		h.current.deleted++
	case e.Kv.Version == 1:
		h.current.created++
	default:
		h.current.changed++
	}
}

// endRevision files the current change. A single-key deletion is held back in h.run, and any other change goes into the
// lists. If the run has ended, it is listed first: as one change if it is long, and otherwise as its individual
// deletions.
func (h *history) endRevision() {
	c := h.current
	if h.run.endsBefore(c.revision) {
		h.keep(h.run.end()...)
	}

	switch {
	case c.keys() == 1 && c.deleted == 1:
		h.run.addDeletion(c)
	case c.keys() > 0:
		h.run.addOther(c)
		h.keep(c)
	}
}

// finish completes the lists after the last event.
func (h *history) finish() {
	h.endRevision()
	h.keep(h.run.end()...)
}

// keep inserts changes into h.latest. Entries that no longer fit become candidates for h.largest.
func (h *history) keep(changes ...change) {
	for _, c := range changes {
		// Insert in order, because a run is only known to have ended after later changes have been added.
		i, _ := slices.BinarySearchFunc(h.latest, c, func(a, b change) int {
			return cmp.Compare(a.lastRevision, b.lastRevision)
		})
		h.latest = slices.Insert(h.latest, i, c)

		if int64(len(h.latest)) > h.limit {
			h.keepIfLarge(h.latest[0])
			h.latest = h.latest[1:]
		}
	}
}

func (h *history) keepIfLarge(c change) {
	if c.keys() == 1 && c.deleted == 0 {
		return
	}

	h.largest = append(h.largest, c)
	slices.SortFunc(h.largest, func(a, b change) int {
		return cmp.Or(cmp.Compare(b.keys(), a.keys()), cmp.Compare(b.revision, a.revision))
	})
	h.largest = h.largest[:min(len(h.largest), maxLargest)]
}

// read adds the events from revision first through s.revision. If first has been compacted, it returns the compaction
// revision.
func (h *history) read(ctx context.Context, s *store, first int64, out *printer) (compacted int64, err error) {
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	defer cancel()

	// Use the gRPC stream directly. etcd's client would reassemble all fragments of a revision in memory, and a
	// revision may have millions of events.
	stream, err := s.watch.Watch(ctx, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return 0, err
	}
	create := &pb.WatchCreateRequest{Key: s.start, RangeEnd: s.end, StartRevision: first, Fragment: true}
	request := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}
	_ = stream.Send(request) // if this fails, Recv returns the cause

	for {
		r, err := stream.Recv()
		switch {
		case err != nil:
			return 0, err
		case r.CompactRevision > 0:
			return r.CompactRevision, nil
		case r.Canceled:
			return 0, fmt.Errorf("the watch was canceled: %s", r.CancelReason)
		case r.Created:
			go requestProgress(ctx, stream)
		// A response without events is a progress notification. This one shows that the history is complete.
		case len(r.Events) == 0 && r.GetHeader().GetRevision() >= s.revision:
			return 0, nil
		}

		for _, e := range r.Events {
			if e.Kv.ModRevision > s.revision {
				return 0, nil
			}
			h.add(e)
			out.progressf("read the history up to revision %d of %d", e.Kv.ModRevision, s.revision)
		}
	}
}

// requestProgress requests a progress notification, which is the only way to learn that an idle prefix has no more
// history. It repeats the request, because etcd ignores it while the watcher is catching up.
func requestProgress(ctx context.Context, stream pb.Watch_WatchClient) {
	progress := &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}
	for stream.Send(&pb.WatchRequest{RequestUnion: progress}) == nil {
		select {
		case <-ctx.Done():
			return
		case <-time.After(progressRequestInterval):
		}
	}
}

// list prints the latest and the largest changes, to help the user choose a revision.
func (o *Options) list(ctx context.Context, s *store, out *printer, next hints) error {
	first := cmp.Or(o.since, max(s.revision-searchedRevisions+1, 1))
	// earlier completes the message about the revisions before first.
	earlier := "were not searched. To include them, run:\n  " + next.base + " --since-revision 1"
	h := history{limit: o.limit}

	for first <= s.revision {
		compacted, err := h.read(ctx, s, first, out)
		if err != nil {
			return fmt.Errorf("read the history of %s: %w", s.name, withRemedy(err))
		}
		if compacted == 0 {
			break
		}

		// Skip the change at the compaction revision too, because undoing it requires the state before it.
		first = compacted + 1
		earlier = "are compacted. To undo them, " + next.fromCopy
		h = history{limit: o.limit}
	}
	h.finish()

	fmt.Fprintf(out, "%s is at revision %d, and has %s below %q.\n",
		s.name, s.revision, output.Count(s.keys, "key"), s.prefix)
	if first > 1 {
		fmt.Fprintf(out, "Changes up to revision %d %s\n", first-1, earlier)
	}
	if len(h.latest) == 0 {
		fmt.Fprintln(out, "No changes were found in the history that was read.")
		return nil
	}

	var revisions []int64
	for _, c := range slices.Concat(h.latest, h.largest) {
		revisions = append(revisions, c.revision)
	}
	written, err := s.timesOf(ctx, revisions...)
	if err != nil && !errors.Is(err, errNoTimes) {
		return err
	}

	slices.Reverse(h.latest)
	printChanges(out, "The latest changes:", h.latest, written)
	printChanges(out, "The largest changes before them:", h.largest, written)
	if err != nil {
		fmt.Fprintf(out, "Note: %v.\n", err)
	}
	fmt.Fprintf(out, "To undo a change and all later changes, set --to-revision to its revision minus 1:\n"+
		"  %s --to-revision REVISION\n", next.base)
	if written != nil {
		fmt.Fprintln(out, "Alternatively, set --to-time to its time, which also undoes earlier changes in that second.")
	}
	return nil
}

// printChanges prints each change with the time of its first revision, unless written is nil.
func printChanges(out *printer, title string, changes []change, written map[int64]writeTime) {
	if len(changes) > 0 {
		fmt.Fprintln(out, title)
	}

	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, c := range changes {
		if written != nil {
			fmt.Fprintf(table, "  %v\t%v\n", written[c.revision], c)
		} else {
			fmt.Fprintf(table, "  %v\n", c)
		}
	}
	table.Flush()
}
