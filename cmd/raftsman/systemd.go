package main

import (
	"fmt"
	"os"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"raftsman.dev/node"
)

// startExtension is how long systemd must wait after each report of a member that is still starting. It allows for a
// machine that is busy with the member's import.
const startExtension = time.Minute

// notifySystemd makes the member report its start to systemd, if it runs in a unit with Type=notify.
func notifySystemd(cfg *node.Config) {
	if os.Getenv("NOTIFY_SOCKET") == "" {
		return
	}

	log := cfg.Log
	cfg.Starting = func() {
		// The notification of the start fails in the same way, and logs the error once.
		_, _ = daemon.SdNotify(false, fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", startExtension.Microseconds()))
	}
	cfg.Started = func() {
		if _, err := daemon.SdNotify(false, daemon.SdNotifyReady); err != nil {
			log.Error(err, "cannot report the start to systemd: check NOTIFY_SOCKET")
		}
	}
}
