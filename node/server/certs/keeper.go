package certs

import (
	"context"
	"crypto/tls"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/api/pki"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/replication/wait"
)

// ReloadInterval is how often a member calls Keeper.Reload.
const ReloadInterval = time.Second

// settleTime is how long changed files must stay the same before a member uses them.
//
// A program such as cp empties a file before it writes the new contents, and what it leaves in between can be valid.
// For example, the first half of a CA bundle locks out the other CAs' clients.
const settleTime = 250 * time.Millisecond

// Keeper holds the newest usable certificates and modes of all ports, and applies them to connections. It is safe for
// concurrent use.
type Keeper struct {
	options Options
	now     func() time.Time
	settle  pause // waits for settleTime; tests replace it
	log     logr.Logger

	reloading sync.Mutex              // taken before mu
	current   atomic.Pointer[version] // replaced only while mu is held, so that no connection escapes a new policy
	mu        struct {
		sync.Mutex
		problem     string // why the newest files cannot be used
		expiring    string // the last warning that was logged
		conns       map[*conn]struct{}
		plainClosed map[string]time.Time // by IP address: when a plain-text client last disconnected
		failures    map[Port]failures
	}
}

// version is one usable version of the files. It is immutable.
type version struct {
	files    contents
	digest   string
	policies map[Port]*policy
}

// Load reads the files for the first time, and waits until they have stopped changing. The options must be valid. The
// error is that of ctx, or names the flag, the file and the remedy.
func Load(ctx context.Context, o Options, now func() time.Time, log logr.Logger) (*Keeper, error) {
	settle := func(ctx context.Context) error { return wait.Sleep(ctx, settleTime) }
	return load(ctx, o, now, settle, log)
}

func load(ctx context.Context, o Options, now func() time.Time, settle pause, log logr.Logger) (*Keeper, error) {
	k := &Keeper{options: o, now: now, settle: settle, log: log}
	k.mu.conns = map[*conn]struct{}{}
	k.mu.plainClosed = map[string]time.Time{}
	k.mu.failures = map[Port]failures{}

	files, err := o.readStable(ctx, nil, settle)
	if err != nil {
		return nil, err
	}
	if err := k.use(files); err != nil {
		return nil, err
	}

	return k, nil
}

// Reload takes over changed files, and closes the connections that they forbid. If they cannot be used, it logs the
// reason once. It blocks until the files have stopped changing, for a little more than a second at most. If
// ctx ends first, it changes nothing.
func (k *Keeper) Reload(ctx context.Context) {
	k.reloading.Lock()
	defer k.reloading.Unlock()

	inUse := k.current.Load().files
	files, err := k.options.readStable(ctx, inUse, k.settle)
	if ctx.Err() != nil {
		return
	}
	if err == nil && !files.equal(inUse) {
		err = k.use(files)
	}

	problem := ""
	if err != nil {
		problem = err.Error()
	}

	k.mu.Lock()
	changed := problem != k.mu.problem
	k.mu.problem = problem
	k.mu.Unlock()
	if changed && err != nil {
		k.log.Error(err, "cannot reload the certificates: the previous ones stay in use")
	}

	k.warnOfExpiry()
}

// warnOfExpiry logs once that a certificate needs a renewal. Without the operator, nothing else renews it.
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

func (k *Keeper) use(files contents) (err error) {
	next := &version{files: files, digest: k.options.digest(files), policies: map[Port]*policy{}}
	for _, port := range Ports() {
		if next.policies[port], err = k.options.parse(port, files, k.now); err != nil {
			return err
		}
	}

	if err := k.checkListKept(files); err != nil {
		return err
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

// checkListKept returns an error if the TLS directory has lost a list that revokes certificates. The file is optional,
// so its absence alone would let the revoked clients back in.
func (k *Keeper) checkListKept(files contents) error {
	path := k.options.path(pki.FileClientCRL)
	_, exists := files[path]
	inUse := k.current.Load()
	if exists || inUse == nil || k.options.ClientCRL != "" || len(inUse.policies[Client].revoked) == 0 {
		return nil
	}
	return fmt.Errorf("--tls-dir: %s was deleted: %s", path, restoreRevocationList)
}

// enforce makes a version the current one. Status reports its digest only after the forbidden connections are closed.
func (k *Keeper) enforce(next *version) (closed int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.current.Store(next)
	for c := range k.mu.conns {
		if next.policies[c.port].recheck(c) != nil {
			k.forgetLocked(c)
			_ = c.Conn.Close() // does not block; its user receives the error
			closed++
		}
	}
	return closed
}

func (k *Keeper) policy(port Port) *policy { return k.current.Load().policies[port] }

// MayMonitor reports whether a client of the metrics port may read more than the verdict of the probes. state is nil
// for plain text.
func (k *Keeper) MayMonitor(state *tls.ConnectionState) bool {
	hasCertificate := state != nil && len(state.VerifiedChains) > 0
	return hasCertificate || !k.policy(Metrics).needsCertificate()
}

// ClientScheme returns the scheme of the client URLs for a client that is connected with or without TLS. If both work,
// the client keeps its own. Without a TLS directory the result is "": the mode cannot change, and the advertised URLs
// are correct.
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
