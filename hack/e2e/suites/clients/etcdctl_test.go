package clients

import (
	"bytes"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// TestEtcdctl runs the same commands on etcd and Raftsman. The outputs must be equal, except for documented
// differences. Each part continues with the keys, revisions and variables that the earlier parts have left.
func TestEtcdctl(t *testing.T) {
	p := need(t, etcd, "etcdctl")
	t.Parallel()
	s := newShell(t, p)
	began := time.Now()

	s.ok("get --prefix '' -w json") // an empty store is at revision 1
	etcdctlPuts(s)
	etcdctlGets(s)
	etcdctlDeletes(s)
	etcdctlTransactions(s)
	etcdctlLeases(s)
	etcdctlWatches(s)
	etcdctlLocks(s)
	etcdctlMembership(s)
	etcdctlAuthDisabled(s)
	etcdctlLeadershipTransfer(s)
	etcdctlCompactions(s)
	etcdctlUsersAndRoles(s)
	etcdctlAuthEnabled(s)

	say("clients: etcdctl: %d commands on each system in %v", s.commands, time.Since(began).Round(time.Second))
}

// etcdctlPuts uses all flags and output formats of put.
func etcdctlPuts(s *shell) {
	s.ok("put a 1")
	s.ok("put a 2 --prev-kv")
	s.ok("put b 1 -w json")
	s.ok("put b 2 --prev-kv -w json")
	s.ok("put c 1 -w fields")
	s.ok("put c 2 --prev-kv -w fields")
	s.ok("put d 1 --hex")
	s.ok("put d 2 --prev-kv --hex")
	s.ok("put e 'two words'")
	s.ok("put f '\xff\x01 bytes'")
	s.ok("put g ''")
	s.ok("put h", "from standard input")
	s.fails("put a ignored --ignore-value")
	s.ok("put a --ignore-value")
	s.ok("put a --ignore-value --prev-kv -w json")
	s.fails("put no-such-key --ignore-value")
	s.fails("put '' empty")
	s.fails("put k v --lease=1234")
	s.fails("put k v --lease=zz")
	s.fails("put k")
	s.fails("put k --ignore-lease v extra extra")
	s.fails("put no-such-key v --ignore-lease")
	s.ok("put dir/1 one")
	s.ok("put dir/2 two")
	s.ok("put dir/3 three")
	s.ok("put dir/4 four")
	s.ok("put dir/2 TWO")
	s.ok("put other/1 x")
}

// etcdctlGets uses all flags of get.
func etcdctlGets(s *shell) {
	s.ok("get a")
	s.ok("get a -w json")
	s.ok("get a -w fields")
	s.fails("get a -w table")
	s.ok("get a --hex")
	s.ok("get f --hex")
	s.ok("get a --print-value-only")
	s.ok("get g --print-value-only")
	s.ok("get no-such-key")
	s.ok("get no-such-key -w json")
	s.ok("get a --consistency=s")
	s.ok("get a --consistency=l")
	s.fails("get a --consistency=x")
	s.ok("get a d")
	s.ok("get a d -w json")
	s.ok("get dir/ --prefix")
	s.ok("get dir/ --prefix -w json")
	s.ok("get dir/ --prefix -w fields")
	s.ok("get dir/ --prefix --keys-only")
	s.ok("get dir/ --prefix --keys-only -w json")
	s.fails("get dir/ --prefix --count-only")
	s.ok("get dir/ --prefix --count-only -w fields")
	s.fails("get dir/ --prefix --count-only --keys-only")
	s.ok("get dir/ --prefix --limit=2")
	s.ok("get dir/ --prefix --limit=2 -w json")
	s.ok("get dir/ --prefix --limit=4 -w json")
	s.ok("get dir/ --prefix --limit=2 --keys-only -w json")
	s.ok("get dir/ --prefix --limit=2 --count-only -w fields")
	s.ok("get dir/ --prefix --order=DESCEND")
	s.ok("get dir/ --prefix --order=DESCEND --limit=1 -w json")
	s.ok("get dir/ --prefix --order=ASCEND --sort-by=KEY")
	s.ok("get dir/ --prefix --sort-by=VALUE")
	s.ok("get dir/ --prefix --sort-by=VALUE --order=DESCEND --limit=3")
	s.ok("get dir/ --prefix --sort-by=VERSION --order=DESCEND")
	s.ok("get dir/ --prefix --sort-by=CREATE --order=DESCEND --keys-only")
	s.ok("get dir/ --prefix --sort-by=MODIFY --order=ASCEND --keys-only")
	s.ok("get dir/ --prefix --sort-by=MODIFY --keys-only")
	s.fails("get dir/ --prefix --sort-by=SIZE")
	s.fails("get dir/ --prefix --order=SIDEWAYS")
	s.ok("get dir/3 --from-key")
	s.ok("get dir/3 --from-key --limit=1 -w json")
	s.ok("get '' --from-key --keys-only")
	s.ok("get '' --prefix --keys-only")
	s.fails("get dir/ --prefix --from-key")
	s.fails("get dir/ dir0 --prefix")
	s.fails("get")
	s.define("CREATED", "get dir/2 -w json", `"create_revision":(\d+)`)
	s.define("MODIFIED", "get dir/2 -w json", `"mod_revision":(\d+)`)
	s.ok("get dir/2 --rev=$CREATED")
	s.ok("get dir/2 --rev=$CREATED -w json")
	s.ok("get dir/ --prefix --rev=$CREATED --keys-only -w json")
	s.ok("get dir/ --prefix --rev=$CREATED --count-only -w fields")
	s.fails("get dir/2 --rev=1000000")
	s.ok("get dir/2 --rev=-1")
	s.ok("get dir/ --prefix --min-mod-rev=$MODIFIED --keys-only")
	s.ok("get dir/ --prefix --max-mod-rev=$CREATED --keys-only -w json")
	s.ok("get dir/ --prefix --min-create-rev=$MODIFIED -w json")
	s.ok("get dir/ --prefix --max-create-rev=$CREATED --limit=1 -w json")
	s.ok("get dir/ --prefix --min-create-rev=$CREATED --max-mod-rev=$MODIFIED --count-only -w fields")
	s.ok("get dir/ --prefix --stream")
	s.ok("get dir/ --prefix --stream -w json")
	s.ok("get dir/ --prefix --stream --limit=2 -w json")
	s.ok("get dir/ --prefix --stream --keys-only")
	s.ok("get dir/ --prefix --stream --count-only -w fields")
	s.ok("get dir/ --prefix --stream --rev=$CREATED -w json")
	s.ok("get no-such --prefix --stream -w json")
	s.fails("get dir/ --prefix --stream --order=DESCEND")
	s.fails("get dir/ --prefix --stream --min-mod-rev=$MODIFIED")
	s.fails("get dir/ --prefix --stream --rev=1000000")
}

// etcdctlDeletes uses all flags of del.
func etcdctlDeletes(s *shell) {
	s.ok("del no-such-key")
	s.ok("del no-such-key -w json")
	s.ok("del h")
	s.ok("del g --prev-kv")
	s.ok("del f -w fields")
	s.ok("del e --prev-kv -w json")
	s.ok("del d --prev-kv --hex")
	s.ok("put r1 1")
	s.ok("put r2 2")
	s.ok("put r3 3")
	s.ok("del r1 r3 --prev-kv")
	s.ok("del r3 --from-key --prev-kv")
	s.ok("get '' --prefix --keys-only")
	s.ok("put p/1 1")
	s.ok("put p/2 2")
	s.ok("put p/3 3")
	s.ok("del p/ --prefix")
	s.ok("put p/1 1")
	s.ok("put p/2 2")
	s.ok("del p/ --prefix --prev-kv -w json")
	s.fails("del p/ --prefix --from-key")
	s.fails("del p/ p0 --prefix")
	s.ok("put q1 1")
	s.ok("put q2 2")
	s.ok("del q1 q3 --range")
	s.fails("del")
}

// etcdctlTransactions sends the comparisons, the requests for success and the requests for failure on standard input.
// An empty line ends each of the three lists.
func etcdctlTransactions(s *shell) {
	s.ok("txn -i",
		`value("a") = "2"`, `mod("a") > "0"`, "",
		"put t/1 yes", "get a", "",
		"put t/1 no", "")
	s.ok("txn",
		`value("a") = "3"`, "",
		"put t/1 yes", "",
		"get t/1", "del t/1", "get t/1", "")
	s.ok("txn",
		`version("t/1") = "0"`, `create("t/1") = "0"`, `mod("t/1") = "0"`, "",
		"put t/1 1", "put t/2 2", "get t/ --prefix", "",
		"")
	s.ok("txn -w json",
		`value("no-such-key") = "x"`, "",
		"",
		"get t/ --prefix --keys-only", "del t/2 --prev-kv", "put t/1 2 --prev-kv", "")
	s.ok("txn -w fields",
		`version("t/1") > "1"`, "",
		"get t/1", "put u/3 3", "del t/ --prefix", "del t/ --prefix", "put u/4 4", "",
		"")
	s.ok("txn -w json",
		`ver("t/1") != "0"`, "",
		"get t/1", "",
		"get t/ --prefix --count-only", "")
	s.ok("txn -w json", "", "", "")
	s.fails("txn",
		"",
		"put same 1", "put same 2", "",
		"")
	s.fails("txn",
		"",
		"put same 1", "del same", "",
		"")
	s.fails("txn",
		"",
		"",
		"put d/1 1", "del d/ --prefix", "")
	s.fails("txn",
		"",
		"put same --ignore-value", "",
		"")
	s.fails("txn",
		"",
		"put same v --lease=1234", "",
		"")
	s.fails("txn",
		"",
		"get a --rev=1000000", "",
		"")
	s.fails("txn", `size("a") = "1"`)
	s.fails("txn", "", "rename a b")
	s.fails("txn argument")
	s.ok("get same -w json")
}

// etcdctlLeases grants, inspects, renews and revokes leases.
func etcdctlLeases(s *shell) {
	s.define("L", "lease grant 600", `lease ([0-9a-f]{16}) granted`)
	s.define("L2", "lease grant 2000", `lease ([0-9a-f]{16}) granted`)
	s.define("L1", "lease grant 1000", `lease ([0-9a-f]{16}) granted`)
	s.ok("lease list")
	s.ok("lease list -w json")
	s.ok("lease list -w fields")
	s.define("L3", "lease grant 3000 -w json", `"ID":(\d+)`)
	s.define("L4", "lease grant 4000 -w fields", `"ID" : (\d+)`)
	s.fails("lease grant")
	s.fails("lease grant x")
	s.fails("lease grant 9000000001")
	s.ok("put l/1 1 --lease=$L")
	s.ok("put l/2 2 --lease=$L")
	s.ok("get l/1 -w json")
	s.ok("put l/2 3 --ignore-lease")
	s.ok("get l/2 -w json")
	s.ok("put l/2 4")
	s.ok("get l/2 -w json")
	s.ok("put l/2 5 --lease=$L")
	s.ok("txn -w json",
		`mod("l/2") > "0"`, "",
		"get l/2", "",
		"get l/1", "")
	s.ok("lease timetolive $L")
	s.ok("lease timetolive $L --keys")
	s.ok("lease timetolive $L -w json")
	s.ok("lease timetolive $L --keys -w json")
	s.unordered("lease timetolive $L --keys -w fields")
	s.ok("lease timetolive 1234")
	s.ok("lease timetolive 1234 --keys")
	s.ok("lease timetolive 1234 -w json")
	s.ok("lease timetolive 1234 --keys -w fields")
	s.ok("lease keep-alive $L --once")
	s.ok("lease keep-alive $L --once -w json")
	s.ok("lease keep-alive $L --once -w fields")
	s.until("lease keep-alive $L", "keepalived")
	s.fails("lease keep-alive 1234 --once")
	s.ok("lease keep-alive 1234")
	s.fails("lease keep-alive")
	s.fails("lease keep-alive zz")
	s.ok("lease revoke $L")
	s.ok("get l/ --prefix -w json")
	s.fails("lease revoke $L")
	s.fails("lease revoke 1234")
	s.fails("lease revoke")
	s.ok("lease timetolive $L")
	s.define("M", "lease grant 300", `lease ([0-9a-f]{16}) granted`)
	s.ok("put l/3 3 --lease=$M")
	s.ok("lease revoke $M -w json")
	s.ok("get l/ --prefix -w json")
}

// etcdctlWatches reads the history, with arguments and interactively.
func etcdctlWatches(s *shell) {
	s.ok("put w/1 1")
	s.define("W", "get w/1 -w json", `"mod_revision":(\d+)`)
	s.ok("put w/1 2")
	s.ok("put w/2 1")
	s.ok("del w/1")
	s.ok("txn",
		"",
		"put w/3 3", "del w/2", "put w/4 4", "",
		"")
	s.ok("put w/end end")
	s.until("watch w/ --prefix --rev=$W", "w/end", "end")
	s.until("watch w/ --prefix --rev=$W --prev-kv", "w/end", "end")
	s.until("watch w/1 --rev=$W", "DELETE", "w/1")
	// The number of events in a response varies, and therefore also how often the header is printed.
	s.until("watch w/end --rev=$W --prev-kv -w json", "CancelReason")
	s.until("watch w/end --rev=$W --prev-kv -w fields", "w/end", `"Lease"`)
	s.until("watch w/ --prefix --rev=$W --hex", `\x65\x6e\x64`, `\x65\x6e\x64`)
	s.until("watch w/end --rev=$W -- sh -c "+
		"'echo revision $ETCD_WATCH_REVISION $ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY $ETCD_WATCH_VALUE'",
		"revision", `"end"`)

	c := s.start("watch -i")
	c.send("watch w/1", "progress")
	c.await("progress notify")
	s.ok("put w/1 live")
	c.await("live")
	s.ok("del w/1")
	c.await("DELETE", "w/1")
	c.send("watch w/ --prefix --prev-kv", "progress")
	c.await("progress notify")
	s.ok("put w/5 5")
	c.await("w/5")
	s.ok("put w/5 6")
	c.await("PUT", "w/5", "w/5", "6")
	c.interrupt()

	c = s.start("watch -i")
	c.send("watch w/1 w/3 --rev=$W --prev-kv")
	c.await("DELETE", "w/2")
	c.send("watch w/no --progress-notify", "progress")
	c.await("progress notify")
	s.ok("put w/no now")
	c.await("now")
	c.interrupt()

	s.fails("watch -i", "")
	s.fails("watch -i", "nonsense")
	s.fails("watch -i", "watch")

	c = s.start("watch -i")
	c.send("watch w/ --prefix --rev=1000000", "watch w/6 --rev=$W")
	s.ok("put w/6 heard-once")
	c.await("heard-once")
	c.interrupt()

	s.fails("watch")
	s.fails("watch w/ w0 --prefix")
}

// etcdctlLocks runs a lock and an election, which use keys, leases and watches.
func etcdctlLocks(s *shell) {
	s.ok("lock locked echo held")
	s.ok("get locked --prefix -w json")

	c := s.start("elect chair me")
	c.await("me")
	c.define("E", `chair/([0-9a-f]+)`)
	c.interrupt()

	s.ok("get chair --prefix -w json")
}

// etcdctlMembership lists the members, tries invalid changes, and inspects endpoints and alarms.
func etcdctlMembership(s *shell) {
	s.ok("member list")
	s.ok("member list -w table")
	s.ok("member list -w json")
	s.ok("member list -w json --hex")
	s.ok("member list -w fields")
	s.ok("member list --consistency=s")
	s.fails("member list --consistency=x")
	s.fails("member remove 1234")
	s.fails("member promote $ID0")
	s.fails("member promote 1234")
	s.fails("member update 1234 --peer-urls=http://127.0.0.1:9")
	s.fails("member add")
	s.fails("member add name --peer-urls=")
	s.fails("member remove zz")
	s.ok("endpoint health")
	s.ok("endpoint health -w json")
	s.ok("endpoint health -w table")
	s.ok("endpoint health -w fields")
	s.unordered("endpoint health --cluster")
	s.unordered("endpoint health --endpoints=$ALL")
	s.ok("endpoint status")
	s.ok("endpoint status --endpoints=$ALL")
	s.ok("endpoint status --cluster")
	s.ok("endpoint status -w table")
	s.ok("endpoint status --endpoints=$ALL -w json")
	s.ok("endpoint status --endpoints=$EP1 -w fields")
	s.ok("endpoint hashkv")
	s.ok("endpoint hashkv --endpoints=$ALL")
	s.ok("endpoint hashkv --cluster")
	s.ok("endpoint hashkv -w table")
	s.ok("endpoint hashkv -w json")
	s.ok("endpoint hashkv --endpoints=$ALL --rev=$W")
	s.ok("endpoint hashkv --endpoints=$ALL --rev=$W -w json")
	s.ok("endpoint hashkv --endpoints=$EP2 --rev=$W -w fields")
	s.fails("endpoint hashkv --rev=1000000")
	s.fails("endpoint health --endpoints=127.0.0.1:1 --command-timeout=500ms")
	s.ok("alarm list")
	s.ok("alarm list -w json")
	s.ok("alarm list -w fields")
	s.ok("alarm disarm")
	s.ok("alarm disarm -w json")
}

// etcdctlAuthDisabled checks that clients with a user name work, and that there are no users or roles.
func etcdctlAuthDisabled(s *shell) {
	s.ok("put a named --user=someone:secret -w json")
	s.ok("get a --user=someone --password=secret -w json")
	s.ok("auth status")
	s.ok("auth status -w json --endpoints=$EP1")
	s.ok("auth disable")
	s.ok("user list")
	s.ok("role list")
	s.fails("auth enable")
	s.fails("user get someone")
	s.fails("user delete someone")
	s.fails("user grant-role someone some")
	s.fails("user revoke-role someone some")
	s.fails("role get some")
	s.fails("role delete some")
	s.fails("role grant-permission some readwrite a")
	s.fails("role revoke-permission some a")
}

// etcdctlLeadershipTransfer moves the leadership, which only the leader accepts, and ends with member 0 as the leader.
func etcdctlLeadershipTransfer(s *shell) {
	s.ok("move-leader $ID1 --endpoints=$ALL")
	s.ok("endpoint status --endpoints=$ALL")
	s.ok("get a -w json")
	s.ok("put a moved -w json")
	s.ok("put a moved --endpoints=$EP1 -w json")
	s.ok("put a moved --endpoints=$EP2 -w json")
	s.fails("move-leader $ID0 --endpoints=$EP2")
	s.fails("move-leader 1234 --endpoints=$ALL")
	s.fails("move-leader zz --endpoints=$ALL")
	s.fails("move-leader")
	s.ok("move-leader $ID1 --endpoints=$ALL")
	s.ok("move-leader $ID0 --endpoints=$ALL")
	s.ok("get a -w json --endpoints=$EP2")
	s.ok("get a -w json --consistency=s --endpoints=$EP0")
}

// etcdctlCompactions compacts and defragments. It removes the history that the earlier parts read.
func etcdctlCompactions(s *shell) {
	s.ok("compaction $W")
	s.fails("compaction $W")
	s.fails("compaction 1")
	s.fails("compaction 1000000")
	s.fails("compaction x")
	s.fails("compaction")
	s.fails("get w/1 --rev=2")
	s.fails("get w/ --prefix --rev=2 --stream")
	s.ok("get w/1 --rev=$W")
	s.fails("watch w/ --prefix --rev=2")

	c := s.start("watch -i")
	c.send("watch w/ --prefix --rev=2")
	c.await("canceled")
	c.interrupt()

	s.ok("txn",
		"",
		"get a --rev=$W", "",
		"")
	s.fails("txn",
		"",
		"get a --rev=2", "",
		"")
	s.ok("endpoint hashkv --endpoints=$ALL")
	s.ok("endpoint hashkv --endpoints=$ALL -w json")
	s.fails("endpoint hashkv --endpoints=$ALL --rev=2")
	s.define("NOW", "get '' --prefix -w json --limit=1", `"revision":(\d+)`)
	s.ok("compaction $NOW --physical")
	s.ok("get '' --prefix")
	s.differs("hash-after-compaction", "endpoint hashkv --endpoints=$ALL --rev=$NOW",
		"CLIENT-0, HASH-3, 74",
		"CLIENT-1, HASH-3, 74",
		"CLIENT-2, HASH-3, 74")
	s.ok("defrag")
	s.unordered("defrag --endpoints=$ALL")
	s.unordered("defrag --cluster")
	s.ok("get '' --prefix -w json")
}

// etcdctlUsersAndRoles creates the users and roles for etcdctlAuthEnabled.
func etcdctlUsersAndRoles(s *shell) {
	s.ok("user add root:secret")
	s.fails("user add root:secret")
	s.ok("user add alice --new-user-password=secret -w json")
	s.ok("user add carol --no-password")
	s.ok("role add app")
	s.fails("role add app")
	s.ok("role grant-permission app readwrite app/ --prefix")
	s.ok("role grant-permission app read x --from-key")
	s.ok("role grant-permission app write a c")
	s.ok("role get app")
	s.ok("role get app -w json")
	s.ok("user grant-role alice app")
	s.ok("user get alice --detail")
	s.ok("user list")
	s.ok("role list")
}

// etcdctlAuthEnabled enables authentication, for which etcdctl creates and grants the role root.
func etcdctlAuthEnabled(s *shell) {
	s.ok("auth enable")
	s.ok("auth status")
	s.fails("get app/a")
	s.fails("get app/a --user=alice:wrong")
	s.ok("put app/a 1 --user=alice:secret --endpoints=$EP1")
	s.ok("get app/ --prefix --user=alice:secret --endpoints=$EP2")
	s.fails("put x 1 --user=alice:secret")
	s.fails("put b 1 --prev-kv --user=alice:secret")
	s.fails("watch b --user=alice:secret")
	s.fails("user list --user=alice:secret")
	s.ok("role get root --user=root:secret")
	s.fails("user delete root --user=root:secret")
	s.ok("user passwd alice --interactive=false --user=root:secret", "other")
	s.fails("get app/a --user=alice:secret")
	s.ok("role revoke-permission app app/ --prefix --user=root:secret")
	s.fails("get app/a --user=alice:other")
	s.ok("user revoke-role alice app --user=root:secret")
	s.ok("role delete app --user=root:secret")
	s.ok("user delete alice --user=root:secret")
	s.ok("auth disable --user=root:secret")
	s.ok("auth status -w json")
	s.ok("get app/a")
}

// TestPerf runs `etcdctl check perf` on both systems. It checks that the report is complete and ignores the results.
func TestPerf(t *testing.T) {
	if !*asked.perf {
		t.Skip("NOT RUN: this test takes more than two minutes: run `make test-clients PERF=yes`")
	}
	p := need(t, etcd, "etcdctl")
	for _, system := range []string{etcd, raftsman} {
		g := newGroup(t, system, p)
		out, err := exec.CommandContext(t.Context(), p.path("etcdctl"),
			"--endpoints="+strings.Join(addresses(g.members), ","), "check", "perf", "--load=s").CombinedOutput()
		parts := strings.Split(string(out), "p/s") // the last part is the report, the others are progress bars
		say("clients: check perf on %s: %v\n%s", system, err, strings.TrimSpace(parts[len(parts)-1]))

		for _, what := range []string{"Throughput", "Slowest request", "Stddev"} {
			if !bytes.Contains(out, []byte("PASS: "+what)) && !bytes.Contains(out, []byte("FAIL: "+what)) &&
				!bytes.Contains(out, []byte(what+" ")) {
				t.Errorf("%s: the report lacks %q", system, what)
			}
		}

		g.kill(g.members...)
	}
}
