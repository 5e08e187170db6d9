package main

// permissions returns bugs in the checks of permissions.
func permissions() []bug {
	return []bug{
		one("permissions of a nested transaction not checked", "node/store/kv/auth.go",
			"		return o.Txn.authorize(r, leases)", "		return nil"),
		one("permissions not checked before a watcher receives events", "node/store/watch/queue.go",
			" || s.cancelIfDeniedLocked(w) {", " {"),
		one("permissions not checked again after a read", "node/server/etcdapi/authorize.go",
			"after != before {", "after == before {"),
		one("a compaction without a caller accepted as automatic", "node/store/kv/auth.go",
			"case kindOpen, kindCheckpoint:", "case kindOpen, kindCheckpoint, kindCompact:"),
	}
}
