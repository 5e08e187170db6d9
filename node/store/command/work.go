package command

// The unit of work is the time in which a scan passes one key, about 0.3 µs. These numbers are frozen, because they
// decide which commands are rejected.
const (
	// BytesPerKey is how many bytes of keys and values count as one more key.
	BytesPerKey = 256
	// LookupWork is the work to find one key.
	LookupWork = 10
	// SeekWork is the work to begin a scan.
	SeekWork = 100
)

// KeyWork returns the work to visit a key, of which that many bytes are read.
func KeyWork(bytes int) int { return 1 + bytes/BytesPerKey }

// A pass is a set of ranges of one transaction that do not overlap: [a,c) and [c,e) are one pass, and [b,d) begins a
// second pass. A scan also steps over deleted keys. These cannot be counted, because members purge them at different
// times and must all reach the same count. So the number of passes is bounded instead (see work.go in package kv).
const (
	// PlainPasses is how often a transaction may pass over a key without PassWork: for a compare and a read.
	PlainPasses = 2
	// PassWork is the most that each further pass costs for the deleted keys in its way. With the default limit of
	// 1,000,000, a transaction can pass over the same deleted keys only about 30 times. With SeekWork alone, it could
	// do so 10,000 times.
	PassWork = 30_000
	// RegionWork is the work to scan a region (package mvcc) of the largest size, with its live and deleted keys.
	RegionWork = 1024
)

// LargeValueBytes is how much of a value counts towards Limits.ResponseBytes while a sorted range with a limit may
// still drop its key.
const LargeValueBytes = 512
