// Package auth holds etcd's users, roles and permissions as an immutable value, and decides what a caller may do. It is
// deterministic, without a clock or random numbers, because package kv applies its changes as commands from the
// replicated log. Password checks and tokens are in package login.
//
// # User numbers
//
// Each user has a number, which is the auth revision at which the user's tokens were last invalidated: when the user
// was added, when its password changed, or when authentication was disabled. A token carries this number, and is valid
// only while the number matches. As a result, neither a token nor a request in flight ever gets the permissions of a
// later user with the same name, and unrelated changes do not invalidate it. A client certificate carries no number,
// and identifies whichever user currently has its name.
//
// # Encoding
//
// The encoding must never change. Numbers are unsigned varints, and booleans are 0 or 1. Strings are length-prefixed. A
// list is its length followed by its elements. The format version and the checksum belong to the row or command that
// contains the value (see package kv).
//
//	state       revision, enabled, token key, list of users, list of roles; both lists are sorted by name
//	user        name, number, no password, password hash, sorted list of role names
//	role        name, list of permissions
//	permission  access (1 read, 2 write, 3 both), key, end
//	change      operation (see Op), user, role, password hash, no password, permission, prefix, enabled,
//	            list of roles, token key, and a list of named users unless it is empty
//	named user  name, password hash, list of permissions
package auth
