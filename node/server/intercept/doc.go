// Package intercept contains the gRPC interceptors that every call passes through before it reaches its handler in
// package etcdapi. They run in this order:
//
//	Observer    counts and times the call, and logs it if it is slow            observer.go, slow.go
//	gate.Gate   ends the call if this member makes its clients fail over        package gate
//	Guard       checks for a leader if the client asks; converts all errors     guard.go, rejections.go
//	Authorizer  identifies the caller, applies the method's rule, and audits    authorize.go, rules.go, audit*.go
//
// A call that another member has forwarded passes through only the last two (see forwarded.go).
//
// A method's rule only determines who may reach the handler. The handler knows which keys a request touches, and checks
// access to them with Authorize. It also reports the phases of its work with EndStage, for the slow request log.
package intercept
