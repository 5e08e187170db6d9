package transport

import (
	"raftsman.dev/node/raft"
	"raftsman.dev/node/version"
)

// Admits makes the handshake's decision without a connection, for use in simulated networks. It reports whether self
// accepts messages from a dialer that is trying to reach the member intended. mayJoin reports that self has no cluster
// yet and may join the dialer's cluster. Admits does not compare versions, so that a simulation exercises the version
// checks that come after the handshake.
func Admits(self, dialer Identity, intended raft.MemberID) (admitted, mayJoin bool) {
	r, mayJoin := checkHello(self, version.Supported(), hello{
		kind:     kindMessages,
		versions: version.Supported(),
		Identity: dialer,
		intended: intended,
	})
	return r == notRefused, mayJoin
}
