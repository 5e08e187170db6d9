// Package runner runs one replica: it owns the goroutines around it and offers the replicated log to the rest of the
// member.
//
// # Goroutines
//
//	main loop    owns the replica: passes all new input to it, then starts the effects that the replica requests
//	log writer   makes batches durable, then sends the messages that depend on them; compacts the log
//	             and allocates segments
//	applier      applies committed entries to the store and wakes the requests that wait for them
//	disk watch   measures the free space of the volume
//	reclaimer    frees the space of purged history while the volume is low on space
//	flusher      flushes the store if applying its newest entries again would take long
//
// The other goroutines put their input for the main loop into the inbox and wake the loop. The main loop never waits
// for a disk or a peer.
package runner
