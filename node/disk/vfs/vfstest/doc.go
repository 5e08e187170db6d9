// Package vfstest has file systems for tests. Mem is a disk in memory that can lose power and fill up. Faulty adds
// errors to another file system, by rule.
//
// Pebble's crashable MemFS cannot take the place of Mem: its files cannot be truncated, its disk cannot fill up, and
// its power losses follow the order of a Go map, so that no seed would replay a run.
package vfstest
