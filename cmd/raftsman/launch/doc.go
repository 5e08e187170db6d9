// Package launch starts and stops members as child processes, with their ports on loopback. `raftsman local` is built
// on it, and so are the benchmarks and the tests that kill and restart single members.
//
// It is not in cmd/internal, because those tests are in a module of their own, which could not import it there.
package launch
