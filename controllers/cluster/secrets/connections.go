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

// operatorLifetime is the lifetime of the operator's certificates. Their keys never leave the process.
const operatorLifetime = time.Hour

// maxHeaderBytes bounds the headers of a member's response. admin.Client bounds its body.
const maxHeaderBytes = 16 << 10

// httpClients holds one HTTP client for each cluster, so that a reconcile needs no new certificate, and works while the
// CAs cannot be read. The zero value is ready to use.
type httpClients struct {
	mu  sync.Mutex
	all map[client.ObjectKey]httpClient
}

// httpClient is an HTTP client with the CAs from which it was made.
type httpClient struct {
	http     *http.Client
	uid      types.UID
	cas      memberCAs
	issuedAt time.Time
}

// memberCAs is the part of a state that connections to the members need. The zero value stands for none.
type memberCAs struct {
	issuer *pki.CA
	// trusted stays in PEM: it may have the user's CAs, which take several times the memory when they are parsed.
	trusted []byte
}

func (r memberCAs) equal(other memberCAs) bool {
	if r.issuer == nil || other.issuer == nil {
		return r.issuer == other.issuer
	}
	return bytes.Equal(r.issuer.Cert, other.issuer.Cert) && bytes.Equal(r.trusted, other.trusted)
}

// client returns the client for a cluster, also with an error. The client is replaced when the CAs change or its
// certificate must be renewed. If state is nil, the previous one applies; without any, the client trusts no
// certificate.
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
	// Certificates expire by the wall clock, so the monotonic reading is removed.
	cs.all[key] = httpClient{http: next, uid: c.UID, cas: cas, issuedAt: now.Round(0)}
	return next, nil
}

func (cs *httpClients) forget(key client.ObjectKey) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	delete(cs.all, key)
}

// dialConfig returns the configuration for connections to the members of a cluster, with a new certificate of the
// operator. After an error it has no certificate.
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
