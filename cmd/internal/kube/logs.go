package kube

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

const (
	// logTimeout is how long a node may take to start sending a log.
	logTimeout = 5 * time.Second
	// reattachInterval is how often follow checks for new and restarted Pods.
	reattachInterval = 2 * time.Second
	maxLineBytes     = 1 << 20
)

// LogLine is a log line from a member or the operator. Time is when the Pod's node recorded the line.
type LogLine struct {
	Time   time.Time `json:"time"`
	Source string    `json:"source"`
	Text   string    `json:"text"`
}

// LogOptions selects which lines are read from each Pod.
type LogOptions struct {
	// Since is the maximum age of a line. Zero means no limit.
	Since time.Duration
	// Tail is the maximum number of lines. A negative value means no limit.
	Tail int64
	// Previous reads the logs of the containers before their last restart.
	Previous bool
	// Follow streams new lines, including those from new Pods, until the context is done.
	Follow bool
}

// logSource is the log of one Pod. Only one goroutine reads it at a time.
type logSource struct {
	pod        client.ObjectKey
	isOperator bool
	// last is the timestamp of the last line that was read.
	last time.Time
	busy sync.Mutex
}

// Logs calls emit, in timestamp order, for the members' log lines and for the operator's log lines about this cluster.
// It calls onError for each log that cannot be read, and returns an error if no log can be read.
func (c Cluster) Logs(ctx context.Context, o LogOptions, emit func(LogLine), onError func(error)) error {
	pods, err := c.pods(ctx)
	if err != nil {
		return fmt.Errorf("list the Pods of %s: %w", c.Name, err)
	}
	operators, err := c.client.operatorPods(ctx)
	if err != nil {
		onError(fmt.Errorf("the operator's log is omitted: %w", err))
	}

	sources := map[client.ObjectKey]*logSource{}
	addSources(sources, append(pods, operators...), o.Previous)

	lines, errs := c.readBacklog(ctx, sources, o)
	if len(errs) > 0 && len(errs) == len(sources) && !o.Follow {
		return errors.Join(errs...)
	}
	for _, err := range errs {
		onError(err)
	}
	for _, line := range lines {
		emit(line)
	}

	if o.Follow {
		c.follow(ctx, sources, emit)
	}
	return nil
}

// addSources adds a source for each Pod that has none yet. If restartedOnly is set, it skips Pods that have never
// restarted, because they have no previous log.
func addSources(sources map[client.ObjectKey]*logSource, pods []corev1.Pod, restartedOnly bool) {
	restarted := func(c corev1.ContainerStatus) bool { return c.RestartCount > 0 }
	for _, pod := range pods {
		key := client.ObjectKeyFromObject(&pod)
		wanted := !restartedOnly || slices.ContainsFunc(pod.Status.ContainerStatuses, restarted)
		if wanted && sources[key] == nil {
			sources[key] = &logSource{pod: key, isOperator: pod.Labels[api.LabelComponent] == "operator"}
		}
	}
}

// readBacklog returns the existing log lines sorted by time, and one error for each source that failed.
func (c Cluster) readBacklog(
	ctx context.Context,
	sources map[client.ObjectKey]*logSource,
	o LogOptions,
) (lines []LogLine, errs []error) {
	options := corev1.PodLogOptions{Previous: o.Previous}
	if o.Since > 0 {
		options.SinceSeconds = new(int64(max(o.Since/time.Second, 1)))
	}
	if o.Tail >= 0 {
		options.TailLines = &o.Tail
	}

	var results []func() readResult[[]LogLine]
	began := time.Now()
	for _, source := range sources {
		results = append(results, readAsync(ctx, func(ctx context.Context) (own []LogLine, err error) {
			err = c.readLog(ctx, source, options, func(line LogLine) { own = append(own, line) })
			if source.last.IsZero() {
				source.last = began // so that follow does not emit old lines that the options excluded
			}
			return own, err
		}))
	}

	for _, result := range results {
		lines = append(lines, result().value...)
		if err := result().err; err != nil {
			errs = append(errs, err)
		}
	}
	slices.SortStableFunc(lines, func(a, b LogLine) int { return a.Time.Compare(b.Time) })
	return lines, errs
}

// follow emits new lines as they arrive, until ctx is done.
func (c Cluster) follow(ctx context.Context, sources map[client.ObjectKey]*logSource, emit func(LogLine)) {
	var readers sync.WaitGroup
	defer readers.Wait()

	var emitting sync.Mutex
	emitOne := func(line LogLine) {
		emitting.Lock()
		defer emitting.Unlock()
		emit(line)
	}

	// Ignore errors, which are expected while Pods restart. The next iteration retries.
	wait.UntilWithContext(ctx, func(ctx context.Context) {
		pods, _ := c.pods(ctx)
		operators, _ := c.client.operatorPods(ctx)
		pods = append(pods, operators...)
		addSources(sources, pods, false)

		for _, pod := range pods {
			source := sources[client.ObjectKeyFromObject(&pod)]
			if !source.busy.TryLock() {
				continue
			}

			readers.Go(func() {
				defer source.busy.Unlock()
				_ = c.readLog(ctx, source, corev1.PodLogOptions{Follow: true}, emitOne)
			})
		}
	}, reattachInterval)
}

// readLog emits the lines of s that are newer than s.last, and advances s.last.
func (c Cluster) readLog(ctx context.Context, s *logSource, options corev1.PodLogOptions, emit func(LogLine)) error {
	name := s.pod.Name
	options.Container = memberContainer
	if s.isOperator {
		name, options.Container = "operator", operatorContainer
	}

	options.Timestamps = true
	after := s.last
	if !after.IsZero() {
		options.SinceTime = new(metav1.NewTime(after)) // truncated to seconds, so duplicates are skipped below
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	timeout := time.AfterFunc(logTimeout, cancel)
	stream, err := c.client.Logs(ctx, s.pod, &options)
	if !timeout.Stop() {
		err = fmt.Errorf("its node has not answered within %v", logTimeout)
	}
	if err != nil {
		return fmt.Errorf("read the log of Pod %s: %w", s.pod.Name, err)
	}
	defer stream.Close()

	lines := bufio.NewScanner(stream)
	lines.Buffer(nil, maxLineBytes)
	for lines.Scan() {
		stamp, text, _ := strings.Cut(lines.Text(), " ")
		at, err := time.Parse(time.RFC3339Nano, stamp)
		if err != nil { // the kubelet sent an error message instead of the log
			return fmt.Errorf("read the log of Pod %s: %.200s", s.pod.Name, lines.Text())
		}
		if !at.After(after) {
			continue
		}

		s.last = at
		if !s.isOperator || c.isAbout(text) {
			emit(LogLine{Time: at, Source: name, Text: text})
		}
	}

	if err := lines.Err(); err != nil {
		return fmt.Errorf("read the log of Pod %s: %w", s.pod.Name, err)
	}
	return nil
}

// isAbout reports whether an operator log line is relevant to this cluster: it either refers to this cluster, or is an
// error that refers to no object.
func (c Cluster) isAbout(text string) bool {
	var line struct{ Level, Namespace, Name string }
	if err := json.Unmarshal([]byte(text), &line); err != nil {
		return true // not a structured line, for example a panic
	}

	if line.Namespace == "" {
		return line.Level == "ERROR"
	}
	return line.Namespace == c.Namespace && line.Name == c.Name
}
