// Package activity records a member's recent activity for the live status page: election steps, membership changes, one
// load sample per second, and on request a trace of one log entry. It never records keys or values, and keeps
// everything in memory.
//
// The Raft core has no clock, so timestamps are taken here. The runner's main loop passes a Recorder the messages that
// enter the core, the events that the core emits, and the status after each iteration. Unless a trace is requested, an
// iteration costs only a few comparisons per message. It does not read the clock, take a lock or allocate.
package activity
