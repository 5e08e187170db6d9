package authority

import (
	"slices"
	"time"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/plan"
)

// Data is the contents of a Secret.
type Data = map[string][]byte

// The keys of a client's Secret and of a user's own Secret. Only the Secret with the shared CA has keyCAKey.
const (
	keyCA    = "ca.crt"
	keyCert  = "tls.crt"
	keyKey   = "tls.key"
	keyCAKey = "ca.key"
	keyCRL   = "ca.crl"
)

// KeyNames maps the keys of State.ClientSecret to the keys of a Secret whose name the spec chooses.
type KeyNames map[string]string

// ChosenKeys returns the keys that an entry of spec.access asks for.
func ChosenKeys(c *api.CertificateSecret) KeyNames {
	return KeyNames{keyCA: string(c.CAKey), keyCert: string(c.CertificateKey), keyKey: string(c.PrivateKeyKey)}
}

// SharedCAKeys returns the keys of the Secret with the shared CA.
func SharedCAKeys() KeyNames {
	return KeyNames{keyCA: keyCA, keyCert: keyCert, keyKey: keyKey, keyCAKey: keyCAKey}
}

const (
	defaultLifetime   = 90 * 24 * time.Hour
	defaultCALifetime = 3650 * 24 * time.Hour
	// The kubelet updates a mounted Secret within secretDelay. It caches a ClusterTrustBundle for five more minutes.
	secretDelay      = 2 * time.Minute
	trustBundleDelay = 7 * time.Minute
)

// Input is everything besides the State on which the decisions depend.
type Input struct {
	Cluster *api.RaftCluster
	Seen    plan.Observation
	// Hosts are the names and addresses in the server certificate.
	Hosts []string
	// Clients are the client certificates to issue, by the name of their Secret.
	Clients map[string]pki.Leaf
	// Directory is the members' Secret; nil if the cluster has none.
	Directory Data
	// Published are the cluster's existing client Secrets by name, including those that are no longer in Clients.
	// They have the keys of State.ClientSecret.
	Published map[string]Data
	// TrustBundleOutdated reports that the ClusterTrustBundle does not have the CAs of the stored State.
	TrustBundleOutdated bool
	// Own are the Secrets in OwnSecretNames that could be read. Unreadable has the errors of the API server for those
	// that may exist nevertheless.
	Own        map[string]Data
	Unreadable map[string]error
	Now        time.Time
}

// Name returns the name of a cluster in certificates.
func Name(c *api.RaftCluster) string { return c.Namespace + "." + c.Name }

// Lifetime returns how long the certificates of a cluster are valid.
func Lifetime(c *api.RaftCluster) time.Duration {
	return c.Spec.TLS.CertificateLifetime.Or(defaultLifetime)
}

// PodCertificateLifetime returns the longest lifetime of a Pod certificate. Kubernetes accepts none below one hour.
func PodCertificateLifetime(c *api.RaftCluster) time.Duration {
	return min(max(Lifetime(c), time.Hour), 24*time.Hour)
}

func caLifetime(c *api.RaftCluster) time.Duration {
	return c.Spec.TLS.CALifetime.Or(defaultCALifetime)
}

// trustDelay returns how long clients have to load a ca.crt with a new CA, before the members present its certificate.
//
// For the operator's own CA that is by default as long as they have to load a renewed certificate. A user's CA waits
// only until the new ca.crt has reached the Pods. Its issuer has given it to the clients already: cert-manager puts
// only the newest CA into their Secrets, so they reject the old server certificate from then on.
func (in Input) trustDelay(ca trustedCA) time.Duration {
	c := in.Cluster
	if c.Spec.TLS.TrustDelay != "" {
		return c.Spec.TLS.TrustDelay.Or(0)
	}

	delivery := secretDelay
	if hasServiceAccounts(c) {
		delivery = trustBundleDelay
	}
	if ca.Own {
		return delivery
	}
	return max(Lifetime(c)/3, delivery)
}

// hasServiceAccounts reports whether spec.access lists a ServiceAccount, whose Pods may use projected certificates.
func hasServiceAccounts(c *api.RaftCluster) bool {
	return slices.ContainsFunc(c.Spec.Access, func(e api.AccessEntry) bool { return e.ServiceAccount != "" })
}

// Uses reports whether the member of a Pod reports the TLS directory with a digest.
func Uses(p plan.Pod, digest string) bool {
	return p.Report != nil && p.Report.TLS != nil && p.Report.TLS.Digest == digest
}

// awaited returns the Pods, existing or not, whose members do not report a digest.
func (in Input) awaited(digest string) (names []string) {
	if set := in.Seen.StatefulSet; set != nil {
		for n := range set.Replicas {
			names = append(names, plan.Spec{Name: in.Cluster.Name}.Pod(n))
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

// loadedByAll reports whether all members use the directory with a digest, and so will every member that starts later.
func (in Input) loadedByAll(digest string) bool {
	return in.Seen.StatefulSet != nil && pki.Digest(in.Directory) == digest && len(in.awaited(digest)) == 0
}
