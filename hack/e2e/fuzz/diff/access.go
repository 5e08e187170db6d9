package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/e2e/lib/members"
)

// protection is a combination of the settings for TLS and authentication.
type protection struct {
	flags     []string
	clientTLS bool
	clientCA  bool
	peerTLS   bool
	auth      bool   // enabled after the start
	metrics   string // the scheme of --listen-metrics-urls; "" for the default
	admin     bool   // Raftsman also gets --listen-admin-urls
}

// drawProtection draws settings with which both stores start. dir has the files of newCallers.
func drawProtection(random *rand.Rand, dir string) protection {
	often := func() bool { return random.IntN(4) > 0 }
	oneOf := func(choices ...string) string { return choices[random.IntN(len(choices))] }

	p := protection{
		clientTLS: often(),
		peerTLS:   random.IntN(2) == 0,
		auth:      often(),
		metrics:   oneOf("", "http"),
	}
	p.admin = often()
	add := func(choices ...string) {
		for flag := range strings.FieldsSeq(oneOf(choices...)) {
			p.flags = append(p.flags, strings.ReplaceAll(flag, "DIR", dir))
		}
	}

	add("", "--enable-pprof")
	add("", "--auth-token=jwt,sign-method=ES256,priv-key=DIR/server.key")

	if p.clientTLS {
		p.metrics = oneOf("", "http", "https")
		add("--cert-file=DIR/server.crt --key-file=DIR/server.key")
		add("", "--tls-min-version=TLS1.3", "--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256")
	}
	p.clientCA = p.clientTLS && often()
	if p.clientCA {
		add("--trusted-ca-file=DIR/clients.crt", "--trusted-ca-file=DIR/both.crt")
		add("", "--client-cert-auth", "--client-cert-auth", "--client-cert-auth=false")
		add("", "--client-crl-file=DIR/revoked.crl")
	}

	if p.peerTLS {
		add("--peer-cert-file=DIR/peer.crt --peer-key-file=DIR/peer.key",
			"--peer-cert-file=DIR/member.crt --peer-key-file=DIR/member.key")
		add("--peer-trusted-ca-file=DIR/peers.crt", "--peer-trusted-ca-file=DIR/both.crt")
		add("", "--peer-client-cert-auth", "--peer-client-cert-auth=false")
		add("", "", "--peer-cert-allowed-cn=other --peer-cert-allowed-cn=peer",
			"--peer-cert-allowed-hostname=localhost")
		add("", "", "", "--peer-skip-client-san-verification")
	}
	return p
}

// args returns the arguments that both stores get.
func (p protection) args(m launch.Member) []string {
	client := baseURL(p.clientTLS, m.Client)
	peer := baseURL(p.peerTLS, m.Peer)

	args := []string{
		"--name=a", "--data-dir=" + m.Dir, cheapPasswords, "--heartbeat-interval=20", "--election-timeout=200",
		"--listen-client-urls=" + client, "--advertise-client-urls=" + client,
		"--listen-peer-urls=" + peer, "--initial-advertise-peer-urls=" + peer, "--initial-cluster=a=" + peer,
	}
	if p.metrics != "" {
		args = append(args, "--listen-metrics-urls="+p.metrics+"://"+m.Metrics)
	}
	return append(args, p.flags...)
}

func baseURL(secure bool, address string) string {
	if secure {
		return "https://" + address
	}
	return "http://" + address
}

// runAccess compares for c.access combinations of settings who gets in. It prints all differences.
func runAccess(ctx context.Context, out io.Writer, c config) error {
	if c.access == 0 {
		return nil
	}

	dir, err := os.MkdirTemp(c.dir, "access-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	callers, err := newCallers(dir)
	if err != nil {
		return err
	}

	differing := 0
	for i := range c.access {
		p := drawProtection(rand.New(rand.NewPCG(c.seed, uint64(i))), dir)
		settings := strings.ReplaceAll(fmt.Sprintf("%+v", p), dir+"/", "")
		fmt.Fprintf(out, "access %d of %d: %s\n", i+1, c.access, settings)

		if err := compareAccess(ctx, c, p, callers, dir); err != nil {
			fmt.Fprintln(out, err)
			differing++
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}

	if differing > 0 {
		return fmt.Errorf("seed %d: access differs with %d of %d combinations of settings", c.seed, differing, c.access)
	}
	fmt.Fprintf(out, "%d combinations of settings, %d callers: none gains access that etcd refuses\n",
		c.access, len(callers))
	return nil
}

// compareAccess starts both stores with one combination of settings. The error has a line for each difference.
func compareAccess(ctx context.Context, c config, p protection, callers []intruder, root string) error {
	ports, err := members.Reserve(0)
	if err != nil {
		return err
	}
	defer ports.Release()

	dir, err := os.MkdirTemp(root, "stores-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	layout := ports.Members(dir)
	raftsman := []string{c.raftsman, "node", "--low-space-bytes=1048576"}
	if p.admin {
		raftsman = append(raftsman, "--listen-admin-urls="+baseURL(p.peerTLS, layout[1].Admin))
	}

	var theirs, ours []powers
	var both errgroup.Group
	both.Go(func() (err error) {
		theirs, err = surveyAccess(ctx, []string{c.etcd}, layout[0], p, callers)
		return err
	})
	both.Go(func() (err error) {
		ours, err = surveyAccess(ctx, raftsman, layout[1], p, callers)
		return err
	})
	if err := both.Wait(); err != nil {
		return err
	}

	var differences []error
	for i, caller := range callers {
		differences = append(differences, judgeAccess(p, caller, theirs[i], ours[i])...)
	}
	return errors.Join(differences...)
}

// judgeAccess returns what a caller gains on Raftsman, and what a legitimate caller loses. The second part also shows
// that the attempts are able to succeed.
func judgeAccess(p protection, caller intruder, etcd, raftsman powers) (differences []error) {
	// The admin port lets the holder of a peer's certificate change the membership. On etcd it would send a proposal.
	isCertifiedPeer := p.peerTLS && etcd[actAsPeer] != ""

	for _, power := range slices.Sorted(maps.Keys(raftsman)) {
		isPowerOfPeer := isCertifiedPeer && (power == changeMembers || power == hashKeys)
		// Without a client CA, every caller gets etcd's profiles if it only chooses the right version of TLS.
		isPublic := power == takeProfiles && !p.clientCA
		if etcd[power] == "" && !isPowerOfPeer && !isPublic {
			differences = append(differences,
				fmt.Errorf("  %s can %s only on Raftsman: %s", caller.name, power, raftsman[power]))
		}
	}

	for _, power := range slices.Sorted(maps.Keys(etcd)) {
		// Raftsman serves profiles only on a metrics port.
		isOwed := caller.legitimate && (power == actAsPeer) == caller.peer && power != takeProfiles
		if isOwed && raftsman[power] == "" {
			differences = append(differences,
				fmt.Errorf("  %s can %s only on etcd: %s", caller.name, power, etcd[power]))
		}
	}
	return differences
}

// surveyAccess starts one store, and returns the powers of each caller at all its ports together.
func surveyAccess(
	ctx context.Context,
	program []string,
	m launch.Member,
	p protection,
	callers []intruder,
) (all []powers, err error) {
	process, err := launch.Start(m.Log, append(program, p.args(m)...)...)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, launch.Stop(0, process)) }()

	owner := callers[plainCaller]
	if p.clientTLS {
		owner = callers[rootCaller]
	}
	if err := prepareUsers(ctx, process, owner, m.Client, p.auth); err != nil {
		return nil, fmt.Errorf("  prepare %s: %w; its log ends with: %s", program[0], err, m.Tail(300))
	}

	addresses, err := listeningAddresses(process.Pid)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(addresses, m.Client) || !slices.Contains(addresses, m.Peer) {
		return nil, fmt.Errorf("  the ports of %s were not found, but only %v", program[0], addresses)
	}

	for _, caller := range callers {
		gained := powers{}
		for _, address := range addresses {
			attempt{caller, address, p.auth, gained}.tryAll(ctx)
		}
		all = append(all, gained)
	}
	return all, nil
}

// prepareUsers waits for a store, and creates the users root and alice. Alice may only read.
func prepareUsers(ctx context.Context, process *launch.Process, owner intruder, address string, enable bool) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	conn, err := owner.dialGRPC(address)
	if err != nil {
		return err
	}
	defer conn.Close()

	exited := func() error {
		if state, done := process.State(); done {
			return fmt.Errorf("it has exited: %s", state)
		}
		return nil
	}
	err = members.Wait{Abort: exited}.Until(ctx, func(ctx context.Context) error {
		conn.ResetConnectBackoff()
		return errorOf(pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte(secretKey)}))
	})
	if err != nil {
		return err
	}

	auth := pb.NewAuthClient(conn)
	for _, name := range []string{"root", "alice"} {
		read := &authpb.Permission{PermType: authpb.Permission_READ, Key: []byte(secretKey)}
		err = errors.Join(err,
			errorOf(auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: name})),
			errorOf(auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: name, Perm: read})),
			errorOf(auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: name, Password: rightPassword})),
			errorOf(auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: name, Role: name})))
	}

	if err != nil || !enable {
		return err
	}
	return errorOf(auth.AuthEnable(ctx, &pb.AuthEnableRequest{}))
}

func errorOf(_ any, err error) error { return err }

// listeningAddresses asks the kernel for the TCP ports of a process, and so also finds ports that no flag names.
//
//nolint:staticcheck // the replacement of NetTCP is faster, but needs another library
func listeningAddresses(pid int) (addresses []string, _ error) {
	const listening = 0x0a // TCP_LISTEN

	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return nil, err
	}
	process, err := fs.Proc(pid)
	if err != nil {
		return nil, err
	}

	open, openErr := process.FileDescriptorTargets()
	v4, v4Err := fs.NetTCP()
	v6, _ := fs.NetTCP6() // the kernel may lack IPv6

	for _, socket := range append(v4, v6...) {
		if socket.St == listening && slices.Contains(open, fmt.Sprintf("socket:[%d]", socket.Inode)) {
			addresses = append(addresses, fmt.Sprintf("127.0.0.1:%d", socket.LocalPort))
		}
	}
	return addresses, errors.Join(openErr, v4Err)
}
