package backup_test

import (
	"bytes"
	"slices"
	"time"

	"raftsman.dev/node/backup/catalog"
)

// This file is part of TestModel (model_test.go), a randomized test that runs simulated clusters against an in-memory
// bucket. A world is one run with one seed.
//
// It defines the faults that a world can inject. After a fault, restores may fail, but they must never return a wrong
// state. Each fault records its effects in the type faults, so that the checks know which guarantees still apply.
//
// w.chance(n) is true with a probability of 1/n, and pick chooses a random element.

// faults holds the kinds of faults that are enabled in a world, and records their effects so far.
type faults struct {
	enabled []fault

	// happened is set once a restore may fail. injected is set only if the cause is one of the enabled faults.
	happened, injected bool
	// harmed is set if the bucket has changed without the leader's knowledge, or if another writer uses the cluster's
	// ID. The leader's status may then be too optimistic, so the checks no longer rely on it.
	harmed bool
	// flipped is set if an object is damaged in a way that a listing does not reveal. The final recovery check then
	// takes a backup first.
	flipped bool
	// wrongTimes are the periods in which a member may have trusted a wrong clock. Each period covers both the true and
	// the wrong times.
	wrongTimes []period
}

type period struct{ from, until time.Time }

type fault struct {
	name   string
	inject func(*world)
	harms  bool // whether the fault sets faults.harmed
}

func allFaults() []fault {
	return []fault{
		{name: "restart", inject: (*world).restart},
		{name: "rollback", inject: (*world).rollBack},
		{name: "election", inject: (*world).loseLeader},
		{name: "outage", inject: (*world).outage},
		{name: "full disk", inject: (*world).fillDisk},
		{name: "clock step", inject: (*world).stepClock},
		{name: "repeated write", inject: (*world).repeatWrite},
		{name: "forger", inject: (*world).startForger},
		{name: "copy", inject: (*world).startCopy, harms: true},
		{name: "lost object", inject: (*world).loseObject, harms: true},
		{name: "late object", inject: (*world).delayObject, harms: true},
		{name: "returned object", inject: (*world).returnObject, harms: true},
		{name: "damaged object", inject: (*world).damageObject, harms: true},
		{name: "unreadable object", inject: (*world).hideObject},
		{name: "readable again", inject: (*world).revealObjects},
		{name: "overwritten object", inject: (*world).overwriteObject, harms: true},
	}
}

// enable randomly enables no, a few, or all kinds of faults.
func (f *faults) enable(w *world) {
	all := allFaults()
	w.rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	f.enabled = all[:pick(w, []int{0, 2, 4, len(all)})]
}

// inject injects one of the enabled faults.
func (f *faults) inject(w *world) {
	if len(f.enabled) == 0 {
		return
	}

	chosen := pick(w, f.enabled)
	w.logf("fault: %s", chosen.name)
	f.happened = true
	f.injected = true
	f.harmed = f.harmed || chosen.harms
	chosen.inject(w)
}

// restartOn stops or kills all members, and restarts the cluster from v. If a healthy cluster stops gracefully, it also
// checks that the last write has been archived.
func (w *world) restartOn(v volume) {
	_, healthy := w.healthyStatus()
	kill := w.chance(2)
	w.cluster.shutDown(kill)
	if healthy && !kill && !w.restoresLastState(catalog.Point{Cluster: w.cluster.cluster}) {
		w.t.Fatalf("after a clean stop, the restore did not return the last state %v", w.cluster.last())
	}

	pause(w.between(time.Second, 5*time.Second))
	w.runCluster(v)
	w.logf("started on %v", w.cluster.last())
}

func (w *world) restart() { w.restartOn(w.cluster.save()) }

// rollBack restarts the cluster from a saved volume, which may belong to a history that was itself rolled back.
func (w *world) rollBack() {
	if len(w.saved) > 0 {
		w.restartOn(pick(w, w.saved))
	}
}

// loseLeader leaves the cluster without a leader for a few seconds.
func (w *world) loseLeader() {
	w.cluster.elect(-1)
	pause(w.between(time.Second, 8*time.Second))
	w.cluster.elect(w.rand.IntN(len(w.cluster.members)))
}

// outage makes the bucket unreachable for up to 30 seconds, while the test continues.
func (w *world) outage() {
	end := time.Now().Add(w.between(time.Second, 30*time.Second))
	w.bucket.change(func() { w.bucket.unreachableUntil = end })
}

// fillDisk leaves no room to retain compacted history, and then starts a bucket outage that would require it.
func (w *world) fillDisk() {
	w.retainBytes.Store(0)
	w.outage()
}

// stepClock makes a member's clock wrong while the cluster writes. The error lasts either a few seconds, or more than a
// minute, after which the archiver accepts the wrong time.
func (w *world) stepClock() {
	c := w.cluster
	member := pick(w, c.members)
	step := w.between(2*time.Second, 50*time.Second) * pick(w, []time.Duration{1, -1})
	duration := w.between(time.Second, 6*time.Second)
	if w.chance(4) {
		duration += time.Minute
	}

	// The archiver ignores a brief forward jump, so restored times must remain exact after such a jump. In all other
	// cases, wrong times can reach the bucket, and the checks must not rely on times near the jump:
	//
	//   - The archiver accepts a backward jump, and a forward jump that lasts more than a minute.
	//   - A backup records whatever the clock says. The leader may take one if the archive is unhealthy, or if the
	//     policy calls for frequent backups.
	//   - The member may still be affected by an earlier jump.
	pause(time.Second)
	_, healthy := w.healthyStatus()
	mayBackUp := !healthy || w.hasTightPolicy()
	if step < 0 || duration > time.Minute || mayBackUp || w.faults.timeMayBeWrong(time.Now()) {
		margin := step.Abs() + 2*time.Minute
		w.faults.wrongTimes = append(w.faults.wrongTimes, period{
			time.Now().Add(-margin), time.Now().Add(duration + margin),
		})
	}

	w.logf("a clock is wrong by %v for %v", step, duration)
	member.clockError.Store(int64(step))
	for range 4 {
		w.write(c)
		pause(duration / 4)
	}
	member.clockError.Store(0)
}

func (f *faults) timeMayBeWrong(t time.Time) bool {
	return slices.ContainsFunc(f.wrongTimes, func(p period) bool { return !t.Before(p.from) && !t.After(p.until) })
}

// repeatWrite makes the next upload succeed but report an error, so that the writer uploads the same content again.
func (w *world) repeatWrite() {
	w.bucket.change(func() { w.bucket.nextPut = putFault{fails: true} })
}

// startForger starts a copy of the cluster that lacks the signing key. A restore must never return its states.
func (w *world) startForger() {
	if w.signingKeyFile != "" && len(w.others) < 2 {
		w.others = append(w.others, w.start(w.cluster.save(), 1, pick(w, []string{"", w.keys.forgersKey})))
	}
}

// startCopy starts a second cluster with the same ID, from the current state or a saved state.
func (w *world) startCopy() {
	if len(w.others) < 2 {
		c := w.start(pick(w, append(w.saved, w.cluster.save())), 1, w.signingKeyFile)
		w.others = append(w.others, c)
		w.genuine = append(w.genuine, c.history)
	}
}

// harmObject applies fault to a random object, with a bias toward the three newest objects.
func (w *world) harmObject(fault func(*storedObject)) {
	choose := func(count int) int { return count - 1 - w.rand.IntN(min(count, pick(w, []int{3, count}))) }
	w.logf("on %.70s", w.bucket.harm(choose, fault))
}

func (w *world) loseObject() {
	w.harmObject(func(o *storedObject) { delete(w.bucket.objects, o.name) })
}

// delayObject makes the next upload invisible for up to 30 seconds. Half of the time, the upload also reports an error.
func (w *world) delayObject() {
	late := putFault{delay: w.between(time.Second, 30*time.Second), fails: w.chance(2)}
	w.bucket.change(func() { w.bucket.nextPut = late })
}

// returnObject makes a pruned object reappear.
func (w *world) returnObject() {
	w.bucket.change(func() {
		if len(w.bucket.deleted) > 0 {
			o := pick(w, w.bucket.deleted)
			o.modified = time.Now()
			w.bucket.objects[o.name] = o
		}
	})
}

// damageObject truncates an object, which a listing reveals, or flips one of its bits, which a listing does not reveal.
func (w *world) damageObject() {
	where := w.rand.Float64()
	truncate := w.chance(2)
	w.faults.flipped = w.faults.flipped || !truncate

	w.harmObject(func(o *storedObject) {
		at := int(where * float64(len(o.content)))
		o.content = bytes.Clone(o.content)
		if truncate || len(o.content) == 0 {
			o.content = o.content[:at]
		} else {
			o.content[at] ^= 1
		}
	})
}

// overwriteObject overwrites an object with junk. The bucket keeps the original version.
func (w *world) overwriteObject() {
	w.harmObject(func(o *storedObject) {
		if o.original == nil {
			o.original = o.content
		}
		o.content = []byte("junk")
		o.modified = time.Now()
	})
}
