// Package compatibility tests that this build is compatible with all earlier releases. While a cluster runs at an
// earlier release's cluster version (see package version), this build must behave exactly like that release. Otherwise
// members would diverge during an upgrade, or the upgrade could not be rolled back. The package contains only tests.
//
// Each release records golden data in testdata/VERSION, which never changes afterwards:
//
//	commands/*.txt  command logs, with each command's result and state hash, and the store's rows at the end
//	constants.txt   the limits that are too large to test with a log, and the existing kinds of commands
//	member.zip      the data directory of a member that was killed while its log was ahead of its store
//	member.txt      the state of a member that starts on that directory, and the formats that it writes
//	backups.zip     two backup locations, each with a backup and an archive; one is encrypted and signed
//	restores.txt    the states that result from restoring those backups
//	written.txt     the backup and the archive delta that are written for the store in member.zip
//
// The tests recompute each text file from the recorded bytes and compare the results. For example, this failure comes
// from a build that has raised the work charged for a scan from 100 to 101:
//
//	# work of a scan: the lowest limit that is enough
//	# {Limits:{Work:103} Txn:{Success:[{Range:{Key:"a" End:"z"}}]}}
//	command 02010106...
//	recorded:   revision 4 succeeded ...
//	this build: revision 4 rejected: work
//
// The files script*_test.go and record*_test.go only generate the data for the next release, so they may change freely.
// Compressed bytes are read but never compared, because they depend on the compression library and on the CPU.
//
// The encodings of log records, the identity file, peer frames and the snapshot stream are pinned in their own
// packages, by tests whose names begin with TestGolden.
//
// # Data of the released programs
//
// The data above was written by the tests of a release. In addition, testdata/programs/NAME holds what the real program
// wrote, for each commit in hack/upgrade/releases.txt. This data never changes either:
//
//	member.zip    the data directory of a member that was killed with SIGKILL while its log was ahead of its store
//	snapshot.zip  the file that `etcdctl snapshot save` gets from that member
//	newest.txt    the keys, leases, users and roles that the member served at the end
//	history.txt   the keys that it served at each earlier revision
//	backups.zip   a plain and an encrypted, signed backup location, each with backups and an archive, and the states
//	              that the member served at four restore points
//
// The tests in programs_test.go start members on this data, and compare what they serve. If releases.txt says that only
// the backups of a commit are read, they check that its data directory is refused and left unchanged.
//
// # Record a released program
//
// After you have added a line to hack/upgrade/releases.txt, run this command. The recorder never overwrites files.
//
//	go test ./node/compatibility -run TestRecordProgram -args \
//		-name NAME -program "$(hack/upgrade/build.sh NAME)/raftsman"
//
// # Change a rule or a format
//
// The effect of a command, and everything that a member writes or sends, may change only together with the cluster
// version. This also applies to bug fixes. If a test fails with "this needs a new version", do not change the recorded
// data or the expected bytes of a TestGolden test. Take these four steps instead.
//
// First, check the version. If version.Highest has been released, start the next minor version, as described in the
// last step in hack/RELEASING.md. The change cannot go into a patch release.
//
// Second, add a version constant for your change next to Highest, and keep the old behaviour for lower versions. Do not
// compare with Highest itself, because it increases with every release.
//
//	if b.meta.version >= version.MinimumTTL { // 0x00_05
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
// Third, add commands that demonstrate the change to one of the scripts in script_test.go. For a limit, add one command
// at the limit and one beyond it.
//
// Fourth, record the data. The recorder never overwrites files, so first delete the data of the unreleased version.
// Afterwards, review how the text files differ from the previous release.
//
//	rm -rf node/compatibility/testdata/VERSION
//	go test ./node/compatibility -run 'TestRecord$' -args -record
package compatibility
