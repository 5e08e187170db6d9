package page

import (
	"context"
	"sync"
	"time"

	"raftsman.dev/api/admin"
)

const (
	// pollInterval is the interval between views.
	pollInterval = time.Second
	// answerTimeout is how long a poll waits for the members. A later response is included in the next view.
	answerTimeout = 600 * time.Millisecond
	// requestTimeout limits each request to a member, and each call to the Source.
	requestTimeout = 5 * time.Second
)

// monitor polls the cluster while it has subscribers, and sends them a view after each poll. A view is everything that
// the page displays, and each open browser tab is a subscriber.
type monitor struct {
	cfg  Config
	wake chan struct{}
	mu   struct {
		sync.Mutex
		subscribers map[chan *view]bool
	}

	// Only the goroutine that calls run accesses these fields.
	seen     *observation
	asking   map[string]bool // the members with a request in flight
	answers  chan answer
	requests sync.WaitGroup
}

// answer is the outcome of one request to a member.
type answer struct {
	name     string
	activity admin.Activity
	err      error
	received time.Time
}

func newMonitor(cfg Config) *monitor {
	m := &monitor{
		cfg:     cfg,
		wake:    make(chan struct{}, 1),
		seen:    newObservation(),
		asking:  map[string]bool{},
		answers: make(chan answer),
	}
	m.mu.subscribers = map[chan *view]bool{}
	return m
}

// subscribe returns a channel that receives all future views. A slow subscriber misses views.
func (m *monitor) subscribe() (views <-chan *view, unsubscribe func()) {
	subscriber := make(chan *view, 1)

	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.subscribers[subscriber] = true
	m.refresh()

	return subscriber, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.mu.subscribers, subscriber)
	}
}

// refresh triggers a poll without waiting for the next tick.
func (m *monitor) refresh() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

func (m *monitor) hasSubscribers() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.mu.subscribers) > 0
}

func (m *monitor) publish(v *view) {
	m.mu.Lock()
	defer m.mu.Unlock()

	for subscriber := range m.mu.subscribers {
		select {
		case subscriber <- v:
		default:
		}
	}
}

// run polls until ctx is done.
func (m *monitor) run(ctx context.Context) {
	defer m.requests.Wait()
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case a := <-m.answers:
			m.receive(a)
			continue
		case <-ticker.C:
		case <-m.wake:
		}

		if m.hasSubscribers() {
			m.poll(ctx)
			m.publish(newView(m.seen, m.cfg.Controls != nil, time.Now()))
		}
	}
}

// poll calls the Source, and then queries all members concurrently. It skips a member whose previous request is still
// in flight, so that a frozen member does not delay every view.
func (m *monitor) poll(ctx context.Context) {
	sourceCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	m.seen.setCluster(m.cfg.Source(sourceCtx))

	awaited := map[string]bool{}
	for _, member := range m.seen.cluster.Members {
		if member.URL != "" && !member.isHalted() && !m.asking[member.Name] {
			awaited[member.Name] = true
			m.ask(ctx, member)
		}
	}

	timeout := time.After(answerTimeout)
	for len(awaited) > 0 {
		select {
		case a := <-m.answers:
			m.receive(a)
			delete(awaited, a.name)
		case <-timeout:
			return
		case <-ctx.Done():
			return
		}
	}
}

// ask starts a request to the member. The result arrives on m.answers.
func (m *monitor) ask(ctx context.Context, member Member) {
	m.asking[member.Name] = true
	options := admin.ActivityOptions{After: m.seen.reports[member.Name].activity.Cursor, Trace: true}

	m.requests.Go(func() {
		requestCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()

		a := answer{name: member.Name}
		a.activity, a.err = admin.Client{HTTP: member.HTTP}.Activity(requestCtx, member.URL, options)
		a.received = time.Now()

		select {
		case m.answers <- a:
		case <-ctx.Done():
		}
	})
}

func (m *monitor) receive(a answer) {
	delete(m.asking, a.name)
	m.seen.add(a)
}
