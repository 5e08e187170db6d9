package snapshot

import (
	"io"
	"testing"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/raft"
)

// A transfer is listed with its progress until it ends.
func TestTransfersAreListed(t *testing.T) {
	all := NewTransfers(func() time.Time { return time.Unix(0, 0) }, logr.Discard())
	x := all.begin(FromPeer, 7, "seven", Meta{ID: 1, LogStart: raft.LogStart{Position: raft.Position{Index: 9}}})
	x.countChunk(100)
	x.interrupt(io.ErrUnexpectedEOF)
	x.resume()
	x.countChunk(50)

	want := Transfer{
		Peer:      7,
		Direction: FromPeer,
		Index:     9,
		Bytes:     150,
		Chunks:    2,
		Resumed:   1,
	}

	if got := all.List(); len(got) != 1 || got[0] != want {
		t.Errorf("List = %+v, want only %+v", got, want)
	}
	if got, want := all.Totals(), (Totals{Received: 150, Resumed: 1}); got != want {
		t.Errorf("Totals = %+v, want %+v", got, want)
	}

	x.end(nil)
	if got := all.List(); len(got) != 0 {
		t.Errorf("List after the transfer ended = %+v, want it empty", got)
	}
}
