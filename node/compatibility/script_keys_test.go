package compatibility

import (
	"strings"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
	"raftsman.dev/node/version"
)

// The methods in this file generate the command logs that are recorded for a new release (see script in
// script_test.go). They contain no expectations, because the recorder stores whatever results the release produces.
// Each call to add has a title, followed by the commands to apply. Many of the commands are meant to be rejected.
//
// script_test.go has the helpers that build commands. get and remove take a key and a range end, keep(key) is a put
// with IgnoreValue, attach(key, lease) is a put with a lease, and grant takes a lease ID and a TTL. The command logs
// record the results, so see testdata/VERSION/commands for what each command does.

// afterAllGrants is a log index that is later than every lease grant in the scripts that use it.
const afterAllGrants = 99

// keys covers puts, deletes, nested transactions and compaction.
func (s *script) keys() {
	s.add("put", txn(put("a", "1")), txn(put("a", "2"), put("b", ""), put("c\x00\x01\xff", "3")), txn())
	s.add("return the previous version",
		txn(putWith("a", command.PutRequest{PrevKV: true}), putWith("d", command.PutRequest{PrevKV: true})))

	compressed := txn(put("compressed", strings.Repeat(noise(100), 6)))
	compressed.Compress()
	s.add("large values", txn(put("large", noise(512))), compressed, txn(get("compressed", "m")))
	s.add("keep the value", txn(keep("large"), keep("b")), txn(put("e", "5"), keep("missing")))

	s.add("write a key twice",
		txn(put("a", "1"), put("a", "2")),
		txn(remove("a", "c"), put("b", "1")),
		txn(put("e", "1"), remove("e", "")),
		txn(nested(txn(put("e", "1"))), nested(txn(remove("e", "f")))))
	s.add("read the writes of the transaction",
		txn(put("b", "4"), remove("c", "d"), get("a", "e"), getWith("b", "", command.RangeRequest{Revision: 3})))

	branches := when(command.Compare{Key: []byte("f")}, put("g", "then"))
	branches.Txn.Failure = []command.Op{put("g", "else"), get("g", "")}
	s.add("compares see the state before the transaction", txn(put("f", "1"), nested(branches)), branches)

	s.add("delete", txn(remove("missing", "")), txn(removeWithPrev("a", "")),
		txn(removeWithPrev("b", "e"), removeWithPrev("d", "g")))
	s.add("create a key again", txn(put("a", "again"), remove("h", "\x00")))

	const compacted, future = 4, 99
	s.add("compact", compact(0), compact(compacted), compact(compacted), compact(future))
	for _, revision := range []command.Revision{-1, compacted - 1, compacted, future} {
		s.add("read at a revision", txn(getWith("a", "z", command.RangeRequest{Revision: revision})))
	}

	earlier := txn(put("earlier", "1"))
	earlier.Version = version.First
	s.add("a command in the encoding of the first version", earlier)
	s.add("a member has been upgraded", versions(version.Highest+1, false))
	s.rows()
}

// reads covers the sort orders and filters of range requests, and all kinds of compares.
func (s *script) reads() {
	s.add("keys with another order for each target",
		grant(7, 100), txn(put("b", "")), txn(put("c", "")), txn(put("a", "1")), txn(put("c", "")), txn(put("c", "0")),
		txn(putWith("b", command.PutRequest{Value: []byte("2"), Lease: 7})))

	for target := range command.SortByValue + 1 {
		for order := range command.SortDescend + 1 {
			all := command.RangeRequest{Target: target, Order: order}
			first := command.RangeRequest{Target: target, Order: order, Limit: 1}
			s.add("sort", txn(getWith("a", "z", all), getWith("a", "z", first)))
		}
	}
	for _, r := range []command.RangeRequest{
		{KeysOnly: true}, {CountOnly: true}, {Limit: 3}, {MinMod: 6}, {MaxMod: 6}, {MinCreate: 3}, {MaxCreate: 3},
	} {
		s.add("filter", txn(getWith("a", "\x00", r)))
	}
	s.add("empty ranges", txn(get("missing", ""), get("z", "a")))

	// These are the version, create revision and mod revision of the key "c", so that the compares have equal cases
	// too.
	numbersOfC := map[command.CompareTarget]int64{
		command.CompareVersion: 3,
		command.CompareCreate:  3,
		command.CompareMod:     6,
	}
	for target := range command.CompareLease + 1 {
		for result := range command.CompareNotEqual + 1 {
			s.compares(command.Compare{Target: target, Result: result, Number: numbersOfC[target], Value: []byte("1")})
		}
	}
}

// compares adds the compare c for each single key, and then for a key range.
func (s *script) compares(c command.Compare) {
	var ops []command.Op
	for _, key := range []string{"a", "b", "c", "missing"} {
		c.Key = []byte(key)
		ops = append(ops, nested(when(c)))
	}

	c.Key = []byte("b")
	c.End = []byte("z")
	s.add("compare each key, and then a range", txn(ops...), when(c))
}

// leases covers granting, attaching, checkpointing and revoking leases.
//
// Checkpoints and expiries carry the term and the applied index at which the leader decided on them, and are ignored if
// that decision is stale. The calls are checkpoint(term, index, lease) and expire(term, index, leases...).
func (s *script) leases() {
	s.add("grant", grant(1, 1), grant(2, 60), grant(3, 9_000_000_000), grant(-4, 0), grant(5, 10), grant(1, 5))
	s.add("attach", txn(attach("a", 1), attach("b", 1), attach("c", 2), attach("d", 3)), txn(attach("e", 9)))
	s.add("move and detach", txn(attach("e", 1), attach("f", 1)), txn(attach("e", 5), put("f", "")))

	keepLease := command.PutRequest{Value: []byte("1"), IgnoreLease: true}
	s.add("keep the lease", txn(putWith("a", keepLease)), txn(putWith("missing", keepLease)))
	s.add("checkpoint",
		checkpoint(logTerm, afterAllGrants, 5), checkpoint(0, 0, 2), checkpoint(logTerm, afterAllGrants, 9))
	s.add("decided in another term", checkpoint(logTerm-1, afterAllGrants, 3), expire(logTerm-1, afterAllGrants, 3))
	s.add("revoke", revoke(1), revoke(1), expire(logTerm, afterAllGrants, 3, 9, 2))

	granted := s.nextIndex()
	s.add("reuse an ID", grant(1, 30), txn(attach("a", 1)))
	s.add("decided before the grant", checkpoint(logTerm, granted-1, 1), expire(logTerm, granted-1, 1))
	s.add("decided at the grant", checkpoint(logTerm, granted, 1), expire(logTerm, granted, 1))
	s.addAtLimit("number of leases", &s.limits.Leases, grant(6, 100))
	s.rows()
}

// alarms covers the commands that are accepted during each alarm, and the limit on the number of alarms.
func (s *script) alarms() {
	for _, kind := range []command.AlarmType{command.AlarmNoSpace, command.AlarmCorrupt} {
		s.add("activate", grant(1, 100), grant(2, 100), txn(put("a", "")), alarm(1, kind, true), alarm(1, kind, true))
		s.add("commands during the alarm",
			txn(put("b", "")), txn(remove("a", "")), grant(3, 100), revoke(1),
			checkpoint(logTerm, afterAllGrants, 2), expire(logTerm, afterAllGrants, 2),
			compact(2), change(auth.AddRole, "", kind.String()), versions(version.Highest, false))
		s.add("deactivate", alarm(1, kind, false), alarm(1, kind, false))
	}

	s.text.WriteString("# as many alarms as the limit allows\n")
	for member := range uint64(limit.Alarms) {
		s.addEncoded(s.encode(alarm(member, command.AlarmNoSpace, true)))
	}
	s.add("one more", alarm(1, command.AlarmCorrupt, true))
	s.rows()
}

// duplicates covers the detection of commands that were proposed twice. A command is identified by its proposer, the
// proposer's incarnation and a sequence number. The floor is the sequence number below which the proposer has no
// commands pending.
func (s *script) duplicates() {
	from := func(incarnation, sequence, floor uint64) command.Command {
		c := txn(put("a", ""))
		c.ID = command.ID{Origin: 7, Incarnation: incarnation, Seq: sequence}
		c.Floor = floor
		return c
	}

	s.add("twice, and out of order", from(1, 3, 0), from(1, 3, 0), from(1, 2, 0))
	s.add("below the floor, and at it", from(1, 100, 70), from(1, 69, 0), from(1, 70, 0))
	s.add("beyond the window, and at its end", from(1, 70+kv.MaxInFlight, 0), from(1, 69+kv.MaxInFlight, 0))
	s.add("a newer incarnation, and an older one", from(2, 1, 0), from(1, 101, 0))
	s.add("a floor above its own sequence", from(2, 70, 500), from(2, 200, 0))
	s.rows()
}

// times covers the times of revisions. The rows show which times the store has recorded.
func (s *script) times() {
	const start = 1_800_000_000
	at := func(second int64, c command.Command) command.Command {
		c.Time = start + second
		return c
	}
	write := txn(put("a", "1"))

	s.add("a write without a time", write)
	s.add("two writes in one second", at(0, write), at(0, write))
	s.add("commands that write no revision", at(1, grant(7, 60)), at(2, txn(get("a", ""))))
	s.add("a later second", at(20, txn(attach("b", 7))))
	s.add("the latest command that counts as the newest time", at(10, write))
	s.add("a clock that is further behind", at(9, write))
	s.add("a write without a time after one with a time", write)
	s.add("a revocation", at(30, revoke(7)))
	s.rows()
}
