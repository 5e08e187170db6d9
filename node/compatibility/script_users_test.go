package compatibility

import (
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/version"
)

// This file generates the command logs for users, roles and permissions, which are recorded for a new release (see
// script in script_test.go). They contain no expectations, because the recorder stores whatever results the release
// produces. Each call to add has a title, followed by the commands to apply on behalf of s.caller. Many of the commands
// are meant to be rejected.

// change returns a command that modifies a user or a role.
func change(op auth.Op, user, role string) command.Command {
	return command.Command{Auth: &auth.Change{Op: op, User: user, Role: role}}
}

// password returns a command that sets a user's password hash. An empty hash means no password.
func password(op auth.Op, user, hash string) command.Command {
	return command.Command{Auth: &auth.Change{Op: op, User: user, Hash: hash, NoPassword: hash == ""}}
}

// permit returns a command that grants a role access to a key range.
func permit(role string, access auth.Access, key, end string) command.Command {
	c := change(auth.GrantPermission, "", role)
	c.Auth.Permission = auth.Permission{Access: access, Key: key, End: end}
	return c
}

// enable returns a command that enables authentication.
func enable() command.Command {
	return command.Command{Auth: &auth.Change{Op: auth.Enable, TokenKey: "key"}}
}

// manage returns the operator's command that replaces the managed users and roles, whose prefix is "m:".
func manage(m auth.Managed) command.Command {
	m.Prefix = "m:"
	return command.Command{Auth: &auth.Change{Op: auth.SetManaged, Managed: m, TokenKey: "managed key"}}
}

// addTwice adds each command twice, so that the second copy runs against the result of the first.
func (s *script) addTwice(title string, commands ...command.Command) {
	for _, c := range commands {
		s.add(title+", twice", c, c)
	}
}

// users covers creating, changing and deleting users and roles, both by clients and by the operator.
func (s *script) users() {
	s.addTwice("add", password(auth.AddUser, "u", "1"), password(auth.AddUser, "v", ""), change(auth.AddRole, "", "r"))
	s.add("no name", change(auth.AddUser, "", ""), change(auth.AddRole, "", ""))
	s.add("change a password", password(auth.ChangePassword, "u", "2"), password(auth.ChangePassword, "v", "2"))
	s.addTwice("grant a role", change(auth.GrantRole, "u", "r"), change(auth.GrantRole, "v", "r"))
	s.add("grant a missing role", change(auth.GrantRole, "u", "missing"))
	s.add("grant permissions", permit("r", auth.Read, "c", "d"), permit("r", auth.Read, "a", ""),
		permit("r", auth.Write, "c", "d"), permit("r", auth.Read, "z", "a"))

	forbid := permit("r", 0, "c", "d")
	forbid.Auth.Op = auth.RevokePermission
	s.addTwice("revoke", forbid, change(auth.RevokeRole, "v", "r"))
	s.addTwice("delete", change(auth.DeleteRole, "", "r"), change(auth.DeleteUser, "v", ""))

	s.caller = auth.Caller{Name: auth.Root}
	// Enabling fails without the user root, and again while that user lacks the role root.
	s.add("enable", enable(), password(auth.AddUser, auth.Root, "3"), enable(),
		change(auth.GrantRole, auth.Root, auth.Root), enable(), enable())
	s.add("remove root", change(auth.DeleteUser, auth.Root, ""), change(auth.DeleteRole, "", auth.Root),
		change(auth.RevokeRole, auth.Root, auth.Root))
	s.addTwice("disable", change(auth.Disable, "", ""))

	s.caller = auth.Caller{}
	keys := []auth.Permission{auth.OnPrefix(auth.Read, "a")}
	managed := manage(auth.Managed{
		Enabled: true,
		Roles:   []auth.Role{{Name: "m:a", Permissions: keys}},
		Named:   []auth.NamedUser{{Name: auth.Root, Hash: "4"}, {Name: "u", Permissions: keys}},
	})
	s.addTwice("the operator sets its users", managed)
	s.add("it names a role without its prefix", manage(auth.Managed{Roles: []auth.Role{{Name: "other"}}}))
	s.add("it removes its users, and adds them again", manage(auth.Managed{}), managed)
	s.rows()
}

// permissions covers the permission checks for keys and leases while authentication is enabled.
func (s *script) permissions() {
	s.add("u and v share a role, and w has another one",
		change(auth.AddUser, "u", ""), change(auth.AddUser, "v", ""), change(auth.AddUser, "w", ""),
		change(auth.AddRole, "", "r"), change(auth.AddRole, "", "s"),
		change(auth.GrantRole, "u", "r"), change(auth.GrantRole, "v", "r"), change(auth.GrantRole, "w", "s"),
		permit("r", auth.Read, "a", "b"), permit("r", auth.Read|auth.Write, "b", "c"), permit("r", auth.Write, "c", ""),
		permit("s", auth.Write, "b", "\x00"), grant(9, 100), txn(attach("z", 9)), manage(auth.Managed{Enabled: true}))
	s.add("commands that need no caller", command.Command{Open: true}, checkpoint(logTerm, afterAllGrants, 9),
		expire(logTerm, 1, 9), versions(version.Highest, false))

	// Try four callers: none, an unknown user, and u with two token numbers. A token is valid only if it has the user's
	// current number. The loop assigns to s.caller, and leaves it at the last value for the commands that follow.
	for _, s.caller = range []auth.Caller{{}, {Name: "missing"}, {Name: "u", Number: 1}, {Name: "u", Number: 2}} {
		s.add("who may write", txn(put("b", "")))
	}
	s.add("permitted", txn(get("a", "c"), put("c", ""), removeWithPrev("b", "c")), grant(1, 100), txn(attach("b", 1)))

	otherBranch := command.Command{Txn: command.Txn{Failure: []command.Op{nested(txn(put("a", "")))}}}
	s.add("denied", txn(put("a", "")), txn(get("a", "c\x00")), txn(remove("b", "d")), txn(removeWithPrev("c", "")),
		txn(putWith("c", command.PutRequest{PrevKV: true})), when(command.Compare{Key: []byte("c")}), otherBranch,
		compact(2), alarm(1, command.AlarmNoSpace, true), change(auth.AddRole, "", "t"))
	s.add("a lease with a forbidden key", txn(attach("b", 9)), revoke(9))

	s.caller = auth.Caller{Name: "w"}
	s.add("the lease of a user with another role", txn(attach("c", 1)), txn(attach("d", 1)), revoke(1))
	s.caller = auth.Caller{Name: "v"}
	s.add("the lease of a user with the same role", revoke(1))

	s.leaseShares()
	s.rows()
}

// leaseShares covers the share of the lease limit that is reserved for root. It raises the number of leases one at a
// time, across the point at which the first lease is reserved.
func (s *script) leaseShares() {
	s.caller = auth.Caller{Name: "u"}
	for lease := range int64(8) {
		s.add("a lease of u", grant(10+lease, 100))
	}
	for lease := range int64(4) {
		s.caller = auth.Caller{Name: "u"}
		s.addAtLimit("share of the leases", &s.limits.Leases, grant(20, 100))
		s.caller = auth.Caller{Name: auth.Root}
		s.add("root takes the place of that lease", revoke(20), grant(30+lease, 100))
	}
	s.addAtLimit("root has no share", &s.limits.Leases, grant(40, 100))
}
