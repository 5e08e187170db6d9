//go:build integration

package integration

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/procfs"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// operatorProcess is the operator as it runs in production: the real binary, with the flags of the Helm chart and the
// permissions of its ServiceAccount. It is a separate process, so that TestManyClusters can measure its memory and CPU
// time.
type operatorProcess struct {
	plane   *controlPlane
	process *child
	metrics string
	latency *writeLatency
}

// startProgram builds the operator binary, starts it for all namespaces, and waits until it is elected and ready.
func (s *suite) startProgram(ctx context.Context, flags ...string) (*operatorProcess, error) {
	path := filepath.Join(s.plane.dir, "raftsman-operator")
	build := exec.CommandContext(ctx, "go", "build", "-ldflags", "-s -w", "-o", path, "../../cmd/raftsman-operator")
	build.Env = append(os.Environ(), "CGO_ENABLED=0") // as make image does, also under the race detector
	if out, err := build.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("build the operator: %w\n%s", err, out)
	}

	kubeconfig, err := s.credentials(ctx)
	if err != nil {
		return nil, err
	}

	ports, err := freePorts(2)
	if err != nil {
		return nil, err
	}

	health, metrics := fmt.Sprintf("127.0.0.1:%d", ports[0]), fmt.Sprintf("127.0.0.1:%d", ports[1])
	// Use --metrics-insecure, because token reviews for the scrapes would count as requests of an idle operator.
	cmd := exec.Command(path, "--leader-elect", "--network-policies", "--metrics-insecure",
		"--health-address="+health, "--metrics-address="+metrics)
	cmd.Args = append(cmd.Args, flags...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+kubeconfig, "RAFTSMAN_MEMBER_IMAGE="+image,
		"POD_NAMESPACE=raftsman-system")
	process, err := s.plane.launch("operator", cmd)
	if err != nil {
		return nil, err
	}

	v := &operatorProcess{
		plane:   s.plane,
		process: process,
		metrics: "http://" + metrics + "/metrics",
		latency: &writeLatency{},
	}
	go v.latency.run(ctx, s.api)

	return v, wait(ctx, time.Minute, "the operator's process is elected and ready", func() error {
		if process.ended() {
			return fmt.Errorf("it has stopped: %w\n%s", process.err, process.tail())
		}
		if _, err := fetch(ctx, "http://"+health+"/readyz"); err != nil {
			return err
		}
		text, err := fetch(ctx, v.metrics)
		if err == nil && !strings.Contains(text, `leader_election_master_status{name="raftsman-operator"} 1`) {
			err = fmt.Errorf("it is not elected yet")
		}
		return err
	})
}

// credentials creates a kubeconfig with a token of the operator's ServiceAccount.
func (s *suite) credentials(ctx context.Context) (string, error) {
	seconds := int64((24 * time.Hour).Seconds())
	token := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{ExpirationSeconds: &seconds}}
	serviceAccount := &corev1.ServiceAccount{
		ObjectMeta: metav1.ObjectMeta{Namespace: "raftsman-system", Name: "raftsman-operator"},
	}
	if err := s.api.SubResource("token").Create(ctx, serviceAccount, token); err != nil {
		return "", fmt.Errorf("create a token for the operator: %w", err)
	}
	return s.plane.writeKubeconfig("operator", token.Status.Token)
}

func fetch(ctx context.Context, url string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}

	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer answer.Body.Close()

	text, err := io.ReadAll(answer.Body)
	if err == nil && answer.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s answers %s: %s", url, answer.Status, text)
	}
	return string(text), err
}

// writeLatency measures the duration of API writes that are independent of the operator. If these are slow, then the
// machine or the API server is slow, which also explains slow reconciles, because they send many requests in sequence.
type writeLatency struct {
	mu   sync.Mutex
	took []float64 // seconds
}

// run writes the same object periodically until the context ends.
func (p *writeLatency) run(ctx context.Context, c client.Client) {
	o := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: "raftsman-system", Name: "pace"}}
	if err := c.Create(ctx, o); err != nil {
		return // the table then shows 0
	}

	tick := time.NewTicker(250 * time.Millisecond)
	defer tick.Stop()

	for i := 0; ; i++ {
		select {
		case <-ctx.Done():
			_ = c.Delete(context.Background(), o) // the API server stops soon anyway
			return
		case <-tick.C:
		}

		began := time.Now()
		patch := fmt.Sprintf(`{"data":{"turn":"%d"}}`, i)
		if err := c.Patch(ctx, o, client.RawPatch(types.MergePatchType, []byte(patch))); err == nil {
			p.mu.Lock()
			p.took = append(p.took, time.Since(began).Seconds())
			p.mu.Unlock()
		}
	}
}

// durations returns the durations so far. Later writes append to the slice and never change its elements.
func (p *writeLatency) durations() []float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.took
}

// measurement holds the counters of the operator process at one moment.
type measurement struct {
	at time.Time
	// auditLogSize is the size of the API server's audit log.
	auditLogSize int64
	plane        *controlPlane
	// reconcileTimes holds the reconcile durations, and queueTimes the time spent in the work queue. failed is the
	// number of reconciles that returned an error.
	reconcileTimes, queueTimes histogram
	failed                     float64
	// ownWrites holds the durations of this test's own writes, in seconds.
	ownWrites []float64
	// memory is the resident memory and peakMemory its maximum so far, both in MiB.
	cpuTime            time.Duration
	memory, peakMemory float64
}

func (v *operatorProcess) measure(ctx context.Context) (m measurement, err error) {
	text, err := fetch(ctx, v.metrics)
	if err != nil {
		return m, fmt.Errorf("read the operator's metrics: %w", err)
	}

	m = measurement{
		at:           time.Now(),
		auditLogSize: v.plane.auditLogSize(),
		plane:        v.plane,
		ownWrites:    v.latency.durations(),
	}
	if m.reconcileTimes, err = parseHistogram(text, "controller_runtime_reconcile_time_seconds"); err != nil {
		return m, err
	}
	if m.queueTimes, err = parseHistogram(text, "workqueue_queue_duration_seconds"); err != nil {
		return m, err
	}

	for line := range strings.Lines(text) {
		name, value, ok := parseSample(line)
		if ok && strings.HasPrefix(name, "controller_runtime_reconcile_errors_total{") {
			m.failed += value
		}
	}

	process, err := procfs.NewProc(v.process.cmd.Process.Pid)
	if err != nil {
		return m, err
	}
	stat, err := process.Stat()
	if err != nil {
		return m, err
	}
	status, err := process.NewStatus()
	if err != nil {
		return m, err
	}

	m.cpuTime = time.Duration(stat.CPUTime() * float64(time.Second))
	m.memory = float64(status.VmRSS) / (1 << 20)
	m.peakMemory = float64(status.VmHWM) / (1 << 20)
	return m, nil
}

// cost is the difference between two measurements.
type cost struct {
	took                       time.Duration
	reconcileTimes, queueTimes histogram
	failed                     float64
	ownWrites                  []float64
	cpuTime                    time.Duration
	memory, peakMemory         float64
	requests
}

func costBetween(a, b measurement) (cost, error) {
	seen, err := b.plane.auditedRequests(a.auditLogSize, b.auditLogSize)
	return cost{
		took:           b.at.Sub(a.at),
		reconcileTimes: b.reconcileTimes.since(a.reconcileTimes),
		queueTimes:     b.queueTimes.since(a.queueTimes),
		failed:         b.failed - a.failed,
		ownWrites:      b.ownWrites[len(a.ownWrites):],
		cpuTime:        b.cpuTime - a.cpuTime,
		memory:         b.memory,
		peakMemory:     b.peakMemory,
		requests:       seen,
	}, err
}

// heading is the header of the result table. The reconcile quantiles are upper bounds of histogram buckets, so the
// exact values may be lower. The quantiles of this test's own writes show the speed of the API server in the same
// phase.
const heading = "phase     took s  reconciles  failed  p50 s  p99 s  queued p99 s  own write p50 s  p99 s  writes  " +
	"renewals  reads  RSS MiB  peak MiB  CPU s/min"

func (c cost) row(name string) string {
	reads := 0
	for _, n := range c.reads {
		reads += n
	}

	load := 0.0
	if c.took > time.Second {
		load = c.cpuTime.Seconds() / c.took.Minutes()
	}

	return fmt.Sprintf("%-8s %7.1f %11.0f %7.0f %6.3f %6.3f %13.3f %16.3f %6.3f %7d %9d %6d %8.1f %9.1f %10.2f",
		name, c.took.Seconds(),
		c.reconcileTimes.count(), c.failed,
		c.reconcileTimes.quantile(0.5), c.reconcileTimes.quantile(0.99), c.queueTimes.quantile(0.99),
		exactQuantile(c.ownWrites, 0.5), exactQuantile(c.ownWrites, 0.99),
		len(c.writes), c.renewals, reads, c.memory, c.peakMemory, load)
}
