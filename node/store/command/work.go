package command

// This file is the price list for the reads of a writing transaction. While a transaction is applied, all other
// commands wait. Package kv therefore adds up the "work" of its reads first, and rejects the transaction if the sum
// exceeds Limits.Work. One unit of work is the time to scan one key, about 0.3 µs.
//
// For example, a transaction reads the same range of 500 short keys four times:
//
//	scan   SeekWork   KeyWork   PassWork   total so far
//	1      100        500       0             600
//	2      100        500       0           1,200
//	3      100        500       30,000     31,800
//	4      100        500       30,000     62,400
//
// The constants must not change, because all members must reject the same commands, whichever release they run.
const (
	// BytesPerKey is the number of bytes that cost as much to read as one more key.
	BytesPerKey = 256
	// LookupWork is charged for an extra lookup during a scan, for example to find a key's version at a past revision.
	LookupWork = 10
	// SeekWork is charged once for each scan, for positioning the iterator.
	SeekWork = 100
)

// KeyWork returns the work to visit one key and read the given number of bytes. For example, 40 bytes cost 1, and 600
// bytes cost 3.
func KeyWork(bytes int) int { return 1 + bytes/BytesPerKey }

// A scan also takes time to step over deleted keys. They cannot be charged one by one, because members purge them at
// different times and would arrive at different sums. Instead, a transaction pays a flat price for scanning the same
// keys again and again, whether or not the range has any deleted keys.
//
// To detect repetition, the scans are grouped into "passes". Each scan joins the first pass in which it overlaps no
// other scan:
//
//	scan    pass   charge for deleted keys
//	[a,c)   1      none
//	[c,e)   1      none
//	[b,d)   2      none
//	[a,e)   3      PassWork
const (
	// PlainPasses is the number of passes without a charge for deleted keys. An ordinary transaction needs two: it
	// compares a range, and then reads it.
	PlainPasses = 2
	// PassWork is the charge for each further pass, however many scans the pass has. With the default limit of
	// 1,000,000, a transaction can therefore scan the same deleted keys only about 30 times. With SeekWork alone, it
	// could do so 10,000 times.
	PassWork = 30_000
	// RegionWork lowers that charge for a read with a limit, which scans only a part of its range. Package mvcc divides
	// the key space into regions, and RegionWork is the work to scan the largest possible region. The read pays
	// RegionWork for each region that it might scan, until its pass has paid PassWork in total.
	//
	// Such a read also counts the keys beyond its limit. In any pass, that costs one unit per key, up to twice
	// RegionWork, because only the regions at the two ends of the range are scanned.
	RegionWork = 1024
)

// LargeValueBytes concerns Limits.ResponseBytes rather than work. A sorted read with a limit, such as "the 10 newest
// keys", holds candidates that later keys may displace. Unless it sorts by value, it does not load a candidate's large
// value yet, so at most LargeValueBytes of the value count. The rest counts once the key is certain to be in the
// response.
const LargeValueBytes = 512
