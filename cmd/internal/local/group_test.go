package local

import (
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// adminPortInUse listens on a port that would be a member's admin port. The three ports below it, which the member
// would use for clients, peers and metrics, are free.
func adminPortInUse(t *testing.T) net.Listener {
	t.Helper()
	for range 100 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}

		free := 0
		for port := l.Addr().(*net.TCPAddr).Port - 3; port < l.Addr().(*net.TCPAddr).Port; port++ {
			if x, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port))); err == nil {
				x.Close()
				free++
			}
		}

		if free == 3 {
			return l
		}

		l.Close()
	}

	t.Fatal("no four consecutive ports are free")
	return nil
}

// If another process uses one of a member's ports, Run must fail before it starts a member or writes a file.
func TestPortsInUse(t *testing.T) {
	l := adminPortInUse(t)
	defer l.Close()

	dir := t.TempDir()
	cfg := Config{
		Binary:   "/bin/false",
		Members:  1,
		DataDir:  dir,
		BasePort: l.Addr().(*net.TCPAddr).Port - 3,
		Out:      io.Discard,
	}

	err := Run(t.Context(), cfg)
	for _, want := range []string{"--base-port", l.Addr().String()} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Run: error = %v, want one that contains %q", err, want)
		}
	}

	left, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if len(left) > 0 {
		t.Errorf("the data directory contains %v, want it empty", left)
	}
}

// The command that Run prints must include the TLS flags that the members require.
func TestClientFlags(t *testing.T) {
	const (
		serverFlags = "--cert-file a.crt --key-file a.key"
		withTLS     = "--endpoints=https://127.0.0.1:2379,https://127.0.0.1:2389"
	)
	for args, want := range map[string]string{
		"":                                   "--endpoints=http://127.0.0.1:2379,http://127.0.0.1:2389",
		"--cert-file=a.crt --key-file=a.key": withTLS + " --cacert=a.crt",
		serverFlags + " --trusted-ca-file c": withTLS + " --cacert=c --cert=CLIENT.crt --key=CLIENT.key",
	} {
		cfg := Config{Members: 2, BasePort: 2379, Args: strings.Fields(args)}
		if got := cfg.clientFlags(); got != want {
			t.Errorf("member flags %q: client flags = %q, want %q", args, got, want)
		}
	}
}

// Blocks that are reserved at the same time must differ, even though no member listens in them yet.
func TestReservedPortsAreExclusive(t *testing.T) {
	base, reservation, err := reservePorts()
	if err != nil {
		t.Fatal(err)
	}
	if again, err := reserveBlock(base); err == nil {
		again.Close()
		t.Errorf("the block at %d was reserved twice", base)
	}

	// Another program that uses a single port also makes the block unavailable.
	other, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(base+42)))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()

	reservation.Close()
	if again, err := reserveBlock(base); err == nil {
		again.Close()
		t.Errorf("the block at %d was reserved although %v is in use", base, other.Addr())
	}
}

// Without --members, a cluster resumes with the members that it has. With that flag, a difference is reported.
func TestSizeOfResumedCluster(t *testing.T) {
	for _, test := range []struct {
		existing    string
		keepSize    bool
		wantMembers int
		wantMessage string
	}{
		{existing: "", keepSize: true, wantMembers: 3},
		{existing: "m1", keepSize: true, wantMembers: 1},
		{existing: "m0 m1 m2 m3", keepSize: true, wantMembers: 4},
		{existing: "", wantMembers: 3},
		{existing: "m0 m1 m2", wantMembers: 3},
		{existing: "m1", wantMembers: 3, wantMessage: "from 1 to 3 members"},
		{existing: "m0 m1 m2 m3", wantMembers: 4, wantMessage: "keeps its 4 members"},
	} {
		cfg := Config{Members: 3, KeepSize: test.keepSize, BasePort: 2379, DataDir: t.TempDir()}
		for name := range strings.FieldsSeq(test.existing) {
			if err := os.Mkdir(filepath.Join(cfg.DataDir, name), 0o700); err != nil {
				t.Fatal(err)
			}
		}

		if got := len(cfg.initialMembers()); got != test.wantMembers {
			t.Errorf("%+v: %d members are started", test, got)
		}
		got := cfg.explainSize()
		if !strings.Contains(got, test.wantMessage) || (got == "") != (test.wantMessage == "") {
			t.Errorf("%+v: the message is %q", test, got)
		}
	}
}

// A restart must reuse the members that have data, even if members were added or removed on the live page. If fewer
// than the requested three have data, the lowest unused names are added. The map keys are the existing directories.
func TestInitialMembers(t *testing.T) {
	for existing, want := range map[string]string{
		"":            "m0 m1 m2",
		"m0":          "m0 m1 m2",
		"m1 m2 m3":    "m1 m2 m3",
		"m0 m1 m2 m5": "m0 m1 m2 m5",
		"m2 m4":       "m0 m2 m4",
	} {
		cfg := Config{Members: 3, BasePort: 2379, DataDir: t.TempDir()}
		for name := range strings.FieldsSeq(existing) {
			if err := os.Mkdir(filepath.Join(cfg.DataDir, name), 0o700); err != nil {
				t.Fatal(err)
			}
		}

		var names []string
		for _, m := range cfg.initialMembers() {
			names = append(names, m.Name)
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("existing directories %q: initialMembers = %q, want %q", existing, got, want)
		}
	}
}
