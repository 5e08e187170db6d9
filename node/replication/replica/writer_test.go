package replica

import (
	"testing"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
)

// The Writer writes log batches, and holds each batch's messages, such as acks and votes, until the batch is durable.

// Consecutive acks to the same leader in the same term are merged into the newest, if they wait for the same sync.
func TestAcksOfOneSyncAreMerged(t *testing.T) {
	ack := func(to raft.MemberID, term raft.Term, match raft.Index) raft.Message {
		return raft.Message{To: to, Term: term, Body: raft.AppendReply{Match: match}}
	}
	rejected := raft.Message{To: 1, Term: 3, Body: raft.AppendReply{Match: 9, Rejected: true}}
	vote := raft.Message{To: 1, Term: 3, Body: raft.VoteReply{Granted: true}}

	for name, c := range map[string]struct {
		queued, want []raft.Message
	}{
		"ascending acks are merged": {
			[]raft.Message{ack(1, 3, 5), ack(1, 3, 6), ack(1, 3, 8)},
			[]raft.Message{ack(1, 3, 8)},
		},
		"a lower ack does not replace a higher one": {
			[]raft.Message{ack(1, 3, 8), ack(1, 3, 6)},
			[]raft.Message{ack(1, 3, 8), ack(1, 3, 6)},
		},
		"acks to different members are kept": {
			[]raft.Message{ack(1, 3, 5), ack(2, 3, 6)},
			[]raft.Message{ack(1, 3, 5), ack(2, 3, 6)},
		},
		"acks in different terms are kept": {
			[]raft.Message{ack(1, 3, 5), ack(1, 4, 6)},
			[]raft.Message{ack(1, 3, 5), ack(1, 4, 6)},
		},
		"a rejection is not an ack": {
			[]raft.Message{ack(1, 3, 5), rejected, ack(1, 3, 6)},
			[]raft.Message{ack(1, 3, 5), rejected, ack(1, 3, 6)},
		},
		"a vote between two acks keeps both": {
			[]raft.Message{ack(1, 3, 5), vote, ack(1, 3, 6)},
			[]raft.Message{ack(1, 3, 5), vote, ack(1, 3, 6)},
		},
		"a vote before an ack is kept": {[]raft.Message{vote, ack(1, 3, 5)}, []raft.Message{vote, ack(1, 3, 5)}},
	} {
		t.Run(name, func(t *testing.T) {
			var w Writer
			w.queue(raft.Batch{}, c.queued[:1])
			w.queue(raft.Batch{}, c.queued[1:]) // merging must also work across calls
			got, err := w.Run()
			if err != nil || len(got.MessagesAfterPersist) != len(c.want) {
				t.Fatalf("got %+v, %v; want %+v", got.MessagesAfterPersist, err, c.want)
			}

			for i := range c.want {
				if got.MessagesAfterPersist[i] != c.want[i] {
					t.Errorf("message %d is %+v, want %+v", i, got.MessagesAfterPersist[i], c.want[i])
				}
			}
		})
	}
}

// The test queues batches while the Writer is running, and then reopens the log. All entries that were reported as
// durable must be there.
func TestWriterKeepsWhatIsQueuedMeanwhile(t *testing.T) {
	entries := seeds.Count(20_000)

	disk := vfstest.NewMem()
	log, _, err := wal.Open(disk, "log", wal.Options{Create: true, Salt: logSalt, SegmentBytes: 256 << 10})
	if err != nil {
		t.Fatal(err)
	}

	w := Writer{log: log}
	done := make(chan struct{})

	go func() {
		defer close(done)
		for i := range raft.Index(entries) {
			e := raft.Entry{Index: i + 1, Term: 1, Kind: raft.EntryCommand, Payload: []byte("x")}
			e.Seal()
			w.queue(raft.Batch{Seq: uint64(i + 1), Entries: []raft.Entry{e}}, nil)
		}
	}()

	for seq := uint64(0); seq < uint64(entries); {
		result, err := w.Run()
		if err != nil {
			t.Fatal(err)
		}
		seq = max(seq, result.Seq)
	}

	<-done
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}

	_, restored, err := wal.Open(disk, "log", wal.Options{Salt: logSalt})
	if err != nil {
		t.Fatal(err)
	}
	if len(restored.Entries) != entries {
		t.Errorf("the log has %d entries, want the %d that were reported as durable", len(restored.Entries), entries)
	}
}
