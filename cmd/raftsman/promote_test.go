package main

import (
	"fmt"
	"testing"
	"time"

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
	wantError(t, "raftsman demote"+onProduction+","+standby.Member("x").ClientAddress(), "different clusters")
	wantError(t, "raftsman promote --yes"+onStandby, "refused", "is alive")
	if standby.Status("x").Standby.Promote {
		t.Error("the refused promotion is still requested")
	}

	nodetest.Put(t, production.KV("a"), "last", "v")
	wantOutput(t, "raftsman demote --yes"+onProduction, "the location is released")
	wantOutput(t, "raftsman promote --yes"+onStandby, "no write was lost")
	wantOutput(t, "raftsman get last"+onStandby, "v")
}
