// Package vfstest provides file systems for tests. Mem is an in-memory disk that can simulate power loss and can fill
// up. Faulty wraps another file system and injects errors according to rules.
//
// Pebble's crashable MemFS cannot replace Mem. Its files cannot be truncated, its disk cannot fill up, and its crashes
// depend on Go's map iteration order, so a run could not be reproduced from a seed.
package vfstest
