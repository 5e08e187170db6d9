//go:build linux

package torture

import (
	"slices"
	"time"

	"raftsman.dev/hack/e2e/lib/members"
)

// row is one partial failure.
type row struct {
	name     string
	fault    fault
	on       target
	duration time.Duration // of the fault; 0 means faultDuration
	expect   expectation
	load     extraLoad // beside the light load of every row; may be nil
	heavy    bool      // the row needs the whole machine
	memory   int64     // limit of each member in bytes; 0 for none
	// newLeader requires that L gives up its leadership, and sameLeader that it does not.
	newLeader  bool
	sameLeader bool
	// warns requires a warning or an error in a log, with the name of an affected member.
	warns bool
	// untimed lets clients wait for longer than serviceBound. A member that hardly runs, or whose packets arrive now
	// and then, may take any time to send its clients away.
	untimed bool
	// rareChecks lets HAProxy check the members only once in rareCheckPeriod.
	rareChecks bool
	// mild is nil, except in a generated row.
	mild *mildPlan
}

func (r row) isTimed() bool { return r.expect == served && !r.untimed }

// proxyBound returns how long a client behind HAProxy may be without service.
func (r row) proxyBound(f figures) time.Duration {
	if r.rareChecks {
		return f.outageBound(r) + rareCheckPeriod
	}
	return f.outageBound(r)
}

// briefDuration is long enough to lose a lease of comparedTTL, and for a silent stream to count as lost.
const briefDuration = 15 * time.Second

// faultDuration is long enough to lose a lease that was renewed just before the fault, also after an election.
const faultDuration = 25 * time.Second

// expectation selects the bounds that apply during a fault. After the fault, every client must be served again.
type expectation int

const (
	// served: a healthy majority exists, so every client is served and keeps its leases.
	served expectation = iota
	// noFlapping: no healthy majority exists. Leadership and connections must not flap.
	noFlapping
	// unstable: as noFlapping, but no link delivers heartbeats within the election timeout, so elections are
	// unavoidable. Their number is only compared with etcd's.
	unstable
	// reported: the figures have no bounds, because members cannot reach their clients or must reject requests.
	reported
)

func (e expectation) lacksMajority() bool { return e == noFlapping || e == unstable }

// role is what a member is when the fault begins.
type role int

const (
	roleL role = iota
	roleF
	roleThird
)

// target is the members that a fault affects.
type target []role

var (
	onL   = target{roleL}
	onF   = target{roleF}
	onAll = target{roleL, roleF, roleThird}
)

// fixedRows returns the severe half of the table. etcdFile refers to its rows by name.
func fixedRows() []row {
	return slices.Concat(clientRows(), restartRows(), namedRows(), systematicRows())
}

// clientRows returns the failures in which one kind of client once lost more than the witnesses.
func clientRows() []row {
	return []row{
		{
			// gRPC's backoff grows to a minute in this time. The longest row comes first, so that others overlap it.
			name:     "disk of F frozen for 130 s",
			fault:    frozenDisk(),
			on:       onF,
			duration: 130 * time.Second,
		},
		{
			name:       "F is cut off for 3 s",
			fault:      bothWays(members.Link{Loss: 1}),
			on:         onF,
			duration:   3 * time.Second,
			sameLeader: true,
		},
		{
			name:     "F is cut off for 15 s",
			fault:    bothWays(members.Link{Loss: 1}),
			on:       onF,
			duration: briefDuration,
		},
		{
			name:     "96 more leases of 10 s; connections that F opens are dropped for 15 s",
			fault:    outgoing(members.Link{DenyEgress: true}),
			on:       onF,
			duration: briefDuration,
			load:     leasesOfManyClients(96),
		},
		{
			name:       "HAProxy checks every 10 s; F is cut off for 40 s",
			fault:      bothWays(members.Link{Loss: 1}),
			on:         onF,
			duration:   40 * time.Second,
			load:       beforeCheck,
			rareChecks: true,
		},
		{
			name:       "HAProxy checks every 10 s; disk of F frozen for 40 s",
			fault:      frozenDisk(),
			on:         onF,
			duration:   40 * time.Second,
			load:       beforeCheck,
			rareChecks: true,
		},
		{
			name:     "36 more leases of 10 s; L loses 20% of its packets for 30 s",
			fault:    bothWays(members.Link{Loss: 0.2}),
			on:       onL,
			duration: 30 * time.Second,
			load:     leasesOfManyClients(36),
			untimed:  true,
		},
		{
			name:       "a watched put of 200 KB",
			fault:      noFault(),
			duration:   briefDuration,
			load:       watchedLargePut,
			sameLeader: true,
		},
	}
}

// namedRows returns the failures that Raftsman once handled badly, and those that need a load or a check of their own.
func namedRows() []row {
	return []row{
		{name: "no fault", fault: noFault(), sameLeader: true},
		{
			name:   "1. 100 Mbit/s; 35 puts of 100 KB a second through F, and once 300 more",
			fault:  bandwidth(100_000_000),
			on:     onAll,
			load:   putsWithBurst,
			heavy:  true,
			memory: 8 << 30,
		},
		{
			name:       "2. 20 Mbit/s; three puts of 1.4 MB at once",
			fault:      bandwidth(20_000_000),
			on:         onAll,
			load:       threeLargePuts,
			heavy:      true,
			sameLeader: true,
		},
		{name: "3. connections that F opens are dropped", fault: outgoing(members.Link{DenyEgress: true}), on: onF},
		{
			name:     "4, 11. disk of F frozen for 30 s",
			fault:    frozenDisk(),
			on:       onF,
			duration: 30 * time.Second,
			warns:    true,
		},
		{name: "5. F cut from L, but not from the third member", fault: cutFromLeader(), on: onF},
		{
			name:       "6. fsync takes 1.6 s on all",
			fault:      slowFsync(1600 * time.Millisecond),
			on:         onAll,
			expect:     noFlapping,
			sameLeader: true,
		},
		{name: "7. open connections of all go silent, new ones work", fault: silence(), on: onAll},
		{name: "7. open connections of F go silent, new ones work", fault: silence(), on: onF},
		{name: "7. only the connection for the renewals of F goes silent", fault: silentRenewals(), on: onF},
		{
			name:      "8. L is 200 ms away from both others",
			fault:     roundTrip(200 * time.Millisecond),
			on:        onL,
			newLeader: true,
		},
		leaseRow("9. 2,000 leases of 10 s through L; 2 ms", 2000, roleL, 2*time.Millisecond),
		leaseRow("9. 2,000 leases of 10 s through F; 2 ms", 2000, roleF, 2*time.Millisecond),
		{
			name:  "10. L has 5% of a core, and deletes 200,000 keys; a lock of 5 s",
			fault: cpuLimit(5*time.Millisecond, 100*time.Millisecond),
			on:    onL,
			load:  largeDeletion,
			heavy: true,
		},
		{
			name:     "11. F dead for 30 s",
			fault:    dead(),
			on:       onF,
			duration: 30 * time.Second,
			warns:    true,
		},
		{
			name:   "11. quorum lost: both followers dead",
			fault:  dead(),
			on:     target{roleF, roleThird},
			expect: noFlapping,
			warns:  true,
		},
		{
			name:     "11. states differ: the alarm CORRUPT is raised for F",
			fault:    corruptAlarm(),
			on:       onF,
			duration: 10 * time.Second,
			expect:   reported,
			warns:    true,
		},
		leaseRow("50,000 leases of 10 s through F; 2 ms", 50_000, roleF, 2*time.Millisecond),
		leaseRow("50,000 leases of 10 s through F; 60 ms", 50_000, roleF, 60*time.Millisecond),
		{name: "L reaches neither members nor clients", fault: unreachable(), on: onL, expect: reported},
		{name: "F reaches neither members nor clients", fault: unreachable(), on: onF, expect: reported},
		{name: "one-way cut from L", fault: outgoing(members.Link{Loss: 1}), on: onL},
		{name: "one-way cut from F", fault: outgoing(members.Link{Loss: 1}), on: onF},
		{name: "one-way cut to L", fault: incoming(members.Link{Loss: 1}), on: onL},
		{name: "one-way cut to F", fault: incoming(members.Link{Loss: 1}), on: onF},
	}
}

func leaseRow(name string, leases int, through role, distance time.Duration) row {
	return row{
		name:  name,
		fault: roundTrip(distance),
		on:    onAll,
		load:  manyLeases(leases, through),
		heavy: leases > 10_000,
	}
}

// systematicRows returns each fault of link, disk and CPU in a severe form, on L, on F and on all.
func systematicRows() (rows []row) {
	cut := bothWays(members.Link{Loss: 1})
	blackHole := bothWays(members.Link{MTU: 1400})

	for _, form := range []struct {
		name    string
		fault   fault
		onAll   expectation
		untimed bool
	}{
		{"round trip of 1.5 s", roundTrip(1500 * time.Millisecond), unstable, false},
		{"bandwidth of 100 kbit/s", bandwidth(100_000), unstable, false},
		{"packet loss of 30%", bothWays(members.Link{Loss: 0.3}), unstable, true},
		{"cut", cut, noFlapping, false},
		{"MTU black hole", blackHole, unstable, false},
		{"fsync takes 3 s", slowFsync(3 * time.Second), noFlapping, false},
		{"disk frozen", frozenDisk(), noFlapping, false},
		{"CPU for 10 ms in 1 s", contendedCPU(10*time.Millisecond, time.Second), noFlapping, true},
	} {
		add := func(where string, on target, expect expectation) {
			rows = append(rows, row{
				name:    form.name + " on " + where,
				fault:   form.fault,
				on:      on,
				untimed: form.untimed,
				expect:  expect,
			})
		}
		add("L", onL, served)
		add("F", onF, served)
		add("all", onAll, form.onAll)
	}
	return rows
}
