package backup_test

import (
	"bytes"
	"slices"
	"time"

	"raftsman.dev/node/backup/catalog"
)

// faults are the kinds of faults that a world may have, and what has happened so far.
type faults struct {
	enabled []fault

	happened bool
	// harmed says that the bucket has changed behind the leader's back, or that another writer has the cluster's ID.
	harmed bool
	// flipped says that an object is damaged, but has its size.
	flipped bool
	// wrongTimes are the periods in which a member may have believed a wrong clock, by both clocks.
	wrongTimes []period
}

type period struct{ from, until time.Time }

type fault struct {
	name   string
	inject func(*world)
	harms  bool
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

// enable chooses the kinds of a world: none, a few, or all.
func (f *faults) enable(w *world) {
	all := allFaults()
	w.rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	f.enabled = all[:pick(w, []int{0, 2, 4, len(all)})]
}

func (f *faults) inject(w *world) {
	if len(f.enabled) == 0 {
		return
	}

	chosen := pick(w, f.enabled)
	w.logf("fault: %s", chosen.name)
	f.happened = true
	f.harmed = f.harmed || chosen.harms
	chosen.inject(w)
}

// restartOn stops or kills all members, and starts them on a volume.
func (w *world) restartOn(v volume) {
	_, healthy := w.healthyStatus()
	kill := w.chance(2)
	w.cluster.shutDown(kill)
	if healthy && !kill && !w.restoresLastState(catalog.Point{Cluster: w.cluster.cluster}) {
		w.t.Fatalf("after a clean stop the newest state is not %v", w.cluster.last())
	}

	pause(w.between(time.Second, 5*time.Second))
	w.runCluster(v)
	w.logf("started on %v", w.cluster.last())
}

func (w *world) restart() { w.restartOn(w.cluster.save()) }

// rollBack may also return to a volume of an abandoned history.
func (w *world) rollBack() {
	if len(w.saved) > 0 {
		w.restartOn(pick(w, w.saved))
	}
}

func (w *world) loseLeader() {
	w.cluster.elect(-1)
	pause(w.between(time.Second, 8*time.Second))
	w.cluster.elect(w.rand.IntN(len(w.cluster.members)))
}

func (w *world) outage() {
	end := time.Now().Add(w.between(time.Second, 30*time.Second))
	w.bucket.change(func() { w.bucket.unreachableUntil = end })
}

// fillDisk leaves no room for compacted history, which an outage then needs.
func (w *world) fillDisk() {
	w.retainBytes.Store(0)
	w.outage()
}

// stepClock makes the clock of a member wrong while the cluster writes: for a few seconds, or so long that the member
// believes it.
func (w *world) stepClock() {
	c := w.cluster
	member := pick(w, c.members)
	step := w.between(2*time.Second, 50*time.Second) * pick(w, []time.Duration{1, -1})
	duration := w.between(time.Second, 6*time.Second)
	if w.chance(4) {
		duration += time.Minute
	}

	// A member believes a step back, and one that lasts. A backup believes every step.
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

// repeatWrite makes the next write seem to fail, so that its content is written again.
func (w *world) repeatWrite() {
	w.bucket.change(func() { w.bucket.nextPut = putFault{fails: true} })
}

// startForger starts a copy of the cluster without the signing key. Its states are not genuine.
func (w *world) startForger() {
	if w.signingKeyFile != "" && len(w.others) < 2 {
		w.others = append(w.others, w.start(w.cluster.save(), 1, pick(w, []string{"", w.keys.forgersKey})))
	}
}

// startCopy starts a second cluster with the same ID, on the current volume or an earlier one.
func (w *world) startCopy() {
	if len(w.others) < 2 {
		c := w.start(pick(w, append(w.saved, w.cluster.save())), 1, w.signingKeyFile)
		w.others = append(w.others, c)
		w.genuine = append(w.genuine, c.history)
	}
}

// harmObject applies a fault to one of the newest objects, or to any.
func (w *world) harmObject(fault func(*storedObject)) {
	choose := func(count int) int { return count - 1 - w.rand.IntN(min(count, pick(w, []int{3, count}))) }
	w.logf("on %.70s", w.bucket.harm(choose, fault))
}

func (w *world) loseObject() {
	w.harmObject(func(o *storedObject) { delete(w.bucket.objects, o.name) })
}

func (w *world) delayObject() {
	late := putFault{delay: w.between(time.Second, 30*time.Second), fails: w.chance(2)}
	w.bucket.change(func() { w.bucket.nextPut = late })
}

// returnObject puts a pruned object back.
func (w *world) returnObject() {
	w.bucket.change(func() {
		if len(w.bucket.deleted) > 0 {
			o := pick(w, w.bucket.deleted)
			o.modified = time.Now()
			w.bucket.objects[o.name] = o
		}
	})
}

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

// overwriteObject puts junk over an object whose original version the bucket keeps.
func (w *world) overwriteObject() {
	w.harmObject(func(o *storedObject) {
		if o.original == nil {
			o.original = o.content
		}
		o.content = []byte("junk")
		o.modified = time.Now()
	})
}
