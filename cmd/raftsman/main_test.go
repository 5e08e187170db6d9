package main

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"raftsman.dev/cmd/internal/help"
)

// TestMain clears the variables of etcd and of the clients, so that this machine's settings do not affect the tests.
func TestMain(m *testing.M) {
	if isEtcd(os.Args[0]) { // see etcdProcess
		main()
	}

	for _, entry := range os.Environ() {
		name, _, _ := strings.Cut(entry, "=")
		if strings.HasPrefix(name, "ETCD_") || slices.Contains(clientVariables(), name) {
			_ = os.Unsetenv(name)
		}
	}
	m.Run()
}

// execute runs a command line, and returns its output.
func execute(ctx context.Context, line string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	var out strings.Builder
	root := newRootCommand()
	root.SetOut(&out)
	root.SetArgs(strings.Fields(line)[1:])
	err := root.ExecuteContext(ctx)
	return out.String(), err
}

// wantError runs a command line, and checks that it fails with an error that contains all the given parts.
func wantError(t *testing.T, line string, parts ...string) {
	t.Helper()
	_, err := execute(t.Context(), line)
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("%s: error = %v, want one that contains %q", line, err, part)
		}
	}
}

// Every command's help must fit into help.Width.
func TestHelpFits(t *testing.T) {
	for _, cmd := range help.All(newRootCommand()) {
		path := cmd.CommandPath()
		text, err := execute(t.Context(), path+" --help")
		if err != nil {
			t.Errorf("%s --help: error = %v, want nil", path, err)
		}
		if !strings.Contains(text, "Usage:") {
			t.Errorf("%s --help prints %q, want a \"Usage:\" section", path, text)
		}
		for line := range strings.SplitSeq(text, "\n") {
			if len(line) > help.Width {
				t.Errorf("%s --help: line has %d columns, want at most %d: %s", path, len(line), help.Width, line)
			}
		}
	}
}

func TestUnknownSubcommandsAreRejected(t *testing.T) {
	for _, cmd := range help.All(newRootCommand()) {
		if cmd.HasSubCommands() {
			path := cmd.CommandPath()
			wantError(t, path+" nothing", `has no command "nothing"`)
			wantError(t, path+" nothing --flag", `has no command "nothing"`)
			wantError(t, path+" nothing --help", `has no command "nothing"`)
		}
	}
}

func TestEndpointsThatASpaceSeparatesAreRejected(t *testing.T) {
	flags := clientFlags{endpoints: []string{"unix:///run/a b", "http://a:2379 http://b:2379"}}
	_, err := flags.config()

	const want = `"http://a:2379 http://b:2379" contains a space: separate the endpoints with commas`
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want one that contains %q", err, want)
	}
}

// Errors for common mistakes must suggest the right command or flag.
func TestErrorsGiveAdvice(t *testing.T) {
	wantError(t, "raftsman snapshot save x", "`etcdctl snapshot save`")
	wantError(t, "raftsman backup restore --from x", "`raftsman restore`")
	wantError(t, "raftsman operator", "`raftsman-operator`")
	wantError(t, "raftsman operator --leader-elect", "`raftsman-operator`")
	wantError(t, "raftsman operator --help", "`raftsman-operator`")
	wantError(t, "raftsman backup lsit", "`raftsman backup list`")
	wantError(t, "raftsman help backup nothing", `has no command "nothing"`)
	wantError(t, "raftsman snapshot import s.db --initial-cluster a=http://a:2380", "for one member only")
	wantError(t, "raftsman restore --initial-cluster a=http://a:2380", "for one member only")
	wantError(t, "raftsman local stop", `the argument "stop"`)
	wantError(t, "raftsman node --wal-dir w --auto-tls --name a --experimental-enable-distributed-tracing",
		"\n  --wal-dir: the log", "\n  --auto-tls: create", "\n  --enable-distributed-tracing: ")
	wantError(t, "raftsman node --client-cert-auth --peer-client-cert-auth",
		"needs --trusted-ca-file", "needs --peer-trusted-ca-file")

	// These flags pass validation, so the command fails only when it opens the missing file.
	wantError(t, "raftsman node --name=a --data-dir="+t.TempDir()+" --log-level=warn --peer-client-cert-auth=false "+
		"--client-cert-auth --cert-file=c --key-file=k --trusted-ca-file=a", "no such file")
}

func TestInvalidVariablesAreNamed(t *testing.T) {
	t.Setenv("RAFTSMAN_LOG_LEVEL", "loud")
	wantError(t, "raftsman node", "RAFTSMAN_LOG_LEVEL sets --log-level")

	t.Setenv("RAFTSMAN_ELECTION_TIMEOUT", "soon")
	t.Setenv("RAFTSMAN_INSECURE", "perhaps")
	wantError(t, "raftsman node", "RAFTSMAN_ELECTION_TIMEOUT", "RAFTSMAN_INSECURE")
}

// TestStartAsUnit starts a member the way systemd does, with variables and a notification socket. The member must send
// READY=1 even though it has no quorum.
func TestStartAsUnit(t *testing.T) {
	t.Chdir(t.TempDir()) // socket paths have a length limit
	socket, err := net.ListenPacket("unixgram", "notify")
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()

	t.Setenv("NOTIFY_SOCKET", "notify")
	t.Setenv("RAFTSMAN_DATA_DIR", "from-variable")

	// A managed member waits for the operator, and so never has a quorum here.
	t.Setenv("RAFTSMAN_MANAGED", "true")

	// None of these may prevent the start: an invalid value that a flag overrides, an empty value, and a variable that
	// Kubernetes sets for a Service.
	t.Setenv("RAFTSMAN_LOG_LEVEL", "overridden")
	t.Setenv("RAFTSMAN_ELECTION_TIMEOUT", "")
	t.Setenv("RAFTSMAN_PORT", "tcp://10.0.0.1:2379")
	for _, port := range []string{"CLIENT", "PEER", "METRICS", "ADMIN"} {
		t.Setenv("RAFTSMAN_LISTEN_"+port+"_URLS", "http://127.0.0.1:0")
	}

	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		_, err := execute(ctx, "raftsman node --name=a --log-level=error")
		done <- err
		_ = socket.Close() // unblocks ReadFrom if no message was sent
	}()

	message := make([]byte, 64)
	n, _, readErr := socket.ReadFrom(message)
	for strings.HasPrefix(string(message[:n]), "EXTEND_TIMEOUT_USEC=") { // on a slow machine
		n, _, readErr = socket.ReadFrom(message)
	}
	stop()
	if err := <-done; err != nil {
		t.Fatalf("raftsman node: error = %v, want nil", err)
	}
	if got := string(message[:n]); got != "READY=1" {
		t.Fatalf("notification = %q (read error: %v), want READY=1", got, readErr)
	}
	if _, err := os.Stat(filepath.Join("from-variable", "member", "identity")); err != nil {
		t.Errorf("the member did not use the data directory from RAFTSMAN_DATA_DIR: %v", err)
	}
}

// Default endpoints must have no scheme, because http:// would make the command ignore --cacert and --cert.
func TestDefaultEndpointsHaveNoScheme(t *testing.T) {
	for _, cmd := range help.All(newRootCommand()) {
		if f := cmd.Flags().Lookup("endpoints"); f != nil && strings.Contains(f.Value.String(), "://") {
			t.Errorf("%s: default of --endpoints = %s, want no scheme", cmd.CommandPath(), f.Value)
		}
	}
}

func wantOutput(t *testing.T, line, part string) {
	t.Helper()
	if out, err := execute(t.Context(), line); err != nil || !strings.Contains(out, part) {
		t.Fatalf("%s: error = %v, output:\n%s\nwant success, and output that contains %q", line, err, out, part)
	}
}
