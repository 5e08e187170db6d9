// Package listen opens a member's ports. Each port has a fixed number of connection slots, so that idle clients cannot
// exhaust the file descriptors that the log and the store need.
//
// # Untrusted connections
//
// A connection is untrusted until its Handshake has authenticated the client. Handshakes run concurrently, for at most
// 10 s. On a full port, a new connection immediately evicts an untrusted connection, because any wait would let a flood
// fill the kernel's accept queue ahead of members and probes. The victim is the oldest untrusted connection from the IP
// address that has the most, so a flood evicts only its own connections. A flood can evict a legitimate client only if
// it comes from that client's address or from as many addresses as the port has slots, and if it also replaces all
// slots during the client's handshake.
//
// Parsed handshakes and HTTP headers can take many times their size in memory, and certificates about 75 times.
// Therefore the first 32 KiB that each untrusted connection sends count towards Options.UntrustedBytes. When that limit
// is exceeded, the IP address that has sent the most loses its oldest untrusted connections.
//
// # Trusted connections
//
// If a full port has no untrusted connections, a new connection waits. It is served as soon as another connection ends,
// or has been idle for Options.Idle, in which case the longest-idle connection is closed. Active connections are never
// closed.
//
// The client port always has slots for untrusted connections, because package admission limits its trusted connections
// to a lower number.
//
// A connection is closed if its peer neither acknowledges nor reads sent data for userTimeout (Linux's
// TCP_USER_TIMEOUT; see tcp(7)). The servers above this package limit the time until the first request.
//
// # Memory in the kernel
//
// cgroup v2 counts socket buffers against the memory limit, and Linux lets one send buffer grow to 4 MiB. LimitUnsent
// makes writes block early instead, so a client that has gone holds about 80 KiB there, or more if it had much data in
// flight.
//
// Hundreds of such sockets would still exceed the reserve of package memorylimit, so the client port also limits the
// total of its buffers (Buffers). The other ports have few connections, and a peer sends only as much as its own limits
// for unacknowledged entries allow.
package listen
