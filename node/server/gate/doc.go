// Package gate decides whether a member takes clients, and ends the calls that it cannot serve.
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
//	state      new gRPC connections    open gRPC connections     calls that need the cluster
//	Starting   wait, unanswered        there are none            wait, like all calls over HTTP
//	Serving    are accepted            stay                      are served
//	Away       are closed              get GOAWAY                end, and are refused
//	CutOff     are accepted            get GOAWAY every 4 s      are refused
//
// Package health decides when a member sends its clients away: not during a short fault, nor during a fault of all
// members. Package clientport applies the two middle columns. Probes and the status use HTTP, and always answer.
//
// # Why these states
//
// Starting is what etcd does. A client with all endpoints does not use a connection before the server has answered, and
// a client with one endpoint is served without a pause as soon as the member is ready. Away closes connections instead,
// because a load balancer has sent them here by mistake, and their clients should try again.
//
// A member without contact cannot tell a partition from a lost quorum. It may be the only member that an administrator
// can still ask, so it accepts connections. GOAWAY fails no call, and lets a load balancer choose again.
//
// # Renewals
//
// A renewal needs only the leader, so its stream stays for as long as the leader answers, even at a member whose disk
// is frozen. It ends at a leader that is Away. If the leader does not answer, a lease of 10 s can expire before the
// member is Away: see LeaderLost.
package gate
