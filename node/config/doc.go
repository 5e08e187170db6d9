// Package config defines the settings of a member.
//
//	config.go     Config, its defaults and its validation
//	addresses.go  the addresses at which a member listens, that it advertises, and at which it finds its peers
//	urls.go       the URLs in flags, and whether their schemes agree with the certificates
//	tls.go        which ports have certificates, and which may use plain text
//	memory.go     the sizes that follow from the memory of the process
//	memorylimit/  how much memory the process may use
//
// This is the only place that determines how much memory each part of a member may use: the member passes the sizes to
// its parts, and no part derives a size from the machine itself.
//
// # Sizes
//
// Clients get two fifths of the memory of the process, and the caches a twelfth of what the program itself leaves.
// The buffers of the log and the store have a maximum beyond which they do not get faster. With less than MinMemory the
// sizes are those for MinMemory. Nothing is allocated in advance: a size is how much a part may grow.
//
// The program and all sizes together stay within Go's memory limit (TestSizesFitTogether). The rest is for memory that
// depends on the data (leases, table indexes), and for garbage that Go has not collected yet.
//
// # Startup
//
// A start needs no more memory than normal operation. The log is read through a window of 256 KiB, and at most
// RecentBytes of its committed entries are kept in memory (package wal, KeepBytes). The other entries are applied in
// batches of 4 MiB, two at a time (package raft, Restored.OnDisk). Snapshots are sent and received in chunks.
package config
