package runner

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/snapshot"
	"raftsman.dev/node/store/kv"
)

// A member receives a snapshot next to its old store. If both do not fit, checkRoom tries to make room by deleting the
// old store, but only if the other members confirm that they hold the data (Env.OthersHold). Until the member has
// caught up, it reports the shortage in Stats.UnfitSnapshotBytes.

// unconfirmed is an Env in which the other members never confirm that they hold the snapshot's state. It counts how
// often they are asked, and checks that the question has a deadline. The embedded alone, the Env of a member without
// peers, provides the other methods.
type unconfirmed struct {
	alone
	asked int
}

func (u *unconfirmed) OthersHold(ctx context.Context, _ raft.Index) bool {
	u.asked++
	if deadline, ok := ctx.Deadline(); !ok || time.Until(deadline)+noRoomPause >= 30*time.Second {
		u.t.Error("OthersHold has no deadline that is short enough to answer the snapshot's sender within 30 s")
	}
	return false
}

// applyUpTo bootstraps r as a single-member cluster, and writes until r has applied index.
func applyUpTo(t *testing.T, r *Runner, index raft.Index) {
	t.Helper()
	if err := r.Bootstrap(t.Context(), raft.Member{ID: r.Status().Self, Name: "a", PeerAddress: "a:1"}); err != nil {
		t.Fatal(err)
	}
	for r.disk.Store.Applied().Index < uint64(index) {
		if _, err := r.Propose(t.Context(), put("k")); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := r.AwaitStatus(t.Context(), func(s *Status) bool { return s.Applied >= index }); err != nil {
		t.Fatal(err)
	}
}

// snapshotAt returns the metadata and the stream of another member's snapshot at index.
func snapshotAt(t *testing.T, index raft.Index) (snapshot.Meta, io.ReadWriter) {
	t.Helper()
	peer := newRunner(t)
	applyUpTo(t, peer, index)
	view, start, err := peer.pinState()
	if err != nil {
		t.Fatal(err)
	}

	var stream bytes.Buffer
	meta := snapshot.Meta{ID: 1, Cluster: 1, Term: start.Position.Term, LogStart: start}
	err = snapshot.NewSource(meta, view.ExportFrom).Send(&stream, snapshot.HeldChunks{}, func(int) error { return nil })
	if err := errors.Join(err, view.Close()); err != nil {
		t.Fatal(err)
	}

	return meta, struct {
		io.Reader
		io.Writer
	}{&stream, io.Discard}
}

// failSnapshot returns a runner at index 5 whose volume filled up while it was receiving a snapshot at index 10, which
// had seemed to fit. It also returns that snapshot's metadata. Afterwards the volume accepts writes again.
func failSnapshot(t *testing.T, env Env) (*Runner, snapshot.Meta) {
	t.Helper()
	var full atomic.Bool
	fs := errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if full.Load() && op.Kind == errorfs.OpFileWrite && strings.HasSuffix(op.Path, ".sst") {
			return syscall.ENOSPC
		}
		return nil
	}))

	r := newRunnerIn(t, env, kv.Options{FS: fs})
	applyUpTo(t, r, 5)
	meta, stream := snapshotAt(t, 10)

	full.Store(true)
	defer full.Store(false)
	if err := r.ReceiveSnapshot(2, stream); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("the snapshot ends with %v, want ENOSPC", err)
	}
	return r, meta
}

// After a snapshot has failed with ENOSPC, the next attempt tries to make room. The member reports the shortage until
// it has caught up.
func TestSnapshotFillsTheVolume(t *testing.T) {
	env := &unconfirmed{alone: alone{t}}
	r, meta := failSnapshot(t, env)

	// The sender offers the snapshot again. The member asks the others whether it may delete its store, and may not.
	if err := r.checkRoom(meta); !errors.Is(err, errNoRoom) {
		t.Fatalf("checkRoom after ENOSPC = %v, want errNoRoom", err)
	}
	if env.asked != 1 {
		t.Fatalf("OthersHold was called %d times, want 1", env.asked)
	}

	// The member catches up without the snapshot: first to one entry before it, and then to its index.
	applyUpTo(t, r, meta.LogStart.Position.Index-1)
	if r.Stats().UnfitSnapshotBytes == 0 {
		t.Error("UnfitSnapshotBytes = 0 while the member is behind the snapshot, want more")
	}

	applyUpTo(t, r, meta.LogStart.Position.Index)
	if n := r.Stats().UnfitSnapshotBytes; n != 0 {
		t.Errorf("UnfitSnapshotBytes = %d after catching up from the log, want 0", n)
	}
}

// A member that has caught up since an ENOSPC does not delete its store for a later snapshot that fits.
func TestEarlierShortageIsForgotten(t *testing.T) {
	r, meta := failSnapshot(t, alone{t})
	applyUpTo(t, r, meta.LogStart.Position.Index)

	meta.LogStart.Position.Index += 100
	if err := r.checkRoom(meta); err != nil {
		t.Errorf("checkRoom = %v, want nil", err)
	}
}
