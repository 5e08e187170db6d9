package transport

import (
	"raftsman.dev/node/raft"
	"raftsman.dev/node/version"
)

// Admits returns the decision of the handshake without a connection, for simulated networks: whether self accepts
// messages from a dialer that addresses the member intended. mayJoin reports that self has no cluster yet and joins the
// dialer's cluster. It does not compare versions, so a simulation tests the checks behind the handshake.
func Admits(self, dialer Identity, intended raft.MemberID) (admitted, mayJoin bool) {
	r, mayJoin := checkHello(self, version.Supported(), hello{
		kind:     kindMessages,
		versions: version.Supported(),
		Identity: dialer,
		intended: intended,
	})
	return r == notRefused, mayJoin
}
