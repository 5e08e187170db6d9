// Package listen opens the ports of a member. Each port has a limit on its connections, so that idle clients cannot use
// up the file descriptors that the log and the store need.
//
// A connection beyond the limit waits. It is served as soon as another connection ends, or has been idle for
// Options.Idle: then the connection that has been idle for the longest time is closed. A connection on which the client
// has not sent any data may already be closed after 100 ms, so that a flood of such connections does not delay probes.
// Active connections are never closed, and idle ones only while others wait.
//
// A connection ends if its peer neither acknowledges nor reads sent data for userTimeout (Linux's TCP_USER_TIMEOUT; see
// tcp(7)). The layers above limit the time for a handshake and for the first request.
//
// On the client port a connection is closed if it finds no place within 20 ms. Clients of a full member thus get an error
// quickly and can use another member.
package listen
