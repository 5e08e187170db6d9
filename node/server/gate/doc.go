// Package gate decides whether a member takes clients, and ends the calls that another member can serve better.
//
// etcd's protocol has no redirect, and an error does not move a client: a third of its calls would keep failing, or
// behind a load balancer all of them. But every gRPC library and proxy understands a connection that is not accepted,
// and GOAWAY. So a member speaks through its connections, in four states:
//
//	           has caught up             sends its clients away           knows of no member that serves
//	Starting -----------------> Serving ------------------------> Away ---------------------------------> CutOff
//	                              ^                               |  ^               others serve          |  |
//	                              |                               |  +-------------------------------------+  |
//	                              +---------- serves again -------+-------------------------------------------+
//
//	state      new gRPC connections    open gRPC connections     new calls that need the cluster
//	Starting   wait, unanswered        there are none            wait, like all calls over HTTP
//	Serving    are accepted            stay                      are served
//	Away       wait, in rounds         get GOAWAY                are refused
//	CutOff     are accepted            get GOAWAY every 4 s      are refused
//
// Package health decides when a member sends its clients away: not during a short fault, nor during a fault of all
// members. Package clientport applies the two middle columns. Probes and the status use HTTP, and always answer.
//
// # Why these states
//
// Starting is what etcd does. A client with all endpoints does not use a connection before the server has answered, and
// a client with one endpoint is served without a pause as soon as the member is ready.
//
// A member without contact cannot tell a partition from a lost quorum. It may be the only member that an administrator
// can still ask, so it accepts connections. GOAWAY fails no call, and lets a load balancer choose again.
//
// # New connections in Away
//
// The member cannot see whether a client has other endpoints, and different clients need opposite things. A client that
// tries its addresses in order, or that a load balancer has sent here, needs a connection that fails quickly. A client
// with a single endpoint must not see many failures in a row, because gRPC's backoff grows with each of them, up to two
// minutes. A connection that is never answered also counts as a failure, after 20 s.
//
// Away therefore repeats a round that has something for each of them. For example:
//
//	time     the member                          a client with a single endpoint
//	8.0 s    closes new connections              fails to connect, and pauses for 1 s; other clients move on
//	9.0 s    leaves new connections unanswered   waits, and is served as soon as the member recovers
//	16.0 s   sends SETTINGS and GOAWAY           resets its backoff, and connects again
//
// # Running calls
//
// GOAWAY does not affect the calls that are already running. In Away and CutOff, the gate ends those that would only
// time out, and the streams that their client is known to resume (intercept.ResumesStreams). All other streams, and
// waiting Lock and Campaign calls, stay open as they do on etcd. Many libraries never repeat them, so their
// applications would lose events and leases, or leave a key behind that blocks a lock. The gate ends them only if the
// member was removed or its state has diverged. For the same reason, it does not refuse a new watch of such a client.
//
// A renewal needs only the leader, and often still works at a member with a frozen disk or a bad link. A client with a
// single endpoint could not reopen its stream in Away. So even a resumable stream stays until one of its renewals is
// late. Its handler then ends it: see LeaderLost and RejectsRenewals.
package gate
