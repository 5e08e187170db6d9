// Package scan finds out what a caller can do on a port. It sends every request of every protocol of Raftsman, whatever
// the port is meant to serve: etcd's gRPC methods, their paths in the JSON gateway, the other HTTP paths, and the peer
// protocol.
//
// The requests are real. A caller with the right to do so changes data and disables authentication.
package scan

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"raftsman.dev/api/pki"
)

// Job describes the scan of one port by one caller.
type Job struct {
	Address string // host and port
	Caller  Caller
	Forgery Forgery
}

// Caller is the way in which a scan connects. The zero value is plain text.
type Caller struct {
	TLS bool
	// Certificate is presented even if the server asks for another root. Nil means none.
	Certificate *pki.KeyPair
	// Token is sent as bearer token in HTTP requests.
	Token string
}

// Outcome is how far a request got.
type Outcome string

const (
	Refused Outcome = "refused" // the connection ended without a response, or with the advice to use TLS
	Denied  Outcome = "denied"  // the response says that the caller lacks an identity or a permission
	Absent  Outcome = "absent"  // the response says that the port does not offer the request
	Served  Outcome = "served"  // any other response, including errors
	Unknown Outcome = "unknown" // the request was not sent, or timed out
)

// Result is the outcome of one request.
type Result struct {
	// Request is "gRPC METHOD", "GET PATH", "POST PATH" or "peer KIND".
	Request string
	Outcome Outcome
	// Detail is the response or the error.
	Detail string
}

const (
	timeout   = 15 * time.Second // for one request; longer than a member waits for a handshake
	maxDetail = 300
)

// probe is one request.
type probe struct {
	name string
	send func(context.Context) (Outcome, string)
}

// ServeHTTP runs the Job in the request and responds with the results.
func ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var job Job
	if err := json.NewDecoder(r.Body).Decode(&job); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	results, err := job.Run(r.Context())
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	_ = json.NewEncoder(w).Encode(results) // an error means that the caller has disconnected
}

// Run sends all requests, one after the other. It fails if the port accepts no TCP connection, because refusals would
// then prove nothing.
func (j Job) Run(ctx context.Context) ([]Result, error) {
	conn, err := (&net.Dialer{Timeout: timeout}).DialContext(ctx, "tcp", j.Address)
	if err != nil {
		return nil, err
	}

	_ = conn.Close() // nothing was sent
	config, err := j.Caller.config()
	if err != nil {
		return nil, err
	}

	channel, err := dialGRPC(j.Address, config)
	if err != nil {
		return nil, err
	}
	defer channel.Close()

	web := &http.Transport{TLSClientConfig: config}
	defer web.CloseIdleConnections()

	var results []Result
	for _, p := range slices.Concat(grpcProbes(channel), j.httpProbes(web), j.peerProbes(config)) {
		results = append(results, p.run(ctx))
	}
	return results, nil
}

func (p probe) run(ctx context.Context) Result {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	outcome, detail := p.send(ctx)
	if ctx.Err() != nil {
		outcome = Unknown
	}
	return Result{Request: p.name, Outcome: outcome, Detail: detail[:min(len(detail), maxDetail)]}
}

// config returns nil for plain text. Like an attacker, the caller accepts any server.
func (c Caller) config() (*tls.Config, error) {
	if !c.TLS {
		return nil, nil
	}
	// The cheapest handshake.
	config := &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}}
	if c.Certificate == nil {
		return config, nil
	}
	pair, err := tls.X509KeyPair(c.Certificate.Cert, c.Certificate.Key)
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	return config, err
}

// denies reports whether a response contains one of etcd's denials. The status code does not suffice: two of them have
// the code of an invalid argument, and a watch is denied in a successful response.
func denies(response string) bool {
	return slices.ContainsFunc([]string{"permission denied", "user name is empty", "authentication failed"},
		func(text string) bool {
			return strings.Contains(response, "etcdserver: "+text)
		})
}
