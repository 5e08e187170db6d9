// Package config defines a member's settings, with their defaults and validation.
//
//	config.go     Config, its defaults and its validation
//	addresses.go  the addresses that a member listens on, advertises, and finds its peers at
//	urls.go       parsing of URL flags, and checks that their schemes agree with the certificates
//	tls.go        which ports have certificates, and which may use plain text
//	memory.go     the component sizes that are derived from the process's memory limit
//	memorylimit/  detection of the process's memory limit
//
// This package alone determines how much memory each component may use. The member passes the sizes to its components,
// and no component inspects the machine itself.
//
// # Sizes
//
// Clients get two fifths of the process's memory. The caches get a twelfth of the memory that the program itself does
// not need. The buffers of the log and the store are capped at the size beyond which they bring no speed-up. A process
// with less than MinMemory uses the sizes for MinMemory. Nothing is allocated in advance: a size is the limit up to
// which a component may grow.
//
// The program and all the sizes together stay within Go's memory limit (TestSizesFitTogether). The remainder is for
// uncollected garbage, and for memory that depends on the data, such as leases and indexes. If the data needs more than
// a small part of it, the clients get less (Sizes.ClientBytesBeside).
//
// # Startup
//
// Startup needs no more memory than normal operation, however long the log is. The log is read through a 256 KiB
// window, and at most RecentBytes of committed entries are kept in memory (see KeepBytes in package wal). The other
// entries are applied in batches of 4 MiB, two at a time (see Restored.OnDisk in package raft). The same bounds hold
// while damaged entries are repaired. Snapshots are sent and received in chunks.
//
// # Add a configuration field
//
// These are the steps from the member's flag to the documentation. For an example, search for
// watchProgressNotifyInterval.
//
//  1. Flag. Add the field to Config, its default to Config.Default, its bounds to Config.Validate, and the flag to
//     cmd/internal/settings/flags.go. If etcd has a flag of the same name, also edit etcd.go in that folder. Remove the
//     name from etcdFlags and etcdSwitches, or the program panics with "flag redefined". Add the name to sharedFlags,
//     so that the flag's ETCD_* variable works.
//  2. Spec. Add the field to RaftClusterSpec in api/v1beta1/types.go, following that package's conventions. Its
//     comment appears in `kubectl explain` and docs/reference/api.md, and its markers define the validation. Each
//     validation message explains how to fix the spec. List the field in a group in hack/reference/pages/api.md.tmpl.
//     Run `make generate`.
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
