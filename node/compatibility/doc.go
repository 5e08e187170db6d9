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
//	written.txt     the backup and the delta that are written for the store in member.zip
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
// own packages, by the tests named TestGolden.
//
// # Change a rule or a format
//
// What a command does, and what a member writes or sends, may change only with the cluster version. That also holds for
// a bug fix. If a test fails with "this needs a new version", do not change the recorded data, or the expected bytes of
// a TestGolden. Take these four steps instead.
//
// First, check the version. If version.Highest is released, begin the next minor version, as in the last step of
// "Release" in CONTRIBUTING.md. A patch release cannot have the change.
//
// Second, add a constant for your change beside Highest, and keep the old behaviour below it. Do not compare with
// Highest itself, which moves on.
//
//	if b.meta.version >= version.MinimumTTL { // 0x00_03
//		granted.TTL = max(granted.TTL, 60)
//	}
//
// The version to compare depends on the change:
//
//	a rule of apply, a row of the store            meta.version in node/store/kv
//	the encoding of a command, a new kind or flag  Command.Version, both to encode and to decode
//	a backup, the archive                          Manifest.Version, Draft.version and Delta.Version
//	                                               in node/backup/format
//	any other file, a message between members      Store.Version; the reader accepts both forms
//
// Third, add commands that show the change to one of the scripts in script_test.go. For a limit, add a command at the
// limit and a command beyond it.
//
// Fourth, record the data. The recorder overwrites nothing, so first delete the data of the version that is not
// released yet. Then read the differences from the previous release in the text files.
//
//	rm -rf node/compatibility/testdata/VERSION
//	go test ./node/compatibility -run 'TestRecord$' -args -record
package compatibility
