// Package wire turns the store's results into etcd's response messages.
//
// Small messages use the generated types (results.go). Key-value pairs and watch events are encoded by hand (kv.go,
// watch.go), because the generated types would need several allocations for each of them, and would copy every value.
// The tests compare these encodings with the generated code.
package wire
