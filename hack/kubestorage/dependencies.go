//go:build dependencies

package kubestorage

// These imports make `go mod tidy` keep the modules that Kubernetes' tests need. The file is never compiled.
import (
	_ "k8s.io/apiserver/pkg/storage/cacher"
	_ "k8s.io/apiserver/pkg/storage/etcd3"
	_ "k8s.io/apiserver/pkg/storage/etcd3/testing"
)
