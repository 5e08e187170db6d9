package sim

// pause stops the process for up to a minute. Everything scheduled in that time happens afterwards.
func (h *host) pause() {
	h.w.countFault("process paused")
	length := h.w.between(100*millisecond, 20*second)
	if h.w.rng.IntN(4) == 0 {
		length = h.w.between(20*second, 60*second)
	}
	h.w.trace(h.id, "paused for %d ms", length/millisecond)
	h.pauseFor(length)
}

func (h *host) pauseFor(length int64) {
	h.pausedUntil = max(h.pausedUntil, h.w.now+length)
	h.w.after(length, h.inThisRun(h.resume))
}

// resume resumes a paused process if its pause is over.
func (h *host) resume() {
	runID := h.runID
	for h.runID == runID && h.up() && h.w.now >= h.pausedUntil && len(h.deferred) > 0 {
		do := h.deferred[0]
		h.deferred = h.deferred[1:]
		do()
	}
}

// slowDisk makes the disk slow for a while; a single operation may hang for up to 30 seconds.
func (h *host) slowDisk() {
	h.w.countFault("disk slow")
	h.diskDelay = h.w.between(5*millisecond, second)
	if h.w.rng.IntN(2) == 0 {
		h.w.countFault("disk hangs")
		h.diskDelay = h.w.between(second, 30*second)
	}
	h.later(h.w.between(second, 10*second), func() { h.diskDelay = 0 })
}

// slowProcess slows down everything that the process does, for a while.
func (h *host) slowProcess() {
	h.w.countFault("member slow")
	lag := h.w.between(millisecond, 60*millisecond)
	h.lag = lag
	h.w.after(h.w.between(second, 20*second), h.inThisRun(func() {
		if h.lag == lag {
			h.lag = 0
		}
	}))
}

// kill ends the process. Its writes stay with the operating system, and none is lost.
func (h *host) kill() {
	h.killed = true
	h.crash()
}

// killOrCrash ends the process by a kill or a power loss.
func (h *host) killOrCrash() {
	h.killed = h.w.rng.IntN(2) == 0
	h.crash()
}

// clock is the difference between a host's clock and the virtual time.
type clock struct {
	// percent is the length of its ticks, in percent of the normal one; 0 stands for 100.
	percent int64
	// frozen is the time until which there are no ticks. Everything else goes on.
	frozen int64
}

// disturbClock makes the clock of a host drift, stop or jump ahead.
func (h *host) disturbClock() {
	w := h.w
	switch w.rng.IntN(3) {
	case 0:
		h.clock.percent = w.between(30, 300)
		w.countFault("clock drifts")
	case 1:
		h.clock.frozen = w.now + w.between(500*millisecond, 30*second)
		w.countFault("clock frozen")
	default:
		w.countFault("clock jumps")
		for range w.between(5, 100) {
			h.stepLater(0, h.replica.Tick)
		}
	}
}

func (h *host) tick() {
	h.stepWatchers()
	if h.w.now >= h.clock.frozen {
		// No round trips are measured here. A slow process reports up to six ticks, so that leaders yield in any state.
		h.replica.ReportDelay(int(h.lag / (10 * millisecond)))
		h.replica.Tick()
		h.pump()
	}
	length := int64(tick)
	if p := h.clock.percent; p != 0 {
		length = length * p / 100
	}
	h.later(length, h.tick)
}
