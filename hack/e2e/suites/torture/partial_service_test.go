//go:build linux

package torture

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"time"

	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/e2e/lib/members"
)

// The readiness probe of a member's Pod, as in controllers/resource/statefulset.go.
const (
	probePeriod   = time.Second
	probeTimeout  = 2 * time.Second
	probeFailures = 2
)

// service acts like a Kubernetes Service: a new connection goes to a random ready member, and an open connection stays
// with its member, ready or not.
type service struct {
	members []launch.Member
	unready [members.MaxHosts]atomic.Bool
	// avoided members get no new connections, even while they count as ready. See unreachable.
	avoided [members.MaxHosts]atomic.Bool
}

// probe probes member i as a kubelet does, until ctx ends.
func (s *service) probe(ctx context.Context, i int, events *journal) {
	pause(ctx, rand.N(probePeriod))
	failures := 0
	for range ticks(ctx, probePeriod) {
		once, cancel := context.WithTimeout(ctx, probeTimeout)
		_, err := members.Get(once, "http://"+s.members[i].Metrics+"/readyz")
		cancel()

		failures++
		if err == nil {
			failures = 0
		}
		unready := failures >= probeFailures
		if s.unready[i].Swap(unready) != unready {
			events.add("%s: ready=%v", s.members[i].Name, !unready)
		}
	}
}

// endpoints returns the client addresses of the ready members.
func (s *service) endpoints() (ready []string) {
	for i, m := range s.members {
		if !s.unready[i].Load() && !s.avoided[i].Load() {
			ready = append(ready, m.Client)
		}
	}
	return ready
}

// dialer returns the dial function of one client. Only its first connection goes to the address that it asks for.
func (s *service) dialer() func(context.Context, string) (net.Conn, error) {
	var dialed atomic.Bool
	return func(ctx context.Context, address string) (net.Conn, error) {
		if dialed.Swap(true) {
			ready := s.endpoints()
			if len(ready) == 0 {
				return nil, errors.New("the Service has no endpoints")
			}
			address = ready[rand.N(len(ready))]
		}
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
}
