// Package activity records what a member has done recently, for the live page: the steps of elections, changes of the
// membership, one sample of the load per second, and on request the way of one log entry. It records no keys and no
// values, and keeps everything in memory.
//
// The core has no clock, so the times are taken here. The runner's main loop shows a Recorder the messages that enter
// the core, the events that leave it, and the status after each iteration. Unless a trace is requested, an iteration
// costs a few comparisons per message, reads no clock, takes no lock and allocates nothing.
package activity
