package local

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"

	"raftsman.dev/cmd/raftsman/launch"
)

// This file checks the members' ports, and chooses them for --base-port 0.
//
// The members cannot simply listen on port 0, because they need each other's addresses before they start, and a member
// that is restarted on the live page needs its ports back. Instead, the command reserves a block of ports for as long
// as it runs. It does so by listening on the last port of the block, which no member uses.

const (
	// blockPorts is the number of ports in a block: enough for maxMembers, and for the reservation after them.
	blockPorts = (maxMembers + 1) * launch.PortsPerMember
	// The blocks lie below the ephemeral ports, which the system may give to an outgoing connection at any time.
	firstBlockPort = 20_000
	blockCount     = 100
)

// reservePorts reserves a block of free ports until the returned listener is closed, and returns the block's first
// port.
func reservePorts() (base int, reservation net.Listener, err error) {
	for _, block := range rand.Perm(blockCount) {
		base = firstBlockPort + block*blockPorts
		reservation, err = reserveBlock(base)
		if err == nil {
			return base, reservation, nil
		}
	}
	return 0, nil, fmt.Errorf("found no %d consecutive free ports between %d and %d: "+
		"stop other local clusters, or choose the ports with --base-port: %w",
		blockPorts, firstBlockPort, firstBlockPort+blockCount*blockPorts-1, err)
}

func reserveBlock(base int) (net.Listener, error) {
	address := func(offset int) string { return fmt.Sprintf("127.0.0.1:%d", base+offset) }

	// Reserve first. Otherwise the check could occupy a port just when a member of the block's owner needs it.
	reservation, err := net.Listen("tcp", address(blockPorts-1))
	if err != nil {
		return nil, err
	}

	for offset := range blockPorts - 1 {
		if err := checkFree(address(offset)); err != nil {
			return nil, errors.Join(err, reservation.Close())
		}
	}
	return reservation, nil
}

// portsAreFree returns an error if another process listens on one of the members' ports. That process's responses would
// otherwise be mistaken for the new member's.
func portsAreFree(members ...launch.Member) error {
	for _, m := range members {
		for _, address := range []string{m.Client, m.Peer, m.Metrics, m.Admin} {
			if err := checkFree(address); err != nil {
				return fmt.Errorf("member %s cannot use its port: stop the other process, "+
					"which may be another `raftsman local`, or use free ports with --base-port 0: %w", m.Name, err)
			}
		}
	}
	return nil
}

func checkFree(address string) error {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	return l.Close()
}
