// Package progress shows the progress of long operations, with the rate and the remaining time. It prints a plain line
// every five seconds, which suits a terminal as well as a Pod's log.
package progress
