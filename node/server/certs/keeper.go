package certs

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/api/pki"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/wait"
)

// ReloadInterval is how often a member calls Keeper.Reload.
const ReloadInterval = time.Second

// settleTime is how long changed files must remain unchanged before a member uses them.
//
// A program such as cp truncates a file before it writes the new contents, and the intermediate state can be valid. For
// example, the first half of a CA bundle parses correctly, but locks out the clients of the other CAs.
const settleTime = 250 * time.Millisecond

// Keeper holds the most recent usable certificates and modes for all ports, and applies them to new and existing
// connections. It is safe for concurrent use.
type Keeper struct {
	options Options
	now     func() time.Time
	settle  pause // waits for settleTime; tests replace it
	log     logr.Logger
	oldPeer atomic.Pointer[string] // see OldPeer

	reloading sync.Mutex              // serializes reloads; acquired before mu
	current   atomic.Pointer[version] // replaced under mu, so that no connection escapes a new policy
	mu        struct {
		sync.Mutex
		problem     string // why the most recent files are unusable
		expiring    string // the most recently logged expiry warning
		conns       map[*conn]struct{}
		plainClosed map[string]time.Time // by IP address: when a plain-text client last disconnected
		rejection   rejection            // the latest on the client port
		failures    map[Port]failures
	}
}

// version is one usable set of files, with the policies that were parsed from it. It is immutable.
type version struct {
	files    contents
	digest   string
	policies map[Port]*policy
}

// Load reads the files, waiting until they have stopped changing, and returns a Keeper for them. The options must be
// valid. The error is ctx's error, or states the flag, the file and the remedy.
func Load(ctx context.Context, o Options, now func() time.Time, log logr.Logger) (*Keeper, error) {
	settle := func(ctx context.Context) error { return wait.Sleep(ctx, settleTime) }
	return load(ctx, o, now, settle, log)
}

func load(ctx context.Context, o Options, now func() time.Time, settle pause, log logr.Logger) (*Keeper, error) {
	k := &Keeper{options: o, now: now, settle: settle, log: log}
	k.mu.conns = map[*conn]struct{}{}
	k.mu.plainClosed = map[string]time.Time{}
	k.mu.failures = map[Port]failures{}

	files, err := o.readStable(ctx, o.readSettled(now()), settle)
	if err != nil {
		return nil, err
	}
	if err := o.addSavedCRL(files); err != nil {
		return nil, err
	}
	if err := k.use(files); err != nil {
		return nil, err
	}

	return k, nil
}

// Reload checks the files for changes, starts using changed files, and closes the connections that those forbid. If the
// files are unusable, it logs the reason once. It blocks until the files have stopped changing, but for little more
// than a second. If ctx ends first, it changes nothing.
func (k *Keeper) Reload(ctx context.Context) {
	k.reloading.Lock()
	defer k.reloading.Unlock()

	inUse := k.current.Load().files
	files, err := k.options.readStable(ctx, inUse, k.settle)
	if ctx.Err() != nil {
		return
	}

	var missingCRL error
	if err == nil {
		missingCRL = k.keepCRL(files)
	}
	if err == nil && !files.equal(inUse) {
		err = k.use(files)
	}

	problem := ""
	if worst := cmp.Or(err, missingCRL); worst != nil {
		problem = worst.Error()
	}

	k.mu.Lock()
	changed := problem != k.mu.problem
	k.mu.problem = problem
	k.mu.Unlock()

	switch {
	case changed && err != nil:
		k.log.Error(err, "cannot reload the certificates: the previous ones stay in use")
	case changed && missingCRL != nil:
		k.log.Error(missingCRL, "cannot reload the revocation list: the previous one stays in use")
	}

	k.warnOfExpiry()
}

// warnOfExpiry logs once that a certificate needs to be renewed. Without the operator, the user must do that.
func (k *Keeper) warnOfExpiry() {
	warning := k.expiring()

	k.mu.Lock()
	changed := warning != k.mu.expiring
	k.mu.expiring = warning
	k.mu.Unlock()

	if changed && warning != "" {
		logging.Warn(k.log, "a certificate needs to be renewed", "warning", warning)
	}
}

// use parses the files and makes them current. If any file is unusable, it changes nothing.
func (k *Keeper) use(files contents) (err error) {
	next := &version{files: files, digest: k.options.digest(files), policies: map[Port]*policy{}}
	for _, port := range Ports() {
		if next.policies[port], err = k.options.parse(port, files, k.now); err != nil {
			return err
		}
	}

	closed := k.enforce(next)
	if len(files) > 0 {
		k.log.Info("loaded the certificates",
			"digest", next.digest, "clientMode", string(next.policies[Client].mode), "closedConnections", closed)
	}

	if next.policies[Peer].mayAdmitClientsOf(next.policies[Client]) {
		logging.Warn(k.log, "one CA signs both member and client certificates, so a client certificate that also "+
			"allows server authentication can act as a member: use two CAs, or set --peer-cert-allowed-cn")
	}

	for _, port := range []Port{Client, Peer, Admin} {
		if warning := next.policies[port].warning(k.now()); warning != "" {
			logging.Warn(k.log, "check the certificate",
				"port", string(port), "file", k.options.Files(port).Cert, "warning", warning)
		}
	}

	return nil
}

// CheckOwn returns an error for each of the member's own certificates that other parties will reject. A member starts
// with such a certificate, because the files may be renewed while it runs.
func (k *Keeper) CheckOwn() (err error) {
	for _, port := range []Port{Client, Peer, Admin} {
		if warning := k.policy(port).warning(k.now()); warning != "" {
			err = errors.Join(err, fmt.Errorf("%s port, %s: %s", port, k.options.Files(port).Cert, warning))
		}
	}
	return err
}

// enforce makes next the current version, and closes the connections that it forbids. Both happen under the lock, so
// Status reports the new digest only after those connections are closed.
func (k *Keeper) enforce(next *version) (closed int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.current.Store(next)
	for c := range k.mu.conns {
		if next.policies[c.port].recheck(c) != nil {
			k.forgetLocked(c)
			_ = c.Conn.Close() // does not block; the connection's server then gets an error
			closed++
		}
	}
	return closed
}

func (k *Keeper) policy(port Port) *policy { return k.current.Load().policies[port] }

// MayMonitor reports whether a client of the metrics port may read more than the overall result of the probes. state is
// nil for a plain-text connection.
func (k *Keeper) MayMonitor(state *tls.ConnectionState) bool {
	hasCertificate := state != nil && len(state.VerifiedChains) > 0
	return hasCertificate || !k.policy(Metrics).needsCertificate()
}

// RestrictsMetrics reports whether the metrics need a client certificate even on a port that accepts other clients.
func (k *Keeper) RestrictsMetrics() bool {
	allowed := k.policy(Metrics).anonymousMetrics
	return allowed != nil && !*allowed
}

// OpensMetrics reports whether the metrics are explicitly open to clients without a certificate. That setting is meant
// for scrapers, so it must not open the profiles.
func (k *Keeper) OpensMetrics() bool {
	allowed := k.policy(Metrics).anonymousMetrics
	return allowed != nil && *allowed
}

// ClientScheme returns the scheme to use in client URLs, for a client that is connected with or without TLS. If the
// mode allows both, the client keeps the scheme that it uses. Without a TLS directory it returns "", because the mode
// cannot change and the advertised URLs are already correct.
func (k *Keeper) ClientScheme(secure bool) string {
	mode := k.policy(Client).mode
	switch {
	case k.options.Dir == "":
		return ""
	case mode == pki.ModeRequire, mode == pki.ModeAllow && secure:
		return "https"
	}
	return "http"
}
