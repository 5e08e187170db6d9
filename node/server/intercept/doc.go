// Package intercept holds what every gRPC call passes before it reaches its handler in package etcdapi, in this order:
//
//	Observer    counts and times the call, and logs it if it is slow            observer.go, slow.go
//	gate.Gate   ends the call if this member sends its clients elsewhere        package gate
//	Guard       checks for a leader if the client asks; converts all errors     guard.go, rejections.go
//	Authorizer  identifies the caller, applies the method's rule, and audits    authorize.go, rules.go, audit*.go
//
// A call that another member has forwarded passes only the last two (forwarded.go).
//
// A rule only says who may reach a handler. The handler knows which keys a request touches, and checks them with
// Authorize. It also marks the stages of its work with EndStage, for the log of slow calls.
package intercept
