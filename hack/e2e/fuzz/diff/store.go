package main

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"raftsman.dev/hack/e2e/lib/members"
)

// maxAnswer is the maximum size of one response, in bytes.
const maxAnswer = 256 << 20

// streamWindow is fixed, so that a server soon notices a stream that is not read.
const streamWindow, connectionWindow = 64 << 10, 4 << 20

// smallMemory gives each Raftsman member the sizes of a limit of 128 MiB. The kernel does not enforce it.
const smallMemory = "GOMEMLIMIT=128MiB"

// Both systems hash passwords at the lowest cost, and their tokens outlast a sequence.
const cheapPasswords, lastingTokens = "--bcrypt-cost=4", "--auth-token-ttl=3600"

// etcdProgram returns a single etcd member. It runs without fsync, because durability is not compared.
func etcdProgram(binary string) members.System {
	return members.Etcd(1, []string{binary}, "--unsafe-no-fsync", "--quota-backend-bytes=8589934592", cheapPasswords,
		lastingTokens)
}

// raftsmanProgram returns a group of three members. Their data is small, so they may run with little free disk space.
func raftsmanProgram(binary string) members.System {
	return members.Raftsman([]string{"env", smallMemory, binary}, "--log-level=error", "--low-space-bytes=1048576",
		"--out-of-space-bytes=1048576", cheapPasswords, lastingTokens)
}

// store is a running group that started without data, with a connection to each member.
type store struct {
	*members.Group
	conns []*grpc.ClientConn
}

func startStore(ctx context.Context, system members.System, root string) (*store, error) {
	g, err := members.Start(ctx, system, root, 0, nil)
	if err != nil {
		return nil, err
	}

	s := &store{Group: g}
	for _, m := range g.Members {
		conn, err := grpc.NewClient(m.Client, grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithStaticStreamWindowSize(streamWindow), grpc.WithStaticConnWindowSize(connectionWindow),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxAnswer), grpc.MaxCallSendMsgSize(maxAnswer)))
		if err != nil {
			return nil, errors.Join(err, s.stop())
		}
		s.conns = append(s.conns, conn)
	}

	return s, nil
}

// stop ends the group and removes its data.
func (s *store) stop() error {
	for _, conn := range s.conns {
		_ = conn.Close() // the data is removed anyway
	}
	return s.Close()
}
