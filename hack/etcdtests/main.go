package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// timeout is several times the duration of the longest test.
	timeout = 10 * time.Minute
	// hangTimeout ends a test that is known to wait forever. On etcd, these tests take a few seconds.
	hangTimeout = 15 * time.Second
)

// short is the selection that continuous integration runs: mainly membership changes, and a sample of each API.
var short = []string{
	"e2e/TestRuntimeReconfigDecreaseClusterSize",
	"e2e/TestMemberReplace",
	"e2e/TestMemberReplaceWithLearner",
	"e2e/TestCtlV3MemberPromoteWithAuthFromFollower",
	"e2e/TestV3LearnerMetricApplyFromSnapshotTest",
	"e2e/TestCtlV3ConsistentMemberList",
	"e2e/TestCurlV3ClusterOperations",
	"e2e/TestAuthCluster",
	"e2e/TestCtlV3Snapshot",
	"e2e/TestCtlV3SnapshotVersion",
	"e2e/TestRestoreCompactionRevBump",
	"e2e/TestCtlV3Lock",
	"e2e/TestEtcdAdvertiseClientUnix",
	"e2e/TestV3MetricsSecure",
	"common/TestMemberList",
	"common/TestKVPut",
	"common/TestTxnSucc",
	"common/TestLeaseGrantRevoke",
}

// alone matches the tests that measure latency, or that would take the processors from the others.
var alone = regexp.MustCompile(`WatchDelay|GracefulShutdown|HealthyWithTiny|ConcurrentOperation|BelowLimit_Large`)

// suite holds the settings of a run. Relative paths begin at the root of the repository.
type suite struct {
	system   string
	only     string
	logs     string
	parallel int
	resume   bool
	expected table
}

func main() {
	s := &suite{expected: expectedFailures}
	flag.StringVar(&s.system, "system", "raftsman", "the server: raftsman or etcd")
	flag.StringVar(&s.only, "only", "", "a regular expression for names such as e2e/TestMemberReplace, or short")
	flag.StringVar(&s.logs, "logs", "dist/etcdtests", "the directory for the logs")
	flag.IntVar(&s.parallel, "parallel", 4, "the number of tests that run at the same time")
	flag.BoolVar(&s.resume, "resume", false, "do not repeat a test whose log shows the expected result")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := s.run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func (s *suite) run(ctx context.Context) error {
	if s.parallel < 1 {
		return fmt.Errorf("PARALLEL is %d: it must be at least 1", s.parallel)
	}

	all, err := listTests(ctx)
	if err != nil {
		return err
	}
	tests, err := selectTests(all, s.only)
	if err != nil {
		return err
	}

	differences, err := os.ReadFile(differencesPage)
	if err != nil {
		return err
	}
	if err := s.expected.validate(all, string(differences)); err != nil {
		return err
	}
	if s.system == "etcd" {
		s.expected = slices.DeleteFunc(s.expected, func(row failure) bool { return row.kind != failsOnEtcd })
	}

	report := newReport(s, len(tests))
	for _, runsAlone := range []bool{false, true} {
		group, ctx := errgroup.WithContext(ctx)
		group.SetLimit(s.parallel)
		if runsAlone {
			group.SetLimit(1)
		}

		for _, test := range tests {
			if alone.MatchString(test) == runsAlone && ctx.Err() == nil {
				group.Go(func() error { return s.runTest(ctx, test, report) })
			}
		}
		if err := group.Wait(); err != nil {
			return err
		}
	}
	return errors.Join(report.finish(), ctx.Err())
}

// listTests returns the names of all top-level tests, each with its package.
func listTests(ctx context.Context) ([]string, error) {
	var tests []string
	for _, pkg := range []string{"common", "e2e"} {
		program := filepath.Join(os.Getenv("SUITE_PROGRAMS"), pkg+".test")
		names, err := exec.CommandContext(ctx, program, "-test.list=^Test").Output()
		if err != nil {
			return nil, fmt.Errorf("list the tests that `make test-etcd` compiles: %w", err)
		}

		for name := range strings.FieldsSeq(string(names)) {
			tests = append(tests, pkg+"/"+name)
		}
	}
	return tests, nil
}

func selectTests(all []string, only string) ([]string, error) {
	if only == "short" {
		return short, nil
	}

	pattern, err := regexp.Compile(only)
	if err != nil {
		return nil, fmt.Errorf("RUN=%s: %w", only, err)
	}
	tests := slices.DeleteFunc(slices.Clone(all), func(test string) bool { return !pattern.MatchString(test) })
	if len(tests) == 0 {
		return nil, fmt.Errorf("no test matches RUN=%s: use top-level names such as %s", only, short[0])
	}
	return tests, nil
}

func (s *suite) logPath(test string) string { return filepath.Join(s.logs, s.system, test+".log") }

// runTest adds the result of a test to the report. It returns an error only if the test could not run.
func (s *suite) runTest(ctx context.Context, test string, report *report) error {
	if s.resume {
		if r, err := s.readResult(test); err == nil && len(s.expected.surprises(r)) == 0 {
			report.add(r, "earlier run")
			return nil
		}
	}

	began := time.Now()
	if err := s.execute(ctx, test); err != nil {
		return fmt.Errorf("run %s: %w; see %s", test, err, s.logPath(test))
	}
	r, err := s.readResult(test)
	if err != nil {
		return err
	}

	report.add(r, time.Since(began).Round(time.Second).String())
	return nil
}

func (s *suite) readResult(test string) (result, error) {
	log, err := os.ReadFile(s.logPath(test))
	return parseResult(test, string(log)), err
}

// execute runs a test and writes its log.
func (s *suite) execute(ctx context.Context, test string) error {
	if err := os.MkdirAll(filepath.Dir(s.logPath(test)), 0o755); err != nil {
		return err
	}
	log, err := os.Create(s.logPath(test))
	if err != nil {
		return err
	}
	defer log.Close()

	limit := timeout
	var panicking []string
	for _, row := range s.expected.of(test) {
		if row.hangs {
			limit = hangTimeout
		}
		if row.panics {
			panicking = append(panicking, row.tests...)
		}
	}

	flags := []string{"-test.run=" + goPattern(test), "-test.skip=" + goPattern(panicking...)}
	err = runSandbox(ctx, path.Dir(test), limit, log, flags...)
	for _, subtest := range panicking {
		err = errors.Join(err, runSandbox(ctx, path.Dir(test), limit, log, "-test.run="+goPattern(subtest)))
	}
	return err
}

// goPattern returns the value of -test.run that selects exactly these tests: e2e/TestA/b becomes ^TestA$/^b$.
func goPattern(tests ...string) string {
	var patterns []string
	for _, test := range tests {
		_, name, _ := strings.Cut(regexp.QuoteMeta(test), "/")
		patterns = append(patterns, "^"+strings.ReplaceAll(name, "/", "$/^")+"$")
	}
	return strings.Join(patterns, "|")
}

func runSandbox(ctx context.Context, pkg string, limit time.Duration, log *os.File, flags ...string) error {
	cmd := exec.CommandContext(ctx, "unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child",
		"hack/etcdtests/sandbox.sh", pkg, "-test.v=test2json", "-test.timeout="+limit.String())
	cmd.Args = append(cmd.Args, flags...)
	cmd.Stdout = log
	cmd.Stderr = log
	// Variables such as ETCDCTL_ENDPOINTS or http_proxy would change the tests.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool {
		return !strings.HasPrefix(variable, "PATH=") && !strings.HasPrefix(variable, "SUITE_")
	})
	return cmd.Run()
}
