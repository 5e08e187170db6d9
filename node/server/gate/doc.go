// Package gate implements client failover. It decides whether a member accepts clients, and ends the calls that another
// member can serve better.
//
// The etcd protocol has no redirect, and an error does not make a client switch members. With three members, a third of
// the client's calls would keep failing, or all of them behind a load balancer. However, every gRPC library and proxy
// reacts to a connection that is not accepted, and to an HTTP/2 GOAWAY frame. An unhealthy member therefore "sends its
// clients away" through its connections. The gate has four states:
//
//	           has caught up             sends its clients away           knows of no member that serves
//	Starting -----------------> Serving ------------------------> Away ---------------------------------> CutOff
//	                              ^                               |  ^               others serve          |  |
//	                              |                               |  +-------------------------------------+  |
//	                              +---------- serves again -------+-------------------------------------------+
//
//	state      new gRPC connections    open gRPC connections     new calls that need the cluster
//	Starting   wait, unanswered        there are none            wait, like all calls over HTTP
//	Serving    are accepted            stay open                 are served
//	Away       wait, in rounds         get GOAWAY                are rejected
//	CutOff     are accepted            get GOAWAY every 4 s      are rejected
//
// Package health decides when a member sends its clients away. It does not do so during a short fault, or during a
// fault that affects all members. Package clientport implements the two middle columns. Probes and the status use HTTP,
// and are answered in every state.
//
// # Why these states
//
// Starting matches etcd's behavior. A client that knows all endpoints does not use a connection until the server has
// answered, and a client with a single endpoint is served as soon as the member is ready.
//
// CutOff exists because a member without contact to its peers cannot distinguish a partition from quorum loss. It may
// be the only member that an administrator can still reach, so it accepts connections. The periodic GOAWAY does not
// fail any call, and lets a load balancer choose a member again.
//
// # New connections in Away
//
// The member cannot see whether a client has other endpoints, and different clients have opposite needs. A client that
// tries its addresses in order, or that comes through a load balancer, needs the connection to fail quickly. A client
// with a single endpoint must not see many consecutive failures, because gRPC's reconnect backoff grows with each
// failure, up to two minutes. A connection that is not answered within 20 s also counts as a failure.
//
// Away therefore repeats a round whose phases serve both kinds of client. For example:
//
//	time     the member                          a client with a single endpoint
//	8.0 s    closes new connections              fails to connect, and pauses for 1 s; other clients move on
//	9.0 s    leaves new connections unanswered   waits, and is served as soon as the member recovers
//	16.0 s   sends SETTINGS and GOAWAY           resets its backoff, and connects again
//
// # Running calls
//
// GOAWAY does not affect calls that are already running. In Away and CutOff, the gate ends the calls that would only
// time out, and the streams whose clients are known to reopen them (intercept.ResumesStreams).
//
// All other streams, and waiting Lock and Campaign calls, stay open as they do in etcd. Many client libraries never
// retry them, so their applications would lose events and leases, or leave behind a key that blocks a lock. The gate
// ends these calls only if the member has been removed or its state has diverged. For the same reason, it accepts new
// watches from such clients.
//
// A lease renewal needs only the leader, so it often still works on a member with a frozen disk or a bad link.
// Moreover, a client with a single endpoint could not reopen its stream in Away. Even a resumable keep-alive stream
// therefore stays open until one of its renewals is late. The stream's handler then ends it; see LeaderLost and
// RejectsRenewals.
package gate
