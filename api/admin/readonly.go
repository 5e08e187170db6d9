package admin

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
)

// Observable is the part of a member that the read-only endpoints on its metrics port use.
type Observable interface {
	Status(ctx context.Context, options StatusOptions) (Status, error)
	Activity(ctx context.Context, options ActivityOptions) (Activity, error)
}

// NewReadOnlyHandler returns the handler for the /v1/ paths on the metrics port: GET /v1/status, which works as on the
// admin port, and GET /v1/activity. It rejects StatusOptions.Hash, because computing the hash reads the whole store.
// The body of every non-2xx response is an *Error.
func NewReadOnlyHandler(m Observable) http.Handler {
	mux := http.NewServeMux()

	mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("hash") {
			refuse(w, &Error{Reason: ReasonInvalid, Message: "only an administrator can request the store hash"})
			return
		}
		serveStatus(m.Status, w, r)
	})

	mux.HandleFunc("GET /v1/activity", func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		options := ActivityOptions{After: query.Get("after"), Trace: query.Get("trace") == "1"}

		activity, err := m.Activity(r.Context(), options)
		if err != nil {
			refuse(w, err)
			return
		}
		answer(w, http.StatusOK, activity)
	})

	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		answer(w, http.StatusNotFound, &Error{
			Reason: ReasonInvalid,
			Message: fmt.Sprintf("unknown endpoint %s %s: this port is read-only, "+
				"use GET /v1/status or GET /v1/activity", r.Method, r.URL.Path),
		})
	})

	return mux
}

// Activity returns a member's status and recent history. base is the URL of its metrics port.
func (c Client) Activity(ctx context.Context, base string, options ActivityOptions) (Activity, error) {
	query := url.Values{"after": {options.After}}
	if options.Trace {
		query.Set("trace", "1")
	}

	var activity Activity
	err := c.do(ctx, http.MethodGet, base, "/v1/activity?"+query.Encode(), nil, &activity)
	return activity, err
}
