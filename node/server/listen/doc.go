// Package listen opens the ports of a member. Each port has a limit on its connections, so that idle clients cannot use
// up the file descriptors that the log and the store need.
//
// # Untrusted connections
//
// A connection is untrusted until its Handshake has authenticated the client. Handshakes run concurrently, for at most
// 10 s. On a full port a new connection replaces an untrusted connection at once: any wait would let a flood fill the
// kernel's queue in front of members and probes. It replaces the oldest untrusted connection from the IP address that
// has the most, so a flood displaces only its own connections. A flood from as many addresses as the port has slots, or
// from the client's own address, displaces a client if it renews all slots during that client's handshake.
//
// Parsed handshakes and HTTP headers can take many times their size in memory, certificates about 75 times. So the
// first 32 KiB that each untrusted connection sends count against Options.UntrustedBytes. Beyond it, the IP address
// that has sent the most loses its oldest untrusted connections.
//
// # Trusted connections
//
// If a full port has no untrusted connections, a new connection waits. It is served as soon as another connection ends,
// or has been idle for Options.Idle: then the connection that has been idle for the longest time is closed. Active
// connections are never closed.
//
// The client port always has slots for untrusted connections: package admission decides which of its trusted
// connections stay.
//
// A connection ends if its peer neither acknowledges nor reads sent data for userTimeout (Linux's TCP_USER_TIMEOUT; see
// tcp(7)). The layers above limit the time for the first request.
package listen
