package main

import (
	"runtime"
	"syscall"
	"time"
)

// timerSlack is how much later than requested Linux may wake a sleeping thread (prctl(2); the default is 50 µs). Go
// waits for its own timers in whole milliseconds anyway. Wake-ups by the network, the disk or another thread are not
// delayed.
const timerSlack = time.Millisecond

// raiseTimerSlack saves the CPU time that Go's runtime spends on sleeps of a few microseconds, most of them in its
// monitor thread. A put then costs 0.82 of the CPU time with one client and 0.84 with 64 (hack/e2e/bench/findings.md).
// With values of 10 KB it costs about 0.9 (medians of three short pairs, with 4 and 64 clients).
// Nothing depends on it: to remove it, delete the call.
//
// It applies only with two processors, which Go also selects for every CPU limit up to 2. With one, the monitor thread
// must wake in time to take the processor from a thread that waits for an fsync. With more than two, the effect has not
// been measured.
func raiseTimerSlack() {
	if runtime.GOMAXPROCS(0) == 2 {
		// This fails in a build with cgo and in some sandboxes. The default then stays.
		_, _, _ = syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK,
			uintptr(timerSlack.Nanoseconds()), 0)
	}
}
