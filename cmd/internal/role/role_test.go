package role

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/api/admin"
)

// racingCluster is a standby with a pending promotion. That ends just before the next request if endsNow is set.
type racingCluster struct {
	status  admin.Status
	endsNow bool
}

func (c *racingCluster) Leader(context.Context) (*admin.Status, error) { return new(c.status), nil }

func (c *racingCluster) Request(_ context.Context, request admin.RoleRequest) error {
	if c.endsNow {
		c.status.Promotion = "no write was lost"
	}
	c.status.Standby = &admin.Standby{Promote: !request.Standby}
	return nil
}

func TestWithdrawReportsWhatHasHappened(t *testing.T) {
	pending := admin.Status{Standby: &admin.Standby{Promote: true}}
	for name, test := range map[string]struct {
		cluster   racingCluster
		wantError string
		wantOpen  bool
	}{
		"in time":            {cluster: racingCluster{status: pending}},
		"too late":           {wantError: "promoted all the same", wantOpen: true},
		"at the same moment": {cluster: racingCluster{status: pending, endsNow: true}, wantError: "again"},
	} {
		cmd := &cobra.Command{}
		cmd.SetErr(io.Discard)
		err := withdraw(t.Context(), cmd, &test.cluster)

		if (err == nil) != (test.wantError == "") || (err != nil && !strings.Contains(err.Error(), test.wantError)) {
			t.Errorf("%s: error = %v, want %q", name, err, test.wantError)
		}
		if isOpen := test.cluster.status.Standby == nil; isOpen != test.wantOpen {
			t.Errorf("%s: the cluster serves = %v, want %v", name, isOpen, test.wantOpen)
		}
	}
}

// failingCluster is a standby whose problem has another text in each report, until the problem ends after 90 s.
type failingCluster struct {
	racingCluster
	began time.Time
}

func (c *failingCluster) Leader(context.Context) (*admin.Status, error) {
	s := &admin.Standby{Promote: true}
	if elapsed := time.Since(c.began); elapsed < 90*time.Second {
		s.Problem = fmt.Sprintf("cannot write file.tmp%d", elapsed.Milliseconds())
	}
	return &admin.Status{Standby: s}, nil
}

func TestLastingProblemIsShownOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 91*time.Second)
		defer cancel()
		var out strings.Builder
		cmd := &cobra.Command{}
		cmd.SetErr(&out)

		neverDone := func(*admin.Standby) bool { return false }
		_, _ = change(ctx, cmd, &failingCluster{began: time.Now()}, admin.RoleRequest{}, neverDone)

		want := "waiting for the source: cannot write file.tmp100\n" +
			"waiting for the source: cannot write file.tmp60100\n" +
			"waiting for the source\n"
		if out.String() != want {
			t.Errorf("output:\n%.500s\nwant:\n%s", out.String(), want)
		}
	})
}
