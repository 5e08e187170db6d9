// Package store is the layer that holds the state which clients read and write. It has no code of its own.
//
//   - kv is the state machine: keys with their history, leases, and the commands that change them. engine/lsm stores its
//     rows in Pebble, and engine/memory in memory, for simulations.
//   - auth holds users, roles and permissions as an immutable value within that state.
//   - limit has the fixed limits that kv and auth check when they apply a command.
//   - turn shares the processors and the applier between users.
//   - watch delivers the changes of kv to watchers.
//   - lease counts the time of leases on the leader, and proposes their revocation.
//   - compactor proposes the automatic compaction of the history.
//   - prefixes finds the prefixes of keys that take the most space.
//
// The layer does not depend on Raft. Package replication passes committed entries to kv, and lease and compactor
// propose commands through small interfaces. Of package raft it imports only the byte decoder, raft/codec.
package store
