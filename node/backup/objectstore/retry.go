package objectstore

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"raftsman.dev/node/wait"
)

// The client libraries give up on a request within a few seconds (see maxAttempts). That suits a wrong endpoint, but a
// backup or a restore must also outlast a server restart or a period of throttling. This file adds those retries:
//
//	request                             retried after
//	continues an upload or a download   any error that may pass (mayPass), because the server has answered before
//	starts an upload or a download      a response that asks the client to come back later (isBusy)

// A transfer fails after maxResumes consecutive requests without progress, or after maxOutage without progress. The
// pause between requests starts at firstResumePause and doubles, which adds up to about 30 seconds.
const (
	maxResumes       = 8
	maxOutage        = 5 * time.Minute
	firstResumePause = 250 * time.Millisecond
)

// retry calls send until it succeeds, fails with an error that isTransient rejects, or has reached the limits above. It
// returns the last error, or the error of ctx if that prevents an attempt.
func (r *remote) retry(ctx context.Context, isTransient func(error) bool, send func() error) error {
	deadline := time.Now().Add(maxOutage)
	for attempt := range wait.Backoff(ctx, r.resumePause, maxOutage) {
		err := send()
		exhausted := attempt == maxResumes || time.Now().After(deadline)
		if err == nil || !isTransient(err) || exhausted {
			return err
		}
	}
	return ctx.Err()
}

// isBusy reports whether the server or its proxy responded that it cannot serve requests at the moment.
func isBusy(err error) bool {
	status, _ := statusAndCode(err)
	return slices.Contains([]int{
		http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout,
	}, status)
}

// mayPass reports whether retrying the request may succeed soon.
func mayPass(err error) bool {
	status, code := statusAndCode(err)
	full := status == http.StatusInsufficientStorage
	stalled := code == "RequestTimeout" // S3 sends this code with status 400
	return stalled || (!isPermanent(err) && !full)
}

// isPermanent reports whether retrying the request would produce the same error.
func isPermanent(err error) bool {
	status, _ := statusAndCode(err)
	temporary := status == http.StatusRequestTimeout || status == http.StatusTooManyRequests
	rejected := status/100 == 4 && !temporary
	return rejected || errors.Is(err, errReplaced)
}
