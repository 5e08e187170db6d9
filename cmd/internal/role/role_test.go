package role

import (
	"context"
	"io"
	"strings"
	"testing"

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
