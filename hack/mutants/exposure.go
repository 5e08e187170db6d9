package main

// exposure returns bugs by which the operator opens a port to the wrong clients.
func exposure() []bug {
	return []bug{
		one("a NetworkPolicy that admits all to an unauthenticated port", "controllers/resource/networkpolicy.go",
			"opensUnprotectedPort := len(spec.Clients) == 0 && !authenticated", "opensUnprotectedPort := false"),
		one("the operator's metrics served to any valid token", "controllers/ports/authorizer.go",
			"err != nil || !access.Status.Allowed {", "err != nil {"),
	}
}
