package certs

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-logr/logr/funcr"

	"raftsman.dev/api/pki"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

// fixture is a Keeper for a fresh set of certificates from Create, with a fake clock and a captured log. The
// certificates are valid for one hour. A second fixture serves as a cluster with other CAs.
//
// A Keeper loads a member's TLS files, and performs the handshakes on its ports. If the files have changed, it pauses
// (Keeper.settle) and reads them again, in case they are still being written. The tests replace that pause with during.
type fixture struct {
	*Keeper
	t     *testing.T
	dir   string
	clock time.Time
	lines []string
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, dir: filepath.Join(t.TempDir(), "certs"), clock: time.Now()}
	check(Create(f.dir, "demo", []string{"127.0.0.1"}, f.clock, time.Hour))
	check(f.load(Options{Dir: f.path("")}))
	return f
}

func (f *fixture) load(o Options) (err error) {
	log := funcr.New(func(_, line string) { f.lines = append(f.lines, line) }, funcr.Options{})
	f.Keeper, err = load(f.t.Context(), o, func() time.Time { return f.clock }, during(func() {}), log)
	return err
}

// during returns a pause that returns immediately after running action, which simulates another program changing the
// files.
func during(action func()) pause {
	return func(context.Context) error {
		action()
		return nil
	}
}

func (f *fixture) path(name string) string { return filepath.Join(f.dir, DirMember, name) }
func (f *fixture) read(name string) string { return string(must(os.ReadFile(f.path(name)))) }

// writeAndReload overwrites a file and reloads. It resets the modification time, so that only the contents reveal the
// change.
func (f *fixture) writeAndReload(name, text string) {
	check(os.WriteFile(f.path(name), []byte(text), 0o600))
	check(os.Chtimes(f.path(name), time.Unix(1, 0), time.Unix(1, 0)))
	f.Reload(f.t.Context())
}

func (f *fixture) wantLogged(text string, want int) {
	f.t.Helper()
	if all := strings.Join(f.lines, "\n"); strings.Count(all, text) != want {
		f.t.Errorf("the log contains %q %d times, want %d:\n%s", text, strings.Count(all, text), want, all)
	}
}

// clientFrom returns the TLS config for a client that trusts any server, and presents the certificate in one of
// Create's subdirectories.
func (f *fixture) clientFrom(dir string) *tls.Config {
	files := CredentialFiles(filepath.Join(f.dir, dir))
	if dir == DirMember {
		files = Options{Dir: f.path("")}.Files(Peer)
	}
	return &tls.Config{
		InsecureSkipVerify: true,
		Certificates:       []tls.Certificate{must(tls.LoadX509KeyPair(files.Cert, files.Key))},
	}
}

func anonymous() *tls.Config { return &tls.Config{InsecureSkipVerify: true} }

// connect performs a handshake on the port and returns the server side of the connection. A nil config means plain
// text.
func (f *fixture) connect(port Port, config *tls.Config) (net.Conn, error) {
	return f.connectFrom(1, port, config)
}

// connectFrom is like connect, but the client's address is 127.0.0.host.
func (f *fixture) connectFrom(host byte, port Port, config *tls.Config) (net.Conn, error) {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	client := must((&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, host)}}).Dial("tcp", l.Addr().String()))
	raw := must(l.Accept())
	if config != nil {
		client = tls.Client(client, config)
	}
	f.t.Cleanup(func() { _, _ = raw.Close(), client.Close() })
	go client.Write([]byte("GET")) // only the server's result matters
	c, _, err := f.Handshake(port)(raw)
	return c, err
}

func isOpen(c net.Conn) bool { return c.SetDeadline(time.Time{}) == nil }

// TestOldVersionIsExplained checks that the log suggests --tls-min-version only if that flag would admit the client.
func TestOldVersionIsExplained(t *testing.T) {
	for name, c := range map[string]struct {
		port       Port
		maxVersion uint16
		wantHints  int
	}{
		"TLS 1.2 on the client port":    {port: Client, maxVersion: tls.VersionTLS12, wantHints: 1},
		"TLS 1.3 without a certificate": {port: Client, maxVersion: tls.VersionTLS13, wantHints: 0},
		"TLS 1.2 on the peer port":      {port: Peer, maxVersion: tls.VersionTLS12, wantHints: 0},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			client := anonymous()
			client.MaxVersion = c.maxVersion

			_, _ = f.connect(c.port, client)
			f.wantLogged("handshake failed", 1)
			f.wantLogged("--tls-min-version=TLS1.2", c.wantHints)
		})
	}
}

// TestClientModes checks which clients each port accepts in each client mode. The mode applies to the client and
// metrics ports, and never opens up the peer and admin ports.
func TestClientModes(t *testing.T) {
	f := newFixture(t)
	for _, c := range []struct {
		port                        Port
		mode                        string
		plain, anonymous, certified bool // which clients are accepted: without TLS, without and with a certificate
	}{
		{port: Client, mode: "Disable", plain: true},
		// A trailing newline in the file is ignored.
		{
			port:      Client,
			mode:      "Allow\n",
			plain:     true,
			anonymous: true,
			certified: true,
		},
		{port: Client, mode: "Require", certified: true},

		// The kubelet's probes use TLS without a certificate, in every mode.
		{
			port:      Metrics,
			mode:      "Disable",
			plain:     true,
			anonymous: true,
			certified: true,
		},
		{
			port:      Metrics,
			mode:      "Allow",
			plain:     true,
			anonymous: true,
			certified: true,
		},
		{port: Metrics, mode: "Require", anonymous: true, certified: true},

		{port: Peer, mode: "Disable", certified: true},
		{port: Peer, mode: "Allow", certified: true},
		{port: Peer, mode: "Require", certified: true},
		{port: Admin, mode: "Disable", certified: true},
		{port: Admin, mode: "Allow", certified: true},
		{port: Admin, mode: "Require", certified: true},
	} {
		// Use the certificate that the port expects. Create names its subdirectories after the roles.
		holder := DirClient
		if role := c.port.role(); role != "" {
			holder = string(role)
		}

		f.writeAndReload(pki.FileClientMode, c.mode)
		var got []bool
		for _, config := range []*tls.Config{nil, anonymous(), f.clientFrom(holder)} {
			_, err := f.connect(c.port, config)
			got = append(got, err == nil)
		}

		if want := []bool{c.plain, c.anonymous, c.certified}; !slices.Equal(got, want) {
			t.Errorf("%s port in mode %q accepts [plain anonymous certified] = %v, want %v", c.port, c.mode, got, want)
		}
	}
}

// TestSingleFiles checks a configuration without a TLS directory. The admin port inherits its missing files from the
// peer port, the metrics port uses the client port's files, and TLS 1.2 is allowed.
func TestSingleFiles(t *testing.T) {
	f, other := newFixture(t), newFixture(t)
	o := Options{
		Peer:   f.options.Files(Peer),
		Admin:  Files{CA: other.path(pki.FileMemberCA)},
		Client: f.options.Files(Client),
	}

	// The metrics port requires the client port's certificates, unless PlainMetrics is set.
	for _, o.PlainMetrics = range []bool{false, true} {
		check(f.load(o))
		if _, err := f.connect(Metrics, nil); (err == nil) != o.PlainMetrics {
			t.Errorf("plain-text scrape: error = %v, want success = %v", err, o.PlainMetrics)
		}
		if got := f.MayMonitor(&tls.ConnectionState{}); got != o.PlainMetrics {
			t.Errorf("MayMonitor without a certificate = %v, want %v", got, o.PlainMetrics)
		}
	}

	// The admin port presents the peer certificate, but trusts only its own CA. must fails if a client is rejected.
	must(f.connect(Admin, other.clientFrom(DirOperator)))
	if _, err := f.connect(Admin, f.clientFrom(DirOperator)); err == nil {
		t.Error("the admin port accepted a certificate from the peer CA, want it to trust only its own CA")
	}

	// The client port accepts TLS 1.2.
	old := f.clientFrom(DirClient)
	old.MaxVersion = tls.VersionTLS12
	must(f.connect(Client, old))
}

// TestReloadClosesForbiddenConnections opens one connection of each kind, and then tightens the files step by step.
// Each reload must close exactly the connections that it forbids. Adding a CA closes none, and removing a CA closes
// those that it signed.
func TestReloadClosesForbiddenConnections(t *testing.T) {
	f, other := newFixture(t), newFixture(t)
	f.writeAndReload(pki.FileClientMode, "Allow")

	open := map[string]net.Conn{
		"plain client":     must(f.connect(Client, nil)),
		"anonymous client": must(f.connect(Client, anonymous())),
		"member":           must(f.connect(Peer, f.clientFrom(DirMember))),
		"operator":         must(f.connect(Admin, f.clientFrom(DirOperator))),
		"client":           must(f.connect(Client, f.clientFrom(DirClient))),
		"scraper":          must(f.connect(Metrics, f.clientFrom(DirClient))),
		"probe":            must(f.connect(Metrics, anonymous())),
	}

	f.clock = f.clock.Add(CALifetime + time.Hour) // expiry alone must not close a connection
	for i, step := range []struct {
		file, text string
		closes     []string
	}{
		{pki.FileClientMode, "Require", []string{"plain client", "anonymous client"}},
		{pki.FileMemberCA, other.read(pki.FileMemberCA) + f.read(pki.FileMemberCA), nil},
		{pki.FileMemberCA, other.read(pki.FileMemberCA), []string{"member", "operator"}},
		{pki.FileClientCA, other.read(pki.FileClientCA) + f.read(pki.FileClientCA), nil},
		{pki.FileClientCA, other.read(pki.FileClientCA), []string{"client", "scraper"}},
	} {
		f.writeAndReload(step.file, step.text)
		for name, c := range open {
			if want := !slices.Contains(step.closes, name); isOpen(c) != want {
				t.Errorf("step %d: connection of the %s: open = %v, want %v", i, name, isOpen(c), want)
			}
			if !isOpen(c) {
				delete(open, name)
			}
		}
	}
}

// TestReloadWaitsForWriter checks that a reload that reads a half-written file uses only the final contents, even
// though the first half is a valid CA bundle too.
func TestReloadWaitsForWriter(t *testing.T) {
	f, other := newFixture(t), newFixture(t)
	client := must(f.connect(Client, f.clientFrom(DirClient)))
	firstHalf := other.read(pki.FileClientCA)
	bundle := firstHalf + f.read(pki.FileClientCA)

	finishWrite := sync.OnceFunc(func() { check(os.WriteFile(f.path(pki.FileClientCA), []byte(bundle), 0o600)) })
	f.settle = during(finishWrite)
	f.writeAndReload(pki.FileClientCA, firstHalf)

	if !isOpen(client) {
		t.Error("the reload closed the connection of a client whose CA is in the second half of the bundle")
	}
	if _, err := f.connect(Client, other.clientFrom(DirClient)); err != nil {
		t.Errorf("client of the first CA in the bundle: error = %v, want nil", err)
	}
}

// TestStartWaitsForWriter checks that Load waits for a file that is being overwritten, instead of failing.
func TestStartWaitsForWriter(t *testing.T) {
	f := newFixture(t)
	complete := f.read(pki.FileClientCA)
	check(os.WriteFile(f.path(pki.FileClientCA), nil, 0o600))

	finishWrite := sync.OnceFunc(func() { check(os.WriteFile(f.path(pki.FileClientCA), []byte(complete), 0o600)) })
	if _, err := load(t.Context(), f.options, time.Now, during(finishWrite), f.log); err != nil {
		t.Errorf("load while a file is being written: error = %v, want nil", err)
	}
}

// TestReloadReportsEndlessWriter checks that a file that is overwritten continuously is reported and not used, even if
// every read finds the same contents.
func TestReloadReportsEndlessWriter(t *testing.T) {
	f := newFixture(t)
	digest := f.Status().Digest

	f.settle = during(func() {
		f.clock = f.clock.Add(settleTime)
		check(os.Chtimes(f.path(pki.FileClientMode), f.clock, f.clock))
	})
	f.writeAndReload(pki.FileClientMode, "Allow")

	s := f.Status()
	if s.Digest != digest {
		t.Errorf("Digest = %s, want the previous digest %s", s.Digest, digest)
	}
	if want := "change continuously"; !strings.Contains(s.Problem, want) {
		t.Errorf("Problem = %q, want it to contain %q", s.Problem, want)
	}
}

// TestReloadDuringHandshake checks that a client cannot keep using a removed CA by delaying its handshake.
func TestReloadDuringHandshake(t *testing.T) {
	f, other := newFixture(t), newFixture(t)
	slow := f.clientFrom(DirMember)
	// The client calls this hook in the middle of the handshake, after the server has chosen its policy.
	slow.VerifyConnection = func(tls.ConnectionState) error {
		f.writeAndReload(pki.FileMemberCA, other.read(pki.FileMemberCA))
		return nil
	}
	if _, err := f.connect(Peer, slow); err == nil {
		t.Error("the handshake succeeded although its CA was removed in the meantime, want an error")
	}
	// The reload also warns that this member's own certificate is no longer signed by a trusted CA.
	f.wantLogged("no valid member CA", 1)
}

// TestDialPeerVerifies checks that DialPeer rejects a server that is not a member of the same cluster.
func TestDialPeerVerifies(t *testing.T) {
	f := newFixture(t)
	for name, config := range map[string]*tls.Config{
		"member":     f.clientFrom(DirMember),
		"operator":   f.clientFrom(DirOperator),
		"another CA": newFixture(t).clientFrom(DirMember),
	} {
		l := must(tls.Listen("tcp", "127.0.0.1:0", config))
		defer l.Close()

		go func() {
			if c, err := l.Accept(); err == nil {
				_, _ = c.Read(make([]byte, 1)) // performs the handshake
				c.Close()
			}
		}()

		c, err := f.DialPeer(t.Context(), new(net.Dialer).DialContext, l.Addr().String())
		if (err == nil) != (name == "member") {
			t.Errorf("DialPeer to %q: error = %v, want success only for a member", name, err)
		}
		if err == nil {
			c.Close()
		}
	}
}

// TestUnusableFiles checks that an unusable file makes Load fail, whereas Reload reports the same problem once and
// keeps the previous files.
func TestUnusableFiles(t *testing.T) {
	f := newFixture(t)
	f.writeAndReload(pki.FileClientMode, "Require")
	digest := f.Status().Digest
	for i, c := range []struct {
		name string
		file string
		text string
		want string // a substring of the reported problem
	}{
		{
			name: "certificate that is not PEM",
			file: pki.FileMemberCert,
			text: "garbage",
			want: "no certificate found",
		},
		{
			name: "key of another certificate",
			file: pki.FileServerKey,
			text: f.read(pki.FileMemberKey),
			want: "does not match",
		},
		{
			name: "empty CA bundle",
			file: pki.FileClientCA,
			text: "",
			want: "no certificate found",
		},
		{
			name: "CA bundle that ends within a certificate",
			file: pki.FileMemberCA,
			text: f.read(pki.FileMemberCA) + "-----BEGIN",
			want: "truncated",
		},
		{
			name: "oversized file",
			file: pki.FileServerCert,
			text: strings.Repeat("x", maxFileBytes+1),
			want: "larger than",
		},
		{
			name: "empty client mode",
			file: pki.FileClientMode,
			text: "",
			want: "[Disable Allow Require]",
		},
	} {
		// Break the file and reload twice, which must log the problem only once. Also try to start with the file.
		good := f.read(c.file)
		f.writeAndReload(c.file, c.text)
		f.Reload(f.t.Context())
		_, err := load(t.Context(), f.options, time.Now, f.settle, f.log)
		s := f.Status()
		if s.Digest != digest {
			t.Errorf("%s: Digest = %s, want the previous digest %s", c.name, s.Digest, digest)
		}
		if s.Problem != fmt.Sprint(err) {
			t.Errorf("%s: Problem = %q, want the error from load, %v", c.name, s.Problem, err)
		}
		if !strings.Contains(s.Problem, c.want) || !strings.Contains(s.Problem, f.path(c.file)) {
			t.Errorf("%s: Problem = %q, want it to contain the file's path and %q", c.name, s.Problem, c.want)
		}

		// The log accumulates over the cases, so it must have one line for each case so far.
		f.wantLogged("cannot reload", i+1)

		// Clients can still connect, and restoring the file clears the problem.
		must(f.connect(Client, f.clientFrom(DirClient)))
		f.writeAndReload(c.file, good)
		if f.Status().Problem != "" {
			t.Errorf("after restoring %s: Problem = %q, want none", c.file, f.Status().Problem)
		}
	}
}

// TestUnusablePeerFileErrorHasFlag checks that the error for an individual file mentions that file's flag.
func TestUnusablePeerFileErrorHasFlag(t *testing.T) {
	f := newFixture(t)
	for name, c := range map[string]struct {
		files   Files
		wantErr string
	}{
		"the client port's certificate": {files: f.options.Files(Client), wantErr: "does not identify a member"},
		"a directory":                   {files: Files{Cert: f.dir}, wantErr: "not a regular file"},
	} {
		err := f.load(Options{Peer: c.files})
		if !strings.Contains(fmt.Sprint(err), "--peer-cert-file") || !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("load with %s: error = %v, want it to contain --peer-cert-file and %q", name, err, c.wantErr)
		}
	}
}

// TestStatusListsPlainClients checks that the status lists the client port's plain-text clients by address, keeps
// disconnected clients for plainRetention, and has a bounded size.
func TestStatusListsPlainClients(t *testing.T) {
	f := newFixture(t)
	f.writeAndReload(pki.FileClientMode, "Allow")
	// Address 1 has two open connections, and address 2 has disconnected. Addresses 3 and 4 must not be listed, because
	// one uses TLS, and the other the metrics port.
	must(f.connectFrom(1, Client, nil))
	must(f.connectFrom(1, Client, nil))
	must(f.connectFrom(2, Client, nil)).Close()
	must(f.connectFrom(3, Client, anonymous()))
	must(f.connectFrom(4, Metrics, nil))

	// Each entry is address=connections. The second round runs after plainRetention.
	for _, want := range []string{"127.0.0.1=2 127.0.0.2=0 ", "127.0.0.1=2 "} {
		got := ""
		for _, c := range f.Status().PlainClients {
			got += fmt.Sprintf("%s=%d ", c.Address, c.Connections)
		}
		if got != want {
			t.Errorf("PlainClients = %q, want %q", got, want)
		}
		if s := f.Stats(Client); s.Plain != 2 || s.Anonymous != 1 {
			t.Errorf("Stats has %d plain and %d anonymous connections, want 2 and 1", s.Plain, s.Anonymous)
		}
		f.clock = f.clock.Add(plainRetention + time.Second)
	}

	// More clients than the list can hold connect and disconnect.
	for i := range byte(2 * maxPlainClients) {
		must(f.connectFrom(10+i, Client, nil)).Close()
	}

	listed, kept := len(f.Status().PlainClients), len(f.mu.plainClosed)
	if listed != maxPlainClients || kept != maxPlainClients {
		t.Errorf("%d addresses are listed and %d are stored, want %d for both", listed, kept, maxPlainClients)
	}
}

// TestFailedHandshakesAreLogged causes three failures in each of two log intervals. All six must be counted, but only
// the first of each interval is logged, with the reason and the certificate's subject.
func TestFailedHandshakesAreLogged(t *testing.T) {
	f := newFixture(t)
	for range 2 {
		for range 3 {
			_, _ = f.connect(Peer, f.clientFrom(DirOperator))
		}
		f.clock = f.clock.Add(failureLogInterval)
	}

	f.wantLogged("needs one of [spiffe://raftsman.dev/cluster/demo/member]", 2)
	f.wantLogged(`"subject"="CN=operator"`, 2)
	if n := f.Stats(Peer).FailedHandshakes; n != 6 {
		t.Errorf("FailedHandshakes = %d, want 6", n)
	}
}

// TestCreateWritesUsableFilesOnce checks that the operator certificate from Create works on the admin port, that keys
// are private, and that a second Create does not overwrite them.
func TestCreateWritesUsableFilesOnce(t *testing.T) {
	f := newFixture(t)
	must(f.connect(Admin, must(OperatorConfig(CredentialFiles(filepath.Join(f.dir, DirOperator))))))
	key := f.read(pki.FileMemberKey)
	err := Create(f.dir, "demo", []string{"a"}, f.clock, time.Hour)
	if !errors.Is(err, os.ErrExist) {
		t.Errorf("Create in an existing directory: error = %v, want os.ErrExist", err)
	}
	if f.read(pki.FileMemberKey) != key {
		t.Error("Create in an existing directory overwrote the member's key")
	}
	if mode := must(os.Stat(f.path(pki.FileMemberKey))).Mode(); mode != 0o600 {
		t.Errorf("mode of a key file = %v, want 0600", mode)
	}
}

func TestCreateRejectsInvalidClusterName(t *testing.T) {
	err := Create(filepath.Join(t.TempDir(), "certs"), "a/b", []string{"a"}, time.Now(), time.Hour)
	if !strings.Contains(fmt.Sprint(err), "--cluster") {
		t.Errorf("Create with a slash in the cluster name: error = %v, want it to mention --cluster", err)
	}
}

// TestFallbackCertificate checks that a client gets the fallback certificate only for a name that the fallback has and
// the server certificate lacks.
func TestFallbackCertificate(t *testing.T) {
	f := newFixture(t)
	ca := must(pki.NewCA("company", f.clock, time.Hour))
	issue := func(name, certFile, keyFile string, hosts ...string) {
		pair := must(ca.Issue(pki.Leaf{CommonName: name, Hosts: hosts, Server: true}, f.clock, time.Hour))
		f.writeAndReload(keyFile, string(pair.Key))
		f.writeAndReload(certFile, string(pair.Cert))
	}
	// presented returns the common name of the certificate that the port presents to a client that asks for host.
	presented := func(port Port, host string) string {
		names := make(chan string, 1)
		config := f.clientFrom(DirClient)
		config.ServerName = host
		config.VerifyConnection = func(s tls.ConnectionState) error {
			names <- s.PeerCertificates[0].Subject.CommonName
			return nil
		}
		must(f.connect(port, config))
		return <-names
	}

	issue("own", pki.FileServerCert, pki.FileServerKey, "*.shop.svc", "db.example.com")
	issue("fallback", pki.FileFallbackCert, pki.FileFallbackKey, "demo.shop.svc", "*.demo-peer.shop.svc", "localhost")
	for host, want := range map[string]string{
		"db.example.com":            "own",
		"demo.shop.svc":             "own",
		"unknown.example.com":       "own",
		"192.0.2.1":                 "own",
		"demo-0.demo-peer.shop.svc": "fallback",
		"localhost":                 "fallback",
	} {
		for _, port := range []Port{Client, Metrics} {
			if got := presented(port, host); got != want {
				t.Errorf("the %s port presents %q for %s, want %q", port, got, host, want)
			}
		}
	}

	f.writeAndReload(pki.FileFallbackCert, "")
	if got := presented(Client, "localhost"); got != "own" {
		t.Errorf("after the fallback was removed, the port presents %q, want \"own\"", got)
	}
}

// TestWarningBeforeExpiry checks that the expiry warning comes only after an automatic renewal would have happened, and
// is logged once.
func TestWarningBeforeExpiry(t *testing.T) {
	f := newFixture(t)
	// The warning begins in the last sixth of the one-hour lifetime, and automatic renewals happen before that.
	f.clock = f.clock.Add(40 * time.Minute)
	f.Reload(f.t.Context())
	if warning := f.Status().Expiring; warning != "" {
		t.Errorf("Expiring after two thirds of the lifetime = %q, want no warning", warning)
	}

	f.clock = f.clock.Add(15 * time.Minute)
	f.Reload(f.t.Context())
	f.Reload(f.t.Context())
	if f.Status().Expiring == "" {
		t.Error("Expiring is empty five minutes before the expiry, want a warning")
	}
	f.wantLogged("needs to be renewed", 1)
}
