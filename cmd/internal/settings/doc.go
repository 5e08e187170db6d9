// Package settings builds a member's configuration from the three sources that etcd has too: flags, environment
// variables and a configuration file. Variables and file keys are applied to the flags, so each setting has one parser
// and one set of errors, wherever its value comes from.
//
//	settings.go   the steps from the flags to a node.Config
//	flags.go      the flags of `raftsman node`
//	values.go     the types of those flags that follow etcd's syntax
//	etcd.go       which etcd flags are supported, ignored with a warning, or rejected
//	variables.go  the RAFTSMAN_* and ETCD_* variables
//	file.go       etcd's YAML configuration file
//
// A setting is never dropped in silence. If it has no effect, the member logs a warning, or refuses to start if the
// user would lose protection or data. To add a setting, see package raftsman.dev/node/config.
package settings
