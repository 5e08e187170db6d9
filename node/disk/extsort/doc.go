// Package extsort sorts more records than fit in memory. Writing a snapshot in etcd's format needs that, because the
// store is sorted by key, whereas etcd's file is sorted by revision. A restore sorts in the opposite direction.
//
// It is an external merge sort. Whenever the memory is full, the records in it are sorted and appended to a scratch
// file as one run. At the end, the runs are merged. For example, with memory for three records:
//
//	source   7 2 9 4 1 8 3 6 5
//	runs     [2 7 9] [1 4 8] [3 5 6]
//	result   1 2 3 4 5 6 7 8 9
//
// A merge holds one block of each run in memory, so 10 MiB of memory can merge about 4 GiB in one pass. Beyond that,
// some runs are first merged into longer runs.
//
// # Without enough disk space
//
// A backup matters most when the disk is full or failing, and it must not take space that writes need. The scratch file
// may therefore fail at any time, even while the result is being produced. The sort then divides the key range into
// windows, using keys that it has sampled during the scan, and scans the source again for each window:
//
//	scan 1   all keys    there is no space for the second run; the sample is 7 9 1 3 5
//	scan 2   up to 3     1 2 3
//	scan 3   up to 7     4 5 6 7
//	scan 4   the rest    8 9
//
// If a window fails too, it is divided in the same way. A window that fits in memory needs no file, so the sort always
// terminates. The number of scans is about 1.5 times the total size of the records, divided by the available disk space
// or memory.
//
// A restore cannot read its source again. It uses a Collector, which is the sort without the windows.
//
// Invariants:
//   - Exactly the records up to Collector.last have been visited, in ascending order. Every scan skips them, so a
//     failure in the middle of a merge neither repeats nor loses a record.
//   - A window is divided only below its largest sampled key, so that each part has fewer records than the window.
//
// # Format
//
// The scratch file is unlinked and does not outlive its process, so it needs no format version. A run is a sequence of
// blocks. Fixed-size integers are little-endian.
//
//	block   data size (4), XXH64 of the data (8), data: whole records, compressed with S2
//	record  key size (uvarint), value size (uvarint), key, value
package extsort
