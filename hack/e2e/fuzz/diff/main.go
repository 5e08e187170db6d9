package main

import (
	"context"
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"
)

// config holds the flags.
type config struct {
	etcd, raftsman string
	seed           uint64
	ops, each      int
	dir, script    string
	out            string
	survey, heavy  bool
	abreast        int
	access         int
}

func main() {
	var c config
	flag.StringVar(&c.etcd, "etcd", "etcd", "the etcd program")
	flag.StringVar(&c.raftsman, "raftsman", "bin/raftsman", "the raftsman program")
	flag.Uint64Var(&c.seed, "seed", 0, "seed of the sequences (0: random)")
	flag.IntVar(&c.ops, "ops", fullRun, "number of operations to compare; 0 compares only access")
	flag.IntVar(&c.each, "each", 2000, "operations per sequence; every sequence has fresh stores")
	flag.StringVar(&c.dir, "dir", "", "directory for the stores' data (default: the system's temporary directory)")
	flag.StringVar(&c.script, "script", "", "replay this script instead of random sequences")
	flag.StringVar(&c.out, "out", "", "directory for the script that reproduces a difference (default: only print it)")
	flag.BoolVar(&c.survey, "survey", false,
		"print the first difference of each sequence without shrinking it, and continue with the next sequence")
	flag.IntVar(&c.abreast, "abreast", 2, "number of sequences that run in parallel")
	flag.BoolVar(&c.heavy, "heavy", true, "play heavy.script before the random sequences")
	flag.IntVar(&c.access, "access", 20, "number of combinations of settings for which access is compared")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	if err := run(ctx, os.Stdout, c); err != nil {
		fmt.Fprintln(os.Stderr, "diff:", err)
		stop()
		os.Exit(1)
	}
}

func run(ctx context.Context, out io.Writer, c config) (err error) {
	p := &pairs{ctx: ctx, etcd: etcdProgram(c.etcd), raftsman: raftsmanProgram(c.raftsman), root: c.dir}
	defer func() { err = errors.Join(err, p.close()) }()

	if c.script != "" {
		p.want = 1
		return runScript(out, p, c.script)
	}

	if c.seed == 0 {
		c.seed = rand.Uint64() >> 32
	}
	if err := runAccess(ctx, out, c); err != nil || c.ops == 0 {
		return err
	}
	if c.heavy {
		if err := runHeavy(ctx, out, c); err != nil {
			return fmt.Errorf("heavy.script: %w", err)
		}
	}

	fmt.Fprintf(out, "seed %d, %d operations in sequences of %d\n", c.seed, c.ops, c.each)
	r := &runner{
		config: c,
		out:    out,
		pairs:  p,
		met:    newMatrix(),
		begin:  time.Now(),
	}

	err = r.run()
	enough, took := r.met.print(out), time.Since(r.begin).Round(time.Second)
	if err != nil {
		return fmt.Errorf("seed %d, after %d operations in %v: %w", c.seed, r.met.ops, took, err)
	}
	if r.differing > 0 {
		return fmt.Errorf("seed %d: %d operations, %d sequences with differences, in %v",
			c.seed, r.met.ops, r.differing, took)
	}

	fmt.Fprintf(out, "seed %d: %d operations, no difference, in %v\n", c.seed, r.met.ops, took)
	if !enough && c.ops >= fullRun {
		return fmt.Errorf("some outcomes occurred fewer than %d times: see \"too few\" above", atLeast)
	}
	return nil
}

// report shrinks the script of a difference and prints it.
func report(out io.Writer, p *pairs, c config, f finding) error {
	fmt.Fprintf(out, "difference in %v", f)
	best, diff, again := shrink(p.ctx, p.play, out, f.script)
	if !again {
		return fmt.Errorf("the difference in sequence %d is not reproducible: it probably depends on timing", f.seed)
	}

	story := fmt.Sprintf("# Found by seed %d.\n%s\n", f.seed, freshMark)
	for _, o := range best {
		story += o.String() + "\n"
	}

	fmt.Fprintf(out, "difference:\n%s\nscript:\n%s", diff, story)
	if c.out != "" {
		name := filepath.Join(c.out, fmt.Sprintf("seed-%d.script", f.seed))
		if err := os.WriteFile(name, []byte(story), 0o644); err != nil {
			return err
		}
		fmt.Fprintf(out, "written to %s\n", name)
	}

	return errors.New("etcd and raftsman differ")
}

//go:embed heavy.script
var heavyScript string

// runHeavy plays heavy.script on stores whose tokens expire soon.
func runHeavy(ctx context.Context, out io.Writer, c config) error {
	script, err := parseScript("heavy.script", heavyScript)
	if err != nil {
		return err
	}

	p := &pairs{
		ctx:      ctx,
		etcd:     etcdProgram(c.etcd),
		raftsman: raftsmanProgram(c.raftsman),
		root:     c.dir,
		want:     1,
	}
	const shortTokens = "--auth-token-ttl=5"
	p.etcd.Flags = append(p.etcd.Flags, shortTokens)
	p.raftsman.Flags = append(p.raftsman.Flags, shortTokens, "--max-leases=250000")

	fmt.Fprintln(out, "playing heavy.script")
	return playScript(out, p, script)
}

func runScript(out io.Writer, p *pairs, name string) error {
	script, err := loadScript(name)
	if err != nil {
		return err
	}
	return playScript(out, p, script)
}

func playScript(out io.Writer, p *pairs, script []op) error {
	done, diff, err := p.replay(script)
	if err != nil {
		return err
	}
	if diff != "" {
		return fmt.Errorf("difference after %s:\n%s", done[len(done)-1], diff)
	}

	fmt.Fprintf(out, "%d operations, no difference\n", len(script))
	return nil
}
