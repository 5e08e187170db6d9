package compactor

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/logging"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// Retention defines how much history is kept. The zero value keeps all of it.
type Retention struct {
	// Period keeps every revision for at least this long, and at most 10% longer. If set, it must be at least 1 s.
	Period time.Duration
	// Revisions keeps this number of the newest revisions. It is enforced every five minutes, as in etcd.
	Revisions int64
}

// ParseRetention parses the values of etcd's flags --auto-compaction-mode and --auto-compaction-retention. In mode
// "periodic", retention is a duration or a number of hours. In mode "revision", it is a number of revisions. A
// retention of "" or "0" keeps all history. For any other value, the error includes the flag and its valid forms.
func ParseRetention(mode, retention string) (Retention, error) {
	if mode != "periodic" && mode != "revision" {
		return Retention{}, fmt.Errorf("--auto-compaction-mode is %q: it must be periodic or revision", mode)
	}

	number, err := strconv.ParseInt(retention, 10, 64)
	duration, durationErr := time.ParseDuration(retention)
	isZero := (err == nil && number == 0) || (durationErr == nil && duration == 0)
	if retention == "" || isZero {
		return Retention{}, nil
	}

	if mode == "periodic" {
		period := time.Duration(number) * time.Hour
		if err != nil {
			period, err = duration, durationErr
		}
		if err != nil || period < time.Second || number > 1<<20 {
			return Retention{}, fmt.Errorf("--auto-compaction-retention is %q: in mode periodic it must be a "+
				"duration of at least a second such as 5m, or a number of hours", retention)
		}
		return Retention{Period: period}, nil
	}

	if err != nil || number < 1 {
		return Retention{}, fmt.Errorf(
			"--auto-compaction-retention is %q: in mode revision it must be a number of revisions", retention)
	}

	return Retention{Revisions: number}, nil
}

// interval returns the time between two compactions; 0 means never.
func (r Retention) interval() time.Duration {
	switch {
	case r.Period > 0:
		return r.Period / 10
	case r.Revisions > 0:
		return 5 * time.Minute
	}
	return 0
}

// revisionHistory records which revision the store had at which time. Followers keep it too.
type revisionHistory struct {
	retention Retention
	samples   []sample // oldest first; they cover one period plus one interval
}

// sample is the store's revision at a reading of the monotonic clock.
type sample struct {
	at       time.Duration
	revision kv.Revision
}

// next records the current revision, and returns the revision to compact at, or 0 if none is due.
func (h *revisionHistory) next(now time.Duration, revision kv.Revision) kv.Revision {
	if h.retention.Period == 0 {
		return max(0, revision-kv.Revision(h.retention.Revisions))
	}
	h.samples = append(h.samples, sample{now, revision})
	at := kv.Revision(0)
	for len(h.samples) > 0 && now-h.samples[0].at >= h.retention.Period {
		at = h.samples[0].revision
		h.samples = h.samples[1:]
	}
	return at
}

// Store is the part of the store that the compactor reads.
type Store interface {
	// Revision is the newest revision.
	Revision() kv.Revision
	// Compacted is the revision of the last compaction.
	Compacted() kv.Revision
	// Frozen reports whether an alarm forbids compactions.
	Frozen() bool
}

// Log is the part of the replicated log that the compactor uses.
type Log interface {
	// Leads reports whether this member is the leader.
	Leads() bool
	// Propose returns once this member has applied the command.
	Propose(ctx context.Context, c command.Command) (kv.Result, error)
}

// Run periodically compacts the history according to retention whenever this member is the leader, until ctx is done.
// It returns at once if retention keeps all history.
func Run(ctx context.Context, retention Retention, store Store, replicated Log, log logr.Logger) {
	interval := retention.interval()
	if interval == 0 {
		return
	}

	ticks := time.Tick(interval)
	history, began := revisionHistory{retention: retention}, time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticks:
		}

		target := history.next(time.Since(began), store.Revision())
		if target <= store.Compacted() || store.Frozen() || !replicated.Leads() {
			continue
		}

		// While authentication is enabled, the user root exists and may compact. Otherwise the caller is ignored.
		res, err := replicated.Propose(ctx, command.Command{
			Caller:  auth.Caller{Name: auth.Root},
			Compact: &command.Compaction{Revision: target},
		})
		if err = cmp.Or(err, res.Err); err != nil {
			logging.Warn(log,
				"compaction failed; retrying at the next interval", "revision", int64(target), "error", err.Error())
		} else {
			log.V(1).Info("history compacted", "revision", int64(target))
		}
	}
}
