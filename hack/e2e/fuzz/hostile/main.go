package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"time"

	"raftsman.dev/hack/e2e/lib/members"
)

// envInner is set in the process that runs in namespaces of its own, and names its directory.
const envInner = "RAFTSMAN_HOSTILE_DIR"

// config holds the flags.
type config struct {
	raftsman string
	seed     uint64
	lasts    time.Duration
	only     *regexp.Regexp // nil for all attacks or rows
	verbose  bool

	capacity bool
	memory   int // MiB; 0 for both usual limits
	members  int
}

func main() {
	var c config
	flag.StringVar(&c.raftsman, "raftsman", "bin/raftsman", "the raftsman program")
	flag.Uint64Var(&c.seed, "seed", 0, "seed of the attacks (0: random)")
	flag.DurationVar(&c.lasts, "for", 20*time.Minute, "time after which the last round fills the disks")
	flag.BoolVar(&c.verbose, "verbose", false, "print each attack, and each slow request of the well-behaved user")
	flag.BoolVar(&c.capacity, "capacity", false, "send the largest legitimate requests instead of attacks")
	flag.IntVar(&c.memory, "memory", 0, "with --capacity: memory limit of a member in MiB (default: 256 and 1024)")
	flag.IntVar(&c.members, "members", 1, "with --capacity: number of members, 1 to 3")
	flag.Func("only", "regular expression for the names of the attacks or rows to run", func(text string) (err error) {
		c.only, err = regexp.Compile(text)
		return err
	})
	flag.Parse()

	var code int
	var err error
	switch {
	case os.Getenv(envCustomer) != "":
		err = runCustomer(context.Background(), os.Getenv(envCustomer))
	case os.Getenv(envInner) != "" && c.capacity:
		err = checkCapacity(context.Background(), c, os.Getenv(envInner))
	case os.Getenv(envInner) != "":
		err = execute(context.Background(), c, os.Getenv(envInner))
	default:
		code, err = members.InNamespace("raftsman-hostile-", envInner)
	}

	if err != nil {
		fmt.Fprintln(os.Stderr, "hostile: FAILED:", err)
		code = max(code, 1)
	}
	os.Exit(code)
}

// execute runs checkEverything. It then starts the members in dir, runs the rounds, and prints the summary, also after
// a failure.
func execute(ctx context.Context, c config, dir string) (err error) {
	if c.seed == 0 {
		c.seed = rand.Uint64() >> 32
	}

	attacks, err := newGenerator(c.seed, c.only)
	if c.only == nil || c.only.MatchString(everythingName) {
		failure := checkEverything(ctx, c, dir)
		if noAttackMatches := err != nil; failure != nil || noAttackMatches {
			return failure
		}
	}
	if err != nil {
		return err
	}

	r := &run{
		config:     c,
		began:      time.Now(),
		generator:  attacks,
		experience: newExperience(),
		attackers:  newTally(),
		repairs:    newTally(),
		running:    map[int]string{},
	}
	r.say("seed %d, for %v", c.seed, c.lasts)
	if r.cluster, err = startCluster(ctx, c.raftsman, dir); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.cluster.close()) }()

	err = r.rounds(ctx)
	if err != nil {
		fmt.Println(r.cluster.Tails())
	}

	r.attackers.print(os.Stdout, "attackers")
	r.repairs.print(os.Stdout, "root")
	err = errors.Join(err, r.experience.judge(os.Stdout))
	if err == nil && c.only == nil {
		err = checkEffect(r.attackers)
	}
	if err != nil {
		return err
	}

	r.say("passed: %d attacks with seed %d", attacks.dealt, c.seed)
	return nil
}
