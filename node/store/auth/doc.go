// Package auth holds etcd's users, roles and permissions as an immutable value, and decides what a caller may do. It
// uses no clock and no random numbers: package kv applies its changes as commands of the replicated log. Passwords and
// tokens are in package login.
//
// # User numbers
//
// A user's number is the revision at which its tokens last became invalid: when the user was added, when its password
// changed, or when authentication was disabled. A caller with a token carries this number. So a token, and a request in
// flight, never gets the permissions of a later user with the same name, and no other change affects it. A certificate
// names whichever user has that name, and its caller carries no number.
//
// # Format (frozen)
//
// Numbers are unsigned varints; booleans are 0 or 1. Strings are length-prefixed. A list is its length and its
// elements. The version and the checksum belong to the row or command that contains the value (see package kv).
//
//	state       revision, enabled, token key, list of users, list of roles; both lists are sorted by name
//	user        name, number, no password, password hash, sorted list of role names
//	role        name, list of permissions
//	permission  access (1 read, 2 write, 3 both), key, end
//	change      operation (see Op), user, role, password hash, no password, permission, prefix, enabled,
//	            list of roles, token key, and a list of named users unless it is empty
//	named user  name, password hash, list of permissions
package auth
