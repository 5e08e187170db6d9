package main

import (
	"cmp"
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// defaultGoal is the goal of a row that has no other: etcd's rate, less the noise of the measurement.
const defaultGoal = 0.95

// The numbers of clients for short requests, and for requests that keep a processor busy.
const (
	manyClients = 64
	fewClients  = 4
)

// broadRow is a row of `bench broad`: a step that clients repeat. An operation is one call of do.
type broadRow struct {
	name    string
	clients int     // 0 means manyClients
	goal    float64 // for the ratio of the rates with plain gRPC; 0 means defaultGoal
	reach   reach
	data    corpus
	setUp   preparation
	do      step
	cluster string // if not empty, only the rows with this name share their clusters

	// broadRows sets these for each variant.
	security security
	overHTTP bool
}

// step is what one client does. preparation is what all clients of a row do first.
type (
	step        func(context.Context, *session) error
	preparation func(context.Context, []*session) error
)

// reach says in which variants a row is measured. Each reach includes the smaller ones.
type reach int

const (
	plainOnly reach = iota
	withHTTP
	withSecurity
)

// broadRows returns all variants of all rows. Variants with the same security settings are adjacent.
func broadRows(seed uint64) (all []broadRow) {
	// Reads come first, so that both systems hold the same data for them. In the rows that write, the faster system
	// stores more.
	rows := slices.Concat(rangeRows(), maintenanceRows(), commandRows(), writeRows(), watchRows(), leaseRows(),
		accessRows(), disruptiveRows(), uncachedRows(seed, false), uncachedRows(seed, true))

	for _, sec := range []struct {
		security
		overGRPC, overHTTP string // suffixes of the names
	}{
		{security{}, "", " (HTTP)"},
		{security{tls: true}, " (TLS)", " (HTTP, TLS)"},
		{security{auth: true}, " (token)", " (HTTP, token)"},
		// etcd's gateway does not accept a certificate as the identity of a user.
		{security{tls: true, auth: true}, " (TLS, user)", ""},
	} {
		for _, row := range rows {
			row.security = sec.security
			row.clients = cmp.Or(row.clients, manyClients)
			if sec.security != (security{}) {
				if row.reach < withSecurity {
					continue
				}
				row.goal = 0
			}

			overHTTP := row
			row.name += sec.overGRPC
			all = append(all, row)
			if row.reach >= withHTTP && sec.overHTTP != "" {
				overHTTP.name += sec.overHTTP
				overHTTP.overHTTP = true
				overHTTP.goal = 0
				all = append(all, overHTTP)
			}
		}
	}
	return all
}

// The data that the rows read.
var (
	smallValues  = corpus{prefix: "small/", keys: 100_000, size: 200}
	mediumValues = corpus{prefix: "medium/", keys: 1000, size: 1500}
	largeValues  = corpus{prefix: "large/", keys: 2000, size: 10_000}
)

func rangeRows() []broadRow {
	get := func(name string, data corpus, goal float64, reach reach, options *pb.RangeRequest) broadRow {
		return broadRow{
			name:  name,
			data:  data,
			goal:  goal,
			reach: reach,
			do:    getRandomKey(options),
		}
	}
	list := func(name string, data corpus, goal float64, reach reach, options *pb.RangeRequest) broadRow {
		return broadRow{
			name:    name,
			clients: fewClients,
			data:    data,
			goal:    goal,
			reach:   reach,
			do:      listAll(options),
		}
	}
	plain := &pb.RangeRequest{}
	descending := &pb.RangeRequest{SortOrder: pb.RangeRequest_DESCEND}
	byRevision := &pb.RangeRequest{SortTarget: pb.RangeRequest_MOD, SortOrder: pb.RangeRequest_DESCEND, Limit: 10}

	return []broadRow{
		// This row comes first, because the range cache keeps the keys that the next row makes hot.
		get("get, not cached", smallValues, 0, plainOnly, plain),
		{
			name:  "get",
			data:  smallValues,
			goal:  1.1,
			reach: withHTTP,
			setUp: makeHot,
			do:    getRandomKey(plain),
		},
		get("get, serializable", smallValues, 1.2, withHTTP, &pb.RangeRequest{Serializable: true}),
		get("get, 1.5 KB", mediumValues, 0, withSecurity, plain),
		get("get, 10 KB", largeValues, 1.2, withHTTP, plain),
		{
			name:    "get, 1 client",
			clients: 1,
			data:    smallValues,
			reach:   withHTTP,
			do:      getRandomKey(plain),
		},
		{name: "get, missing key", do: send(&pb.RangeRequest{Key: []byte("missing")})},
		{
			name:  "get, 200 watch streams on each member",
			goal:  1.1,
			data:  smallValues,
			setUp: openIdleWatches(200),
			do:    getRandomKey(plain),
		},
		{name: "txn, 8 gets", data: smallValues, reach: withHTTP, do: getInTxn(8)},

		list("list, 100,000 x 200 B", smallValues, 2.5, plainOnly, plain),
		list("list, 1,000 x 1.5 KB", mediumValues, 2, withSecurity, plain),
		list("list, 2,000 x 10 KB", largeValues, 2, plainOnly, plain),
		list("list, 100,000 keys only", smallValues, 1.5, plainOnly, &pb.RangeRequest{KeysOnly: true}),
		list("list, 100,000 count only", smallValues, 0, withHTTP, &pb.RangeRequest{CountOnly: true}),
		list("list, first 100 of 100,000", smallValues, 0, plainOnly, &pb.RangeRequest{Limit: 100}),
		list("list, 1,000 serializable", mediumValues, 0, plainOnly, &pb.RangeRequest{Serializable: true}),
		list("list, 1,000 descending", mediumValues, 0, plainOnly, descending),
		list("list, 1,000 by value", mediumValues, 0, plainOnly, &pb.RangeRequest{SortTarget: pb.RangeRequest_VALUE}),
		list("list, newest 10 of 1,000", mediumValues, 0, plainOnly, byRevision),
		list("list, 1,000 filtered by revision", mediumValues, 0, plainOnly, &pb.RangeRequest{MinModRevision: 2}),
		{name: "list, 10 adjacent keys", data: smallValues, do: listAdjacent(10)},
		{name: "list, stream of 100,000 x 200 B", clients: fewClients, data: smallValues, do: listAsStream},
		{name: "list, stream of 2,000 x 10 KB", clients: fewClients, data: largeValues, do: listAsStream},
		{
			name:    "list, 1,000 at an earlier revision",
			clients: fewClients,
			goal:    1.5,
			data:    mediumValues,
			setUp:   updateSomeKeys,
			do:      listAll(plain),
		},
		{
			name:    "list, 2,000 in pages",
			clients: fewClients,
			data:    largeValues,
			setUp:   updateSomeKeys,
			do:      listPages,
		},
	}
}

func maintenanceRows() []broadRow {
	return []broadRow{
		{name: "status", reach: withHTTP, do: send(&pb.StatusRequest{})},
		{name: "alarm list", reach: withHTTP, do: send(&pb.AlarmRequest{})},
		{name: "member list", reach: withHTTP, do: send(&pb.MemberListRequest{})},
		{name: "member list, linearizable", do: send(&pb.MemberListRequest{Linearizable: true})},
		{name: "hash", clients: 1, data: largeValues, do: send(&pb.HashRequest{})},
		{
			name:    "hash of the keys",
			clients: 1,
			data:    largeValues,
			reach:   withHTTP,
			do:      send(&pb.HashKVRequest{}),
		},
		{name: "snapshot", clients: 1, data: largeValues, do: readSnapshot},
		{name: "page /health", do: getPage("/health")},
		{name: "page /readyz", do: getPage("/readyz")},
		{name: "page /version", do: getPage("/version")},
		{name: "page /metrics", clients: fewClients, do: getPage("/metrics")},
	}
}

func writeRows() []broadRow {
	plain := &pb.PutRequest{}
	return []broadRow{
		{name: "put", goal: 2, reach: withSecurity, do: putOwnKey(valueBytes, plain)},
		{name: "put, 1 client", clients: 1, reach: withHTTP, do: putOwnKey(valueBytes, plain)},
		{name: "put, 10 KB", reach: withSecurity, do: putOwnKey(10_000, plain)},
		{name: "put, 1 MB", clients: fewClients, reach: withHTTP, do: putOwnKey(1_000_000, plain)},
		{name: "put, previous value", do: putOwnKey(valueBytes, &pb.PutRequest{PrevKv: true})},
		{name: "put, with a lease", setUp: each(grantLeases(1)), do: putOwnKey(valueBytes, plain)},
		{name: "put, keeping the value and lease", setUp: each(putName), do: touchName},
		{name: "put and delete", reach: withHTTP, do: putAndDelete(1, false)},
		{name: "put and delete, 64 keys with previous values", clients: fewClients, do: putAndDelete(64, true)},
		{name: "txn, compare and swap", reach: withSecurity, do: swapName},
		{name: "txn, failed comparison", do: compareAndGet},
		{name: "txn, nested", do: putNested},
		{name: "txn, 64 puts", clients: fewClients, do: putInTxn(64)},
		{name: "put and list, 1,000 x 1.5 KB", clients: fewClients, data: mediumValues, do: updateAndList},
	}
}

func watchRows() []broadRow {
	oneEach := watcherGroup{watchers: manyClients, keys: manyClients}
	fanOut := watcherGroup{watchers: 1000, keys: 1, prefix: true}
	history := each(putHistory(200))
	noPuts := []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT}

	return []broadRow{
		{name: "watch, new stream", reach: withSecurity, do: watchHistory(0, &pb.WatchCreateRequest{})},
		{name: "watch, put to event", setUp: prepareWith(oneEach.prepare), do: doPrepared},
		{name: "watch, fan-out to 1,000", clients: 1, setUp: prepareWith(fanOut.prepare), do: doPrepared},
		{
			name:    "watch, 200 earlier events",
			clients: fewClients,
			reach:   withHTTP,
			setUp:   history,
			do:      watchHistory(200, &pb.WatchCreateRequest{}),
		},
		{
			name:    "watch, 200 earlier events with previous values",
			clients: fewClients,
			setUp:   history,
			do:      watchHistory(200, &pb.WatchCreateRequest{PrevKv: true, Fragment: true, ProgressNotify: true}),
		},
		{
			name:    "watch, 1 of 200 earlier events by a filter",
			clients: fewClients,
			setUp:   history,
			do:      watchHistory(1, &pb.WatchCreateRequest{Filters: noPuts}),
		},
	}
}

func leaseRows() []broadRow {
	one := each(grantLeases(1))
	withKeys := each(grantLeases(1), putInTxn(16))
	return []broadRow{
		{name: "lease grant and revoke", reach: withHTTP, do: inOrder(grantLeases(1), revokeLeases)},
		{name: "lease grant and revoke, 16 keys", do: inOrder(grantLeases(1), putInTxn(16), revokeLeases)},
		{name: "lease renewal", setUp: prepareWith(keepAlive(manyClients)), do: doPrepared},
		{name: "lease renewal, new stream", reach: withSecurity, setUp: one, do: renewOnce},
		{name: "lease time to live", reach: withHTTP, setUp: one, do: timeToLive(0)},
		{name: "lease time to live, 16 keys", setUp: withKeys, do: timeToLive(16)},
		{name: "lease list, 1,000", reach: withHTTP, setUp: each(grantLeases(16)), do: send(&pb.LeaseLeasesRequest{})},
		{name: "lock and unlock", reach: withHTTP, setUp: one, do: lockAndUnlock(false)},
		{name: "lock and unlock, contended", clients: fewClients, setUp: one, do: lockAndUnlock(true)},
		{name: "election, campaign to resignation", reach: withHTTP, setUp: one, do: leadOnce},
	}
}

func accessRows() []broadRow {
	return []broadRow{
		{name: "auth status", reach: withHTTP, do: send(&pb.AuthStatusRequest{})},
		{name: "user get and list", do: send(&pb.AuthUserGetRequest{Name: benchUser}, &pb.AuthUserListRequest{})},
		{name: "role get and list", do: send(&pb.AuthRoleGetRequest{Role: benchUser}, &pb.AuthRoleListRequest{})},
		{name: "user and role, add to delete", clients: fewClients, reach: withHTTP, do: addAndDeleteUser},
		{
			name:    "user password change",
			clients: 1,
			do:      send(&pb.AuthUserChangePasswordRequest{Name: benchUser, Password: benchPassword}),
		},
		{name: "auth enable, log in and disable", clients: 1, reach: withHTTP, do: toggleAuth},
	}
}

// disruptiveRows would disturb the rows after them.
func disruptiveRows() []broadRow {
	return []broadRow{
		{
			name:    "put and compact, physical",
			clients: 1,
			reach:   withHTTP,
			setUp:   each(putAndCompact(true)), // removes the history of the earlier rows
			do:      putAndCompact(true),
		},
		{name: "defragment", clients: 1, do: send(&pb.DefragmentRequest{})},
		{name: "member add, update and remove", clients: 1, do: addAndRemoveLearner},
		{name: "move the leader", clients: 1, do: moveLeader},
		// This row comes last, because etcd queues these compactions, and can take minutes to finish them.
		{name: "put and compact", clients: 1, do: putAndCompact(false)},
	}
}
