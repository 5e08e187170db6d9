// Package store is the layer that holds the state which clients read and write. It consists of the following packages,
// each of which imports only packages further down the list:
//
//   - watch delivers the changes of kv to watchers.
//   - lease tracks lease expiry on the leader, and proposes the revocation of expired leases.
//   - compactor proposes automatic compactions of the history.
//   - prefixes finds the key prefixes that take the most space.
//   - kv is the state machine. It applies commands, and implements transactions, leases, permissions and alarms.
//   - mvcc stores the versions of keys, with their history, key counts and garbage collection.
//   - command defines the commands in the Raft log, and their encoding.
//   - auth holds users, roles and permissions as an immutable value.
//   - limit defines the fixed limits that are checked when a command is applied.
//   - engine stores sorted key-value rows: engine/lsm in Pebble, and engine/memory in memory for simulations.
//
// The layer does not depend on Raft. Package replication passes committed entries to kv, and lease and compactor
// propose commands through small interfaces. The only import from the raft tree is its byte decoder, raft/codec.
package store
