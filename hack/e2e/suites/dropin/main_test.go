//go:build linux

package dropin

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/hack/programs"
	"raftsman.dev/node/nodetest"
)

const (
	// envBinary names Raftsman's binary, and enables the tests.
	envBinary = "RAFTSMAN_DROP_IN"
	// envInner names the temporary directory of the process that runs in the namespaces.
	envInner = "RAFTSMAN_DROP_IN_DIR"

	// sourceIP is the address from which all connections in the namespace come.
	sourceIP = "10.0.0.1"
)

// The programs that a member can run. All names but the first are those of `devcluster tool`.
const (
	raftsman = "raftsman"
	etcd     = "etcd"
	etcd34   = "etcd-3.4"
	etcd35   = "etcd-3.5"
	etcd36   = "etcd-3.6"
	etcd38   = "etcd-3.8"

	earlyEtcd34 = "etcd-3.4.3"
	earlyEtcd35 = "etcd-3.5.16"
	earlyEtcd36 = "etcd-3.6.0"
	earlyEtcd37 = "etcd-3.7.0"
)

// TestMain runs the tests in a child process with its own mount, process and network namespaces, which end with it.
func TestMain(m *testing.M) {
	flag.Parse()

	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, "dropin:", err)
		code = max(code, 1)
	}
	os.Exit(code)
}

func run(m *testing.M) (code int, err error) {
	if os.Getenv(envBinary) == "" {
		return m.Run(), nil
	}

	if os.Getenv(envInner) == "" {
		return members.InNetworkNamespace("raftsman-drop-in-", envInner)
	}

	link := os.Symlink(os.Getenv(envBinary), raftsmanAsEtcd())
	if err := errors.Join(link, members.MountProc(), addAddresses(), unsetProxies()); err != nil {
		return 1, err
	}
	return m.Run(), nil
}

// raftsmanAsEtcd returns the path of a link to Raftsman that has the name etcd.
func raftsmanAsEtcd() string { return filepath.Join(os.Getenv(envInner), "etcd") }

// addAddresses does the same as `ip address add 10.0.0.1/8 dev lo; ip link set lo up`. A loopback device answers for
// all addresses of its network, and the kernel derives the length of the prefix from the address.
func addAddresses() error {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open a socket to configure the network: %w", err)
	}
	defer unix.Close(socket)

	device, deviceErr := unix.NewIfreq("lo")
	alias, aliasErr := unix.NewIfreq("lo:1")
	if err := errors.Join(deviceErr, aliasErr); err != nil {
		return err
	}

	device.SetUint16(unix.IFF_UP)
	err = errors.Join(
		alias.SetInet4Addr(netip.MustParseAddr(sourceIP).AsSlice()),
		unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, device),
		unix.IoctlIfreq(socket, unix.SIOCSIFADDR, alias),
	)
	if err != nil {
		return fmt.Errorf("configure the loopback device: %w", err)
	}
	return nil
}

// unsetProxies keeps clients and members from sending their requests to a proxy, which they cannot reach.
func unsetProxies() (err error) {
	for _, name := range []string{"http_proxy", "https_proxy"} {
		err = errors.Join(err, os.Unsetenv(name), os.Unsetenv(strings.ToUpper(name)))
	}
	return err
}

// begin skips a test unless the suite is enabled, and runs it in parallel with the other tests.
func begin(t *testing.T) {
	if os.Getenv(envBinary) == "" {
		t.Skip("NOT TESTED: run make test-drop-in as root")
	}
	t.Parallel()
}

// onBoth runs the same test on Raftsman and on the real etcd.
func onBoth(t *testing.T, test func(t *testing.T, program string)) {
	begin(t)

	for _, program := range []string{raftsman, etcd} {
		t.Run(program, func(t *testing.T) {
			t.Parallel()
			test(t, program)
		})
	}
}

// pathOf returns the path of a program. Nothing can be downloaded in the namespace, so hack/scripts/suite.sh provides
// the programs in advance.
func pathOf(t *testing.T, program string) string {
	t.Helper()
	if program == raftsman {
		return raftsmanAsEtcd()
	}

	path, err := programs.Path(context.Background(), program)
	nodetest.NoError(t, err)
	return path
}
