// Package compatibility has only tests. They check that this build behaves like each release while the cluster has the
// version of that release (package version). Otherwise members diverge during an upgrade, or cannot take it back.
//
// Each release has recorded its data in testdata/VERSION, which never changes afterwards:
//
//	commands/*.txt  logs of commands, each with its outcome and the state hash, and the rows of the store at the end
//	constants.txt   the limits that no small log reaches, and the kinds of commands that exist
//	member.zip      the data directory of a member that was killed while its log was ahead of its store
//	member.txt      the state of a member that starts on it, and the formats in which that member writes
//	backups.zip     two locations with a backup and an archive; one is encrypted and signed, with keys for this test
//	restores.txt    the states that restores from them return
//	written.txt     the backup and the segment that are written for the store in member.zip
//
// The tests compute each text again from the recorded bytes, and compare. Here a build has raised the work of a scan
// from 100 to 101:
//
//	# work of a scan: the lowest limit that is enough
//	# {Limits:{Work:103} Txn:{Success:[{Range:{Key:"a" End:"z"}}]}}
//	command 02010106...
//	recorded:   revision 4 succeeded ...
//	this build: revision 4 rejected: work
//
// The files script*_test.go and record_test.go only make the data of the next release, so they may change freely.
// Compressed bytes are read but never compared, because they depend on the library and on the processor.
//
// The bytes of the log's records, the identity, the frames between peers and the snapshot stream are pinned in their
// own packages, by the tests named TestGolden. CONTRIBUTING.md says what to do if one of all these tests fails.
package compatibility
