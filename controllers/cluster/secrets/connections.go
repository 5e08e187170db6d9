package secrets

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"net/http"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/authority"
)

// operatorLifetime is the lifetime of the client certificates with which the operator connects to members. Their keys
// never leave the process.
const operatorLifetime = time.Hour

// maxHeaderBytes limits the size of a member's response headers. admin.Client limits the size of the body.
const maxHeaderBytes = 16 << 10

// httpClients caches one HTTP client for each cluster. A reconcile therefore needs no new certificate, and can reach
// the members even while the CAs cannot be read. The zero value is ready to use.
type httpClients struct {
	mu  sync.Mutex
	all map[client.ObjectKey]httpClient
}

// httpClient is a cached HTTP client, together with the CAs from which it was built.
type httpClient struct {
	http     *http.Client
	uid      types.UID
	cas      memberCAs
	issuedAt time.Time
}

// memberCAs is the part of an authority.State that is needed to connect to the members. The zero value means that no
// CAs are known.
type memberCAs struct {
	issuer *pki.CA
	// trusted is kept as PEM, because it may contain user-provided CAs, which take several times as much memory when
	// parsed.
	trusted []byte
}

func (r memberCAs) equal(other memberCAs) bool {
	if r.issuer == nil || other.issuer == nil {
		return r.issuer == other.issuer
	}
	return bytes.Equal(r.issuer.Cert, other.issuer.Cert) && bytes.Equal(r.trusted, other.trusted)
}

// client returns the HTTP client for cluster c. The result is non-nil even if there is an error. The cached client is
// replaced when the CAs change or its certificate is due for renewal. If state is nil, the previous CAs are used. If
// there are none, the client trusts no certificate.
func (cs *httpClients) client(c *api.RaftCluster, state *authority.State, now time.Time) (*http.Client, error) {
	cs.mu.Lock()
	defer cs.mu.Unlock()

	var cas memberCAs
	if state != nil {
		cas = memberCAs{issuer: state.MemberIssuer.CA, trusted: state.MemberCA.PEM()}
	}

	key := client.ObjectKeyFromObject(c)
	if last, exists := cs.all[key]; exists && last.uid == c.UID {
		if state == nil {
			cas = last.cas
		}
		age := now.Sub(last.issuedAt)
		recent := age >= 0 && age < operatorLifetime*2/3
		if recent && cas.equal(last.cas) {
			return last.http, nil
		}
	}

	config, err := cas.dialConfig(authority.Name(c), now)
	// Requests to members never use a proxy. The admin port serves one request per connection.
	transport := &http.Transport{
		TLSClientConfig:        config,
		TLSHandshakeTimeout:    10 * time.Second,
		DisableKeepAlives:      true,
		MaxResponseHeaderBytes: maxHeaderBytes,
	}
	next := &http.Client{
		Transport:     transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	if err != nil {
		return next, fmt.Errorf("create the operator's certificate: %w", err)
	}

	if cs.all == nil {
		cs.all = map[client.ObjectKey]httpClient{}
	}
	// Certificates expire by the wall clock, so strip the monotonic clock reading.
	cs.all[key] = httpClient{http: next, uid: c.UID, cas: cas, issuedAt: now.Round(0)}
	return next, nil
}

func (cs *httpClients) forget(key client.ObjectKey) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	delete(cs.all, key)
}

// dialConfig returns the TLS configuration for connections to the cluster's members, with a newly issued operator
// certificate. If it returns an error, the configuration has no certificate.
func (r memberCAs) dialConfig(cluster string, now time.Time) (*tls.Config, error) {
	own, err := r.issue(cluster, now)
	config := pki.DialConfig(cluster, own, nil, time.Now)
	config.VerifyConnection = func(s tls.ConnectionState) error {
		trusted, _ := pki.ParseCertificates(r.trusted) // the next state repairs an empty bundle
		member := pki.Identity{Cluster: cluster, Role: pki.RoleMember}
		return pki.Verify(s.PeerCertificates, trusted, time.Now(), member)
	}
	return config, err
}

// issue creates a client certificate for the operator. It returns an empty certificate if no CA is known.
func (r memberCAs) issue(cluster string, now time.Time) (tls.Certificate, error) {
	if r.issuer == nil {
		return tls.Certificate{}, nil
	}

	id := pki.Identity{Cluster: cluster, Role: pki.RoleOperator}
	leaf := pki.Leaf{CommonName: string(id.Role), URI: id.URI(), Client: true}
	pair, err := r.issuer.Issue(leaf, now, operatorLifetime)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(pair.Cert, pair.Key)
}
