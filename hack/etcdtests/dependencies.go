//go:build dependencies

package main

// These imports make `go mod tidy` keep the modules that etcd's tests need. The file is never compiled.
import (
	_ "go.etcd.io/etcd/tests/v3/common"
	_ "go.etcd.io/etcd/tests/v3/e2e"
)
