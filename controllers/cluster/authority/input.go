package authority

import (
	"slices"
	"time"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// Data is the contents of a Secret.
type Data = map[string][]byte

// These are the keys in client Secrets and in user-provided Secrets. Only the Secret with the shared CA has keyCAKey.
const (
	keyCA    = "ca.crt"
	keyCert  = "tls.crt"
	keyKey   = "tls.key"
	keyCAKey = "ca.key"
	keyCRL   = "ca.crl"
)

// KeyNames maps the standard keys that State.ClientSecret returns to the keys under which a Secret configured in the
// spec stores them.
type KeyNames map[string]string

// ChosenKeys returns the key names that an entry of spec.access specifies for its Secret.
func ChosenKeys(c *api.CertificateSecret) KeyNames {
	return KeyNames{keyCA: string(c.CAKey), keyCert: string(c.CertificateKey), keyKey: string(c.PrivateKeyKey)}
}

// SharedCAKeys returns the key names of the Secret with the shared CA.
func SharedCAKeys() KeyNames {
	return KeyNames{keyCA: keyCA, keyCert: keyCert, keyKey: keyKey, keyCAKey: keyCAKey}
}

const (
	defaultLifetime   = 90 * 24 * time.Hour
	defaultCALifetime = 3650 * 24 * time.Hour
	// The kubelet updates a mounted Secret within secretDelay. A ClusterTrustBundle takes five minutes longer, because
	// the kubelet caches it.
	secretDelay      = 2 * time.Minute
	trustBundleDelay = 7 * time.Minute
)

// Input is everything that Next and Describe depend on, apart from the State.
type Input struct {
	Cluster *api.RaftCluster
	Seen    model.Observation
	// Hosts are the DNS names and IP addresses for the server certificate.
	Hosts []string
	// Clients are the client certificates to issue, keyed by Secret name.
	Clients map[string]pki.Leaf
	// Directory is the contents of the members' Secret, which the members mount as their TLS directory. It is nil if
	// that Secret does not exist.
	Directory Data
	// Published holds the cluster's existing client Secrets by name, including Secrets that are no longer in Clients.
	// Their data uses the standard keys of State.ClientSecret.
	Published map[string]Data
	// TrustBundleOutdated is true if the ClusterTrustBundle does not contain the CAs of the stored State.
	TrustBundleOutdated bool
	// UserSecrets holds the Secrets listed by UserSecretNames that could be read. Unreadable holds the API server's
	// error for each Secret that could not be read, and that may therefore exist nevertheless.
	UserSecrets map[string]Data
	Unreadable  map[string]error
	Import      Import
	Now         time.Time
}

// Name returns the name that identifies the cluster in certificates.
func Name(c *api.RaftCluster) string { return c.Namespace + "." + c.Name }

// Lifetime returns how long the cluster's certificates are valid.
func Lifetime(c *api.RaftCluster) time.Duration {
	return c.Spec.TLS.CertificateLifetime.Or(defaultLifetime)
}

// PodCertificateLifetime returns the maximum lifetime of a Pod certificate. Kubernetes rejects lifetimes below one
// hour.
func PodCertificateLifetime(c *api.RaftCluster) time.Duration {
	return min(max(Lifetime(c), time.Hour), 24*time.Hour)
}

func caLifetime(c *api.RaftCluster) time.Duration {
	return c.Spec.TLS.CALifetime.Or(defaultCALifetime)
}

// trustDelay returns how long clients are given to load a ca.crt that contains the new CA, before the members present a
// server certificate signed by that CA.
//
// For a CA that the operator generated, the default is the time that clients have to load a renewed certificate: a
// third of its lifetime. For a user-provided CA, the default is only the time until the new ca.crt has reached the
// Pods, because the CA's issuer has already given the CA to the clients. For example, cert-manager puts only the newest
// CA into client Secrets, so from then on the clients reject the old server certificate.
func (in Input) trustDelay(ca trustedCA) time.Duration {
	c := in.Cluster
	if c.Spec.TLS.TrustDelay != "" {
		return c.Spec.TLS.TrustDelay.Or(0)
	}

	if ca.FromUser {
		return in.deliveryDelay()
	}
	return max(Lifetime(c)/3, in.deliveryDelay())
}

// deliveryDelay returns how long a new ca.crt takes to reach the clients' Pods.
func (in Input) deliveryDelay() time.Duration {
	if hasServiceAccounts(in.Cluster) {
		return trustBundleDelay
	}
	return secretDelay
}

// hasServiceAccounts reports whether spec.access lists a ServiceAccount, whose Pods may use projected certificates.
func hasServiceAccounts(c *api.RaftCluster) bool {
	return slices.ContainsFunc(c.Spec.Access, func(e api.AccessEntry) bool { return e.ServiceAccount != "" })
}

// Uses reports whether the member in Pod p has loaded the TLS directory with the given digest.
func Uses(p model.Pod, digest string) bool {
	return p.Report != nil && p.Report.TLS != nil && p.Report.TLS.Digest == digest
}

// awaited returns the names of the Pods whose members have not reported the given digest. This includes Pods that the
// StatefulSet should have but that do not exist.
func (in Input) awaited(digest string) (names []string) {
	if set := in.Seen.StatefulSet; set != nil {
		for n := range set.Replicas {
			names = append(names, model.Spec{Name: in.Cluster.Name}.Pod(n))
		}
	}
	for _, p := range in.Seen.Pods {
		names = slices.DeleteFunc(names, func(name string) bool { return name == p.Name })
		if !Uses(p, digest) {
			names = append(names, p.Name)
		}
	}
	return names
}

// loadedByAll reports whether all members have loaded the TLS directory with the given digest, and whether the members'
// Secret still has that digest, so that members that start later load the same files.
func (in Input) loadedByAll(digest string) bool {
	return in.Seen.StatefulSet != nil && pki.Digest(in.Directory) == digest && len(in.awaited(digest)) == 0
}
