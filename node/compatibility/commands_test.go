package compatibility

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine/memory"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
	"raftsman.dev/node/version"
)

// This file replays the command logs that each release has recorded, so that TestRecordedReleases can check that every
// command still has the same result. A command log is a text file that is replayed on an empty store. It has these
// kinds of lines:
//
//	# TEXT        a comment
//	command DATA  a command to apply in term logTerm; DATA is hexadecimal or, if long, "zstd:" and base64
//	rows          prints all rows of the store
//	(a tab)       the recorded result of the preceding line
const (
	commandPrefix = "command "
	packedPrefix  = "zstd:"
	rowsLine      = "rows\n"
	logTerm       = 5
)

// replay applies a command log, and returns the log with this build's results in place of the recorded results.
func replay(t *testing.T, v version.Version, log string) string {
	store := newStore(t)
	defer store.Close()

	var text strings.Builder
	for line := range strings.Lines(log) {
		if strings.HasPrefix(line, "\t") {
			continue
		}

		text.WriteString(line)
		if encoded, ok := parseCommand(t, line); ok {
			text.WriteString(replayCommand(t, store, encoded))
		} else if line == rowsLine {
			text.WriteString(describeRows(t, store))
		}
	}

	if store.Version() != v {
		t.Errorf("cluster version after the log = %v, want %v", store.Version(), v)
	}
	return text.String()
}

// newStore returns an empty in-memory store. It fixes the options that affect the stored rows but may differ between
// members.
func newStore(t *testing.T) *kv.Store {
	store, err := kv.Open("store", kv.Options{
		Engine:                   memory.New(),
		CacheSlots:               16,
		RegionKeys:               4,
		ValueSeparationThreshold: 512,
	})
	nodetest.NoError(t, err)
	return store
}

// parseCommand returns the encoded command on a "command" line. ok is false for any other line.
func parseCommand(t *testing.T, line string) (encoded []byte, ok bool) {
	data, ok := strings.CutPrefix(strings.TrimSpace(line), commandPrefix)
	if !ok {
		return nil, false
	}

	data, isPacked := strings.CutPrefix(data, packedPrefix)
	if !isPacked {
		encoded, err := hex.DecodeString(data)
		nodetest.NoError(t, err)
		return encoded, true
	}

	packed, err := base64.StdEncoding.DecodeString(data)
	nodetest.NoError(t, err)
	encoded, err = zstd.DecodeTo(nil, packed)
	nodetest.NoError(t, err)
	return encoded, true
}

// replayCommand applies one command, and returns its result lines: the result, the store's state hash and the count
// from countVariants. If the command does not decode, or is now encoded differently, it returns a line that says so
// instead.
func replayCommand(t *testing.T, store *kv.Store, encoded []byte) string {
	c, err := command.Decode(encoded)
	if err != nil {
		return "\tmalformed\n" // no member accepts it into its log
	}
	if again := c.AppendTo(nil); !bytes.Equal(again, encoded) {
		return fmt.Sprintf("\tencoded as %.200x\n", again)
	}

	outcome := shorten(describeResult(t, apply(t, store, encoded)))
	return fmt.Sprintf("\t%s\n\thash %08x, %d variants decode\n",
		outcome, store.Applied().StateHash, countVariants(c.Version, encoded))
}

func apply(t *testing.T, store *kv.Store, encoded []byte) kv.Result {
	entry := kv.Entry{Index: store.Applied().Index + 1, Term: logTerm, Command: encoded}
	results, err := store.Apply([]kv.Entry{entry}, 0, nil)
	nodetest.NoError(t, err)
	return results[0]
}

// countVariants detects a build that accepts new flags or operations at an old cluster version. No recorded command can
// contain them, because they did not exist yet. However, a slightly modified command may contain them by accident. The
// release rejected that variant, so a build that decodes it counts more valid variants than the release did.
//
// The variants add each power of two to each byte after the version. Long commands are skipped, and count as 0.
func countVariants(v version.Version, encoded []byte) (count int) {
	if len(encoded) > 48 {
		return 0
	}

	for i := len(command.AppendVersion(nil, v)); i < len(encoded); i++ {
		variant := bytes.Clone(encoded)
		for bit := range 8 {
			variant[i] = encoded[i] + 1<<bit
			if decodes(variant) {
				count++
			}
		}
	}
	return count
}

func decodes(encoded []byte) bool {
	_, err := command.Decode(encoded)
	return err == nil
}

// existingKinds returns the command kinds that decode at version v. It tries each kind with short bodies of all zeros
// and all ones.
func existingKinds(v version.Version) (kinds []byte) {
	// The encoding of an Open command ends with its kind, so the bytes before that are a valid header for any kind.
	open := command.Command{Version: v, Open: true}
	header := bytes.TrimSuffix(open.AppendTo(nil), []byte{byte(command.KindOpen)})

	for kind := range 256 {
		for size := range 32 {
			zeros := slices.Concat(header, []byte{byte(kind)}, make([]byte, size))
			ones := slices.Concat(header, []byte{byte(kind)}, bytes.Repeat([]byte{1}, size))
			if decodes(zeros) || decodes(ones) {
				kinds = append(kinds, byte(kind))
				break
			}
		}
	}
	return kinds
}

// reportConstants computes constants.txt, which lists the limits that only a very large log could reach. All other
// limits are covered by commands on both sides of the limit. If a constant ever depends on the cluster version, report
// its value for r.version.
func reportConstants(_ *testing.T, r release) string {
	constants := map[string]any{
		"default work":      limit.DefaultWork,
		"default leases":    limit.DefaultLeases,
		"most leases":       limit.MaxLeases,
		"roles of a user":   limit.UserRoles,
		"kinds of commands": existingKinds(r.version),
	}

	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(constants)) {
		fmt.Fprintf(&text, "%s: %v\n", name, constants[name])
	}
	return text.String()
}

// TestLogsAreComplete checks that the current release's command logs cover every kind of command, operation and error.
func TestLogsAreComplete(t *testing.T) {
	t.Parallel()
	r := releaseOf(version.Highest)
	if !slices.Contains(recordedReleases(t), r) {
		t.Skip("TestHighestVersionIsRecorded reports that the logs are missing")
	}

	var logs string
	for _, name := range r.logs(t) {
		logs += r.read(t, name)
	}
	// Every error must be the recorded result of some command.
	for name := range rejections {
		// "member too old" cannot occur at the first version, because no cluster is upgraded to it. "user roles" would
		// take a thousand commands, so reportConstants covers it.
		exempt := (name == "member too old" && r.version == version.First) || name == "user roles"
		if !exempt && !strings.Contains(logs, "rejected: "+name+"\n") {
			t.Errorf("no command of release %v has the error %q; %s", r.version, name, needsVersion)
		}
	}

	// Every exported field of a command, and of a transaction's operation, must be set in some recorded command.
	var commands []command.Command
	var operations []command.Op
	for line := range strings.Lines(logs) {
		encoded, _ := parseCommand(t, line)
		if c, err := command.Decode(encoded); err == nil {
			commands = append(commands, c)
			operations = append(operations, c.Txn.Success...)
		}
	}
	for _, field := range slices.Concat(unusedFields(commands), unusedFields(operations)) {
		t.Errorf("no command of release %v has the field %s; %s", r.version, field, needsVersion)
	}
}

// unusedFields returns the names of the exported fields that are zero in all of the given structs.
func unusedFields[T any](structs []T) (names []string) {
	for field := range reflect.TypeFor[T]().Fields() {
		uses := func(s T) bool { return !reflect.ValueOf(s).FieldByIndex(field.Index).IsZero() }
		if field.IsExported() && !slices.ContainsFunc(structs, uses) {
			names = append(names, field.Name)
		}
	}
	return names
}
