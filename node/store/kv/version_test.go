package kv

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/version"
)

const nextVersion = version.Highest + 1

// ofNextRelease returns the options of a store that supports nextVersion.
func ofNextRelease(fs vfs.FS) Options {
	opts := smallOptions(fs)
	opts.Versions = version.Range{Lowest: version.First, Highest: nextVersion}
	return opts
}

// entryOf returns a log entry with the given index for c.
func entryOf(index uint64, c Command) []Entry {
	c.ID = CommandID{Origin: 9, Incarnation: 1, Seq: index}
	return []Entry{{Index: index, Term: 1, Command: c.AppendTo(nil)}}
}

// raiseTo returns a command that raises the cluster version to v, in a cluster whose only member supports versions up
// to release.
func raiseTo(v, release version.Version) Command {
	member := command.MemberVersions{Member: 1, Supported: version.Range{Lowest: version.First, Highest: release}}
	return Command{Version: v, Versions: &command.VersionChange{Members: []command.MemberVersions{member}, Raise: true}}
}

// The cluster version is raised only if all members support the new version, and is never lowered.
func TestRaiseVersion(t *testing.T) {
	s := mustOpen(t, "s", ofNextRelease(vfs.NewMem()))
	defer mustClose(t, s)

	for i, step := range []struct {
		command Command
		err     error
		want    version.Version
	}{
		{raiseTo(nextVersion, version.Highest), ErrMemberTooOld, version.First},
		{raiseTo(nextVersion, nextVersion), nil, nextVersion},
		{raiseTo(version.First, nextVersion), nil, nextVersion}, // a delayed command must not lower the version
	} {
		results, err := s.Apply(entryOf(uint64(i+1), step.command), 0, nil)
		must(t, err)
		if err := results[0].Err; !errors.Is(err, step.err) {
			t.Errorf("step %d: error = %v, want %v", i, err, step.err)
		}
		if s.Version() != step.want {
			t.Errorf("step %d: Version = %v, want %v", i, s.Version(), step.want)
		}
	}
}

// The previous release can open and import the next release's state until the cluster version is raised. After that it
// rejects the store, the snapshot and the command as unsupported, and does not mistake any of them for corruption.
func TestPreviousRelease(t *testing.T) {
	for _, finalized := range []bool{false, true} {
		// check expects success while the cluster version is not raised, and an "unsupported" error afterwards.
		check := func(what string, err error) {
			t.Helper()
			switch {
			case !finalized && err != nil:
				t.Errorf("%s before the raise: error = %v, want nil", what, err)
			case finalized && !version.IsUnsupported(err):
				t.Errorf("%s after the raise: error = %v, want an unsupported version", what, err)
			case errors.Is(err, ErrCorrupt) || errors.Is(err, ErrMalformed):
				t.Errorf("%s after the raise: error = %v, want neither ErrCorrupt nor ErrMalformed", what, err)
			}
		}

		entries := puts(1, 2, letter, "v")
		if finalized {
			entries = append(entries, entryOf(3, raiseTo(nextVersion, nextVersion))...)
		}
		fs := vfs.NewMem()
		next := mustOpen(t, "s", ofNextRelease(fs))
		mustApply(t, next, entries[:1])
		mustApply(t, next, entries[1:])

		previous := mustOpen(t, "previous", smallOptions(fs))
		_, err := previous.Apply(entries, 0, nil)
		check("apply", err)

		image, err := previous.BeginImport()
		must(t, err)
		v := next.View()
		check("import", v.Export(image.Add))
		if finalized && image.last != nil {
			t.Errorf("row %q was imported before the version was checked", image.last)
		}
		must(t, errors.Join(image.Discard(), v.Close(), previous.Close(), next.Flush(), next.Close()))

		reopened, err := Open("s", smallOptions(fs))
		check("open", err)
		if err == nil {
			mustClose(t, reopened)
		}
		// The failed attempt has not harmed the store.
		mustClose(t, mustOpen(t, "s", ofNextRelease(fs)))
	}
}

// Commands that write nothing but have different outcomes lead to different state hashes.
func TestStateHashCoversOutcomes(t *testing.T) {
	seen := map[uint32]string{}
	for name, c := range map[string]Command{
		"succeeded":       {},
		"compare failed":  {Txn: Txn{Compares: []command.Compare{{Key: []byte("a"), Number: 1}}}},
		"future revision": {Compact: &command.Compaction{Revision: 9}},
		"missing lease":   {Revoke: &command.Revocation{Leases: []int64{1}}},
	} {
		s := mustOpen(t, "s", smallOptions(vfs.NewMem()))
		_, err := s.Apply(entryOf(1, c), 0, nil)
		must(t, errors.Join(err, s.Close()))

		sum := s.Applied().StateHash
		if other, ok := seen[sum]; ok {
			t.Errorf("%q and %q have the same hash", name, other)
		}
		seen[sum] = name
	}
}
