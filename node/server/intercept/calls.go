package intercept

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/metrics"
	"raftsman.dev/node/server/etcdapi/v3electionpb"
	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

// callMetrics holds the grpc_server_ metrics. They have the names and labels of go-grpc-middleware, which etcd uses.
// That library looks up a series by its labels five times for each call, and once for each message of a stream,
// which costs 3 to 4 % of the CPU time of the shortest calls.
type callMetrics struct {
	// methods maps full method names to *methodCalls. It is bounded, because gRPC runs interceptors only for the
	// methods that are registered.
	methods sync.Map
}

// methodCalls counts the calls of one method.
type methodCalls struct {
	labels []string // type, service and method
	// showsZeros makes the method's series appear before their first call. It is set before the server starts.
	showsZeros bool

	started   atomic.Uint64
	received  atomic.Uint64
	sent      atomic.Uint64
	handled   [codes.Unauthenticated + 1]atomic.Uint64 // by status code
	durations *metrics.Histogram                       // nil if the method is not timed
}

// of returns the counters of a method, whose name has the form /SERVICE/METHOD.
func (c *callMetrics) of(method string, clientStreams, serverStreams bool) *methodCalls {
	if known, ok := c.methods.Load(method); ok {
		return known.(*methodCalls)
	}

	service, name, _ := strings.Cut(strings.TrimPrefix(method, "/"), "/")
	m := &methodCalls{labels: []string{callType(clientStreams, serverStreams), service, name}}

	// Lock and Campaign calls are counted but not timed. They block until another client releases the lock or resigns,
	// which would trigger etcd's alert etcdGRPCRequestsSlow.
	if method != v3lockpb.Lock_Lock_FullMethodName && method != v3electionpb.Election_Campaign_FullMethodName {
		m.durations = metrics.NewHistogram(requestBounds)
	}

	first, _ := c.methods.LoadOrStore(method, m)
	return first.(*methodCalls)
}

func callType(clientStreams, serverStreams bool) string {
	switch {
	case clientStreams && serverStreams:
		return "bidi_stream"
	case clientStreams:
		return "client_stream"
	case serverStreams:
		return "server_stream"
	}
	return "unary"
}

// finish counts the end of a call, under the code that gRPC sends for err.
func (m *methodCalls) finish(took time.Duration, err error) {
	result, isStatus := status.FromError(err)
	if !isStatus {
		result = status.FromContextError(err)
	}

	code := result.Code()
	if code > codes.Unauthenticated {
		code = codes.Unknown
	}
	m.handled[code].Add(1)

	if m.durations != nil {
		m.durations.Observe(took)
	}
}

// countedStream counts the messages of a stream.
type countedStream struct {
	grpc.ServerStream
	calls *methodCalls
}

// RecvMsg implements grpc.ServerStream.
func (s countedStream) RecvMsg(m any) error {
	err := s.ServerStream.RecvMsg(m)
	if err == nil {
		s.calls.received.Add(1)
	}
	return err
}

// SendMsg implements grpc.ServerStream.
func (s countedStream) SendMsg(m any) error {
	err := s.ServerStream.SendMsg(m)
	if err == nil {
		s.calls.sent.Add(1)
	}
	return err
}

func (c *callMetrics) register(r *metrics.Registry) {
	byMethod := func(metric metrics.Metric, collect func(metrics.Series, *methodCalls)) {
		metric.Labels = slices.Concat([]string{"grpc_type", "grpc_service", "grpc_method"}, metric.Labels)
		r.Register(metric, func(s metrics.Series) {
			for _, m := range c.methods.Range {
				collect(s, m.(*methodCalls))
			}
		})
	}

	byMethod(metrics.Metric{
		Name: "grpc_server_started_total",
		Type: metrics.TypeCounter,
		Help: "Calls of clients that have begun. A method outside KV, Watch and Lease appears with its first call.",
	}, func(s metrics.Series, m *methodCalls) { m.report(s, &m.started) })

	byMethod(metrics.Metric{
		Name:   "grpc_server_handled_total",
		Type:   metrics.TypeCounter,
		Labels: []string{"grpc_code"},
		Help:   "Calls of clients that have ended.",
	}, func(s metrics.Series, m *methodCalls) {
		for code := range m.handled {
			m.report(s, &m.handled[code], codes.Code(code).String())
		}
	})

	byMethod(metrics.Metric{
		Name: "grpc_server_msg_received_total",
		Type: metrics.TypeCounter,
		Help: "Messages received from clients.",
	}, func(s metrics.Series, m *methodCalls) { m.report(s, &m.received) })

	byMethod(metrics.Metric{
		Name: "grpc_server_msg_sent_total",
		Type: metrics.TypeCounter,
		Help: "Messages sent to clients.",
	}, func(s metrics.Series, m *methodCalls) { m.report(s, &m.sent) })

	byMethod(metrics.Metric{
		Name: "grpc_server_handling_seconds",
		Type: metrics.TypeHistogram,
		Help: "Duration of a call, or the lifetime of a stream. Lock and Campaign, which wait for others, are left " +
			"out.",
	}, func(s metrics.Series, m *methodCalls) {
		if m.durations == nil {
			return
		}
		if _, total := m.durations.Buckets(); total > 0 || m.showsZeros {
			s.Histogram(m.durations, m.labels...)
		}
	})
}

// report adds the series of one of the method's counters.
func (m *methodCalls) report(s metrics.Series, counter *atomic.Uint64, moreLabels ...string) {
	if count := counter.Load(); count > 0 || m.showsZeros {
		s.Value(float64(count), slices.Concat(m.labels, moreLabels)...)
	}
}
