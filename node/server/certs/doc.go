// Package certs provides TLS for a member's four ports. All TLS settings come from the Keeper, which performs the
// handshakes for accepted connections, dials peers, and reloads the certificates, the CAs and the client mode. The
// client mode (Disable, Allow or Require) specifies whether clients must use TLS. Package pki defines the modes, and
// the identities, which are URIs in a certificate that specify a cluster and a role.
//
// # Who may connect in mode Require
//
//	peer     a member of this cluster
//	admin    an operator of this cluster
//	client   anyone with a certificate from a client CA, unless it identifies a member or an operator
//	metrics  the same, and also TLS clients without a certificate, because the kubelet's probes have none
//	         (see Keeper.MayMonitor)
//
// Without an operator (Options.OrdinaryPeers), an "ordinary" certificate, which has no identity, is also accepted as a
// member's certificate. It must be signed by a member CA, allow both server and client authentication, and be issued
// for the host that presents it (see verifyHost). A member whose own certificate is ordinary accepts ordinary
// certificates on its admin port too.
//
// The peer and admin ports have no mode. They require TLS if they have a certificate.
//
// The cluster's name is taken from the member's own certificate. In mode Allow, the client and metrics ports also
// accept plain text, which is recognized by a connection's first byte. However, Options.AnonymousMetrics and
// pki.Grants.AnonymousMetrics override the mode for the metrics port. TLS sessions are never resumed, so every
// handshake is checked against the current CAs.
//
// # Two server certificates
//
// A user-provided server certificate may contain only the names that the user's clients need, such as db.example.com.
// Backups, tests and Prometheus connect under other names. The TLS directory can therefore contain a second certificate
// (pki.FileFallbackCert), which is presented only for names that the first certificate lacks.
//
// # Reloading
//
// Changed files take effect all together, or not at all. Keeper.Reload compares their contents, because Kubernetes
// updates a Secret volume by replacing a symbolic link, so neither file names nor modification times reveal the change.
// To avoid reading a file while it is being overwritten, Reload uses the files only if two reads a short time apart
// agree (see settleTime). If the new files are unusable, the problem is reported and the previous files stay in use. An
// expired certificate counts as usable, because the member must keep running in order to load its replacement. A
// deleted revocation list does not block the other files (see Keeper.keepCRL).
//
// A reload closes every connection that the new mode forbids, whose CA is no longer trusted, or whose certificate has
// been revoked by a revocation list or by pki.Grants. There are two exceptions, so that routine operations do not
// interrupt requests. Clients stay connected when the operator rotates their CA, except in an emergency rotation, and a
// certificate's expiry never closes a connection.
package certs
