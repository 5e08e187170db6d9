package sim

// This file injects faults into the process of a host, which is one simulated machine. All times are virtual. h.w.after
// schedules an event, and inThisRun drops the event if the process has ended by then. h.later also defers the event
// while the process is paused. w.count only collects statistics.

// pause freezes the host's process for up to a minute. Events that are due during the pause run when it ends.
func (h *host) pause() {
	h.w.count("process paused")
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

// resume runs the events that were deferred during a pause, if the pause is over. It stops early if one of them ends
// the process or pauses it again.
func (h *host) resume() {
	runID := h.runID
	for h.runID == runID && h.up() && h.w.now >= h.pausedUntil && len(h.deferred) > 0 {
		do := h.deferred[0]
		h.deferred = h.deferred[1:]
		do()
	}
}

// slowDisk slows down the host's disk for a while. A single operation may hang for up to 30 seconds.
func (h *host) slowDisk() {
	h.w.count("disk slow")
	h.diskDelay = h.w.between(5*millisecond, second)
	if h.w.rng.IntN(2) == 0 {
		h.w.count("disk hangs")
		h.diskDelay = h.w.between(second, 30*second)
	}
	h.later(h.w.between(second, 10*second), func() { h.diskDelay = 0 })
}

// slowProcess slows down everything that the process does, for a while.
func (h *host) slowProcess() {
	h.w.count("member slow")
	lag := h.w.between(millisecond, 60*millisecond)
	h.lag = lag
	h.w.after(h.w.between(second, 20*second), h.inThisRun(func() {
		if h.lag == lag {
			h.lag = 0
		}
	}))
}

// kill ends the process without a power loss, so even its unsynced writes survive. crash simulates a power loss unless
// h.killed is set.
func (h *host) kill() {
	h.killed = true
	h.crash()
}

// killOrCrash ends the process with either a kill or a power loss, chosen at random.
func (h *host) killOrCrash() {
	h.killed = h.w.rng.IntN(2) == 0
	h.crash()
}

// clock describes how a host's clock deviates from virtual time.
type clock struct {
	// percent is the length of a tick as a percentage of the normal length. 0 means 100.
	percent int64
	// frozen is the time until which the host receives no ticks. All other events continue.
	frozen int64
}

// disturbClock makes the host's clock drift, stop or jump ahead.
func (h *host) disturbClock() {
	w := h.w
	switch w.rng.IntN(3) {
	case 0:
		h.clock.percent = w.between(30, 300)
		w.count("clock drifts")
	case 1:
		h.clock.frozen = w.now + w.between(500*millisecond, 30*second)
		w.count("clock frozen")
	default:
		w.count("clock jumps")
		for range w.between(5, 100) {
			h.stepLater(0, h.replica.Tick)
		}
	}
}

// tick advances the host's replica by one tick, and schedules the next tick.
func (h *host) tick() {
	h.stepWatchers()
	if h.w.now >= h.clock.frozen {
		// The simulator does not measure round trips. Instead, a slow process reports a delay of up to six ticks, so
		// that slow leaders hand over leadership in all kinds of states.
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
