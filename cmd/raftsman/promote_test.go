package main

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"raftsman.dev/node"
	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/config"
	"raftsman.dev/node/nodetest"
)

func TestDemoteAndPromote(t *testing.T) {
	t.Parallel()
	production := startArchiving(t)
	production.putArchived(t, "archived")

	standby := nodetest.NewCluster(t)
	cfg := standby.NewConfig("x")
	cfg.InitialCluster = config.Alone("x")
	cfg.Archive = archive.Config{Location: production.location, Interval: time.Second}
	cfg.Follow.Location = production.location
	onStandby := " --endpoints " + standby.Start(cfg).ClientAddress()
	onProduction := " --endpoints " + production.Member("a").ClientAddress()
	nodetest.Eventually(t, "the standby follows", func() error {
		if s := standby.Status("x").Standby; s == nil || !s.IsSettled() {
			return fmt.Errorf("status = %+v", s)
		}
		return nil
	})

	wantOutput(t, "raftsman status"+onStandby, "following cluster")
	wantOutput(t, "raftsman promote"+onProduction, "is not a standby")
	wantError(t, "raftsman promote --detach"+onProduction, "is not a standby")
	wantError(t, "raftsman demote"+onProduction+","+standby.Member("x").ClientAddress(), "different clusters")
	wantError(t, "raftsman promote --yes"+onStandby, "refused", "is alive")
	if standby.Status("x").Standby.Promote {
		t.Error("the refused promotion is still requested")
	}

	nodetest.Put(t, production.KV("a"), "last", "v")
	wantOutput(t, "raftsman demote --yes"+onProduction, "the location is released")
	wantError(t, production.create, "is a standby", "raftsman promote")
	wantError(t, "raftsman get last"+onProduction, "is a standby", "raftsman promote")
	wantOutput(t, "raftsman promote --yes"+onStandby, "no write was lost")
	wantOutput(t, "raftsman get last"+onStandby, "v")
}

// A standby issues no tokens, so it accepts a password for its status. A cluster that serves does not.
func TestStandbyWithAuthentication(t *testing.T) {
	location := t.TempDir()
	cluster := nodetest.StartAuthCluster(t, func(cfg *node.Config) {
		cfg.Archive = archive.Config{Location: location, Interval: time.Second}
	}, "a")
	address := cluster.Member("a").ClientAddress()
	endpoints := " --endpoints " + address

	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address+"/v1/status", nil)
	nodetest.NoError(t, err)
	request.SetBasicAuth("u", nodetest.Password)
	response, err := http.DefaultClient.Do(request)
	nodetest.NoError(t, err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusForbidden {
		t.Errorf("a serving cluster answers a password with %s, want 403", response.Status)
	}

	archivingMember{Cluster: cluster.Cluster}.awaitArchived(t)
	t.Setenv(passwordVariable, nodetest.Password)
	wantOutput(t, "raftsman demote --yes --user root"+endpoints, "the location is released")

	wantOutput(t, "raftsman status --user root"+endpoints, "the location is released")
	wantError(t, "raftsman put --user root k v"+endpoints, "is a standby", "raftsman promote")
	t.Setenv(passwordVariable, nodetest.Password+"\n")
	wantOutput(t, "raftsman status --user u"+endpoints, "the location is released")

	wantError(t, "raftsman status"+endpoints, "add --user")
	t.Setenv(passwordVariable, "wrong")
	wantError(t, "raftsman status --user root"+endpoints, "invalid user ID or password")
}
