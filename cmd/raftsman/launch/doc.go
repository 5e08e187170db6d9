// Package launch starts and stops members as child processes that listen on the loopback interface. It is used by
// `raftsman local`, by the benchmarks, and by the tests that kill and restart individual members.
//
// It is not in cmd/internal because those tests are in a separate module, which could not import it from there.
package launch
