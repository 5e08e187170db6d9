package model

import (
	"strings"
	"testing"

	"raftsman.dev/api/admin"
)

// TestUnsupportedUpgrade checks which versions the members may be updated to, given the cluster version and the
// versions that they run. The cluster version is the oldest release that can still read the data, and is raised only
// when an upgrade is finalized. Members may run that version or the next minor or major version.
func TestUnsupportedUpgrade(t *testing.T) {
	const (
		upgradeToNext = "upgrade to the minor version after "
		finalizeFirst = "kubectl raft finalize-upgrade -n shop db"
	)

	for _, c := range []struct {
		cluster string // the cluster version
		running string // the versions that the members report, separated by spaces
		to      string // the version in the spec
		want    string // a part of the rejection message; empty if the version is allowed
	}{
		// Patch releases and the next minor version are allowed.
		{cluster: "1.2", running: "1.2.0", to: "1.2.9"},
		{cluster: "1.2", running: "1.2.9", to: "v1.2.0"},
		{cluster: "1.2", running: "1.2.0 1.2.4", to: "1.3.0"},
		{cluster: "1.2", running: "1.2.0", to: "v1.3.0-rc.1+build"},
		{cluster: "1.9", running: "1.9.0", to: "1.10.0"},

		// A minor version cannot be skipped.
		{cluster: "1.2", running: "1.2.0", to: "1.4.0", want: upgradeToNext + "1.2"},
		{cluster: "1.2", running: "dev", to: "1.20.0", want: upgradeToNext + "1.2"},

		// The members cannot go back below the cluster version.
		{cluster: "1.2", running: "1.2.0", to: "1.1.0", want: "1.2 is final"},
		{cluster: "1.2", running: "1.1.0 1.2.0", to: "1.1.0", want: "1.2 is final"},
		{cluster: "1.2", running: "", to: "1.1.0", want: "1.2 is final"},

		// The same rules apply across major versions.
		{cluster: "1.9", running: "1.9.3", to: "2.0.0"},
		{cluster: "1.9", running: "1.9.3", to: "2.1.0", want: upgradeToNext + "1.9"},
		{cluster: "1.9", running: "1.9.3", to: "3.0.0", want: upgradeToNext + "1.9"},
		{cluster: "2.0", running: "2.0.0", to: "1.9.0", want: "2.0 is final"},

		// An upgrade that is not finalized can only be completed or rolled back.
		{cluster: "1.2", running: "1.2.0 1.3.0", to: "1.3.0"},
		{cluster: "1.2", running: "1.3.0 1.3.0", to: "1.2.0"},
		{cluster: "1.2", running: "1.3.0 1.3.0", to: "v1.2.0"},
		{cluster: "1.2", running: "1.3.0 1.3.0", to: "1.4.0", want: finalizeFirst},
		{cluster: "1.2", running: "1.2.0 1.3.0", to: "2.0.0", want: finalizeFirst},
		{cluster: "1.2", running: "1.2.0 1.4.0", to: "1.4.0"}, // a started rollout may finish

		// If the cluster version is unknown, the oldest running version stands in for it.
		{cluster: "", running: "1.3.0 1.2.0", to: "1.2.0"},
		{cluster: "", running: "1.3.0", to: "1.2.0", want: "whether it can be rolled back"},
		{cluster: "", running: "", to: "1.9.0"},

		// A version that cannot be parsed is not checked.
		{cluster: "1.2", running: "1.2.0", to: ""},
		{cluster: "1.2", running: "1.2.0", to: "latest"},
		{cluster: "1.9", running: "1.9.0", to: "1.2"},
	} {
		seen := Observation{Persisted: PersistedState{ClusterVersion: c.cluster}}
		for n, v := range strings.Fields(c.running) {
			seen.Pods = append(seen.Pods, Pod{
				Name:   Spec{Name: "db"}.Pod(int32(n)),
				Report: &admin.Status{State: admin.StateJoined, Open: true, Version: v},
			})
		}
		got := UnsupportedUpgrade(Spec{Namespace: "shop", Name: "db"}, c.to, seen)
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("cluster version %q, from %q to %q: UnsupportedUpgrade = %q, want %q",
				c.cluster, c.running, c.to, got, c.want)
		}
	}
}

// An upgrade from 1.2 to 1.4 is rejected only if version 1.2 has actually written the cluster's data.
func TestRunningVersionsCountOnlyIfTheyWroteData(t *testing.T) {
	joined := func(v string) *admin.Status { return &admin.Status{State: admin.StateJoined, Open: true, Version: v} }
	for what, c := range map[string]struct {
		seen    Observation
		refused bool
	}{
		"a member that answers":           {Observation{Pods: []Pod{{Report: joined("1.2.0")}}}, true},
		"an unreachable but ready member": {Observation{Pods: []Pod{{Ready: true, Version: "1.2.0"}}}, true},
		"a member of an initialized cluster": {
			Observation{
				Persisted: PersistedState{Initialized: true},
				Pods:      []Pod{{Report: &admin.Status{State: admin.StateJoined, Version: "1.2.0"}}},
			},
			true,
		},
		"a member of an uninitialized cluster": {
			Observation{Pods: []Pod{{Report: &admin.Status{State: admin.StateJoined, Version: "1.2.0"}}}},
			false,
		},
		"a Pod that never served": {Observation{Pods: []Pod{{Version: "1.2.0"}}}, false},
		"a member that has joined nothing": {
			Observation{Pods: []Pod{{Report: &admin.Status{State: admin.StateUnjoined, Version: "1.2.0"}}}},
			false,
		},
		"a cluster that is hibernated": {
			Observation{Persisted: PersistedState{Initialized: true, HibernatedReplicas: 3, Version: "1.2.0"}},
			true,
		},
		"a StatefulSet that has no Pods so far": {Observation{StatefulSet: &StatefulSet{Version: "1.2.0"}}, false},
	} {
		if got := UnsupportedUpgrade(Spec{}, "1.4.0", c.seen); (got != "") != c.refused {
			t.Errorf("%s: UnsupportedUpgrade = %q, want a rejection = %t", what, got, c.refused)
		}
	}
}

// The image tag 2026.12.1 is not the version that the member reports, so tags say nothing about skipped versions. A tag
// below the cluster version is still rejected.
func TestCustomTagsMaySkipVersions(t *testing.T) {
	seen := Observation{
		Persisted: PersistedState{ClusterVersion: "1.2"},
		Pods: []Pod{{
			Version: "2026.12.1",
			Report:  &admin.Status{State: admin.StateJoined, Open: true, Version: "1.2.0"},
		}},
	}

	for tag, refused := range map[string]bool{"2026.12.1": false, "2027.3.0": false, "1.1.0": true} {
		if got := UnsupportedUpgrade(Spec{}, tag, seen); (got != "") != refused {
			t.Errorf("%s: UnsupportedUpgrade = %q, want a rejection = %t", tag, got, refused)
		}
	}
}
