//go:build !linux

package wal

import "syscall"

// errFileSystemCorrupt is the error that a file system returns when its own metadata is corrupt. Only Linux has a
// dedicated error number for that.
const errFileSystemCorrupt = syscall.EIO
