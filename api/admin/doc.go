// Package admin is the interface between the operator and a member: the member's status and the few requests that
// change the membership, as JSON over HTTP on the admin port. It has the types, the handler and the client, and imports
// no other package of the member.
package admin
