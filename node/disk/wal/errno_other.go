//go:build !linux

package wal

import "syscall"

// errFileSystemCorrupt is the error of a file system whose own structures are damaged. Only Linux has a separate one.
const errFileSystemCorrupt = syscall.EIO
