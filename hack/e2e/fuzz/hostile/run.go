package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/node/wait"
)

// What the members must achieve.
const (
	stallLimit  = 10 * time.Second
	startLimit  = 10 * time.Second
	repairLimit = time.Minute
	// shortBytes is the free space above which a member has no reason to report NOSPACE.
	shortBytes = diskBytes / 4
)

// The course of a run.
const (
	lanes        = 3 // attacks at the same time
	maxDecks     = 3
	roundLimit   = 3 * time.Minute
	fillLimit    = 3 * time.Minute
	fullFor      = 12 * time.Second // from NOSPACE to root's first aid
	settleLimit  = 10 * time.Second // for more free space after a repair
	killAfter    = 10 * time.Second // of resumed attacks, in which they use up the disks' reserve again
	restartEvery = 5 * time.Minute
	probeEvery   = 500 * time.Millisecond
	reportEvery  = 10 * time.Second
)

// run is the state of the whole test.
type run struct {
	config
	began      time.Time
	started    time.Time // of the members' processes
	last       bool      // the current round is the last one
	cluster    *cluster
	experience *experience
	attackers  *tally
	repairs    *tally
	baseline   []footprint // by member, before the first attack

	revision atomic.Int64 // the newest that root has read
	filling  atomic.Bool  // this round has reached the step that fills the disks
	full     atomic.Bool  // a request of this round has got NOSPACE while a disk was short of space

	mu            sync.Mutex
	generator     *generator
	running       map[int]string // descriptions of attacks, by their numbers
	mostInSockets uint64         // see takeMostInSockets
}

func (r *run) say(format string, args ...any) {
	fmt.Printf("%6.1fs hostile: %s\n", time.Since(r.began).Seconds(), fmt.Sprintf(format, args...))
}

// rounds runs rounds until the time is over, or one fails.
func (r *run) rounds(ctx context.Context) error {
	r.started = time.Now()
	defer background(ctx, r.report)()

	for number := 1; !r.last; number++ {
		r.say("round %d", number)
		if err := r.round(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) round(ctx context.Context) error {
	r.full.Store(false)
	r.filling.Store(false)
	if err := r.watched(ctx, r.store); err != nil {
		return err
	}

	if r.baseline == nil {
		if err := r.watched(ctx, r.recordBaseline); err != nil {
			return err
		}
		if err := r.watched(ctx, r.attackAlone); err != nil {
			return err
		}
	}

	stopAttacks := r.startAttacks(ctx)
	err := r.watched(ctx, r.endure)
	stopAttacks()
	if err != nil {
		return err
	}

	// This must precede the restart, which would hide every leak.
	if err := r.watched(ctx, r.checkLeaks); err != nil {
		return err
	}

	r.last = r.isOver()
	if r.last || time.Since(r.started) > restartEvery {
		if err := r.restart(ctx); err != nil {
			return err
		}
	}

	return r.watched(ctx, r.repair)
}

// attackAlone runs the attack rejectedCalls without any other, and checks for leaks. Among other attacks it may end
// early, because a member closes its connection as soon as another user needs the memory.
func (r *run) attackAlone(ctx context.Context) error {
	if r.only != nil && !r.only.MatchString(rejectedCallsName) {
		return nil
	}

	r.launch(ctx, newDraw(r.seed, 0).rejectedCalls())
	return r.checkLeaks(ctx)
}

// startAttacks attacks in the background. stop disconnects all attackers.
func (r *run) startAttacks(ctx context.Context) (stop func()) {
	return background(ctx, append(slices.Repeat([]func(context.Context){r.attack}, lanes), r.fill)...)
}

// endure runs the well-behaved user during the attacks until the disks are full, and then root's first aid.
func (r *run) endure(ctx context.Context) error {
	compactAt := r.revision.Load()
	var customerErr error
	stopCustomer := background(ctx, func(ctx context.Context) { customerErr = r.observeCustomer(ctx) })
	await(ctx, roundLimit, func() bool { return r.full.Load() || r.isOver() })

	r.filling.Store(true)
	await(ctx, fillLimit, r.full.Load)
	stopCustomer()
	if customerErr != nil {
		return fmt.Errorf("run the well-behaved user: %w", customerErr)
	}
	if !r.full.Load() {
		return fmt.Errorf("the disks are not full after %v of large puts", fillLimit)
	}

	r.say("the disks are full")
	pause(ctx, fullFor)
	return r.asRoot(ctx, firstAid(compactAt)...)
}

// isOver reports whether the time is over and the deck has been dealt. Attacks can keep each other from connecting, so
// it is dealt up to maxDecks times until they have had an effect.
func (r *run) isOver() bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	decks := (r.generator.dealt - lanes) / len(r.generator.cards)
	if time.Since(r.began) < r.lasts || decks < 1 {
		return false
	}
	return r.only != nil || decks >= maxDecks || checkEffect(r.attackers) == nil
}

// restart resumes the attacks, kills the members during them, and starts the members without attacks.
func (r *run) restart(ctx context.Context) error {
	stopAttacks := r.startAttacks(ctx)
	defer stopAttacks()

	pause(ctx, killAfter)
	if err := r.cluster.Ended(); err != nil {
		return fmt.Errorf("%w%s", err, r.current())
	}

	if err := r.cluster.Kill(); err != nil {
		return err
	}
	stopAttacks()

	r.started = time.Now()
	if err := r.cluster.Start(ctx); err != nil {
		return fmt.Errorf("start the members again: %w", err)
	}

	took := time.Since(r.started).Round(time.Millisecond)
	if took > startLimit {
		return fmt.Errorf("the members took %v to start again, want at most %v", took, startLimit)
	}
	r.say("killed all members during the attacks; they were ready after %v", took)
	return nil
}

func (r *run) repair(ctx context.Context) error {
	began := time.Now()
	if err := r.asRoot(ctx, append(r.cleanUp(), r.compareMembers())...); err != nil {
		return err
	}
	r.say("root has repaired the cluster in %v", time.Since(began).Round(time.Millisecond))

	// Puts succeed as soon as the reserve is free. With no more than that, the next round would end at once.
	if !r.last {
		await(ctx, settleLimit, func() bool { return r.leastFree() > diskBytes/2 })
	}
	return nil
}

// attack runs the next attacks of the generator, one after the other, until ctx ends.
func (r *run) attack(ctx context.Context) {
	for ctx.Err() == nil {
		r.mu.Lock()
		a := r.generator.next(r.revision.Load())
		number := r.generator.dealt
		r.running[number] = fmt.Sprintf("attack %d, %v", number, a)
		r.mu.Unlock()

		if r.verbose {
			r.say("attack %d, %v", number, a)
		}
		r.launch(ctx, a)

		r.mu.Lock()
		delete(r.running, number)
		r.mu.Unlock()
	}
}

// fill waits for its turn, fills the disks, and then tries to use up their reserve, until ctx ends.
func (r *run) fill(ctx context.Context) {
	await(ctx, 2*roundLimit, r.filling.Load)
	for n := 0; ctx.Err() == nil; n++ {
		d := newDraw(r.seed, n)
		if r.full.Load() {
			r.launch(ctx, d.useReserve())
		} else {
			r.launch(ctx, d.fillDisks())
		}
	}
}

// current describes the running attacks, one on a line.
func (r *run) current() string {
	r.mu.Lock()
	defer r.mu.Unlock()

	var text strings.Builder
	for _, number := range slices.Sorted(maps.Keys(r.running)) {
		text.WriteString("\n\tduring " + r.running[number])
	}
	return text.String()
}

// noteOutcome notes that the disks are full if a request says so, and the volumes confirm it.
func (r *run) noteOutcome(outcome string) {
	if strings.Contains(outcome, "space exceeded") && !r.full.Load() && r.leastFree() < shortBytes {
		r.full.Store(true)
	}
}

// leastFree returns the free space of the fullest volume, in bytes. It is 0 if a volume cannot be read.
func (r *run) leastFree() int64 {
	least := int64(math.MaxInt64)
	for _, m := range r.cluster.Members {
		var volume syscall.Statfs_t
		if err := syscall.Statfs(m.Dir, &volume); err != nil {
			return 0
		}
		least = min(least, int64(volume.Bavail)*int64(volume.Bsize))
	}
	return least
}

// watched runs a part of the test. If a member exits, stalls or exceeds its memory limit meanwhile, it cancels the part
// and returns that failure.
func (r *run) watched(ctx context.Context, part func(context.Context) error) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	var watchers []func(context.Context)
	for member, m := range r.cluster.Members {
		probes := map[string]func(context.Context) error{
			"served root on a new connection": func(ctx context.Context) error { return r.readAsRoot(ctx, member) },
			"passed its liveness probe":       func(ctx context.Context) error { return r.probe(ctx, member) },
		}

		watchers = append(watchers, func(ctx context.Context) {
			if err := r.watchMemory(ctx, member); err != nil {
				fail(fmt.Errorf("%s: %w%s", m.Name, err, r.current()))
			}
		})

		for what, probe := range probes {
			watchers = append(watchers, func(ctx context.Context) {
				if err := r.watch(ctx, m.Name+" has not "+what, probe); err != nil {
					fail(fmt.Errorf("%w%s", err, r.current()))
				}
			})
		}
	}

	stop := background(ctx, watchers...)
	err := part(ctx)
	stop()

	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return errors.Join(err, r.cluster.Ended())
}

// watch probes until ctx ends. It fails if a member exits, or if the probe does not succeed for stallLimit.
func (r *run) watch(ctx context.Context, stalled string, probe func(context.Context) error) error {
	for ; ctx.Err() == nil; pause(ctx, probeEvery) {
		err := members.Wait{Limit: stallLimit, Abort: r.cluster.Ended}.Until(ctx, probe)
		if ended := r.cluster.Ended(); ended != nil {
			return ended
		}
		if err != nil && ctx.Err() == nil {
			return fmt.Errorf("%s for %v: %w", stalled, stallLimit, err)
		}
	}
	return nil
}

func (r *run) readAsRoot(ctx context.Context, member int) error {
	conn, err := r.cluster.dial(root, member)
	if err != nil {
		return err
	}
	defer conn.Close()

	revision, err := newestRevision(ctx, conn)
	if err == nil {
		r.revision.Store(revision)
	}
	return err
}

func (r *run) probe(ctx context.Context, member int) error {
	_, err := members.Get(ctx, "http://"+r.cluster.Members[member].Metrics+"/livez")
	return err
}

// report prints the progress until ctx ends.
func (r *run) report(ctx context.Context) {
	for pause(ctx, reportEvery); ctx.Err() == nil; pause(ctx, reportEvery) {
		memory, err := r.cluster.Anonymous()
		if err != nil {
			r.say("%v", err)
		}

		r.say("%d hostile calls; revision %d; at most %d MiB of memory and %d MiB in sockets, "+
			"at least %d MiB of disk free; good user: %v",
			r.attackers.total(), r.revision.Load(), memory>>20, r.takeMostInSockets()>>20,
			r.leastFree()>>20, r.experience)
	}
}

// background runs functions until ctx ends or stop is called. stop waits for them.
func background(ctx context.Context, functions ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	for _, f := range functions {
		all.Go(func() { f(ctx) })
	}

	return func() {
		cancel()
		all.Wait()
	}
}

// await waits until a condition holds, the time limit is reached, or ctx ends.
func await(ctx context.Context, limit time.Duration, holds func() bool) {
	_ = members.Wait{Limit: limit}.Until(ctx, members.Holds(holds)) // the caller checks what it needs
}

// pause waits for the duration d or until ctx ends.
func pause(ctx context.Context, d time.Duration) { _ = wait.Sleep(ctx, d) }
