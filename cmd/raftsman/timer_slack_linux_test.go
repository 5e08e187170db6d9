//go:build !cgo

package main

import (
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestTimerSlackIsRaisedWithTwoProcessors(t *testing.T) {
	defer runtime.SetDefaultGOMAXPROCS()
	runtime.GOMAXPROCS(2)
	raiseTimerSlack()
	slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if got := time.Duration(slack); err != nil || got != timerSlack {
		t.Errorf("the timer slack is %v (error %v), want %v", got, err, timerSlack)
	}
}
