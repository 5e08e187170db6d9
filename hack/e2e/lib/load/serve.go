package load

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Server controls a load over HTTP. It runs one load at a time, and also single operations.
type Server struct {
	mu  sync.Mutex
	run *Run
}

// stopLimit is the time limit for the final reads of Stop.
const stopLimit = 40 * time.Second

// One is a single operation with the Go client.
type One struct {
	Endpoints []string      `json:"endpoints"`
	TLS       *Credentials  `json:"tls,omitempty"`
	Key       string        `json:"key"`
	Value     string        `json:"value"` // value to write; if empty, the key is read
	Alarm     bool          `json:"alarm"` // activates NOSPACE instead, which etcdctl cannot do
	Timeout   time.Duration `json:"timeout"`
}

// Answer is the result of a single operation.
type Answer struct {
	Value string `json:"value"`
	Found bool   `json:"found"`
	Error string `json:"error,omitempty"`
}

// Job describes keys to write with Fill.
type Job struct {
	Endpoints  []string     `json:"endpoints"`
	TLS        *Credentials `json:"tls,omitempty"`
	Prefix     string       `json:"prefix"`
	Keys       int          `json:"keys"`
	ValueBytes int          `json:"valueBytes,omitempty"`
}

// Handler returns the HTTP handler. It serves POST /start (a Plan), GET /stats, POST /pause (true or false), POST /stop
// (returns a packed Result), POST /one (a One, returns an Answer), POST /fill (a Job), POST /files (Files to write) and
// GET /ready.
func (s *Server) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /ready", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("POST /start", accept(func(_ context.Context, p Plan) (any, error) { return nil, s.start(p) }))

	mux.HandleFunc("GET /stats", func(w http.ResponseWriter, _ *http.Request) {
		run, err := s.current()
		if err != nil {
			reply(w, nil, err)
			return
		}
		reply(w, run.Stats(), nil)
	})

	mux.HandleFunc("POST /pause", accept(func(_ context.Context, paused bool) (any, error) {
		run, err := s.current()
		if err == nil {
			run.paused.Store(paused)
		}
		return nil, err
	}))

	mux.HandleFunc("POST /stop", s.stop)
	mux.HandleFunc("POST /one", accept(func(ctx context.Context, o One) (any, error) { return o.perform(ctx), nil }))
	mux.HandleFunc("POST /fill", accept(func(ctx context.Context, j Job) (any, error) {
		return nil, Fill(ctx, j.Endpoints, j.Prefix, j.Keys, j.ValueBytes, j.TLS.DialOptions()...)
	}))
	mux.HandleFunc("POST /files", accept(func(_ context.Context, f Files) (any, error) { return nil, f.Write() }))
	return mux
}

// accept returns a handler that decodes the body of a request and replies with the result of do.
func accept[Q any](do func(context.Context, Q) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var q Q
		if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
			reply(w, nil, err)
			return
		}
		body, err := do(r.Context(), q)
		reply(w, body, err)
	}
}

func reply(w http.ResponseWriter, body any, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	if body == nil {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	// An error means that the caller has disconnected.
	_ = json.NewEncoder(w).Encode(body)
}

func (s *Server) start(p Plan) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.run != nil {
		return errors.New("a load is already running: stop it first")
	}
	run, err := Start(p)
	s.run = run
	return err
}

func (s *Server) current() (*Run, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.run == nil {
		return nil, errors.New("no load is running: start one first")
	}
	return s.run, nil
}

func (s *Server) stop(w http.ResponseWriter, r *http.Request) {
	run, err := s.current()
	if err != nil {
		reply(w, nil, err)
		return
	}

	s.mu.Lock()
	s.run = nil
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(r.Context(), stopLimit)
	defer cancel()

	result, err := run.Stop(ctx)
	var packed bytes.Buffer
	if err = errors.Join(err, result.Pack(&packed)); err != nil {
		reply(w, nil, err)
		return
	}

	w.Header().Set("Content-Type", "application/octet-stream")
	_, _ = w.Write(packed.Bytes()) // the caller may have disconnected
}

// Pack writes a compressed result for Unpack.
func (r Result) Pack(w io.Writer) error {
	z := gzip.NewWriter(w)
	return errors.Join(json.NewEncoder(z).Encode(r), z.Close())
}

// Unpack reads a result that Pack has written.
func Unpack(r io.Reader) (Result, error) {
	var result Result
	z, err := gzip.NewReader(r)
	if err != nil {
		return result, err
	}
	text, err := io.ReadAll(z)
	if err == nil {
		err = json.Unmarshal(text, &result)
	}
	return result, err
}

func (o One) perform(ctx context.Context) Answer {
	ctx, cancel := context.WithTimeout(ctx, max(o.Timeout, time.Millisecond))
	defer cancel()

	client, err := Dial(o.Endpoints, o.TLS.DialOptions()...)
	if err != nil {
		return Answer{Error: err.Error()}
	}
	defer client.Close()

	if o.Alarm {
		request := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: 1}
		if _, err = pb.NewMaintenanceClient(client.ActiveConnection()).Alarm(ctx, request); err != nil {
			return Answer{Error: err.Error()}
		}
		return Answer{}
	}

	if o.Value != "" {
		if _, err = client.Put(ctx, o.Key, o.Value); err != nil {
			return Answer{Error: err.Error()}
		}
		return Answer{Value: o.Value, Found: true}
	}

	got, err := client.Get(ctx, o.Key)
	switch {
	case err != nil:
		return Answer{Error: err.Error()}
	case len(got.Kvs) == 0:
		return Answer{}
	}

	return Answer{Value: string(got.Kvs[0].Value), Found: true}
}
