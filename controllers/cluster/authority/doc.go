// Package authority decides about the CAs, certificates, password hashes and client mode of a RaftCluster. It uses no
// client, log or clock; only its keys and salts are random. Package secrets reads its input and writes its results.
//
// All decisions are part of one State, which is stored in one Secret in the operator's namespace. The Secrets in the
// cluster's namespace are copies of parts of it, and are written after it. The operator may therefore stop between any
// two writes, and a deleted or edited copy is restored exactly. If the State is lost, Next rebuilds it from the copies,
// with new CAs. It takes no certificate and no CA from Secrets that were copied from another cluster.
//
// A bundle is a list of trusted CAs. Every change of a CA, whether the operator's or from a user's Secret, takes
// three steps:
//
//  1. Trusting: the CA is added to its bundles. It is established once every member has reported the new files and,
//     for the bundle of the clients, once they have had time to load it.
//  2. Issuing: certificates of the established CA replace the previous ones.
//  3. Retiring: once every member has reported those, the previous CA is removed. A CA of client certificates stays
//     until they have expired.
//
// Every client certificate carries the grant of its holder, see pki.Grants. A grant ends when its holder leaves the
// spec, which revokes all certificates that the holder has ever got.
//
// Each step may wait for any length of time. Renewal never waits: a certificate that is about to expire is replaced
// even if the new one's CA is not established.
package authority
