package admin

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"time"
)

// TLS is a member's report about its certificates and its plain-text clients.
type TLS struct {
	// Digest is the pki.Digest of the TLS directory that is in use; "" without one.
	Digest string `json:"digest,omitempty"`
	// Problem says why the newest files cannot be used. The previous ones stay in use.
	Problem string `json:"problem,omitempty"`
	// Expiring describes a certificate in use that is in the last sixth of its lifetime, or has expired.
	Expiring string `json:"expiring,omitempty"`
	// PlainClients are the addresses that have a plain-text connection to the client port, or had one in the last
	// minute. At most 32 are listed.
	PlainClients []PlainClient `json:"plainClients,omitempty"`
}

// PlainClient is an IP address from which clients connect in plain text.
type PlainClient struct {
	Address string `json:"address"`
	// Connections is the number of open connections.
	Connections int       `json:"connections"`
	LastSeen    time.Time `json:"lastSeen"`
}

// Access is the part of the users and roles that the operator manages.
type Access struct {
	// Enabled says that authentication is enabled. Enabling it creates the user root without a password, unless it
	// exists.
	Enabled bool `json:"enabled"`
	// Users are all users whose names begin with pki.ServiceAccountPrefix, and all others that an earlier request has
	// set. Each has one role with its permissions. A user replaces an existing one of the same name.
	Users []User `json:"users,omitempty"`
}

// User is a user with its permissions, at most one for each prefix.
type User struct {
	Name string `json:"name"`
	// PasswordHash is the bcrypt hash of the password; "" for none. A ServiceAccount has none. The user root must have
	// one, and has no Permissions: it keeps its role root, and only loses its password when it is left out.
	PasswordHash string       `json:"passwordHash,omitempty"`
	Permissions  []Permission `json:"permissions,omitempty"`
}

// Permission allows access to all keys with a prefix. The empty prefix stands for all keys.
type Permission struct {
	Prefix string `json:"prefix"`
	Read   bool   `json:"read,omitempty"`
	Write  bool   `json:"write,omitempty"`
}

// UsersDigest identifies users with their passwords and permissions, in whatever order they are. It does not help to
// guess a password, because it does not reveal the salt of the hash.
func UsersDigest(users []User) string {
	var lines []string
	for _, u := range users {
		lines = append(lines, fmt.Sprintf("%q%s", u.Name, u.PasswordHash))
		for _, p := range u.Permissions {
			lines = append(lines, fmt.Sprintf("%q %q %t %t", u.Name, p.Prefix, p.Read, p.Write))
		}
	}
	slices.Sort(lines)
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, lines)))
}

// AccessStatus is a member's report about the Access in its store.
type AccessStatus struct {
	Enabled bool `json:"enabled"`
	// UsersDigest is the digest of the managed users. It matches no request if a client has changed one of them or its
	// role.
	UsersDigest string `json:"usersDigest"`
}

// AccessRequest makes the cluster's Access equal to the given one. It does not change other users and roles. Any member
// accepts it, and repeating it has no effect.
type AccessRequest struct {
	ClusterID string `json:"clusterID"`
	Access
}
