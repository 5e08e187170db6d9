package lease

import (
	"errors"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/store/kv"
)

// The lessor has no clock of its own, so these tests pass the time to each call. Work(now) returns the expiries and
// checkpoints to propose, and the time at which it wants to be called again. A checkpoint is a log entry that saves a
// lease's remaining TTL for the next leader.
//
// The tests call Work at least once per Options.Pause (1 s), because a longer gap counts as a pause of the process and
// extends the leases. A new leader also extends every lease by one Pause.

func grant(id, ttl int64) kv.LeaseChange {
	return kv.LeaseChange{Lease: kv.Lease{ID: id, TTL: ttl}}
}

func revoke(ids ...int64) []kv.LeaseChange {
	var cs []kv.LeaseChange
	for _, id := range ids {
		cs = append(cs, kv.LeaseChange{Lease: kv.Lease{ID: id}, Revoked: true})
	}
	return cs
}

// options returns lessor options without rate limiting and without rounding.
func options() Options {
	return Options{Pause: time.Second, CheckpointInterval: 5 * time.Minute, Batch: 1000, InFlight: 8000}
}

// Empty reports whether there is nothing to propose.
func (w *Work) Empty() bool { return len(w.Expired) == 0 && len(w.Checkpoints) == 0 }

// leadingLessor returns a lessor with n leases of the given TTL, whose member becomes the leader at time 0.
func leadingLessor(n int, ttl int64) *Lessor {
	le := New(options())
	all := make([]kv.Lease, n)
	for i := range all {
		all[i] = kv.Lease{ID: int64(i)*0x9e3779b97f4a7c1 + 1, TTL: ttl}
	}
	le.Reset(all)
	le.BeginTerm(1, 0)
	return le
}

// If 100,000 leases expire at once, Work returns them in limited batches, each lease once. If the log takes 100 ms per
// round of batches, all leases are revoked within 10 s.
func TestMassExpiry(t *testing.T) {
	const n = 100_000
	le := leadingLessor(n, 10)
	seen := map[int64]bool{}
	now := 11 * time.Second // TTL and the initial grace period

	for at := time.Duration(0); at < now; at += le.opt.Pause / 2 {
		if w, _ := le.Work(at); !w.Empty() {
			t.Fatalf("%d leases expired at %v, want none before %v", len(w.Expired), at, now)
		}
	}

	end := now + 10*time.Second
	for ; len(le.leases) > 0 && now < end; now += 100 * time.Millisecond {
		// In each round, take batches until Work has no more for now, and then apply them all.
		var round []int64
		for next := now; next == now; {
			var w Work
			if w, next = le.Work(now); len(w.Expired) > le.opt.Batch {
				t.Fatalf("%d leases in one batch, want at most %d", len(w.Expired), le.opt.Batch)
			}
			round = append(round, w.Expired...)
		}

		if len(round) > le.opt.InFlight {
			t.Fatalf("%d expiries in flight, want at most %d", len(round), le.opt.InFlight)
		}

		for _, id := range round {
			if seen[id] {
				t.Fatalf("Work returned lease %d twice", id)
			}
			seen[id] = true
		}

		le.ApplyChanges(revoke(round...), now)
	}

	if len(seen) != n {
		t.Errorf("%d leases expired by %v, want %d", len(seen), now, n)
	}
	if len(le.leases) != 0 || len(le.queue) != 0 {
		t.Errorf("%d leases and %d queue entries are left at %v, want none", len(le.leases), len(le.queue), now)
	}

	t.Logf("all leases were revoked after %v", now-11*time.Second)
}

// If many leases expire at once, Work returns one batch per BatchInterval after the initial burst, regardless of how
// often it is called and how fast the log is. This also holds after a slow log has delayed some batches.
func TestEvenRate(t *testing.T) {
	const batches, batchSize = 40, 10
	le := leadingLessor(batches*batchSize-batchSize/2, 1) // the last batch is half full
	le.opt.Batch = batchSize
	le.opt.InFlight = 10 * batchSize
	le.opt.BatchInterval = 5 * time.Millisecond

	times := expireWithStallingLog(le)
	if len(times) != batches || len(le.leases) != 0 {
		t.Fatalf("%d batches, %d leases left; want %d and 0", len(times), len(le.leases), batches)
	}

	// No period has more batches than its length allows, plus one burst of maxCatchUpBatches.
	for last := range times {
		for first := range last {
			period := times[last] - times[first]
			if most := int(period/le.opt.BatchInterval) + 1 + maxCatchUpBatches; last-first+1 > most {
				t.Fatalf("batches %d to %d came within %v, want at most %d in that time; all times: %v",
					first, last, period, most, times)
			}
		}
	}

	// The first batch and the burst take no time, and each further batch takes one interval. The stall adds no time,
	// because the lessor catches up afterwards.
	took := times[batches-1] - times[0]
	want := time.Duration(batches-1-maxCatchUpBatches) * le.opt.BatchInterval
	if took < want || took > want+le.opt.BatchInterval {
		t.Fatalf("the batches took %v, want %v; all times: %v", took, want, times)
	}
}

// expireWithStallingLog calls Work until all leases are revoked, for at most 3 s, and returns the time of each batch.
// The simulated log applies each batch at once, except that it stalls at the 20th batch. The stall lasts until
// Options.InFlight is reached, and then for three more batch intervals.
func expireWithStallingLog(le *Lessor) (times []time.Duration) {
	const firstStalled = 20
	stalledBatches := le.opt.InFlight / le.opt.Batch

	var inFlight []Work
	for now := time.Duration(0); len(le.leases) > 0 && now < 3*time.Second; {
		w, next := le.Work(now)
		if len(w.Expired) > 0 {
			times = append(times, now)
			inFlight = append(inFlight, w)
		}

		stalled := len(times) >= firstStalled && len(times) < firstStalled+stalledBatches
		if stalled && le.expiriesInFlight == le.opt.InFlight {
			now += 3 * le.opt.BatchInterval
			stalled = false
		}
		if !stalled {
			for _, batch := range inFlight {
				le.ApplyChanges(revoke(batch.Expired...), now)
			}
			inFlight = nil
		}

		// Call Work at least every millisecond, which is more often than it asks for.
		now = max(now, min(next, now+time.Millisecond))
		if len(w.Expired) == 0 {
			now += time.Nanosecond // the loop must end even if Work keeps asking to be called at once
		}
	}
	return times
}

// While due checkpoints wait because too many are in flight, Work does not ask to be called again immediately.
func TestWaitingCheckpointsDoNotSpin(t *testing.T) {
	le := leadingLessor(3, 3600)
	le.opt.InFlight = 2
	for now := time.Duration(0); now < 2*le.opt.CheckpointInterval; {
		w, next := le.Work(now)
		if w.Empty() && next <= now {
			t.Fatalf("at %v: no work, but the next call is due at %v", now, next)
		}
		now = next
	}
}

// A lease that would have expired during a pause of the process can still be renewed afterwards. Without a renewal, it
// expires when its extension ends.
func TestRenewAfterPause(t *testing.T) {
	for _, alive := range []bool{true, false} {
		le := leadingLessor(0, 0)
		le.ApplyChanges([]kv.LeaseChange{grant(1, 2)}, 0)
		for at := time.Duration(0); at < 1900*time.Millisecond; at += 100 * time.Millisecond {
			le.Work(at)
		}

		// The process pauses at 1.8 s, with 0.2 s left. The lease gets these 0.2 s and one Pause, so it now expires 1.2
		// s after the pause.
		now := time.Hour
		w, next := le.Work(now)
		if !w.Empty() || next > now+le.opt.Pause/2 {
			t.Fatalf("Work right after the pause = %+v, %v; want no work, and a call within half a Pause", w, next)
		}
		if alive {
			if _, err := le.Renew(1, now+900*time.Millisecond); err != nil {
				t.Fatal(err)
			}
		}

		le.Work(now + 600*time.Millisecond)
		if w, _ = le.Work(now + 1300*time.Millisecond); (len(w.Expired) == 0) != alive {
			t.Fatalf("renewed: %v; expired = %v, want an expiry only without a renewal", alive, w.Expired)
		}
		if w, _ = le.Work(now + 2200*time.Millisecond); !w.Empty() {
			t.Fatalf("Work within the TTL after the renewal = %+v, want none", w)
		}
	}
}

// A new leader starts a lease from its newest checkpoint, plus one Pause. A renewal is confirmed only after the
// checkpoint has been reset.
func TestRemainingTTLAfterLeaderChange(t *testing.T) {
	opt := options()
	opt.CheckpointInterval = 10 * time.Second
	le := New(opt)
	le.BeginTerm(1, 0)
	le.ApplyChanges([]kv.LeaseChange{grant(1, 60)}, 0)
	var w Work
	now := time.Duration(0)
	for ; w.Empty(); now += 500 * time.Millisecond {
		w, _ = le.Work(now)
	}

	// The first checkpoint is due after 10 s. The lease then has 50 s left, plus the Pause that follows an election.
	if want := []kv.Lease{{ID: 1, RemainingTTL: 51}}; !slices.Equal(w.Checkpoints, want) {
		t.Fatalf("first work = %+v, want the checkpoints %v", w, want)
	}
	if _, err := le.Renew(1, now); !errors.Is(err, ErrPending) {
		t.Fatalf("Renew with a checkpoint in flight: error = %v, want ErrPending", err)
	}
	if w, _ := le.Work(now); !w.Empty() {
		t.Fatalf("Work before the checkpoint is applied = %+v, want none", w)
	}

	// Once the checkpoint is applied, the waiting renewal causes its reset.
	written := kv.LeaseChange{Lease: kv.Lease{ID: 1, TTL: 60, RemainingTTL: 50}}
	le.ApplyChanges([]kv.LeaseChange{written}, now)
	if w, _ = le.Work(now); !slices.Equal(w.Checkpoints, []kv.Lease{{ID: 1}}) {
		t.Fatalf("Work after the checkpoint is applied = %+v, want a checkpoint of 0", w)
	}

	// Another member that becomes the leader now starts from the checkpoint's 50 s, plus one Pause.
	other := New(options())
	other.ApplyChanges([]kv.LeaseChange{grant(1, 60), written}, 0)
	other.BeginTerm(2, time.Hour)
	if granted, left, err := other.TimeLeft(1, time.Hour); granted != 60 || left != 51 || err != nil {
		t.Fatalf("TimeLeft on the next leader = %d, %d, %v; want 60, 51, nil", granted, left, err)
	}

	// Apply the reset, which looks like the original grant: it has no RemainingTTL.
	le.ApplyChanges([]kv.LeaseChange{grant(1, 60)}, now)
	if ttl, err := le.Renew(1, now); ttl != 60 || err != nil {
		t.Fatalf("Renew after the reset = %d, %v; want 60, nil", ttl, err)
	}
}

// The lessor renews and expires leases only while the member is the leader, and Reset ends the leadership term.
func TestOnlyLeaderCountsLeases(t *testing.T) {
	le := New(options())
	le.ApplyChanges([]kv.LeaseChange{grant(1, 1)}, 0)

	wantNotLeader := func() {
		t.Helper()
		if _, err := le.Renew(1, time.Hour); !errors.Is(err, outcome.ErrNotLeader) {
			t.Fatalf("Renew: error = %v, want ErrNotLeader", err)
		}
		if _, _, err := le.TimeLeft(1, time.Hour); !errors.Is(err, outcome.ErrNotLeader) {
			t.Fatalf("TimeLeft: error = %v, want ErrNotLeader", err)
		}
		if w, next := le.Work(time.Hour); !w.Empty() || next != never {
			t.Fatalf("Work = %+v, %v; want no work, and never", w, next)
		}
	}

	wantNotLeader()
	le.BeginTerm(7, time.Hour)
	if _, err := le.Renew(1, time.Hour); err != nil {
		t.Fatal(err)
	}
	if _, err := le.Renew(2, time.Hour); !errors.Is(err, kv.ErrLeaseNotFound) {
		t.Fatalf("Renew of a missing lease: error = %v, want ErrLeaseNotFound", err)
	}

	le.EndTerm()
	wantNotLeader()
	le.BeginTerm(8, time.Hour)
	le.Reset([]kv.Lease{{ID: 1, TTL: 5}})
	wantNotLeader()
}

// The longest TTL that etcd grants does not overflow, even after 20 years of uptime.
func TestLongestTTLDoesNotOverflow(t *testing.T) {
	le := New(options())
	now := 20 * 365 * 24 * time.Hour
	le.BeginTerm(1, now)
	le.ApplyChanges([]kv.LeaseChange{grant(1, 9_000_000_000)}, now)
	if w, next := le.Work(now + time.Second/2); !w.Empty() || next < now {
		t.Fatalf("Work = %+v, %v; want no work, and a time after %v", w, next, now)
	}
	if _, left, err := le.TimeLeft(1, now+time.Second); left < 8_000_000_000 || err != nil {
		t.Fatalf("%d seconds are left (error %v), want at least 8 billion", left, err)
	}
}

// TestBytesPerLease limits the memory of a lease, so that a million leases are possible.
func TestBytesPerLease(t *testing.T) {
	const n = 200_000
	heap := func() uint64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}

	before := heap()
	le := leadingLessor(n, 60)
	per := float64(heap()-before) / n
	t.Logf("%.0f bytes for each lease", per)
	if per > 160 {
		t.Errorf("%.0f bytes for each lease, want at most 160", per)
	}

	runtime.KeepAlive(le)
}

func BenchmarkRenew(b *testing.B) {
	le := leadingLessor(1_000_000, 60)
	ids := slices.Collect(maps.Keys(le.leases))
	rng := rand.New(rand.NewPCG(1, 1))
	rng.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	now := time.Duration(0)

	for i := 0; b.Loop(); i++ {
		now += 10 * time.Microsecond // 100,000 renewals per second
		if _, err := le.Renew(ids[i%len(ids)], now); err != nil {
			b.Fatal(err)
		}
		if i%10_000 == 0 {
			le.Work(now)
		}
	}
}

func BenchmarkBeginTerm(b *testing.B) {
	le := leadingLessor(1_000_000, 60)
	for i := uint64(0); b.Loop(); i++ {
		le.BeginTerm(i+2, time.Duration(i))
	}
}

func BenchmarkWorkOfABatch(b *testing.B) {
	le := leadingLessor(1_000_000, 1)
	le.Work(time.Second)
	now := 2 * time.Second
	for at := time.Second; at <= now; at += le.opt.Pause / 2 {
		le.read(at)
	}
	for b.Loop() {
		w, _ := le.Work(now)
		le.Failed(w, now)
		now += time.Millisecond // all leases are due once in each Pause
	}
}

// After an election, clients get one Pause in addition to their TTL to find the new leader.
func TestNewLeaderWaitsForClients(t *testing.T) {
	le := leadingLessor(1, 2)
	end := 2*time.Second + le.opt.Pause
	for at := time.Duration(0); at <= end; at += 100 * time.Millisecond {
		if w, _ := le.Work(at); w.Empty() != (at < end) {
			t.Fatalf("Work at %v = %+v, want an expiry exactly at %v", at, w, end)
		}
	}
}
