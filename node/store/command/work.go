package command

// The cost of a transaction is measured in units of work, and limited by Limits.Work. One unit is the time that a scan
// needs for one key, about 0.3 µs. The constants in this file must not change, because they determine which commands
// are rejected when the log is applied.
const (
	// BytesPerKey is how many bytes of keys and values count as one more key.
	BytesPerKey = 256
	// LookupWork is the work to find one key.
	LookupWork = 10
	// SeekWork is the work to begin a scan.
	SeekWork = 100
)

// KeyWork returns the work to visit a key and read the given number of bytes.
func KeyWork(bytes int) int { return 1 + bytes/BytesPerKey }

// A scan also steps over deleted keys. That work cannot be counted, because members purge deleted keys at different
// times, but must all arrive at the same count. Instead, the number of passes is limited (see work.go in package kv). A
// pass is a set of ranges in one transaction that do not overlap. For example, [a,c) and [c,e) form one pass, and [b,d)
// starts a second pass.
const (
	// PlainPasses is the number of passes over a key that are free of PassWork: one for a compare and one for a read.
	PlainPasses = 2
	// PassWork is the maximum charge for the deleted keys in each further pass. With the default limit of 1,000,000, a
	// transaction can scan the same deleted keys only about 30 times. With SeekWork alone, it could do so 10,000 times.
	PassWork = 30_000
	// RegionWork is the work to scan the live and deleted keys of a maximum-size region, the unit in which package mvcc
	// counts keys.
	RegionWork = 1024
)

// LargeValueBytes is the maximum number of bytes per value that count towards Limits.ResponseBytes while a sorted range
// with a limit may still drop the value's key from its result.
const LargeValueBytes = 512
