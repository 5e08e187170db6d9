//go:build linux

package dropin

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/hack/seeds"
)

var (
	roundsFlag = flag.Int("dropin.rounds", 20, "the number of random conversions")
	seedFlag   = flag.Uint64("dropin.seed", 1, "the seed of the first random conversion; the others count up from it")
)

// TestRandomConversions converts etcd clusters under load and with faults. Every acknowledged write must be kept.
func TestRandomConversions(t *testing.T) {
	begin(t)
	counts := &tally{counts: map[string]int{}}
	t.Cleanup(func() { t.Logf("%d rounds from seed %d:\n%s", *roundsFlag, *seedFlag, counts) })

	for i := range uint64(*roundsFlag) {
		seed := *seedFlag + i
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()
			replay := fmt.Sprintf("make test-drop-in RUN=TestRandomConversions ROUNDS=1 SEED=%d", seed)
			seeds.Try(t, replay, func() bool {
				newRound(t, seed, counts).run()
				return !t.Failed()
			})
		})
	}
}

// tally counts what has happened in all rounds, so that a reader can see which cases were reached.
type tally struct {
	mu     sync.Mutex
	counts map[string]int
}

func (t *tally) add(what string, count int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counts[what] += count
}

func (t *tally) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()

	var text strings.Builder
	for _, what := range slices.Sorted(maps.Keys(t.counts)) {
		fmt.Fprintf(&text, "%7d  %s\n", t.counts[what], what)
	}
	return text.String()
}

// round is the conversion of one cluster.
type round struct {
	*cluster
	random *rand.Rand
	tally  *tally
	load   *load

	etcd      string         // the program that is replaced
	signal    syscall.Signal // stops etcd
	allAtOnce bool

	// updated has the members that were promoted or moved under their current ID.
	updated map[*member]bool
}

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func newRound(t *testing.T, seed uint64, counts *tally) *round {
	random := rand.New(rand.NewPCG(seed, 0))
	r := &round{
		random:    random,
		tally:     counts,
		updated:   map[*member]bool{},
		etcd:      pick(random, earlyEtcd34, earlyEtcd35, earlyEtcd35, earlyEtcd36, earlyEtcd37, etcd, etcd38),
		signal:    pick(random, syscall.SIGTERM, syscall.SIGKILL),
		allAtOnce: pick(random, false, false, true),
	}

	size := pick(random, 1, 1, 3, 3, 3, 3, 3, 3, 3, 5)
	grown := pick(random, false, true)
	flags := []string{
		"--snapshot-count=" + pick(random, "10", "100", "10000"),
		"--backend-batch-interval=" + pick(random, "1ms", "100ms", "100ms", "10s"),
	}
	t.Logf("%d members of %s with %s, growing lists: %v, stopped with %s, all at once: %v",
		size, r.etcd, flags, grown, r.signalName(), r.allAtOnce)

	if grown {
		r.cluster = growCluster(t, r.etcd, size, flags...)
		for _, m := range r.members[1:] {
			r.updated[m] = true
		}
	} else {
		r.cluster = startCluster(t, r.etcd, size, flags...)
	}
	return r
}

func (r *round) signalName() string {
	if r.signal == syscall.SIGKILL {
		return "SIGKILL"
	}
	return "SIGTERM"
}

func (r *round) run() {
	r.tally.add("rounds with "+r.etcd, 1)
	for range pick(r.random, 0, 1, 2, 3) {
		r.changeMembers()
	}

	if pick(r.random, false, true) {
		r.compact()
	}
	watch := pick(r.random, r.members...).startWatch()

	r.load = r.startLoad()
	r.swapAll()

	if pick(r.random, false, false, true) {
		r.tryPuttingEtcdBack()
	}
	for range pick(r.random, 0, 1, 2, 4) {
		r.killDuringConversion()
	}

	refused := r.awaitOutcome()
	r.tally.add("rounds with "+r.signalName(), 1)
	r.tally.add("rounds with "+r.signalName()+" that were refused at first", count(refused))
	if refused {
		r.followRemedy()
	}

	r.load.await(5)
	r.load.stop()
	r.requireConverted(watch)
	r.tally.add("acknowledged writes that were checked", r.ledger.size())
}

// changeMembers adds one event to the cluster's past.
func (r *round) changeMembers() {
	m := pick(r.random, r.members...)
	events := map[string]func(){"moves": func() { r.move(m) }}
	if len(r.members) > 1 {
		events["rejected moves"] = func() { r.rejectMove(m) }
	}

	// etcd 3.6.0 panics at a start if it replays the promotion or the move of a member that was removed since.
	breaksEtcd := r.etcd == earlyEtcd36 && r.updated[m]
	if len(r.members) > 1 && !breaksEtcd {
		events["replacements by a learner"] = func() { r.replace(m, true) }
		events["replacements by a voter"] = func() { r.replace(m, false) }
	}

	event := pick(r.random, slices.Sorted(maps.Keys(events))...)
	r.t.Logf("%s: %s", event, m.name)
	events[event]()
	r.tally.add("past "+event, 1)
}

func (r *round) move(m *member) {
	m.move(r.etcd)
	r.updated[m] = true
}

func (r *round) replace(m *member, asLearner bool) {
	m.replace(r.etcd, asLearner)
	r.updated[m] = asLearner
}

// rejectMove adds an accepted move for etcd 3.7 and 3.8, which would otherwise corrupt their own member list at later
// starts. TestReplayedRejectedMove covers that case.
func (r *round) rejectMove(m *member) {
	m.tryTakenURL()
	if r.etcd == earlyEtcd37 || r.etcd == etcd || r.etcd == etcd38 {
		m.confirmURL()
	}
}

func count(happened bool) int {
	if happened {
		return 1
	}
	return 0
}

// swapAll lets etcd serve the load for a while, and then replaces it with Raftsman on all members.
func (r *round) swapAll() {
	r.load.await(5 + r.random.IntN(40))

	if r.allAtOnce {
		stopAtOnce(r.signal, r.members)
		r.start(raftsman)
		return
	}

	for swapped, i := range r.random.Perm(len(r.members)) {
		r.members[i].stop(r.signal)
		r.members[i].start(raftsman)

		// While etcd has a quorum, its remaining members may get ahead of the swapped members.
		hasQuorum := len(r.members)-(swapped+1) > len(r.members)/2
		if hasQuorum {
			r.load.await(pick(r.random, 0, 1, 10))
		}
	}
}

func stopAtOnce(signal syscall.Signal, victims []*member) {
	for _, m := range victims {
		m.End(signal)
	}
	for _, m := range victims {
		m.AwaitExit()
	}
}

// awaitStep returns at a random moment of the conversion. The steps take only milliseconds, so it does not choose a
// time. It chooses a number of changes in a member's log or directory instead, which each step causes.
func (r *round) awaitStep() (observed *member) {
	const (
		mostChanges = 12
		// idleLimit ends the wait if the conversion is over or refused.
		idleLimit = time.Second
	)

	observed = pick(r.random, r.members...)
	for range 1 + r.random.IntN(mostChanges) {
		before := observed.trace()
		changed := members.Holds(func() bool { return observed.trace() != before })

		wait := members.Wait{Limit: idleLimit, Interval: time.Millisecond}
		if wait.Until(r.t.Context(), changed) != nil {
			break
		}
	}
	return observed
}

// trace describes the size of the member's log, and the names in its directory.
func (m *member) trace() string {
	var size int64
	if info, err := os.Stat(m.log); err == nil {
		size = info.Size()
	}

	entries, _ := os.ReadDir(m.path("member")) // an error is also a state
	return fmt.Sprint(size, entries)
}

// killDuringConversion kills one member or all of them, and starts them again.
func (r *round) killDuringConversion() {
	victims := []*member{r.awaitStep()}
	if pick(r.random, false, false, true) {
		victims = r.members
	}

	r.endRaftsman(syscall.SIGKILL, victims)
	for _, m := range victims {
		r.tally.add("kills "+m.phase(), 1)
		m.start(raftsman)
	}
}

// endRaftsman ends members at the same time. A member may have exited by itself only with a refusal.
func (r *round) endRaftsman(signal syscall.Signal, victims []*member) {
	for _, m := range victims {
		if state, crashed := m.Crashed(); crashed && m.findLine(refusalMessage) == "" {
			r.t.Fatalf("member %s has exited without a refusal: %s", m.name, state)
		}
		m.ExpectExit()
	}
	stopAtOnce(signal, victims)
}

// phase describes how far a stopped member has come.
func (m *member) phase() string {
	switch {
	case m.findLine("ready to serve client requests") != "":
		return "of a member that served"
	case !m.hasEtcdFiles():
		return "of a member that had moved etcd's files, and did not serve yet"
	case m.findLine(refusalMessage) != "":
		return "of a member that had refused"
	case m.findLine(importMessage) != "":
		return "of a member that had begun the import, and had not moved etcd's files"
	default:
		return "of a member that had neither imported nor moved etcd's files"
	}
}

// hasEtcdFiles reports whether etcd's files are still where etcd expects them.
func (m *member) hasEtcdFiles() bool {
	_, databaseErr := os.Stat(m.path("member/snap/db"))
	_, logErr := os.Stat(m.path("member/wal"))
	return databaseErr == nil && logErr == nil
}

// tryPuttingEtcdBack interrupts the conversion. If no member has passed the point of no return, etcd serves the load
// again, and is replaced a second time.
func (r *round) tryPuttingEtcdBack() {
	r.awaitStep()
	r.endRaftsman(syscall.SIGKILL, r.members)

	tooLate := slices.ContainsFunc(r.members, func(m *member) bool { return !m.hasEtcdFiles() })
	if tooLate {
		r.tally.add("times that it was too late to put etcd back", 1)
		r.start(raftsman)
		return
	}

	r.tally.add("times that etcd was put back", 1)
	r.tally.add("times that etcd was put back after the import had begun", count(r.findLine(importMessage) != ""))
	r.start(r.etcd)
	r.awaitServing()
	r.swapAll()
}

// awaitOutcome waits until all members serve, or until one refuses the conversion.
func (r *round) awaitOutcome() (refused bool) {
	var refusal string
	wait := members.Wait{Limit: waitLimit, Attempt: attemptLimit}
	wait.Require(r.t, "the conversion is complete or refused", func(ctx context.Context) error {
		refusal = r.findLine(refusalMessage)
		if refusal != "" {
			return nil
		}
		return r.serves(ctx)
	})

	if refusal != "" && !strings.Contains(refusal, unappliedReason) {
		r.t.Fatalf("got the refusal %s, want none, or one for requests that are only in etcd's logs", refusal)
	}
	return refusal != ""
}

// followRemedy does what the refusal recommends, after which the conversion must succeed.
func (r *round) followRemedy() {
	r.load.stop()
	r.endRaftsman(syscall.SIGTERM, r.members)

	r.applyLogs(r.etcd)
	r.start(raftsman)
	if r.awaitOutcome() {
		r.t.Fatalf("the conversion is refused again after the remedy: %s", r.findLine(refusalMessage))
	}
	r.load = r.startLoad()
}
