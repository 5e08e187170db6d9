package resource

import (
	"slices"
	"strings"
	"testing"

	api "raftsman.dev/api/v1beta1"
)

func TestFollowFlags(t *testing.T) {
	const identity = "--follow-identity=/run/raftsman/identity-secret/identity"
	for name, test := range map[string]struct {
		change func(*api.RaftCluster)
		want   []string // the beginnings of the flags
	}{
		"a second location": {
			change: func(*api.RaftCluster) {},
			want:   []string{"--follow=/run/raftsman/source-backups/team/blue", identity, "--follow-public-key="},
		},
		"the own directory": {
			change: func(c *api.RaftCluster) { c.Spec.Bootstrap.Restore = nil },
			want:   []string{"--follow=s3://backups/team/blue/default/archive?ca=%2Frun%2Fraftsman%2Fca-", identity},
		},
		"the own signing key has not been read": {
			change: func(c *api.RaftCluster) {
				c.Spec.Bootstrap.Restore = nil
				c.Spec.Backup.Signing = &api.SigningSpec{SecretName: "missing"}
				c.Status.Signing = api.SigningStatus{}
			},
			want: []string{"--follow=s3://", identity, "--follow-public-key="},
		},
		"members that lack the flags": {change: func(c *api.RaftCluster) { c.Status.ClusterVersion = "0.3" }},
		"promoted": {change: func(c *api.RaftCluster) {
			c.Spec.Standby = false
			c.Status.Standby = &api.StandbyStatus{Phase: api.PhasePromoted}
		}},
	} {
		c := load(t, "testdata/archive.cr.yaml")
		c.Spec.Standby = true
		test.change(c)

		args := StatefulSet(c, Defaults{}, Sizes{}).Spec.Template.Spec.Containers[0].Args
		got := slices.DeleteFunc(args, func(arg string) bool { return !strings.HasPrefix(arg, "--follow") })
		if !slices.EqualFunc(got, test.want, strings.HasPrefix) {
			t.Errorf("%s: flags = %q, want %q", name, got, test.want)
		}
	}
}
