package page

import (
	"context"
	"sync"
	"time"

	"raftsman.dev/api/admin"
)

const (
	// answerTimeout is how long a poll waits for the members. A later response is included in the next view.
	answerTimeout = 600 * time.Millisecond
	// requestTimeout limits each request to a member, and each call to the Source.
	requestTimeout = 5 * time.Second
)

// monitor polls the cluster whenever a browser requests a view. A view is everything that the page displays.
type monitor struct {
	cfg    Config
	wanted chan chan<- *view // each element is a request for a view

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
	return &monitor{
		cfg:     cfg,
		wanted:  make(chan chan<- *view),
		seen:    newObservation(),
		asking:  map[string]bool{},
		answers: make(chan answer),
	}
}

// nextView returns the view after the next poll, or nil if ctx is done before the monitor accepts the request.
func (m *monitor) nextView(ctx context.Context) *view {
	reply := make(chan *view, 1)
	select {
	case m.wanted <- reply:
		return <-reply
	case <-ctx.Done():
		return nil
	}
}

// run answers the requests for views until ctx is done.
func (m *monitor) run(ctx context.Context) {
	defer m.requests.Wait()

	for {
		select {
		case <-ctx.Done():
			return
		case a := <-m.answers:
			m.receive(a)
		case reply := <-m.wanted:
			m.poll(ctx)
			v := newView(m.seen, m.cfg.Controls != nil, time.Now())
			// Answer the first request last. Its sender's next request would otherwise get this view again.
			m.shareView(v)
			reply <- v
		}
	}
}

// shareView answers the requests that have arrived during a poll, so that several tabs do not queue behind slow polls.
func (m *monitor) shareView(v *view) {
	for {
		select {
		case reply := <-m.wanted:
			reply <- v
		default:
			return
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
