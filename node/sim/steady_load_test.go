package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/store/command"
)

// These sizes are a real case divided by 100: values of 100 KB, machines with 100 Mbit/s links, and the default limit
// of 16 MiB on appends in flight. machineRate is in bytes per second.
const (
	loadValueBytes = 1000
	machineRate    = 125_000
	inflightBytes  = 160_000
)

// steadyLoad writes through one member at a fixed rate, whether or not earlier writes have been answered.
type steadyLoad struct {
	w      *World
	member *host
	writes []*loadWrite
}

// loadWrite is one write of a steadyLoad. sent is in virtual time.
type loadWrite struct {
	sent   int64
	served bool // acknowledged within a second
}

// run sends one write now, and another after each interval.
func (l *steadyLoad) run(interval int64) {
	l.write()
	l.w.after(interval, func() { l.run(interval) })
}

// write sends one write, and records a second later whether it has been acknowledged.
func (l *steadyLoad) write() {
	w := l.w
	write := &loadWrite{sent: w.now}
	l.writes = append(l.writes, write)

	var value strings.Builder // random, so that it does not compress
	for range loadValueBytes {
		value.WriteByte(byte(w.rng.Uint32()))
	}
	p, err := l.member.propose(command.Command{Txn: command.Txn{Success: put("load", value.String())}})
	if err != nil {
		return
	}

	w.after(second, func() {
		var o replica.Outcome
		select {
		case o = <-p.Done():
			write.served = o.Err == nil
		default:
		}
	})
}

// servesAll runs the simulation for three seconds, and reports whether all writes from the first two seconds were
// served.
func (l *steadyLoad) servesAll() bool {
	from := l.w.now
	l.w.runUntil(from+3*second, nil)
	return !slices.ContainsFunc(l.writes, func(x *loadWrite) bool {
		return x.sent >= from && x.sent < from+2*second && !x.served
	})
}

// disturbances holds temporary faults, by name. Each of them ends by itself.
var disturbances = map[string]func(w *World, leader *host, load *steadyLoad){
	"a burst": func(w *World, _ *host, load *steadyLoad) {
		for range w.between(100, 400) {
			load.write()
		}
	},
	"a killed leader": func(w *World, leader *host, _ *steadyLoad) {
		leader.kill()
		w.after(w.between(second, 5*second), leader.restart)
	},
	"a slow disk of the leader": func(_ *World, leader *host, _ *steadyLoad) { leader.slowDisk() },
	"slow disks everywhere": func(w *World, _ *host, _ *steadyLoad) {
		for _, h := range w.hosts {
			h.slowDisk()
		}
	},
	"a slow leader": func(_ *World, leader *host, _ *steadyLoad) { leader.slowProcess() },
	"a clogged link to the leader": func(w *World, leader *host, load *steadyLoad) {
		w.net.clog(link{load.member.id, leader.id})
	},
	"a clogged link from the leader": func(w *World, leader *host, load *steadyLoad) {
		w.net.clog(link{leader.id, load.member.id})
	},
	"a burst and a broken connection": func(w *World, leader *host, load *steadyLoad) {
		for range 200 {
			load.write()
		}
		w.after(second, func() { w.net.disconnect(link{load.member.id, leader.id}) })
	},
}

// TestSimSteadyLoadIsServedAgain sends a steady load through a follower, which uses up to 60% of the leader's
// bandwidth, and then disturbs the cluster. The cluster must work off its backlog while the load continues. It could
// not do that if delays caused extra work, which is known as a metastable failure (Bronson et al., HotOS 2021).
func TestSimSteadyLoadIsServedAgain(t *testing.T) {
	t.Parallel()
	for _, name := range slices.Sorted(maps.Keys(disturbances)) {
		for seed := range uint64(seeds.Count(20)) {
			if err := disturbSteadyLoad(seed, name); err != nil {
				t.Errorf("steady load after %q: %v", name, err)
			}
		}
	}
}

// disturbSteadyLoad runs one seed. It returns an error unless all writes are served before the disturbance, and again
// within recoveryTime after it.
func disturbSteadyLoad(seed uint64, disturbance string) error {
	const recoveryTime = 60 * second

	plan := FaultPlan{Members: 3, KeepEntries: 10_000, TailBytes: 1 << 20, InflightBytes: inflightBytes}
	w := newWorld(seed, plan, nil)
	defer w.close()
	if err := w.bootstrap(); err != nil {
		return err
	}

	w.net.limitMachines(machineRate)
	leader := w.leader()
	load := &steadyLoad{w: w, member: pick(w, w.selectHosts(func(h *host) bool { return h != leader }))}
	// The leader sends each value to two followers, so 35 writes a second use 70 of its 125 KB/s.
	perSecond := w.between(20, 35)
	load.run(second / perSecond)
	if !load.servesAll() {
		w.fail("%d writes a second are not served before the disturbance", perSecond)
	}

	disturbances[disturbance](w, leader, load)
	w.runUntil(w.now+10*second, nil) // most faults end within this time

	for end := w.now + recoveryTime; w.failed == nil && !load.servesAll(); {
		if w.now > end {
			return fmt.Errorf("seed %d: %d writes a second are still not served after %d s%s",
				seed, perSecond, recoveryTime/second, w.describeHosts())
		}
	}
	return w.failed
}
