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

const (
	// PlainPasses is how often a transaction may pass over a key without PassWork: for a compare and a read.
	PlainPasses = 2
	// PassWork is the most that each further pass costs for the deleted keys in its way, which cannot be counted.
	PassWork = 30_000
	// SegmentWork is the work to scan a segment (package mvcc) of the largest size, with its live and deleted keys.
	SegmentWork = 1024
)

// LargeValueBytes is how much of a value counts towards Limits.ResponseBytes while a sorted range with a limit may
// still drop its key.
const LargeValueBytes = 512
