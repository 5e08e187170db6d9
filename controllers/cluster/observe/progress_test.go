package observe

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apimachinery/pkg/types"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"

	"raftsman.dev/controllers/cluster/model"
)

func TestLatestProgress(t *testing.T) {
	const step = "importing: 25% 1.0 MiB of 4.0 MiB, 204.8 KiB/s, 15s left"

	for name, test := range map[string]struct{ log, want string }{
		"no output":          {"", ""},
		"the last line":      {"watching s3://b/shop for 1m30s\n" + step + "\n", step},
		"an incomplete line": {step + "\nreplaying the arch", step},
		"a question":         {"waiting: is it gone? if so, wait\n", "waiting: is it gone? if so, wait"},
		"debug output of libraries": {
			step + "\n2027/01/05 09:00:00 http2: Transport encoding header \"authorization\" = \"hunter2\"\n" +
				"[Jan  5 09:00:00.000000] Request: ==> OUTGOING REQUEST\n   X-Ms-Token: hunter2\n",
			step,
		},
		"credentials in a URL": {
			`cannot use backup b: Get "https://user:hunter2@host/b?sv=1&sig=hunter2": EOF` + "\n",
			`cannot use backup b: Get "https://host/b": EOF`,
		},
		"control characters": {"restoring a\x1b[2J\r\u202e\xffé %s\n", "restoring a\ufffd[2J\ufffd\ufffd\ufffdé %s"},
	} {
		if got := latestProgress(test.log); got != test.want {
			t.Errorf("%s: progress = %q, want %q", name, got, test.want)
		}
	}

	if got := len(latestProgress("restoring " + strings.Repeat("é", tailBytes/4) + "\n")); got > maxProgress {
		t.Errorf("a long line gives %d bytes, want at most %d", got, maxProgress)
	}
}

// logServer stands in for the API server. Every read of a log finds a new line.
type logServer struct {
	reads  int
	status int
	hangs  bool
}

func (s *logServer) RoundTrip(r *http.Request) (*http.Response, error) {
	s.reads++
	if s.hangs {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	body := strings.NewReader(fmt.Sprintf("step %d\n", s.reads))
	return &http.Response{StatusCode: s.status, Body: io.NopCloser(body)}, nil
}

func TestJobProgressChangesRarelyAndSurvivesErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &logServer{status: http.StatusOK}
		pods, err := typedcore.NewForConfigAndClient(&rest.Config{}, &http.Client{Transport: server})
		if err != nil {
			t.Fatal(err)
		}
		progress := &JobProgress{Pods: pods}

		check := func(when string, job model.Job, want string) {
			t.Helper()
			progress.Fill(t.Context(), types.NamespacedName{Namespace: "shop", Name: "demo"}, &job)
			if job.Progress != want {
				t.Errorf("%s: Progress = %q, want %q", when, job.Progress, want)
			}
		}
		first, second := model.Job{Running: true, Pod: "first"}, model.Job{Running: true, Pod: "second"}

		check("before the Pod runs", model.Job{Pod: "first"}, "")
		check("at the first read", first, "step 1")
		<-time.After(progressInterval - time.Second)
		check("within the interval", first, "step 1")
		<-time.After(time.Second)
		check("after the interval", first, "step 2")

		server.status = http.StatusForbidden
		<-time.After(progressInterval)
		check("without permission", first, "step 2")

		server.hangs = true
		began := time.Now()
		check("in the next attempt, whose node does not respond", second, "")
		check("right after the timeout", second, "")
		if waited := time.Since(began); waited != requestTimeout {
			t.Errorf("two reconciles have waited %v for the log, want %v", waited, requestTimeout)
		}
	})
}
