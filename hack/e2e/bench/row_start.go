package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/e2e/lib/members"
)

// The rows of this file measure the time from the exec of a single new member until its first acknowledged put. They
// start their own processes, always without TLS, while the three members of their part are idle.

// startCommand returns the command that starts a program as the member m. It may create files beside m.Dir.
type startCommand func(program []string, m launch.Member) ([]string, error)

func startRows() []workload {
	// etcd first waits for a random part of its election timeout, so one start says little. The exception is the row
	// in which Raftsman's startup delay decides the result.
	const starts = 5

	undelayed := func(program []string, m launch.Member) ([]string, error) {
		command, err := startReachable(program, m)
		return append([]string{"RAFTSMAN_BOOTSTRAP_DELAY=0s"}, command...), err
	}
	return []workload{
		startRow("start for a test", starts, atMost(0.5), startLocal, startOnLoopback),
		startRow("start as etcd, reachable peer URL", 1, bar{}, startReachable, startReachable),
		startRow("start as etcd, reachable peer URL, no delay", starts, atMost(0.5), undelayed, startReachable),
	}
}

// startRow records the median of several starts.
func startRow(name string, starts int, asked bar, ours, etcds startCommand) workload {
	observe := func(ctx context.Context, t *trial) error {
		start := ours
		if t.group.system.Name == "etcd" {
			start = etcds
		}

		var times []float64
		for range starts {
			took, err := t.timeStart(ctx, start)
			if err != nil {
				return err
			}
			times = append(times, took.Seconds()*1000)
		}

		t.recordFigure(figure{name, "first put", "ms", 0, asked}, median(times))
		return nil
	}
	return workload{name: name, observe: observe}
}

// startLocal runs `raftsman local` with a temporary directory.
func startLocal(program []string, m launch.Member) ([]string, error) {
	_, port, err := net.SplitHostPort(m.Client)
	return slices.Concat(program, []string{"local", "--members=1", "--open-browser=false", "--base-port=" + port}), err
}

func startOnLoopback(program []string, m launch.Member) ([]string, error) {
	return slices.Concat(program, members.EtcdArgs(m, []launch.Member{m})), nil
}

// startReachable runs the program under the name etcd, with a peer URL that is not on loopback, as Compose files do.
func startReachable(program []string, m launch.Member) ([]string, error) {
	host, err := ownAddress()
	if err != nil {
		return nil, err
	}
	_, port, err := net.SplitHostPort(m.Peer)
	if err != nil {
		return nil, err
	}
	m.Peer = net.JoinHostPort(host, port)

	link := filepath.Join(filepath.Dir(m.Dir), "etcd")
	command := slices.Concat([]string{link}, program[1:], members.EtcdArgs(m, []launch.Member{m}))
	return command, os.Symlink(program[0], link)
}

// ownAddress returns an IP address of this machine other than a loopback address.
func ownAddress() (string, error) {
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return "", err
	}

	for _, address := range addresses {
		if network, ok := address.(*net.IPNet); ok && network.IP.IsGlobalUnicast() {
			return network.IP.String(), nil
		}
	}
	return "", errors.New("this row needs a network interface other than loopback")
}

// timeStart starts a member without data, and returns the time until it has acknowledged a put.
func (t *trial) timeStart(ctx context.Context, start startCommand) (took time.Duration, err error) {
	ports, err := members.Reserve(0)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, ports.Release()) }()

	dir, err := os.MkdirTemp(t.root, "start-")
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	m := ports.Members(dir)[0]
	program, err := command(t.group.program)
	if err != nil {
		return 0, err
	}
	args, err := start(program, m)
	if err != nil {
		return 0, err
	}

	began := time.Now()
	process, err := launch.Start(m.Log, append([]string{"env", "TMPDIR=" + dir}, args...)...)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, launch.Stop(rowTimeout, process)) }()

	if err := awaitPut(ctx, m.Client); err != nil {
		return 0, fmt.Errorf("%w; the output ends with:\n%s", err, m.Tail(1000))
	}
	return time.Since(began), nil
}

// awaitPut repeats a put until it succeeds. It bypasses gRPC's backoff, which would round the time up to a second.
func awaitPut(ctx context.Context, address string) error {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		return err
	}
	defer conn.Close()

	wait := members.Wait{Limit: time.Minute, Interval: 5 * time.Millisecond}
	return wait.Until(ctx, func(ctx context.Context) error {
		conn.ResetConnectBackoff()
		_, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("first")})
		return err
	})
}
