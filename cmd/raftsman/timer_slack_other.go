//go:build !linux

package main

// raiseTimerSlack does nothing: only Linux has a timer slack.
func raiseTimerSlack() {}
