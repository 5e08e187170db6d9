package wal

import "syscall"

// errFileSystemCorrupt is the error that a file system returns when its own metadata is corrupt.
const errFileSystemCorrupt = syscall.EUCLEAN
