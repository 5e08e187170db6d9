package compatibility

import (
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
)

func role(r command.RoleRequest) command.Command { return command.Command{Role: &r} }

// copied returns a version of a key in a standby's source. Version 0 is a deletion.
func copied(key string, create, modified command.Revision, version, lease int64) command.Version {
	v := command.Version{Key: []byte(key), ModRevision: modified, Time: 1_800_000_000 + int64(modified)}
	if version > 0 {
		v.Value = []byte("value of " + key)
		v.CreateRevision = create
		v.Version = version
		v.Lease = lease
	}
	return v
}

func (s *script) standby() {
	var replays uint64
	replay := func(title string, mode command.ReplayMode, actions ...command.Action) {
		r := &command.Replay{After: replays, Mode: mode}
		if mode != command.ApplyStaged {
			r.Step = command.EncodeStep(actions...)
		}
		s.add(title, command.Command{Replay: r})
		replays++
	}
	keys := func(versions ...command.Version) command.Keys { return command.Keys{Versions: versions} }

	s.add("a promotion of a serving cluster has no effect",
		role(command.RoleRequest{Promote: true}), txn(put("own", "v")))
	s.add("a standby rejects clients", role(command.RoleRequest{}), txn(put("k", "v")), grant(1, 60))
	s.add("a replay out of order", command.Command{Replay: &command.Replay{After: 7}})

	loaded := keys(copied("a", 3, 5, 2, 7), copied("b", 8, 8, 1, 0))
	loaded.Leases = []command.Lease{{ID: 7, TTL: 30}}
	replay("stage a load", command.StageFirst, command.Reset{})
	replay("its keys", command.StageNext, command.Load{Revision: 9, Keys: loaded})
	replay("its end", command.StageLast,
		command.Loaded{Revision: 9, HistorySum: 77}, command.Note{Branch: "b", Until: 5})
	s.rows()
	for range 3 {
		replay("apply a staged step", command.ApplyStaged)
	}
	s.rows()

	replay("a lease that the source has not listed", command.ApplyNow,
		command.Events{Keys: keys(copied("c", 10, 10, 1, 8))})
	replay("a part of a revision", command.ApplyNow,
		command.Events{Keys: keys(copied("a", 0, 11, 0, 0)), Continues: true})
	replay("its rest", command.ApplyNow,
		command.Events{Keys: keys(copied("b", 0, 11, 0, 0))}, command.Compact{Revision: 10})
	replay("a gap", command.ApplyNow, command.Events{Keys: keys(copied("d", 20, 20, 1, 0))})
	replay("users", command.ApplyNow, command.Users{State: auth.New()})
	replay("a copy cannot be adopted without a raise", command.ApplyNow, command.Adopt{})
	replay("the final leases", command.ApplyNow,
		command.FinalLeases{Leases: []command.Lease{{ID: 8, TTL: 90}, {ID: 9, TTL: 10}}, IsFirst: true, IsLast: true})
	replay("adopt, but do not serve without a request", command.ApplyNow,
		command.Adopt{Branch: 2}, command.Serve{Request: 1})
	s.rows()

	s.add("await a switchover", role(command.RoleRequest{Promote: true, AwaitsRelease: true}))
	s.add("request the promotion", role(command.RoleRequest{Promote: true, Confirmation: "yes", Detach: true}))
	replay("promote with a raise", command.ApplyNow,
		command.Doubt{}, command.Adopt{RaiseTo: 1000, Ancestors: []uint64{0xc1}}, command.Serve{Request: 3})
	s.add("the cluster serves clients", txn(put("k", "v")))
}
