package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
)

// maxBody is the maximum size of a request or response, in bytes. It is enough for hundreds of members.
const maxBody = 1 << 20

// StatusOptions selects the parts of a Status that are expensive to compute.
type StatusOptions struct {
	// Hash requests Status.StateHash.
	Hash bool
	// Quorum requests Status.Quorate, which costs one linearizable read. If the read does not complete within
	// about an election, Quorate is false and no error is returned.
	Quorum bool
}

// Node is the member that serves the admin API. To reject a request, a method returns an *Error. Any other error is
// reported as ReasonUnavailable, because the outcome may be unknown.
type Node interface {
	Status(ctx context.Context, options StatusOptions) (Status, error)
	Bootstrap(ctx context.Context, request BootstrapRequest) error
	Change(ctx context.Context, request ChangeRequest) error
	Transfer(ctx context.Context, request TransferRequest) error
	Open(ctx context.Context, request OpenRequest) error
	Finalize(ctx context.Context, request FinalizeRequest) error
	SetAccess(ctx context.Context, request AccessRequest) error
	Migrate(ctx context.Context, request MigrateRequest) error
	SetRole(ctx context.Context, request RoleRequest) error
}

// NewHandler returns the handler of the admin port: GET /v1/status, and POST /v1/form, /v1/change, /v1/transfer,
// /v1/open, /v1/finalize, /v1/access, /v1/migrate and /v1/role. Every response that is not 2xx has an *Error as its
// body.
func NewHandler(m Node) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, r *http.Request) { serveStatus(m.Status, w, r) })
	handle(mux, "form", m.Bootstrap)
	handle(mux, "change", m.Change)
	handle(mux, "transfer", m.Transfer)
	handle(mux, "open", m.Open)
	handle(mux, "finalize", m.Finalize)
	handle(mux, "access", m.SetAccess)
	handle(mux, "migrate", m.Migrate)
	handle(mux, "role", m.SetRole)

	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		answer(w, http.StatusNotFound, &Error{
			Reason: ReasonInvalid,
			Message: fmt.Sprintf("unknown endpoint %s %s: use GET /v1/status, or POST /v1/form, /v1/change, "+
				"/v1/transfer, /v1/open, /v1/finalize, /v1/access, /v1/migrate or /v1/role", r.Method, r.URL.Path),
		})
	})

	return mux
}

func serveStatus(get func(context.Context, StatusOptions) (Status, error), w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	options := StatusOptions{Hash: query.Get("hash") == "1", Quorum: query.Get("quorum") == "1"}

	status, err := get(r.Context(), options)
	if err != nil {
		refuse(w, err)
		return
	}
	answer(w, http.StatusOK, status)
}

// handle serves POST /v1/<verb> with a request of type T.
func handle[T any](mux *http.ServeMux, verb string, do func(context.Context, T) error) {
	mux.HandleFunc("POST /v1/"+verb, func(w http.ResponseWriter, r *http.Request) {
		var request T
		if err := decode(http.MaxBytesReader(w, r.Body, maxBody), &request); err != nil {
			refuse(w, &Error{Reason: ReasonInvalid, Message: fmt.Sprintf("invalid body of %s: %v", verb, err)})
			return
		}
		if err := do(r.Context(), request); err != nil {
			refuse(w, err)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	})
}

// decode reads exactly one JSON value without unknown fields.
func decode(r io.Reader, into any) error {
	d := json.NewDecoder(r)
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return errors.New("unexpected data after the request")
	}
	return nil
}

// refuse writes err as an error response.
func refuse(w http.ResponseWriter, err error) {
	refusal, ok := errors.AsType[*Error](err)
	if !ok {
		refusal = &Error{Reason: ReasonUnavailable, Message: err.Error()}
	}
	answer(w, cmp.Or(statusCodes[refusal.Reason], http.StatusConflict), refusal)
}

// statusCodes maps reasons to HTTP status codes. All other reasons use StatusConflict. Clients should rely on the
// reason rather than on the status code.
var statusCodes = map[Reason]int{
	ReasonInvalid:       http.StatusBadRequest,
	ReasonUnknownMember: http.StatusNotFound,
	ReasonUnavailable:   http.StatusServiceUnavailable,
	ReasonNotLeader:     http.StatusMisdirectedRequest,
}

// answer writes a JSON response.
func answer(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	// An error means that the client has disconnected.
	_ = json.NewEncoder(w).Encode(body)
}
