package etcdapi

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/metrics"
)

// Observer counts and times the calls of a gRPC server, and logs the slow ones. Its interceptors must precede those of
// the Guard, so that they see the status that the client receives.
type Observer struct {
	log      logr.Logger
	work     func() Work
	slowLogs *logLimit
	methods  map[string]*methodMetrics // by full name; constant after AddMethods
}

// NewObserver returns an observer. work is called for every unary call, and must be cheap.
func NewObserver(log logr.Logger, work func() Work) *Observer {
	return &Observer{log: log, work: work, slowLogs: newLogLimit(), methods: map[string]*methodMetrics{}}
}

// methodMetrics are the metrics of one gRPC method.
type methodMetrics struct {
	kind, service, name string // the labels

	started   atomic.Uint64
	handled   [codes.Unauthenticated + 1]atomic.Uint64
	durations *metrics.Histogram // nil for a stream
}

// requestBounds are the default buckets of Prometheus, which etcd uses, and four finer ones.
var requestBounds = []time.Duration{
	250 * time.Microsecond, 500 * time.Microsecond, time.Millisecond, 2500 * time.Microsecond,
	5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond, time.Second,
	2500 * time.Millisecond, 5 * time.Second, 10 * time.Second,
}

// AddMethods makes the observer count the methods of services. It must be called before the server starts.
func (o *Observer) AddMethods(services map[string]grpc.ServiceInfo) {
	for service, info := range services {
		for _, method := range info.Methods {
			m := &methodMetrics{service: service, name: method.Name}
			switch {
			case method.IsClientStream:
				m.kind = "bidi_stream"
			case method.IsServerStream:
				m.kind = "server_stream"
			default:
				m.kind = "unary"
				m.durations = metrics.NewHistogram(requestBounds)
			}
			o.methods["/"+service+"/"+method.Name] = m
		}
	}
}

// Durations returns the durations of a unary method's calls, or nil if there is no such method.
func (o *Observer) Durations(fullMethod string) *metrics.Histogram {
	if m := o.methods[fullMethod]; m != nil {
		return m.durations
	}
	return nil
}

// Unary is the interceptor for unary requests.
func (o *Observer) Unary(
	ctx context.Context,
	request any,
	info *grpc.UnaryServerInfo,
	handle grpc.UnaryHandler,
) (any, error) {
	m := o.methods[info.FullMethod]
	if m == nil {
		return handle(ctx, request)
	}

	m.started.Add(1)
	t := &timeline{Context: ctx, began: time.Now(), workBefore: o.work()}
	response, err := handle(t, request)

	took := time.Since(t.began)
	m.durations.Observe(took)
	m.countResult(err)
	if took-t.spent[stageQueue] >= slowRequest {
		o.logSlow(t, info.FullMethod, took, err)
	}
	return response, err
}

// Stream is the interceptor for streams.
func (o *Observer) Stream(
	server any,
	s grpc.ServerStream,
	info *grpc.StreamServerInfo,
	handle grpc.StreamHandler,
) error {
	m := o.methods[info.FullMethod]
	if m == nil {
		return handle(server, s)
	}

	m.started.Add(1)
	err := handle(server, s)
	m.countResult(err)
	return err
}

func (m *methodMetrics) countResult(err error) {
	code := status.Code(err)
	if int(code) >= len(m.handled) {
		code = codes.Unknown
	}
	m.handled[code].Add(1)
}

// isExported reports whether the method has series. Those of keys, watchers and leases start at 0, so that a rate
// includes their first failure. The many administrative methods would triple the size of a scrape.
func (m *methodMetrics) isExported() bool {
	switch strings.TrimPrefix(m.service, "etcdserverpb.") {
	case "KV", "Watch", "Lease":
		return true
	}
	return m.started.Load() > 0
}

// RegisterMetrics adds the metrics of the calls.
func (o *Observer) RegisterMetrics(r *metrics.Registry) {
	byMethod := func(metric metrics.Metric, collect func(*methodMetrics, metrics.Series)) {
		metric.Labels = append([]string{"grpc_type", "grpc_service", "grpc_method"}, metric.Labels...)
		r.Register(metric, func(s metrics.Series) {
			for _, m := range o.methods {
				if m.isExported() {
					collect(m, s)
				}
			}
		})
	}

	byMethod(metrics.Metric{
		Name: "grpc_server_started_total",
		Type: metrics.TypeCounter,
		Help: "Calls of clients that have begun. A method outside KV, Watch and Lease appears with its first call.",
	}, func(m *methodMetrics, s metrics.Series) {
		s.Value(float64(m.started.Load()), m.kind, m.service, m.name)
	})

	byMethod(metrics.Metric{
		Name:   "grpc_server_handled_total",
		Type:   metrics.TypeCounter,
		Labels: []string{"grpc_code"},
		Help:   "Calls of clients that have ended.",
	}, func(m *methodMetrics, s metrics.Series) {
		for code := range m.handled {
			s.Value(float64(m.handled[code].Load()), m.kind, m.service, m.name, codes.Code(code).String())
		}
	})

	byMethod(metrics.Metric{
		Name: "grpc_server_handling_seconds",
		Type: metrics.TypeHistogram,
		Help: "Duration of a unary call, from its decoded request to its response.",
	}, func(m *methodMetrics, s metrics.Series) {
		if m.durations != nil {
			s.Histogram(m.durations, m.kind, m.service, m.name)
		}
	})
}
