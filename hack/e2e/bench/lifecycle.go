package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"raftsman.dev/hack/e2e/lib/kubeobjects"
	"raftsman.dev/hack/e2e/lib/members"
)

// lifecycleOptions are the flags of `bench lifecycle`.
type lifecycleOptions struct {
	options
	gigabytes float64
	mebibytes int64
	parts     []string
	saveDir   string
	// history is the size of the updates that follow the load, in gigabytes.
	history float64
	// pods generates the values. It is nil for random values.
	pods *kubeobjects.Kind
	// smallKeys, unless it is 0, is the number of keys. Their values then have valueBytes instead of objectBytes.
	smallKeys int
	// backgroundRate is the number of writes per second during an operation.
	backgroundRate int
}

// lifecycleParts are the values of --parts, in the order in which they run.
var lifecycleParts = []string{
	"writes", "hash", "snapshot", "backup", "restore", "restart", "list", "member", "compaction",
}

func parseLifecycle(args []string) (*lifecycleOptions, error) {
	o := &lifecycleOptions{}
	o.tls = true

	f := flag.NewFlagSet("bench lifecycle", flag.ContinueOnError)
	f.StringVar(&o.raftsman, "raftsman", "../../../bin/raftsman", "the raftsman program")
	f.StringVar(&o.etcd, "etcd", "", "the etcd program")
	f.StringVar(&o.etcdctl, "etcdctl", "", "the etcdctl program")
	f.StringVar(&o.etcdutl, "etcdutl", "", "the etcdutl program")
	f.StringVar(&o.system, "system", "both", "systems to run: both, raftsman or etcd")
	f.IntVar(&o.pairs, "pairs", 3, "number of times that each system is measured")
	f.Float64Var(&o.gigabytes, "gigabytes", 4, "total size of the values")
	f.Float64Var(&o.history, "history", 0,
		"gigabytes of updates after the load; the part compaction then removes them instead of half of the keys")
	pods := f.Bool("pods", false, "use Pods as values, which compress, instead of 10 KB of random bytes")
	f.IntVar(&o.smallKeys, "small-keys", 0, "load this many keys with values of 256 bytes, instead of --gigabytes")
	f.IntVar(&o.backgroundRate, "rate", 100, "writes of 1 KiB a second during each operation")
	f.Int64Var(&o.mebibytes, "memory", 1024,
		"memory limit of each Raftsman member in MiB; 0 for none, which does not need root")
	parts := f.String("parts", strings.Join(lifecycleParts, ","), "comma-separated parts to run")
	f.DurationVar(&o.measured, "measure", 5*time.Second, "duration of the part writes, and of each profile")
	f.DurationVar(&o.settling, "settle", 2*time.Minute, "maximum time to wait for idle members before a measurement")
	f.StringVar(&o.profiles, "profiles", "",
		"with --system raftsman: existing directory for CPU profiles of every member in every part")
	f.StringVar(&o.root, "data-dir", "", dataDirUsage)
	f.StringVar(&o.saveDir, "save-dir", "", "existing directory for snapshots and backups (default: --data-dir)")
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	if f.NArg() > 0 {
		return nil, fmt.Errorf("unknown argument %q", f.Arg(0))
	}

	o.parts = strings.Split(*parts, ",")
	if *pods {
		o.pods = kubeobjects.Pods()
	}
	o.keys = keys(o.valuesIn(o.gigabytes))
	if o.smallKeys > 0 {
		o.keys = keys(o.smallKeys)
		o.gigabytes = float64(o.smallKeys) * valueBytes / 1e9
	}
	return o, o.check()
}

// meanValueBytes returns the average size of a value before compression.
func (o *lifecycleOptions) meanValueBytes() int {
	switch {
	case o.pods != nil:
		return podBytes
	case o.smallKeys > 0:
		return valueBytes
	}
	return objectBytes
}

// valuesIn returns the number of values that add up to the given size.
func (o *lifecycleOptions) valuesIn(gigabytes float64) int {
	return int(gigabytes * 1e9 / float64(o.meanValueBytes()))
}

// totalGigabytes returns the size of the values and their history before compression.
func (o *lifecycleOptions) totalGigabytes() float64 { return o.gigabytes + o.history }

func (o *lifecycleOptions) check() error {
	for _, name := range o.parts {
		if !slices.Contains(lifecycleParts, name) {
			return fmt.Errorf("--parts has %q: choose from %s", name, strings.Join(lifecycleParts, ","))
		}
	}

	withEtcd := o.system != "raftsman"
	switch {
	case !slices.Contains([]string{"both", "raftsman", "etcd"}, o.system):
		return fmt.Errorf("--system is %q: it must be both, raftsman or etcd", o.system)
	case o.etcdctl == "" || (withEtcd && (o.etcd == "" || o.etcdutl == "")):
		return errors.New("--etcd, --etcdctl or --etcdutl is missing: run make bench SUITE=lifecycle")
	case withEtcd && o.profiles != "":
		return errors.New("--profiles needs --system raftsman")
	case o.takes("restore") && !o.takes("snapshot") && !o.takes("backup"):
		return errors.New("the part restore needs something to restore: add the part snapshot or backup")
	case o.smallKeys != 0 && (o.smallKeys < keysPerDelete || o.pods != nil):
		return fmt.Errorf("--small-keys must be at least %d, and cannot be used with --pods", keysPerDelete)
	case o.smallKeys == 0 && o.gigabytes < 0.1:
		return errors.New("--gigabytes must be at least 0.1")
	case o.pairs < 1 || o.measured <= 0 || o.backgroundRate < 1:
		return errors.New("--pairs, --measure and --rate must be positive")
	case o.mebibytes < 0 || o.history < 0:
		return errors.New("--memory and --history must not be negative")
	}
	return nil
}

func (o *lifecycleOptions) takes(part string) bool { return slices.Contains(o.parts, part) }

// diskBytes estimates the disk space that a run needs.
func (o *lifecycleOptions) diskBytes(systems []system) float64 {
	var stores, largest float64
	for _, s := range systems {
		store := 1.02 * o.totalGigabytes() * 1e9
		switch {
		case o.smallKeys > 0:
			store *= 2.5 // keys and metadata count too, and Raftsman's history has a copy of each small value
		case s.Name == "etcd":
			store *= 1.3 // a value takes whole pages of 4 KiB, and the log is longer
		case o.pods != nil:
			store *= 0.6 // Raftsman compresses them
		}
		stores += members.Size * store
		largest = max(largest, store)
	}

	// Only one saved copy and one restored member exist at a time.
	if o.saveDir == "" && (o.takes("snapshot") || o.takes("backup")) {
		stores += largest
	}
	if o.takes("restore") {
		stores += largest
	}
	return stores
}

// lifecycle compares the systems on the operations whose cost depends on the size of the store.
func lifecycle(ctx context.Context, args []string) (err error) {
	o, err := parseLifecycle(args)
	if err != nil {
		return err
	}
	systems, err := o.systems()
	if err != nil {
		return err
	}

	if err := o.enter(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(o.root)) }()

	if err := needSpace(o.root, o.diskBytes(systems)); err != nil {
		return err
	}
	ctx, stop := guardSpace(ctx, o.root)
	defer stop()

	debug.SetGCPercent(400) // the load generator shares the cores with the members, and there is enough memory
	o.progress = timedProgress
	host := observeMachine()
	o.progress("%v", host)

	results, err := o.measureLifecycles(ctx, systems)
	err = errors.Join(err, context.Cause(ctx))

	// If a run fails, the results up to then are still reported.
	fmt.Printf("\n%v; %d pairs, %d keys of %d bytes, %v GB of history, %d writes/s, TLS; --memory %d\n\n",
		host, o.pairs, o.keys, o.meanValueBytes(), o.history, o.backgroundRate, o.mebibytes)
	table := compare(results["raftsman"], results["etcd"], o.system == "both")
	err = errors.Join(err, printTable(os.Stdout, "etcd", table))
	fmt.Printf("\n%s\n", verdicts(table))
	return err
}

// measureLifecycles loads a cluster of each system, and then measures the clusters alternately.
func (o *lifecycleOptions) measureLifecycles(ctx context.Context, systems []system) (_ map[string]runs, err error) {
	trials := map[string]*lifecycleTrial{}
	defer func() {
		for _, t := range trials {
			err = errors.Join(err, t.cluster.Close())
		}
	}()

	for _, s := range systems {
		t := &lifecycleTrial{lifecycleOptions: o, clusterTrial: clusterTrial{settings: &o.options, subject: s}}
		if err := t.startMembers(ctx); err != nil {
			return nil, err
		}
		trials[s.Name] = t

		if err := t.runPart(ctx, "load", t.partLimit(), t.load); err != nil {
			return nil, errors.Join(err, t.cluster.Tails())
		}
	}

	return o.runPairs(ctx, systems, func(ctx context.Context, s system, pair uint64) (measurement, error) {
		return trials[s.Name].runParts(ctx, int(pair) == o.pairs-1)
	})
}
