package wal

import "syscall"

// errFileSystemCorrupt is the error of a file system whose own structures are damaged.
const errFileSystemCorrupt = syscall.EUCLEAN
