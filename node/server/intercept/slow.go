package intercept

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/logging"
	"raftsman.dev/node/server/admission/fair"
	"raftsman.dev/node/server/etcderr"
)

// slowRequest is the duration at which a unary call is logged as slow, as in etcd.
const slowRequest = 300 * time.Millisecond

// Work is the total time that a member has spent syncing its log and applying entries. All requests share this work.
type Work struct {
	LogSyncs time.Duration
	Applies  time.Duration
}

// Stage is one phase of a unary RPC. The slow request log reports the time spent in each stage.
type Stage int

// The stages of a call.
const (
	StageAdmission   Stage = iota // waiting for startup or in an admission queue, and identifying the caller
	StageReadIndex                // waiting until the store is up to date
	StageRead                     // reading the store
	StageReplication              // from proposing a write until it is applied
	StageQueue                    // waiting for a lock, or to be elected
	stages
)

// stageKeys holds the log key for each stage.
var stageKeys = [stages]string{"admission", "readIndex", "read", "replication", "queue"}

// timeline is the context of a unary call, and records the duration of each stage. Only the call's own goroutine may
// end a stage.
type timeline struct {
	context.Context
	began      time.Time
	workBefore Work
	recorded   time.Duration // the sum of spent
	spent      [stages]time.Duration
	hasRead    bool         // whether StageRead has ended, even if it took no measurable time
	waited     atomic.Int64 // queue waits since the previous stage ended; see fair.WaitedKey
}

type timelineKey struct{}

// Value implements context.Context.
func (t *timeline) Value(key any) any {
	switch key.(type) {
	case timelineKey:
		return t
	case fair.WaitedKey:
		return &t.waited
	}
	return t.Context.Value(key)
}

// recordWaits attributes the time spent in admission queues to StageAdmission. These waits happen during other stages:
// for example, a read waits for response memory, and a write waits in the write queue before it is proposed.
func (t *timeline) recordWaits() {
	waited := time.Duration(t.waited.Swap(0))
	t.spent[StageAdmission] += waited
	t.recorded += waited
}

// EndStage attributes the time since the previous stage ended to stage s. It does nothing for a stream.
func EndStage(ctx context.Context, s Stage) {
	if t, ok := ctx.Value(timelineKey{}).(*timeline); ok {
		t.recordWaits()
		elapsed := time.Since(t.began)
		t.spent[s] += elapsed - t.recorded
		t.recorded = elapsed
		t.hasRead = t.hasRead || s == StageRead
	}
}

// logSlow logs a slow call with the duration of each stage, and with the log syncs and applies that the member finished
// during the call. Those show whether replication was delayed by this member's disk, by its store, or else by its
// peers. Keys are never logged.
func (o *Observer) logSlow(t *timeline, method string, took time.Duration, err error) {
	omitted, allowed := o.slowLogs.Allow()
	if !allowed {
		return
	}

	t.recordWaits()
	line := []any{
		"call", method,
		"remote", remoteOf(t),
		"result", resultOf(err),
		"took", formatDuration(took),
	}
	for s, spent := range t.spent {
		if spent > 0 {
			line = append(line, stageKeys[s], formatDuration(spent))
		}
	}

	work := o.work()
	logging.Warn(o.log, "slow request", append(line,
		"other", formatDuration(took-t.recorded),
		"memberLogSyncs", formatDuration(work.LogSyncs-t.workBefore.LogSyncs),
		"memberApplies", formatDuration(work.Applies-t.workBefore.Applies),
		"omitted", omitted)...)
}

func formatDuration(d time.Duration) string { return d.Round(100 * time.Microsecond).String() }

// remoteOf returns the client address of the call's connection.
func remoteOf(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok {
		return p.Addr.String()
	}
	return ""
}

// resultOf returns "ok", or the error message that the client receives.
func resultOf(err error) string {
	if err == nil {
		return "ok"
	}
	return status.Convert(etcderr.ToStatus(err)).Message()
}
