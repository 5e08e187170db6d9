package archive

import (
	"sync"
	"time"

	"raftsman.dev/node/logging"
	"raftsman.dev/node/store/kv"
)

// pacer makes the writes slow down if the uploads do not keep pace with them.
//
// The uploader is one goroutine, and handles one segment at a time. Clients can write faster than that, above all if
// they take most of the CPU time. The backlog would then grow until the history that it needs is purged.
//
// So the pacer counts a debt. A write adds its size, an upload pays back half of its size, and the debt ends when the
// archive has caught up. With an allowance of 24 MiB:
//
//	debt  0 to 12 MiB   the uploader waits for its interval
//	     12 to 24 MiB   it uploads without a pause
//	       more         writes wait, so they get half the rate of the uploads, and the backlog shrinks
//
// Writes wait only for a location that works. If an upload fails, or takes longer than stallTimeout although they wait,
// they run freely until one succeeds. An upload that is slow while they run says little about the location: it may have
// waited for a processor most of the time.
type pacer struct {
	member Member
	// urgent has a value if the uploader must not wait for its interval.
	urgent chan struct{}

	mu sync.Mutex
	// working says that this member uploads, and that the location works.
	working bool
	debt    int64 // bytes
	// uploading is the part of the debt that the running step has seen.
	uploading int64
	// giveUp runs while the writes wait, and is nil otherwise.
	giveUp *time.Timer
	// gaveUp is when it has last fired, and logged when waiting writes were last logged.
	gaveUp, logged time.Time
}

const (
	// stallTimeout is how long writes wait for the reading or the upload of one segment.
	stallTimeout = 5 * time.Second
	// slowLocationPause is how long writes then do not wait again, unless an upload is faster.
	slowLocationPause = time.Minute
	// allowancesPerBound is how many allowances fit into the history that a member retains. The rest is for the writes
	// that are in progress, and for a change of leader.
	allowancesPerBound = 4
	// throttleLogInterval is the least time between two log messages about waiting writes.
	throttleLogInterval = time.Minute
)

// allowance returns the debt, in bytes, beyond which writes wait.
func (p *pacer) allowance() int64 {
	return max(p.member.RetainBytes()/allowancesPerBound, segmentBytes)
}

// bound returns how many bytes of compacted history the member retains. While the location works, that is enough for
// the backlog that the pacer permits, even on a volume that is low on space: the next uploads release it.
func (p *pacer) bound() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.working {
		return allowancesPerBound * p.allowance()
	}
	return p.member.RetainBytes()
}

// Applied must receive every batch that the store applies. It does not block, and does nothing on a nil Archiver.
func (a *Archiver) Applied(c kv.Changes) {
	if a == nil {
		return
	}

	a.pacer.update(func(p *pacer) {
		for _, block := range c.Blocks {
			p.debt += int64(len(block))
		}
	})
}

// beginSegment precedes the reading of a segment from the store.
func (p *pacer) beginSegment() { p.advance(func(p *pacer) { p.uploading = p.debt }) }

// beginUpload precedes its upload, and returns the function that reports the success.
func (p *pacer) beginUpload(s *segment) (succeeded func()) {
	began := time.Now()
	p.advance(func(*pacer) {})

	return func() {
		p.advance(func(p *pacer) {
			paid := p.uploading
			if s.more {
				paid = int64(s.EventBytes() / 2)
			}
			p.debt = max(p.debt-paid, 0)
			p.working = p.working || time.Since(began) < stallTimeout || time.Since(p.gaveUp) >= slowLocationPause
		})
	}
}

// advance is update for the progress of the uploader, after which stallTimeout begins again.
func (p *pacer) advance(change func(*pacer)) {
	p.update(func(p *pacer) {
		change(p)
		if p.giveUp != nil {
			p.giveUp.Reset(stallTimeout)
		}
	})
}

func (p *pacer) timeOut() {
	p.update(func(p *pacer) {
		p.working = false
		p.gaveUp = time.Now()
	})
}

// release lets the writes run freely until the next segment is archived.
func (p *pacer) release() { p.update(func(p *pacer) { p.working = false }) }

// update applies a change, and then what follows from it for the uploader and the writes.
func (p *pacer) update(change func(*pacer)) {
	p.mu.Lock()
	defer p.mu.Unlock()

	change(p)
	allowance := p.allowance()
	if !p.working { // after an outage the writes must not wait until its whole backlog is archived
		p.debt = min(p.debt, allowance)
	}

	if p.working && p.debt > allowance/2 {
		select {
		case p.urgent <- struct{}{}:
		default:
		}
	}
	p.throttleLocked(p.debt > allowance)
}

func (p *pacer) throttleLocked(throttle bool) {
	switch {
	case throttle == (p.giveUp != nil):
		return
	case throttle:
		p.giveUp = time.AfterFunc(stallTimeout, p.timeOut)
	default:
		p.giveUp.Stop()
		p.giveUp = nil
	}
	p.member.Throttle(throttle)

	if throttle && time.Since(p.logged) >= throttleLogInterval {
		p.logged = time.Now()
		logging.Warn(p.member.Log, "slowing down the writes, because the archive does not keep pace with them")
	}
}
