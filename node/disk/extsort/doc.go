// Package extsort sorts more records than fit in memory. A snapshot needs that, because the store is sorted by key and
// etcd's file by revision.
//
// It is an external merge sort. Whenever the memory is full, its records are sorted and appended to a scratch file as
// one run. At the end the runs are merged. With memory for three records:
//
//	source   7 2 9 4 1 8 3 6 5
//	runs     [2 7 9] [1 4 8] [3 5 6]
//	result   1 2 3 4 5 6 7 8 9
//
// A merge holds one block of each run, so 10 MiB of memory merge about 4 GiB at once. Beyond that, some runs are first
// merged into longer ones.
//
// # Without enough disk space
//
// A backup matters most when the disk is full or failing, and it must not take space that writes need. So the scratch
// file may fail at any time, even in the middle of the result. The sort then divides the keys into windows, at keys
// that it has sampled during the scan, and scans the source again for each window:
//
//	scan 1   all keys    the second run finds no space; the sample is 7 9 1 3 5
//	scan 2   up to 3     1 2 3
//	scan 3   up to 7     4 5 6 7
//	scan 4   the rest    8 9
//
// A window that fails is divided in the same way. One that fits in memory needs no file, so the sort always ends. The
// number of scans is about 1.5 times the size of the records, divided by the room on disk or in memory.
//
// Invariants:
//   - Exactly the records up to sorter.last have been visited, in ascending order. Every scan skips them, so a failure
//     in the middle of a merge neither repeats nor loses a record.
//   - A window is divided only below its greatest sampled key. So each part has fewer records than the window.
//
// # Format
//
// The scratch file has no name and does not outlive its process, so it needs no version. A run is a sequence of blocks.
// Fixed-size integers are little-endian.
//
//	block   size of the data (4), XXH64 of the data (8), data: whole records, compressed with S2
//	record  size of the key (uvarint), size of the value (uvarint), key, value
package extsort
