// Package wait provides four ways for a goroutine to wait: Sleep waits for a duration, Backoff waits between the
// attempts of a retry loop, Aligned computes the delay until the next run of a periodic task, and Signal waits for a
// condition. Wake ends the wait of a loop on a channel.
package wait
