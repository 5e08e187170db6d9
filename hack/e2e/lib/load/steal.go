package load

import (
	"context"
	"runtime"
	"time"

	"github.com/prometheus/procfs"

	"raftsman.dev/hack/e2e/lib/history"
)

// maxSteal is the share of the CPU time that the host of a virtual machine may take in a second that counts as
// undisturbed.
const maxSteal = 0.05

// WatchSteal records the seconds in which the host took more than maxSteal of this machine's CPU time. Latencies in
// those seconds depend on other guests of the host. It returns them when ctx ends, relative to began.
func WatchSteal(ctx context.Context, began time.Time) ([]history.Gap, error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return nil, err
	}

	var w stealDetector
	ticks := time.NewTicker(time.Second)
	defer ticks.Stop()

	for {
		stat, err := proc.Stat()
		if err != nil {
			return nil, err
		}
		w.sample(time.Since(began),
			time.Duration(stat.CPUTotal.Steal*float64(time.Second))/time.Duration(runtime.NumCPU()))
		select {
		case <-ctx.Done():
			return w.disturbed, nil
		case <-ticks.C:
		}
	}
}

// stealDetector compares each sample with the previous one.
type stealDetector struct {
	sampled    bool
	at, stolen time.Duration
	disturbed  []history.Gap
}

// sample takes the time that the host has taken from an average core since the machine started.
func (d *stealDetector) sample(at, stolen time.Duration) {
	if d.sampled && float64(stolen-d.stolen) > maxSteal*float64(at-d.at) {
		d.disturbed = append(d.disturbed, history.Gap{From: d.at, To: at})
	}
	d.sampled = true
	d.at = at
	d.stolen = stolen
}
