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

// slowRequest is the duration from which a unary call is logged, as in etcd.
const slowRequest = 300 * time.Millisecond

// Work is the total time that a member has spent on two tasks which all requests share.
type Work struct {
	LogSyncs time.Duration
	Applies  time.Duration
}

// Stage is a part of the way of a unary call.
type Stage int

// The stages of a call.
const (
	StageAdmission   Stage = iota // waiting for the member to catch up, or in any queue; identifying the caller
	StageReadIndex                // waiting until the store is up to date
	StageRead                     // reading the store
	StageReplication              // from the proposal until it is applied
	StageQueue                    // waiting for a lock, or to be elected
	stages
)

// stageKeys are the keys of the stages in the log.
var stageKeys = [stages]string{"admission", "readIndex", "read", "replication", "queue"}

// timeline is the context of a unary call. It records the duration of each stage. Only the call's goroutine ends one.
type timeline struct {
	context.Context
	began      time.Time
	workBefore Work
	recorded   time.Duration // the sum of spent
	spent      [stages]time.Duration
	hasRead    bool         // StageRead has ended, although it may have taken no measurable time
	waited     atomic.Int64 // see fair.WaitedKey; since the end of the previous stage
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

// recordWaits counts the waits in queues as admission. They happen within the other stages: a read waits for the memory
// of its response, and a write for room before it is proposed.
func (t *timeline) recordWaits() {
	waited := time.Duration(t.waited.Swap(0))
	t.spent[StageAdmission] += waited
	t.recorded += waited
}

// EndStage adds the time since the end of the previous stage to a stage. It does nothing for a stream.
func EndStage(ctx context.Context, s Stage) {
	if t, ok := ctx.Value(timelineKey{}).(*timeline); ok {
		t.recordWaits()
		elapsed := time.Since(t.began)
		t.spent[s] += elapsed - t.recorded
		t.recorded = elapsed
		t.hasRead = t.hasRead || s == StageRead
	}
}

// logSlow logs a slow call with its stages, and with the member's work that has ended during the call. That work shows
// whether this member's disk, its store or else its peers have delayed the replication. Keys are not logged.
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

// remoteOf returns the address of a call's connection.
func remoteOf(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok {
		return p.Addr.String()
	}
	return ""
}

// resultOf returns "ok", or the error as the client receives it.
func resultOf(err error) string {
	if err == nil {
		return "ok"
	}
	return status.Convert(etcderr.ToStatus(err)).Message()
}
