package grpclimit

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"testing"
	"testing/iotest"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/test/bufconn"

	"raftsman.dev/node/server/admission"
)

// idleWatch is a Watch service whose handler never reads a request.
type idleWatch struct{ pb.UnimplementedWatchServer }

func (idleWatch) Watch(w pb.Watch_WatchServer) error {
	<-w.Context().Done()
	return nil
}

// TestCallsOverHTTPAreCharged checks that a call whose client sends one byte at a time is charged at least as much as
// gRPC's ServeHTTP really keeps on the heap for it. If the test ever passes without admission.ChargeMessages, that
// wrapper can be removed.
func TestCallsOverHTTPAreCharged(t *testing.T) {
	const calls = 4

	for name, x := range map[string]struct {
		method string
		body   []byte
	}{
		// The first body announces 1 MiB but sends only a part. The second consists of empty messages.
		"unfinished message": {pb.KV_Put_FullMethodName, append(prefix(1<<20), make([]byte, 20_000)...)},
		"unread messages":    {pb.Watch_Watch_FullMethodName, bytes.Repeat(prefix(0), 1000)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newServer(1 << 30)
				pb.RegisterKVServer(g, &server{})
				pb.RegisterWatchServer(g, idleWatch{})
				defer g.Stop()

				handler := admission.Handler(admission.ChargeMessages(g))
				ctx := connContext(t, g.cfg.Controller)
				runtime.GC() // it takes two collections to empty the sync.Pools of earlier tests
				before := liveAfterCollection()

				// Start calls that stay open, and measure the average growth of the heap and of the charge.
				for range calls {
					body, client := io.Pipe()
					defer client.Close()

					request := httptest.NewRequestWithContext(ctx, http.MethodPost, x.method, body)
					request.ProtoMajor = 2
					request.Header.Set("Content-Type", "application/grpc")
					go handler.ServeHTTP(httptest.NewRecorder(), request)

					if _, err := io.Copy(client, iotest.OneByteReader(bytes.NewReader(x.body))); err != nil {
						t.Fatal(err)
					}
				}

				synctest.Wait()
				kept := (liveAfterCollection() - before) / calls
				charged := (g.cfg.Controller.Used() - admission.ConnectionBytes) / calls
				t.Logf("each call keeps %d bytes, and is charged %d", kept, charged)
				if kept > charged {
					t.Errorf("each call keeps %d bytes, want at most the %d that are charged", kept, charged)
				}
			})
		})
	}
}

// connContext returns the context that an HTTP server would give to the requests of a new connection.
func connContext(t *testing.T, controller *admission.Controller) context.Context {
	network := bufconn.Listen(1)
	listener := controller.Listener(network, asUser)
	defer listener.Close()

	go network.Dial()
	accepted, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = accepted.Close() })
	return admission.ConnContext(t.Context(), accepted)
}
