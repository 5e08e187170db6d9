package etcdapi

import (
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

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

// serve handles a usage request. It scans this member's local state, so it needs no quorum.
func (s *usageServer) serve(stream grpc.ServerStream) error {
	ctx := stream.Context()
	request, err := receiveJSON[usage.Request](stream)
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

	return sendJSON(stream, usage.Message{Result: &result})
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

	step := scanStep(slot, func(steps int64) error { return sendJSON(stream, usage.Message{Scanned: steps}) })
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
