// Package config defines the settings of a member.
//
//	config.go     Config, its defaults and its validation
//	addresses.go  the addresses at which a member listens, that it advertises, and at which it finds its peers
//	urls.go       the URLs in flags, and whether their schemes agree with the certificates
//	tls.go        which ports have certificates, and which may use plain text
//	memory.go     the sizes that follow from the memory of the process
//	memorylimit/  how much memory the process may use
//
// This is the only place that determines how much memory each part of a member may use: the member passes the sizes to
// its parts, and no part derives a size from the machine itself.
//
// # Sizes
//
// Clients get two fifths of the memory of the process, and the caches a twelfth of what the program itself leaves.
// The buffers of the log and the store have a maximum beyond which they do not get faster. With less than MinMemory the
// sizes are those for MinMemory. Nothing is allocated in advance: a size is how much a part may grow.
//
// The program and all sizes together stay within Go's memory limit (TestSizesFitTogether). The rest is for memory that
// depends on the data (leases, table indexes), and for garbage that Go has not collected yet.
//
// # Startup
//
// A start needs no more memory than normal operation, however long the log is. The log is read through a window of
// 256 KiB, and at most RecentBytes of its committed entries are kept in memory (package wal, KeepBytes). The other
// entries are applied in batches of 4 MiB, two at a time (package raft, Restored.OnDisk). The same bounds hold while
// damaged entries are repaired. Snapshots are sent and received in chunks.
//
// # Add a configuration field
//
// These are the steps from the member's flag to the documentation. For an example, search for
// watchProgressNotifyInterval.
//
//  1. Flag. Add the field to Config, its default to Config.Default, its bounds to Config.Validate, and the flag to
//     nodeOptions.register in cmd/raftsman/node.go. If etcd has a flag of the same name, also edit
//     cmd/raftsman/etcdflags.go. Remove the name from etcdFlags and etcdSwitches, or the program panics with "flag
//     redefined". Add the name to sharedFlags, so that the flag's ETCD_* variable works.
//  2. Spec. Add the field to RaftClusterSpec in api/v1beta1/types.go, in the styles of that package's doc. Its comment
//     is what `kubectl explain` and docs/reference/api.md show, and its markers define the validation. Each validation
//     message says how to fix the spec. Name it in a group of hack/reference/pages/api.md.tmpl. Run `make generate`.
//  3. Pod. Add the flag to args in controllers/resource/statefulset.go, but only if the field is set. A new flag in
//     every Pod would restart the members of all clusters when the operator is upgraded, and members of an older image
//     do not support it. List the flag in controllers/resource/testdata/member-contract.txt.
//  4. Golden files. Add the field to controllers/resource/testdata/full.cr.yaml, run
//     `go test ./controllers/resource -args -rewrite`, and read the diff: demo.golden.yaml must not change.
//  5. Validation. Add an invalid value to refusals in controllers/integration/validation_test.go.
//  6. Documentation. Add a line to CHANGELOG.md, and to the page in docs that a user would look in. Add the field to
//     config/samples/production.yaml and docs/guides/production.md if most clusters should set it, and its name to
//     charts/raftcluster/values.schema.json.
//
// A setting of the operator itself is a flag in cmd/raftsman-operator and, if needed, a value in values.yaml and
// values.schema.json of charts/raftsman. `go test -tags integration ./charts -args -rewrite` updates the chart's golden
// files.
package config
