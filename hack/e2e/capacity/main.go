package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"raftsman.dev/hack/e2e/internal/members"
)

// config holds the flags.
type config struct {
	etcd     string
	raftsman string
	rows     *regexp.Regexp
	memories []int // MiB
	members  int
}

func main() {
	c := config{rows: regexp.MustCompile(""), memories: []int{256, 1024}}
	flag.StringVar(&c.etcd, "etcd", "etcd", "the etcd program")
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

	var lines []line
	for _, memory := range c.memories {
		for _, s := range suites() {
			s.rows = slices.DeleteFunc(s.rows, func(r row) bool { return !c.rows.MatchString(r.name) })
			compared, err := compare(ctx, c, dir, memory, s)
			if err != nil {
				return err
			}
			lines = append(lines, compared...)
		}
	}

	return judge(os.Stdout, lines)
}

// result is what one system has served of a row.
type result struct {
	largest int   // size; 0 for none
	failure error // at the next size; nil if no larger one was tried
}

// line is a line of the table.
type line struct {
	row      string
	memory   int // MiB
	etcd     result
	raftsman result
}

// compare runs the rows of a suite on etcd, and then on Raftsman.
func compare(ctx context.Context, c config, dir string, memory int, s suite) (lines []line, err error) {
	sizes := s.sizesFor(memory)
	limits := members.Limits{Memory: int64(memory) << 20}

	etcd := &store{
		system:   members.Etcd(c.members, []string{c.etcd}, "--snapshot-count=100", "--snapshot-catchup-entries=100"),
		restarts: true,
		dir:      dir,
		limits:   limits,
	}
	theirs, err := etcd.climb(ctx, s, sizes, func(string) int { return slices.Max(sizes) })
	if err != nil {
		return nil, err
	}

	raftsman := &store{system: members.Raftsman([]string{c.raftsman}).WithSize(c.members), dir: dir, limits: limits}
	ours, err := raftsman.climb(ctx, s, sizes, func(row string) int { return max(theirs[row].largest, sizes[0]) })
	if err != nil {
		return nil, err
	}

	for _, r := range s.rows {
		lines = append(lines, line{r.name, memory, theirs[r.name], ours[r.name]})
	}
	return lines, nil
}

// climb runs each row in growing sizes, until it fails or has reached its goal. It returns the results by row. An error
// is not the store's failure to serve, but one of this program.
func (s *store) climb(
	ctx context.Context, of suite, sizes []int, goal func(row string) int,
) (results map[string]result, err error) {
	defer func() { err = errors.Join(err, s.close()) }()

	results = map[string]result{}
	for _, size := range sizes {
		rows := slices.DeleteFunc(slices.Clone(of.rows), func(r row) bool {
			return results[r.name].failure != nil || size > goal(r.name)
		})
		if len(rows) == 0 {
			break
		}

		if err := s.open(ctx); err != nil {
			return nil, err
		}
		filled := s.fill(ctx, of.data, size)

		for _, r := range rows {
			began := time.Now()
			failure := filled
			if failure == nil {
				failure = s.try(ctx, r, size)
			}
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}

			outcome := fmt.Sprint("served in ", time.Since(began).Round(time.Millisecond))
			if failure == nil {
				results[r.name] = result{largest: size}
			} else {
				results[r.name] = result{results[r.name].largest, failure}
				outcome = brief(failure)
			}
			fmt.Printf("%s %4d MiB, %s: %s, %d: %s\n",
				time.Now().Format(time.TimeOnly), s.limits.Memory>>20, s.system.Name, r.name, size, outcome)
		}

		if rows[len(rows)-1].removes {
			if err := s.close(); err != nil {
				return nil, err
			}
		}
	}
	return results, nil
}

// brief returns the beginning of an error's text, on one line.
func brief(err error) string {
	text := strings.ReplaceAll(err.Error(), "\n", "; ")
	return text[:min(len(text), 200)]
}

// judge prints the table, and fails if Raftsman has served less than etcd.
func judge(out io.Writer, lines []line) (err error) {
	const format = "%-40s %9v %12v %12v  %s\n"
	fmt.Fprintf(out, "\nThe largest sizes that were served; + means that no larger one was tried.\n\n")
	fmt.Fprintf(out, format, "", "memory", "etcd", "Raftsman", "")

	for _, l := range lines {
		verdict := "ok"
		if l.raftsman.largest < l.etcd.largest {
			verdict = "LESS THAN ETCD"
			err = errors.Join(err, fmt.Errorf("%s, %d MiB: etcd serves %d, Raftsman %d: %s",
				l.row, l.memory, l.etcd.largest, l.raftsman.largest, brief(l.raftsman.failure)))
		}
		fmt.Fprintf(out, format, l.row, fmt.Sprint(l.memory, " MiB"), l.etcd, l.raftsman, verdict)
	}

	if !slices.ContainsFunc(lines, func(l line) bool { return l.etcd.largest > 0 }) {
		return errors.New("nothing was compared: --rows matches no row, or etcd has served no request")
	}
	return err
}

func (r result) String() string {
	if r.failure == nil {
		return fmt.Sprint(r.largest, "+")
	}
	return fmt.Sprint(r.largest, " ")
}
