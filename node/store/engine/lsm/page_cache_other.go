//go:build !linux

package lsm

import "github.com/cockroachdb/pebble/v2/vfs"

func dropFromPageCache(vfs.File) {}
