package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"raftsman.dev/hack/e2e/lib/members"
)

func main() {
	members.ServeVolume()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	what, args := bench, os.Args[1:]
	if len(args) > 0 {
		switch args[0] {
		case "broad":
			what, args = broad, args[1:]
		case "kube":
			what, args = kube, args[1:]
		case "growth":
			what, args = growth, args[1:]
		case "lifecycle":
			what, args = lifecycle, args[1:]
		case "standby":
			what, args = standby, args[1:]
		}
	}

	if err := what(ctx, args); err != nil {
		if !errors.Is(err, flag.ErrHelp) {
			fmt.Fprintln(os.Stderr, "bench:", err)
		}
		stop()
		os.Exit(1)
	}
}

// timedProgress prints a line that begins with the time of day.
func timedProgress(format string, args ...any) {
	fmt.Printf(time.Now().UTC().Format(time.TimeOnly)+"  "+format+"\n", args...)
}

// options are the flags of `bench`.
type options struct {
	raftsman, etcd, before, system string
	etcdctl, etcdutl               string // only for `bench broad`, `bench kube` and `bench lifecycle`
	pairs                          int
	quick, list, tls, plain        bool
	json                           string
	plan
}

const beforeUsage = "another raftsman program to compare with; with --etcd as well, there are two tables"

func parse(args []string) (options, error) {
	var o options
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.StringVar(&o.raftsman, "raftsman", "../../../bin/raftsman", "the raftsman program")
	f.StringVar(&o.etcd, "etcd", "",
		"the etcd program; (cd hack/devcluster && go run . tool etcd) builds one and prints its path")
	f.StringVar(&o.before, "before", "", beforeUsage)
	f.BoolVar(&o.tls, "tls", false, "use mutual TLS on the peer and client ports of all systems")
	f.BoolVar(&o.plain, "plain", false, "with --tls: also compare with the same raftsman program in plain text")
	f.StringVar(&o.system, "system", "both", "systems to run: both, raftsman or etcd")
	f.IntVar(&o.pairs, "pairs", 5, "number of runs of each system")
	f.BoolVar(&o.quick, "quick", false, "run one short pair, only to check that everything works")
	f.StringVar(&o.json, "json", "", "file for the figures of every run in the last table")
	f.IntVar((*int)(&o.keys), "keys", million, "number of keys that the part small loads first")
	f.IntVar(&o.clients, "clients", 256, "number of clients in the workloads with many clients")
	f.IntVar(&o.conns, "conns", 16,
		"number of clientv3 clients that they share, each with a connection to every member")
	f.DurationVar(&o.warm, "warm", time.Second, "warm-up time of each workload")
	f.DurationVar(&o.measured, "measure", 5*time.Second, "measured time of each workload")
	f.DurationVar(&o.settling, "settle", 30*time.Second,
		"maximum time to wait until the members are idle after the keys are loaded")

	f.Func("parts", "run only these comma-separated parts; see --list", func(text string) error {
		o.filter.parts = strings.Split(text, ",")
		return nil
	})
	f.Func(
		"rows", "run only the rows that match this regular expression, such as \"put|watch\"; "+
			"their keys are always loaded", func(text string) (err error) {
			o.filter.rows, err = regexp.Compile(text)
			return err
		})

	f.StringVar(&o.filter.only, "only", "", "run this one row, such as \"put, 1 client\"")
	f.BoolVar(&o.list, "list", false, "print the names of the parts and rows, and exit")
	f.StringVar(&o.profiles, "profiles", "",
		"existing directory for CPU profiles of every member during every workload; profiling slows the members down")
	o.volume.declare(f)
	if err := o.place.parse(f, args); err != nil {
		return o, err
	}

	o.sizes = fullSizes
	if o.quick {
		o.sizes = quickSizes
		o.pairs = 1
		o.keys = min(o.keys, 2000)
		o.warm = 200 * time.Millisecond
		o.measured = time.Second
		o.settling = time.Second
		o.volume.scale /= 20
	}
	if o.filter.parts == nil {
		o.filter.parts = volumeClasses[o.volume.class].parts
	}

	return o, o.validate()
}

func (o *options) validate() error {
	if err := o.volume.validate(); err != nil {
		return err
	}
	for _, name := range o.filter.parts {
		if !slices.ContainsFunc(o.allParts(), func(pt part) bool { return pt.name == name }) {
			return fmt.Errorf("--parts has the unknown part %q: see --list", name)
		}
	}

	switch {
	case o.list:
		return nil
	case o.system != "both" && o.system != "raftsman" && o.system != "etcd":
		return fmt.Errorf("--system is %q: it must be both, raftsman or etcd", o.system)
	case o.volume.class != "" && o.root != "":
		return errors.New("--volume cannot be combined with --data-dir")
	case o.plain && (!o.tls || o.before != "" || o.system != "both"):
		return errors.New("--plain needs --tls, and cannot be combined with --before or --system")
	case o.tls && o.profiles != "" && o.system != "raftsman" && o.etcd != "":
		return errors.New("--profiles cannot read etcd's profiles with --tls: add --system raftsman")
	case o.system != "raftsman" && o.etcd == "" && o.before == "" && !o.plain:
		return errors.New("--etcd is missing: set it to an etcd program; (cd hack/devcluster && go run . " +
			"tool etcd) builds one and prints its path")
	case o.system != "etcd" && o.raftsman == "":
		return errors.New("--raftsman is missing: set it to a raftsman program, built with make build")
	case o.pairs < 1 || o.keys < 1 || o.clients < 1 || o.conns < 1 || o.measured <= 0:
		return errors.New("--pairs, --keys, --clients, --conns and --measure must be positive")
	case len(o.selectedParts()) == 0:
		return errors.New("--parts, --only and --rows match no row: see --list")
	}
	return nil
}

// command splits a command line into the program and its arguments, and makes the program's path absolute.
func command(text string) ([]string, error) {
	parts := strings.Fields(text)
	if len(parts) == 0 {
		return nil, nil
	}

	path, err := filepath.Abs(parts[0])
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(path); err != nil {
		return nil, fmt.Errorf("program %s: %w: build it first", parts[0], err)
	}

	parts[0] = path
	return parts, nil
}

func bench(ctx context.Context, args []string) (err error) {
	o, err := parse(args)
	if err != nil {
		return err
	}
	if o.list {
		for _, pt := range o.allParts() {
			fmt.Printf("%s\n  %s\n", pt.name, strings.Join(o.rowNames(pt), "\n  "))
		}
		return nil
	}

	systems, err := o.systems()
	if err != nil {
		return err
	}
	if o.volume.class != "" {
		return o.benchOnVolumes(ctx, systems)
	}

	if err := o.enter(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(o.root)) }()

	return o.compareSystems(ctx, systems)
}

// compareSystems runs all pairs and prints the tables.
func (o *options) compareSystems(ctx context.Context, systems []system) error {
	o.progress = timedProgress
	debug.SetGCPercent(400) // the load generator shares the cores with the members, and there is enough memory
	c := observeConditions(o.plan, o.pairs)
	c.TLS = o.tls
	o.progress("%v", c)
	results, err := o.runPairs(ctx, slices.Clone(systems), o.measure)

	// If a run fails, the results up to then are still reported.
	for _, s := range systems {
		if s.Name != "raftsman" || len(systems) == 1 {
			c.Other = s.Name
			err = errors.Join(err, o.report(results, c))
		}
	}

	return err
}

// runPairs measures the systems alternately, in reverse order in every second pair.
func (o *options) runPairs(
	ctx context.Context,
	systems []system,
	measure func(ctx context.Context, s system, seed uint64) (measurement, error),
) (map[string]runs, error) {
	results := map[string]runs{}
	var failures []error
	for pair := range o.pairs {
		for _, s := range systems {
			o.progress("pair %d of %d: %s, load average %s", pair+1, o.pairs, s.Name, firstLine("/proc/loadavg"))
			m, err := measure(ctx, s, uint64(pair))
			if len(m.order) > 0 || err == nil {
				results[s.Name] = append(results[s.Name], m)
			}
			if err != nil {
				return results, errors.Join(append(failures, err)...)
			}
			failures = append(failures, m.failures...)
		}
		slices.Reverse(systems)
	}

	return results, errors.Join(failures...)
}

// report prints the table and, in a comparison with etcd, the missed bars.
func (o *options) report(results map[string]runs, c conditions) error {
	ours, other := results["raftsman"], runs(nil) // other: the system to compare with, if there is one
	if c.Other != "raftsman" {
		other = results[c.Other]
	}

	beside := c.Other == "etcd" && o.system == "both"
	table := compare(ours, other, beside)
	if len(table) == 0 {
		return nil
	}
	if o.json != "" {
		if err := writeJSON(o.json, c, table); err != nil {
			return err
		}
	}

	fmt.Printf("\n%v\n\n", c)
	if err := printTable(os.Stdout, c.Other, table); err != nil {
		return err
	}
	if beside {
		fmt.Printf("\n%s\n", verdicts(table))
	}

	return nil
}

// systems returns the systems to run: Raftsman and those to compare with, or one of them. Raftsman runs between the
// others, so that the two runs of each pair follow each other.
func (o *options) systems() ([]system, error) {
	type side struct {
		name, command string
		make          func([]string) system
	}
	sides := []side{{"before", o.before, raftsman}, {"raftsman", o.raftsman, raftsman}, {"etcd", o.etcd, etcd}}
	if o.plain {
		sides[0] = side{"plain", o.raftsman, raftsman}
	}

	var all []system
	for _, x := range sides {
		if x.command == "" || (o.system != "both" && o.system != x.name) {
			continue
		}
		program, err := command(x.command)
		if err != nil {
			return nil, err
		}
		s := x.make(program)
		s.Name, s.TLS = x.name, o.tls && x.name != "plain"
		s.program = x.command
		all = append(all, s)
	}

	return all, nil
}
