package main

// handshakes returns bugs in the checks of certificates.
func handshakes() []bug {
	return []bug{
		one("a certificate of another role or cluster accepted", "api/pki/verify.go",
			"!ok || !slices.Contains(accepted, id) {", "!ok && !slices.Contains(accepted, id) {"),
		one("a connection kept after the root of its certificate was removed", "node/server/certs/policy.go",
			"		return p.verifyRole(c.chain, c.since)", "		return nil"),
		one("a handshake admitted by certificates that were replaced meanwhile", "node/server/certs/handshake.go",
			"p != admittedBy {", "p == admittedBy {"),
	}
}
