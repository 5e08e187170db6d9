// Package store is the layer that holds the state which clients read and write. Each package
// imports only packages further down in this list, and its own doc lists its files.
//
//   - watch delivers the changes of kv to watchers.
//   - lease counts the time of leases on the leader, and proposes their revocation.
//   - compactor proposes the automatic compaction of the history.
//   - prefixes finds the prefixes of keys that take the most space.
//   - kv is the state machine: it applies commands, with transactions, leases, permissions and alarms.
//   - mvcc stores the versions of keys: rows, history, large values, counts and GC.
//   - command defines what is in the log, and its encoding.
//   - auth holds users, roles and permissions as an immutable value.
//   - limit has the fixed limits that are checked when a command is applied.
//   - engine stores sorted rows: engine/lsm in Pebble, and engine/memory in memory, for simulations.
//
// The layer does not depend on Raft. Package replication passes committed entries to kv, and lease and compactor
// propose commands through small interfaces. Of package raft it imports only the byte decoder, raft/codec.
package store
