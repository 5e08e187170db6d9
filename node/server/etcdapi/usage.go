package etcdapi

import (
	"encoding/json"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"raftsman.dev/api/usage"
	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/prefixes"
)

// scanProgressInterval is how often a scan reports its progress.
const scanProgressInterval = time.Second

// usageServer implements the usage RPC (see package usage), which reports how much space the keys and their history
// take under each prefix. A member runs only one scan at a time.
type usageServer struct {
	services Services
	scanning atomic.Bool
}

func registerUsage(registrar grpc.ServiceRegistrar, s *usageServer) {
	method := grpc.StreamDesc{
		StreamName:    usage.Method,
		ServerStreams: true,
		Handler:       func(_ any, stream grpc.ServerStream) error { return s.serve(stream) },
	}
	service := &grpc.ServiceDesc{
		ServiceName: usage.Service,
		HandlerType: (*any)(nil),
		Streams:     []grpc.StreamDesc{method},
	}
	registrar.RegisterService(service, s)
}

// serve handles a usage request. It scans this member's local state, so it needs no quorum.
func (s *usageServer) serve(stream grpc.ServerStream) error {
	ctx := stream.Context()
	request, err := receiveUsageRequest(stream)
	if err != nil {
		return err
	}
	if err := s.services.awaitReadable(ctx, serializableRead); err != nil {
		return err
	}

	if !s.scanning.CompareAndSwap(false, true) {
		return status.Error(codes.ResourceExhausted,
			"raftsman: this member is already scanning its store: retry later, or ask another member")
	}
	result, err := s.scan(stream, request)
	s.scanning.Store(false)
	if err != nil {
		return err
	}

	return sendUsage(stream, usage.Message{Result: &result})
}

// scan visits all key versions under the requested prefix, and adds up their sizes in a tree of prefixes. It is subject
// to admission control: it reserves memory for the tree, up to a quarter of the member's request memory, and it holds a
// slot, which is a permit to use a CPU.
func (s *usageServer) scan(stream grpc.ServerStream, request usage.Request) (usage.Result, error) {
	ctx := stream.Context()
	account := grpclimit.Account(ctx)
	reserved := min(prefixes.MaxBytes, account.Controller().Limit()/4)
	if err := account.AwaitStreamMemory(ctx, reserved, admission.ResponseTimeout); err != nil {
		return usage.Result{}, err
	}
	defer account.Release(reserved)

	view := s.services.View()
	defer view.Close()

	slot := grpclimit.Account(ctx).BackgroundReadSlot(ctx)
	defer slot.Release()

	step := scanStep(slot, func(steps int64) error { return sendUsage(stream, usage.Message{Scanned: steps}) })
	root, err := prefixes.Tree(request, func(add func([]byte, usage.Size)) error {
		return view.Versions(request.Prefix, step, func(version kv.KeyValue, newest bool) {
			add(version.Key, sizeOf(version, newest))
		})
	})

	return usage.Result{
		Revision:  int64(view.Revision()),
		Compacted: int64(max(view.Compacted(), 0)),
		DiskBytes: s.services.Status().DBSize,
		Root:      root,
	}, err
}

func sizeOf(version kv.KeyValue, newest bool) usage.Size {
	bytes := int64(len(version.Key) + version.ValueBytes())
	if newest {
		return usage.Size{Keys: 1, Bytes: bytes}
	}
	return usage.Size{Versions: 1, HistoryBytes: bytes}
}

// scanStep returns the function that a scan calls before each step. The function reports progress periodically and
// waits for a processor. Its error comes from progress or from the slot.
func scanStep(slot *admission.Slot, progress func(steps int64) error) func() error {
	var steps int64
	reported := time.Now()

	return func() error {
		steps++
		if time.Since(reported) >= scanProgressInterval {
			// Sending may block on the client, so give up the processor first.
			slot.Release()
			if err := progress(steps); err != nil {
				return err
			}
			reported = time.Now()
		}
		return slot.Step()
	}
}

func receiveUsageRequest(stream grpc.ServerStream) (request usage.Request, err error) {
	var encoded wrapperspb.BytesValue
	if err := stream.RecvMsg(&encoded); err != nil {
		return request, err
	}

	err = json.Unmarshal(encoded.GetValue(), &request)
	if err == nil {
		err = request.Validate()
	}
	if err != nil {
		return request, status.Errorf(codes.InvalidArgument, "raftsman: invalid request: %.200v", err)
	}
	return request, nil
}

func sendUsage(stream grpc.ServerStream, m usage.Message) error {
	encoded, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return stream.SendMsg(wrapperspb.Bytes(encoded))
}
