package transport

import "raftsman.dev/node/raft"

// Admits returns the decision of the handshake without a connection, for simulated networks: whether self accepts
// messages from a dialer that addresses the member intended. adopt reports that self has no cluster yet and joins the
// dialer's cluster.
func Admits(self, dialer Identity, intended raft.MemberID) (admitted, adopt bool) {
	r, adopt := checkHello(self, supportedVersions(), hello{
		kind:     kindMessages,
		versions: supportedVersions(),
		Identity: dialer,
		intended: intended,
	})
	return r == notRefused, adopt
}
