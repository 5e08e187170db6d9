//go:build !linux

package lsm

import "github.com/cockroachdb/pebble/v2/vfs"

// dropFromPageCache does nothing on systems other than Linux.
func dropFromPageCache(vfs.File) {}
