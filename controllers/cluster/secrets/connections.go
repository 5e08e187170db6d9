package secrets

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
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

// httpClients holds one HTTP client for each cluster, so that a reconcile needs no new certificate, and works while the
// roots cannot be read. The zero value is ready to use.
type httpClients struct {
	mu  sync.Mutex
	all map[client.ObjectKey]httpClient
}

// httpClient is an HTTP client with the state from which it was made.
type httpClient struct {
	http     *http.Client
	uid      types.UID
	state    *authority.State
	issuedAt time.Time
}

// client returns the client for a cluster, also with an error. The client is replaced when the roots change or its
// certificate must be renewed. If state is nil, the previous one applies; without any, the client trusts no
// certificate.
func (cs *httpClients) client(c *api.RaftCluster, state *authority.State, now time.Time) (*http.Client, error) {
	cs.mu.Lock()
	defer cs.mu.Unlock()

	key := client.ObjectKeyFromObject(c)
	if last, exists := cs.all[key]; exists && last.uid == c.UID {
		state = cmp.Or(state, last.state)
		age := now.Sub(last.issuedAt)
		fresh := age >= 0 && age < operatorLifetime*2/3
		if fresh && sameRoots(state, last.state) {
			return last.http, nil
		}
	}

	own, roots, err := credentials(c, state, now)
	// Requests to members never use a proxy. The admin port serves one request per connection.
	next := &http.Client{
		Transport: &http.Transport{
			TLSClientConfig:     pki.DialConfig(authority.Name(c), own, roots, time.Now),
			TLSHandshakeTimeout: 10 * time.Second,
			DisableKeepAlives:   true,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	if err != nil {
		return next, fmt.Errorf("create the operator's certificate: %w", err)
	}

	if cs.all == nil {
		cs.all = map[client.ObjectKey]httpClient{}
	}
	// Certificates expire by the wall clock, so the monotonic reading is removed.
	cs.all[key] = httpClient{http: next, uid: c.UID, state: state, issuedAt: now.Round(0)}
	return next, nil
}

func (cs *httpClients) forget(key client.ObjectKey) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	delete(cs.all, key)
}

func sameRoots(a, b *authority.State) bool {
	if a == nil || b == nil {
		return a == b
	}
	return bytes.Equal(a.MemberIssuer.Root.Cert, b.MemberIssuer.Root.Cert) &&
		bytes.Equal(a.MemberCA.PEM(), b.MemberCA.PEM())
}

// credentials returns a new certificate of the operator, and the roots of the members.
func credentials(
	c *api.RaftCluster,
	state *authority.State,
	now time.Time,
) (own tls.Certificate, roots []*x509.Certificate, err error) {
	if state == nil {
		return own, nil, nil
	}

	id := pki.Identity{Cluster: authority.Name(c), Role: pki.RoleOperator}
	leaf := pki.Leaf{CommonName: string(id.Role), URI: id.URI(), Client: true}
	pair, err := state.MemberIssuer.Root.Issue(leaf, now, operatorLifetime)
	if err != nil {
		return own, nil, err
	}

	roots, _ = pki.ParseCertificates(state.MemberCA.PEM()) // the next state repairs an empty bundle
	own, err = tls.X509KeyPair(pair.Cert, pair.Key)
	return own, roots, err
}
