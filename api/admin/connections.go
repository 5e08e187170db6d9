package admin

import (
	"crypto/sha256"
	"fmt"
	"slices"
)

// The names of a gRPC method on the client port, with which the root user lists the clients of all members. The method
// takes a google.protobuf.Empty, and returns Connections as JSON in a google.protobuf.BytesValue.
const (
	ConnectionsService    = "raftsman.Connections"
	ConnectionsMethod     = "List"
	ConnectionsFullMethod = "/" + ConnectionsService + "/" + ConnectionsMethod
)

const (
	// maxConnectionsBytes limits the size of Connections. It is enough for several hundred different certificates.
	maxConnectionsBytes = 512 << 10
	// groupBytes is the most that a ConnectionGroup takes besides its credentials.
	groupBytes = 400
	// maxGroupAddresses limits ConnectionGroup.Addresses.
	maxGroupAddresses = 5
)

// Connections describes the open connections to a cluster's client ports. The zero value is an empty list.
type Connections struct {
	// AuthEnabled reports whether the cluster has authentication enabled.
	AuthEnabled bool              `json:"authEnabled,omitempty"`
	Groups      []ConnectionGroup `json:"groups,omitempty"`
	// IsTruncated is set if groups are missing, because the list has reached its size limit.
	IsTruncated bool `json:"isTruncated,omitempty"`
	// Unlisted has a sentence for each member whose connections are missing.
	Unlisted []string `json:"unlisted,omitempty"`

	positions map[[sha256.Size]byte]int // in Groups, by a hash of the credentials
	bytes     int
}

// ConnectionGroup is a set of connections with the same credentials.
type ConnectionGroup struct {
	// TLSVersion is the negotiated version as in package crypto/tls, or 0 for plain text.
	TLSVersion uint16 `json:"tlsVersion,omitempty"`
	// Chain holds the concatenated DER certificates that the client has presented.
	Chain []byte `json:"chain,omitempty"`
	// User is the user that the cluster has authenticated, if any. IsManaged is set if the operator manages that user.
	User      string `json:"user,omitempty"`
	IsManaged bool   `json:"isManaged,omitempty"`

	Count int `json:"count"`
	// Addresses holds the first few of the clients' IP addresses, sorted. HasMoreAddresses is set if there are others.
	Addresses        []string `json:"addresses,omitempty"`
	HasMoreAddresses bool     `json:"hasMoreAddresses,omitempty"`
	// HasCaller is set if one of the connections has requested the list.
	HasCaller bool `json:"hasCaller,omitempty"`
}

// Add merges g into the group with the same credentials, or appends it if the list has room.
func (c *Connections) Add(g ConnectionGroup) {
	key := sha256.Sum256(fmt.Appendf(nil, "%d %q %s", g.TLSVersion, g.User, g.Chain))
	if i, found := c.positions[key]; found {
		c.Groups[i].merge(g)
		return
	}

	size := groupBytes + len(g.Chain) + len(g.User)
	if c.bytes+size > maxConnectionsBytes {
		c.IsTruncated = true
		return
	}
	if c.positions == nil {
		c.positions = map[[sha256.Size]byte]int{}
	}
	c.positions[key] = len(c.Groups)
	c.bytes += size
	c.Groups = append(c.Groups, g)
}

func (g *ConnectionGroup) merge(other ConnectionGroup) {
	all := slices.Concat(g.Addresses, other.Addresses)
	slices.Sort(all)
	all = slices.Compact(all)

	g.Count += other.Count
	g.Addresses = all[:min(len(all), maxGroupAddresses)]
	g.HasMoreAddresses = g.HasMoreAddresses || other.HasMoreAddresses || len(all) > maxGroupAddresses
	g.HasCaller = g.HasCaller || other.HasCaller
}
