package intercept

import (
	"context"
	"time"

	"github.com/go-logr/logr"
	grpcprom "github.com/grpc-ecosystem/go-grpc-middleware/providers/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"raftsman.dev/node/logging"
	"raftsman.dev/node/metrics"
	"raftsman.dev/node/server/etcdapi/v3electionpb"
	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

// Observer counts and times the calls to a gRPC server, and logs slow calls. Its interceptors must run before those of
// the Guard, which converts errors, so that they see the status that the client receives.
type Observer struct {
	log      logr.Logger
	work     func() Work
	slowLogs *logging.Limit
	writes   *metrics.Histogram
	requests *requestMetrics

	calls       *grpcprom.ServerMetrics
	countUnary  grpc.UnaryServerInterceptor
	countStream grpc.StreamServerInterceptor

	// Lock and Campaign calls are counted but not timed. They block until another client releases the lock or resigns,
	// which would trigger etcd's alert etcdGRPCRequestsSlow.
	waitingCalls *grpcprom.ServerMetrics
	countWaiting grpc.UnaryServerInterceptor
}

// NewObserver returns an Observer. work returns the member's total time for syncing the log and applying entries, which
// helps to explain a slow call. It is called for every unary call, so it must be cheap.
func NewObserver(log logr.Logger, work func() Work) *Observer {
	var buckets []float64
	for _, bound := range requestBounds {
		buckets = append(buckets, bound.Seconds())
	}
	calls := grpcprom.NewServerMetrics(grpcprom.WithServerHandlingTimeHistogram(grpcprom.WithHistogramBuckets(buckets)))
	waitingCalls := grpcprom.NewServerMetrics()

	return &Observer{
		log:          log,
		work:         work,
		slowLogs:     logging.NewLimit(),
		writes:       metrics.NewHistogram(requestBounds),
		requests:     newRequestMetrics(),
		calls:        calls,
		countUnary:   calls.UnaryServerInterceptor(),
		countStream:  calls.StreamServerInterceptor(),
		waitingCalls: waitingCalls,
		countWaiting: waitingCalls.UnaryServerInterceptor(),
	}
}

// requestBounds holds the default Prometheus buckets, which etcd uses, plus four smaller buckets.
var requestBounds = []time.Duration{
	250 * time.Microsecond, 500 * time.Microsecond, time.Millisecond, 2500 * time.Microsecond,
	5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond, time.Second,
	2500 * time.Millisecond, 5 * time.Second, 10 * time.Second,
}

// AddMethods initializes the series for the KV, Watch and Lease services to 0, so that a rate includes their first
// failure. Other methods appear only with their first call, because the many administrative methods would triple the
// size of a scrape.
func (o *Observer) AddMethods(services map[string]grpc.ServiceInfo) {
	for _, name := range []string{"etcdserverpb.KV", "etcdserverpb.Watch", "etcdserverpb.Lease"} {
		o.calls.InitializeMetrics(serviceInfo{name: services[name]})
	}
}

// serviceInfo presents a subset of a server's services to the metrics library.
type serviceInfo map[string]grpc.ServiceInfo

func (s serviceInfo) GetServiceInfo() map[string]grpc.ServiceInfo { return s }

// WriteDurations returns the histogram for the durations of puts, deletes and transactions, including read-only
// transactions.
func (o *Observer) WriteDurations() *metrics.Histogram { return o.writes }

// Unary is the interceptor for unary requests.
func (o *Observer) Unary(
	ctx context.Context,
	request any,
	info *grpc.UnaryServerInfo,
	handle grpc.UnaryHandler,
) (any, error) {
	count := o.countUnary
	switch info.FullMethod {
	case v3lockpb.Lock_Lock_FullMethodName, v3electionpb.Election_Campaign_FullMethodName:
		count = o.countWaiting
	}

	o.requests.unary.count(ctx)
	// The timeline is the call's context. The handler records in it how long each stage of the call has taken.
	t := &timeline{Context: ctx, began: time.Now(), workBefore: o.work()}
	response, err := count(t, request, info, handle)

	took := time.Since(t.began)
	o.requests.observe(t, info.FullMethod, request, took, err)
	switch info.FullMethod {
	case pb.KV_Put_FullMethodName, pb.KV_DeleteRange_FullMethodName, pb.KV_Txn_FullMethodName:
		o.writes.Observe(took)
	}
	// Waiting for a lock or for an election does not make a call slow.
	if took-t.spent[StageQueue] >= slowRequest {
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
	o.requests.streams.count(s.Context())
	began := time.Now()
	err := o.countStream(server, s, info, handle)

	if err == nil && info.FullMethod == pb.Maintenance_Snapshot_FullMethodName {
		o.requests.snapshots.Observe(time.Since(began))
	}
	return err
}

// RegisterMetrics registers the gRPC call metrics.
func (o *Observer) RegisterMetrics(r *metrics.Registry) {
	byMethod := func(name string, kind metrics.Type, help string, labels ...string) metrics.Metric {
		labels = append([]string{"grpc_type", "grpc_service", "grpc_method"}, labels...)
		return metrics.Metric{Name: name, Type: kind, Labels: labels, Help: help}
	}

	r.RegisterCollector(metrics.Merged{Collector: o.calls, More: o.waitingCalls},
		byMethod("grpc_server_started_total", metrics.TypeCounter,
			"Calls of clients that have begun. A method outside KV, Watch and Lease appears with its first call."),
		byMethod("grpc_server_handled_total", metrics.TypeCounter, "Calls of clients that have ended.", "grpc_code"),
		byMethod("grpc_server_msg_received_total", metrics.TypeCounter, "Messages received from clients."),
		byMethod("grpc_server_msg_sent_total", metrics.TypeCounter, "Messages sent to clients."),
		byMethod("grpc_server_handling_seconds", metrics.TypeHistogram,
			"Duration of a call, or the lifetime of a stream. Lock and Campaign, which wait for others, are left out."),
	)
	o.requests.register(r)
}
