//go:build linux

package torture

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"raftsman.dev/hack/e2e/lib/members"
)

const (
	// longestStall is in election timeouts. A fault is mild for five; the rest is for the member to catch up.
	longestStall = 4.5
	// workDuration is for how long lists and stalls are repeated in the rows with heavy work. These run one after
	// the other, so it is shorter than faultDuration, but longer than a member lets a request wait.
	workDuration = 12 * time.Second
	// Of any workCycle consecutive seeds, one has each kind of heavy work. So all runs take about equally long.
	workCycle = 10
)

// mildPlan is the settings of a generated row, and the rhythm of its fault.
type mildPlan struct {
	seed      uint64
	size      int
	election  time.Duration
	mebibytes int

	stall  time.Duration // for how long the fault lasts each time
	gap    time.Duration // between two stalls
	stalls int
}

// configure returns a system with the size and the timeouts of the plan.
func (p *mildPlan) configure(s members.System) members.System {
	s.Flags = slices.Concat(s.Flags, []string{
		fmt.Sprint("--election-timeout=", p.election.Milliseconds()),
		fmt.Sprint("--heartbeat-interval=", p.election.Milliseconds()/10),
	})
	return s.WithSize(p.size)
}

// generator draws one row. Each of its draw methods fills in a part, and returns the words for it.
type generator struct {
	*rand.Rand
	row  row
	plan mildPlan
	// listsOnLeader is set if L alone has heavy work. A deletion is work for every member.
	listsOnLeader bool
}

// mildRow returns the row of a seed. Its fault ends within five election timeouts each time, or slows all members.
func mildRow(seed uint64) row {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0))}
	g.plan.seed = seed
	g.row.mild = &g.plan

	settings := g.drawSettings()
	work := g.drawWork()
	where := g.drawTarget()
	what := g.drawFault()

	g.row.name = fmt.Sprintf("seed %d: %s %s%s; %s", seed, where, what, work, settings)
	return g.row
}

func oneOf[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func times(factor float64, d time.Duration) time.Duration { return time.Duration(factor * float64(d)) }

// elections draws a time between two numbers of election timeouts.
func (g *generator) elections(least, most float64) time.Duration {
	return times(least+g.Float64()*(most-least), g.plan.election)
}

// drawSettings prefers the defaults. Shorter election timeouts would measure the machine, and longer ones take minutes.
func (g *generator) drawSettings() string {
	g.plan.size = oneOf(g, 1, 3, 3, 3, 3, 5, 5)
	g.plan.election = oneOf(g, time.Second/2, time.Second, time.Second, time.Second, 2*time.Second)
	g.plan.mebibytes = oneOf(g, 96, 256, 512, 1024, 2048, 8192)
	return fmt.Sprintf("%d × %d MiB, election timeout %s", g.plan.size, g.plan.mebibytes, seconds(g.plan.election))
}

func (g *generator) drawMember() (role, string) {
	if g.plan.size == 1 || g.IntN(2) == 0 {
		return roleL, "L"
	}
	return roleF, "F"
}

func (g *generator) drawWork() (words string) {
	through, name := g.drawMember()
	switch g.plan.seed % workCycle {
	case 0:
		thousands := 20 + g.IntN(80)
		g.row.load = witnessedDeletion(1000*thousands, through)
		words = fmt.Sprintf("; %d,000 keys are deleted through %s", thousands, name)
	case workCycle / 2:
		clients := 30 + g.IntN(100)
		megabytes := 1 + g.IntN(8)
		g.row.load = largeLists(clients, megabytes, through)
		g.listsOnLeader = through == roleL
		words = fmt.Sprintf("; %d clients of %s list %d MB", clients, name, megabytes)
	}

	g.row.heavy = g.row.load != nil
	return words
}

// drawTarget allows a change of the leader only if the fault affects L alone.
func (g *generator) drawTarget() string {
	if g.plan.size > 1 && g.IntN(2) == 0 {
		member, name := g.drawMember()
		g.row.on = target{member}
		g.row.sameLeader = member != roleL
		return name
	}

	for member := range role(g.plan.size) {
		g.row.on = append(g.row.on, member)
	}
	g.row.sameLeader = true
	return "all"
}

func (g *generator) drawFault() string {
	// A shortage of CPU time matters most when there is work.
	cpuShare := 0.2
	if g.row.heavy {
		cpuShare = 0.6
	}

	switch {
	case g.Float64() < cpuShare:
		return g.drawShortage()
	case g.IntN(2) == 0:
		g.row.fault = paused()
		return "paused " + g.drawRhythm()
	default:
		g.row.fault = frozenDisk()
		return "with a frozen disk " + g.drawRhythm()
	}
}

// drawShortage draws a shortage of CPU time. If all members share it, it is mild however long it lasts.
func (g *generator) drawShortage() string {
	const period = 100 * time.Millisecond // as in Kubernetes

	percent := 3 + g.IntN(10)
	quota := time.Duration(percent) * period / 100
	g.row.fault = contendedCPU(quota, period)
	words := fmt.Sprintf("with %d%% of a core ", percent)
	if !g.shared() {
		return words + g.drawRhythm()
	}

	// Heavy work needs many seconds with such a quota. Beside a busy process, most of it would follow the fault.
	if g.row.heavy {
		g.row.fault = cpuLimit(quota, period)
		g.row.sameLeader = !g.listsOnLeader // only a member with work uses up its quota
	}
	g.plan.stall = faultDuration
	g.plan.stalls = 1
	return words + "for " + seconds(g.plan.stall)
}

func (g *generator) drawRhythm() string {
	g.plan.stall = g.elections(1, longestStall)
	g.plan.stalls = 1

	// A single member must be able to catch up between two stalls. Otherwise they are one long fault.
	mayRepeat := g.shared() || !g.row.heavy
	if !mayRepeat || g.IntN(3) == 0 {
		return "for " + seconds(g.plan.stall)
	}

	g.plan.gap = g.elections(1, 3)
	if g.shared() {
		g.plan.gap = g.elections(0.5, 2)
	}
	cycle := g.plan.stall + g.plan.gap
	g.plan.stalls += int(g.duration() / cycle)
	return fmt.Sprintf("for %s in every %s", seconds(g.plan.stall), seconds(cycle))
}

func (g *generator) shared() bool { return len(g.row.on) == g.plan.size }

func (g *generator) duration() time.Duration {
	if g.row.heavy {
		return workDuration
	}
	return faultDuration
}
