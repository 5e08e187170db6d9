// Package authority computes the CAs, certificates, password hashes and client TLS mode of a RaftCluster. It uses no
// Kubernetes client, logger or clock, and is deterministic except for the keys and salts that it generates. Package
// secrets reads the input and writes the results.
//
// All results are part of one State, which is stored in one Secret in the operator's namespace. The Secrets in the
// cluster's namespace are copies of parts of the State, and are written after the State. The operator may therefore
// stop between any two writes, and a deleted or edited copy is restored exactly. If the State is lost, Next rebuilds it
// from the copies, with new CAs. Next takes no certificate and no CA from Secrets that were copied from another
// cluster.
//
// A bundle is a list of trusted CAs. Replacing a CA takes three steps, whether the operator generated the CA or the
// user provided it in a Secret:
//
//  1. Trusting: the new CA is added to its bundles. The CA is "established" once every member has reported that it
//     loaded the new files and, for the bundle that clients use, once the clients have had time to load it.
//  2. Issuing: certificates signed by the established CA replace the previous certificates.
//  3. Retiring: once every member has reported the new certificates, the previous CA is removed. A CA that signed
//     client certificates stays until those certificates have expired.
//
// Each step may wait for any length of time. Renewal never waits: a certificate that is about to expire is replaced
// even if the CA that signs its replacement is not established.
//
// Every client certificate carries a grant, a number that identifies its holder (see pki.Grants). When the holder is
// removed from the spec, the grant ends, which revokes all certificates ever issued to that holder.
//
// Four files cover special cases: anonymous.go clients without credentials, emergency.go the rotation after a key was
// stolen, export.go the CAs that a cluster takes over from another cluster, and source.go the revocations of a cluster
// whose CA the user provides.
package authority
