package main

// expectedFailures lists the tests that Raftsman fails. Before you add a row, read the test and its log, and fix the
// failure unless its cause is of one of the three kinds. A difference must benefit users or be a decision of the
// design: do not add one to differences.md only to list a test here.
var expectedFailures = table{
	// etcd's files and IDs.
	{
		tests: []string{
			"e2e/TestEtcdCorruptHash",
			"e2e/TestPeriodicCheckDetectsCorruption",
			"e2e/TestCompactHashCheckDetectCorruption",
			"e2e/TestCompactHashCheckDetectCorruptionWithFeatureGate",
			"e2e/TestBreakConsistentIndexNewerThanSnapshot",
			"e2e/TestCtlV3DefragOffline",
			"e2e/TestEtctlutlMigrate",
			"e2e/TestForceNewCluster_BackendConsistentIndexAheadOfWAL",
			"e2e/TestForceNewCluster_MemberCount",
			"e2e/TestHTTPLivezReadyzHandler/corrupt",
		},
		kind:  internals,
		cause: "The test or etcdutl opens the bbolt file in the data directory.",
		log:   `member/snap/db: not a directory`,
	},
	{
		tests: []string{"e2e/TestCtlV3GetFormat"},
		kind:  internals,
		cause: "The expected protobuf output contains etcd's fixed cluster ID.",
		log:   `does not contain "\\x17\\b\\x93`,
	},

	// etcd's log wording.
	{
		tests: []string{
			"e2e/TestCompactHashCheckDetectCorruptionInterrupt",
			"e2e/TestCompactHashCheckDetectCorruptionInterruptWithFeatureGate",
		},
		kind:  internals,
		cause: `The test waits for the message "finished scheduled compaction".`,
		log:   `can't get log indicating finished scheduled compaction`,
	},
	{
		tests: []string{
			"e2e/TestBootstrapDefragFlag",
			"e2e/TestEtcdDeprecatedFlags",
			"e2e/TestV2DeprecationEnforceDefaultValue",
			"e2e/TestV2DeprecationNotYet",
		},
		kind: internals,
		cause: "The test waits for etcd's message about a flag for bbolt or the v2 store. The member logs that it " +
			"ignores the flag.",
		log:   `(?s)"setting":"--(bootstrap-defrag|max-snapshots|v2-deprecation).*ready to serve.*test timed out`,
		hangs: true,
	},
	{
		tests: []string{"e2e/TestSnapshotCatchupEntriesFlag"},
		kind:  internals,
		cause: "The test waits for the flag's value in the line in which etcd logs its configuration.",
		log:   `(?s)ready to serve.*etcd_config_test.go:590`,
	},
	{
		tests: []string{"e2e/TestWarningApplyDuration"},
		kind:  internals,
		cause: `The test waits for the message "request stats" after a request of more than a microsecond.`,
		log:   `(?s)"setting":"--warning-unary-request-duration".*context done before matching log found`,
	},
	{
		tests: []string{"e2e/TestEtcdListenMetricsURLsWithMissingClientTLSInfo"},
		kind:  internals,
		cause: "The member rejects the flags as etcd does, but in other words.",
		log:   `the metrics port has no certificate`,
	},
	{
		tests: []string{
			"e2e/TestConnectionRejectMessage/reject_client_connection",
			"e2e/TestConnectionRejectMessage/reject_peer_connection",
		},
		kind:   internals,
		cause:  `The member logs "handshake failed" instead of "rejected connection".`,
		log:    `(?s)"handshake failed".*Timed out waiting for the result`,
		panics: true,
	},
	{
		tests: []string{"e2e/TestServerJsonLogging"},
		kind:  internals,
		cause: `The log lines have "time" instead of "ts", and no source position.`,
		log:   `Missing "ts" key, line: \{"time"`,
	},

	// etcd's debugging metrics.
	{
		tests: []string{"e2e/TestNoMetricsMissing"},
		kind:  internals,
		cause: "The test requires etcd_debugging_*, and the metrics of three things that do not exist here: " +
			"defragmentation (1), the gRPC proxy (5) and .snap files (1). differences.md lists them.",
		// The pattern covers the whole list, so that any other missing metric is an unexpected result.
		log: `Some metrics are missing: \[(etcd_debugging_\w+ )+` +
			`etcd_disk_defrag_inflight ` +
			`etcd_grpc_proxy_cache_hits_total ` +
			`etcd_grpc_proxy_cache_keys_total ` +
			`etcd_grpc_proxy_cache_misses_total ` +
			`etcd_grpc_proxy_events_coalescing_total ` +
			`etcd_grpc_proxy_watchers_coalescing_total ` +
			`etcd_snap_fsync_duration_seconds\]`,
	},
	{
		tests: []string{"e2e/TestConnectionMultiplexing/*/curl"},
		kind:  internals,
		cause: "The last request reads Go's debugging variables from /debug/vars.",
		log:   `/debug/vars.*404 page not found`,
	},

	// Differences in the API.
	{
		tests:  []string{"common/TestKVGetStream/*unspecified_sort_order*"},
		kind:   difference,
		cause:  "The request has a sort target. etcd's result is only sorted because it fits into one chunk.",
		listed: "RangeStream with a sort target but no order",
		log:    `RangeStream does not support custom sort orders`,
	},
	{
		tests:  []string{"common/TestVerifyHashKVAfterCompactAndDefrag"},
		kind:   difference,
		cause:  "The test expects the checksum from before the compaction.",
		listed: "HashKV at the revision of a compaction, including revision 0 after a compaction at 0",
		log:    `hashkv_test.go:188\s+Error:\s+Not equal`,
	},
	{
		tests:  []string{"e2e/TestCurlV3MaintenanceSnapshot"},
		kind:   difference,
		cause:  "The test expects a message that begins with the blob, but each message has a header.",
		listed: "Snapshot",
		log:    `"result":\{"header":.*"blob":`,
	},
	{
		tests:  []string{"e2e/TestCtlV3SnapshotVersion"},
		kind:   difference,
		cause:  "Snapshots have the storage version 3.6.0.",
		listed: "Snapshot storage version",
		log:    `expected "3.7.0", got "3.6.0"`,
	},
	{
		tests:  []string{"e2e/TestCurlV3MaintenanceDowngrade"},
		kind:   difference,
		cause:  "The test calls Downgrade.",
		listed: "Downgrade",
		log:    `method Downgrade not implemented`,
	},
	{
		tests:  []string{"e2e/TestHTTPLivezReadyzHandler/network_partitioned"},
		kind:   difference,
		cause:  "The test expects /readyz to fail as soon as the partition begins.",
		listed: "`/readyz` in the first 3 s of a partition or an election",
		log:    `(?s)20000/readyz.*expected: 503\s+actual  : 200`,
	},

	// Differences in membership.
	{
		tests: []string{
			"common/TestMemberAdd/*/StrictReconfigCheck/NoWaitForQuorum/PeerTLS_and_ClientTLS",
			"common/TestMemberRemove/StrictReconfigCheck/NoWaitForQuorum/PeerTLS_and_ClientTLS",
		},
		kind:   difference,
		cause:  `The test expects "unhealthy cluster" from a healthy cluster that has just started.`,
		listed: "A membership change within 5 s after the members have connected",
		log:    `An error is expected but got nil`,
	},
	{
		tests:  []string{"e2e/TestCtlV3MemberAddAsLearnerWithOneMemberDown/*reject_adding_member"},
		kind:   difference,
		cause:  "The test expects that a learner is rejected while a minority of the voters is down.",
		listed: "`member add` while a voter is down",
		log:    `An error is expected but got nil`,
	},
	{
		tests:  []string{"e2e/TestEtcdPeerNameAuth"},
		kind:   difference,
		cause:  "The third member is rejected, as it should be. The test expects the other two to form the cluster.",
		listed: "Bootstrapping a cluster",
		log:    `(?s)valid for no host in --peer-cert-allowed-hostname.*waiting for all members`,
		hangs:  true,
	},

	// Differences in settings.
	{
		tests: []string{
			"common/TestAlarm",
			"common/TestAuthAlarm",
		},
		kind:   difference,
		cause:  "The test expects its disarm request to end NOSPACE, which follows only the size of the data.",
		listed: "`--quota-backend-bytes`",
		log:    `alarm_disarm_-w_json\) \(\d+\): \{\}`,
	},
	{
		tests: []string{
			"e2e/TestClusterOf1UsingV3Discovery_1endpoint",
			"e2e/TestClusterOf1UsingV3Discovery_3endpoints",
			"e2e/TestClusterOf3UsingV3Discovery_1endpoint",
			"e2e/TestClusterOf3UsingV3Discovery_3endpoints",
			"e2e/TestTLSClusterOf5UsingV3Discovery_1endpoint",
			"e2e/TestTLSClusterOf5UsingV3Discovery_3endpoints",
		},
		kind:   difference,
		cause:  "The members find each other through a discovery service.",
		listed: "`--discovery-*`",
		log:    `--discovery-endpoints: list the members in --initial-cluster`,
	},
	{
		tests: []string{
			"e2e/TestEtcdUnixPeers",
			"e2e/TestClusterVersion",
		},
		kind:   difference,
		cause:  "The peer URLs are Unix sockets.",
		listed: "Unix sockets between members",
		log:    `invalid argument "unix://.*-peer-urls" flag`,
	},
	{
		tests: []string{
			"e2e/TestEtcdPeerCNAuth",
			"e2e/TestEtcdPeerMultiCNAuth",
		},
		kind:   difference,
		cause:  "The test sets --peer-client-cert-file. It also expects two of three members to form the cluster.",
		listed: "`--peer-client-cert-file`",
		log:    `--peer-client-cert-file: use one certificate`,
	},
	{
		tests:  []string{"e2e/TestEtcdTLSVersion"},
		kind:   difference,
		cause:  "The peer port has a certificate, but no CA.",
		listed: "`--peer-cert-file` without `--peer-trusted-ca-file`",
		log:    `--peer-cert-file is given without --peer-trusted-ca-file`,
	},
	{
		tests: []string{"e2e/TestEtcdPeerLocalAddr"},
		kind:  difference,
		cause: "Without the alpha feature SetMemberLocalAddr, members dial from an address that their certificates " +
			"lack.",
		listed: "`--feature-gates`",
		log:    `addresses \[192.0.2.1\], not for 127.0.0.1`,
		hangs:  true,
	},

	// Failures that etcd has too.
	{
		tests: []string{"e2e/TestEtcdExampleConfig"},
		kind:  failsOnEtcd,
		cause: "The sample configuration file is in etcd's repository, but not in the module of the tests.",
		log:   `etcd.conf.yml.sample: no such file or directory`,
	},
}
