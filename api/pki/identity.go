// Package pki defines the certificate conventions that the operator and the members share: how a certificate identifies
// its holder, how it is issued, and which files deliver it to a member. It also encodes the keys that sign backups. It
// does not read files or the clock.
//
// Each cluster has two CAs. The member CA signs the certificates of members and of the operator, for the peer and
// admin ports. The client CA signs the certificates of clients and the server certificate of the client and metrics
// ports.
//
// A certificate identifies its holder with a URI, because a Common Name is limited to 64 bytes (RFC 5280):
//
//	spiffe://raftsman.dev/cluster/CLUSTER/member      a member; under the operator CLUSTER is NAMESPACE.NAME
//	spiffe://raftsman.dev/cluster/CLUSTER/operator    the operator, or an administrator
//	spiffe://raftsman.dev/ns/NAMESPACE/sa/NAME        a Pod with this ServiceAccount
//
// For any other client, the Common Name is the user name, as in etcd.
package pki

import (
	"crypto/x509"
	"net/url"
	"strings"
)

// trustDomain is the host of all URIs.
const trustDomain = "raftsman.dev"

// Role is the role of a certificate's holder in its cluster.
type Role string

const (
	RoleMember   Role = "member"
	RoleOperator Role = "operator"
)

// Identity is the holder of a certificate for the peer and admin ports.
type Identity struct {
	// Cluster is the name of the cluster. It contains no slash.
	Cluster string
	Role    Role
}

// URI returns the URI that represents the identity in a certificate.
func (id Identity) URI() *url.URL { return uri("cluster", id.Cluster, string(id.Role)) }

// String returns the URI.
func (id Identity) String() string { return id.URI().String() }

// IdentityOf returns the identity in the certificate, if there is one. It does not verify the certificate.
func IdentityOf(c *x509.Certificate) (Identity, bool) {
	p := uriPath(c)
	if len(p) != 3 || p[0] != "cluster" {
		return Identity{}, false
	}
	return Identity{Cluster: p[1], Role: Role(p[2])}, true
}

// ServiceAccountPrefix is the prefix of every ServiceAccount's user name, as in Kubernetes.
const ServiceAccountPrefix = "system:serviceaccount:"

// ServiceAccount identifies a Kubernetes ServiceAccount.
type ServiceAccount struct{ Namespace, Name string }

// URI returns the URI that represents the ServiceAccount in a certificate.
func (a ServiceAccount) URI() *url.URL { return uri("ns", a.Namespace, "sa", a.Name) }

// User returns the name of the ServiceAccount's user.
func (a ServiceAccount) User() string { return ServiceAccountPrefix + a.Namespace + ":" + a.Name }

// Leaf describes the ServiceAccount's client certificate. The Common Name is a fixed placeholder, because the URI
// identifies the holder.
func (a ServiceAccount) Leaf() Leaf {
	return Leaf{CommonName: "raftsman-serviceaccount", URI: a.URI(), Client: true}
}

// UserOf returns the user name for a client certificate, or "" if there is none. Member and operator certificates never
// map to a user. It does not verify the certificate.
func UserOf(c *x509.Certificate) string {
	p := uriPath(c)
	switch {
	case p == nil:
		return c.Subject.CommonName
	case len(p) == 4 && p[0] == "ns" && p[2] == "sa":
		return ServiceAccount{Namespace: p[1], Name: p[3]}.User()
	}
	return ""
}

func uri(path ...string) *url.URL {
	return &url.URL{Scheme: "spiffe", Host: trustDomain, Path: "/" + strings.Join(path, "/")}
}

// uriPath returns the path elements of the certificate's first URI in the trust domain, or nil if there is none.
func uriPath(c *x509.Certificate) []string {
	for _, u := range c.URIs {
		if u.Scheme == "spiffe" && u.Host == trustDomain {
			return strings.Split(strings.TrimPrefix(u.Path, "/"), "/")
		}
	}
	return nil
}
