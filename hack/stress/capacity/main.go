package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"raftsman.dev/hack/stress/members"
)

// config holds the flags.
type config struct {
	raftsman string
	rows     *regexp.Regexp
	memories []int // MiB
	members  int
}

func main() {
	c := config{rows: regexp.MustCompile(""), memories: []int{256, 1024}}
	flag.StringVar(&c.raftsman, "raftsman", "bin/raftsman", "the raftsman program")
	flag.IntVar(&c.members, "members", 1, "number of members, 1 to 3")
	memory := flag.Int("memory", 0, "memory limit of a member in MiB (default: 256 and 1024)")
	flag.Func("rows", "run only the rows whose names match this regular expression", func(text string) (err error) {
		c.rows, err = regexp.Compile(text)
		return err
	})
	flag.Parse()
	if *memory > 0 {
		c.memories = []int{*memory}
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, c)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "capacity: FAILED:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, c config) (err error) {
	if c.members < 1 || c.members > members.Size {
		return fmt.Errorf("--members is %d: use 1 to %d", c.members, members.Size)
	}

	dir, err := os.MkdirTemp("", "raftsman-capacity-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	var failures []error
	for _, memory := range c.memories {
		s := &store{
			system: members.Raftsman([]string{c.raftsman}).WithSize(c.members),
			dir:    dir,
			limits: members.Limits{Memory: int64(memory) << 20},
		}
		for _, each := range suites() {
			each.rows = slices.DeleteFunc(each.rows, func(r row) bool { return !c.rows.MatchString(r.name) })
			if len(each.rows) > 0 {
				failures = append(failures, s.check(ctx, each, each.promised*memory/256))
			}
		}
	}

	if len(failures) == 0 {
		return errors.New("--rows matches no row")
	}
	return errors.Join(failures...)
}

// check runs the rows of a suite in their promised size, and in one that is half as large again.
func (s *store) check(ctx context.Context, of suite, promised int) (failures error) {
	defer func() { failures = errors.Join(failures, s.close()) }()

	for _, size := range []int{promised, promised / 2 * 3} {
		if err := s.open(ctx); err != nil {
			return errors.Join(failures, err)
		}
		if err := s.fill(ctx, of.data, size); err != nil {
			return errors.Join(failures, err)
		}

		for _, r := range of.rows {
			name := fmt.Sprintf("%4d MiB, %s, %d", s.limits.Memory>>20, r.name, size)
			began := time.Now()
			err := s.try(ctx, r, size)
			if err == nil {
				fmt.Printf("%s: served in %v\n", name, time.Since(began).Round(time.Millisecond))
				continue
			}

			fmt.Printf("%s: %s\n", name, brief(err))
			tooManyWatchers := of.data == data{} && strings.Contains(err.Error(), "too many requests")
			if size == promised || (!namesLimit(err) && !tooManyWatchers) {
				failures = errors.Join(failures, fmt.Errorf("%s: %w", name, err))
			}
		}

		if of.rows[len(of.rows)-1].removes {
			failures = errors.Join(failures, s.close())
		}
	}
	return failures
}

// namesLimit reports whether an error is a refusal that says which limit a response exceeds.
func namesLimit(err error) bool {
	return strings.Contains(err.Error(), "memory limit")
}

// brief returns the beginning of an error's text, on one line.
func brief(err error) string {
	text := strings.ReplaceAll(err.Error(), "\n", "; ")
	return text[:min(len(text), 200)]
}
