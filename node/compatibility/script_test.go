package compatibility

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"reflect"
	"sort"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/version"
)

// scripts maps the name of each command log to the function that generates it for a new release.
var scripts = map[string]func(*script){
	"keys":        (*script).keys,
	"reads":       (*script).reads,
	"leases":      (*script).leases,
	"alarms":      (*script).alarms,
	"duplicates":  (*script).duplicates,
	"times":       (*script).times,
	"users":       (*script).users,
	"permissions": (*script).permissions,
	"work":        (*script).work,
	"sizes":       (*script).sizes,
	"standby":     (*script).standby,
	"user-limits": (*script).userLimits,
}

// script builds a command log, which is a text file of encoded commands. TestRecord applies the commands when a release
// is recorded, and adds their results to the file. Later builds must produce the same results.
type script struct {
	t    *testing.T
	text strings.Builder
	// encoded holds the commands so far, so that accepts can replay them.
	encoded [][]byte
	// caller and limits are applied to the commands that are added next.
	caller auth.Caller
	limits command.Limits
}

// newScript starts a log with the commands that raise the cluster to the current release's version.
func newScript(t *testing.T) *script {
	s := &script{t: t}
	s.add("raise the version beyond a member, unless it is the first one", versions(version.First, true))
	s.add("raise the version", versions(version.Highest, true))
	s.add("open the cluster", command.Command{Open: true})
	return s
}

// add appends the commands to the log, under a comment with the given title.
func (s *script) add(title string, commands ...command.Command) {
	fmt.Fprintf(&s.text, "# %s\n", title)
	for _, c := range commands {
		c.Caller = s.caller
		c.Limits = s.limits
		fmt.Fprintf(&s.text, "# %.300s\n", describeValue(reflect.ValueOf(c)))
		s.addEncoded(s.encode(c))
	}
	s.text.WriteString("\n")
}

// encode encodes c. Unless they are already set, it fills in the current release's version and the next command ID.
func (s *script) encode(c command.Command) []byte {
	c.Version = cmp.Or(c.Version, version.Highest)
	c.ID = cmp.Or(c.ID, command.ID{Origin: 1, Incarnation: 2, Seq: s.nextIndex()})
	return c.AppendTo(nil)
}

func (s *script) nextIndex() uint64 { return uint64(len(s.encoded) + 1) }

func (s *script) addEncoded(encoded []byte) {
	data := hex.EncodeToString(encoded)
	if len(encoded) > 200 {
		data = packedPrefix + base64.StdEncoding.EncodeToString(zstd.EncodeTo(nil, encoded))
	}
	fmt.Fprintln(&s.text, commandPrefix+data)
	s.encoded = append(s.encoded, encoded)
}

// addAtLimit adds c twice: first with a limit that is too low by one, and then with the lowest sufficient limit. A
// build that counts differently therefore gets a different result for one of them. limit must point to a field of
// s.limits.
func (s *script) addAtLimit(title string, limit *int, c command.Command) {
	const most = 1 << 20
	// Search for the lowest limit that is enough. A limit of 0 would mean "no limit", so the search tries n+1. Its
	// result is therefore one less than the lowest sufficient limit.
	tooLow := sort.Search(most, func(n int) bool {
		*limit = n + 1
		return s.accepts(c)
	})
	if tooLow == 0 || tooLow == most {
		s.t.Fatalf("%s: the limit makes no difference", title)
	}

	*limit = tooLow
	s.add(title+": a limit that is too low by one", c)
	*limit = tooLow + 1
	s.add(title+": the lowest limit that is enough", c)
	*limit = 0
}

// accepts reports whether c would succeed if it were added next.
func (s *script) accepts(c command.Command) bool {
	store := newStore(s.t)
	defer store.Close()
	for _, encoded := range s.encoded {
		apply(s.t, store, encoded)
	}

	c.Caller = s.caller
	c.Limits = s.limits
	return apply(s.t, store, s.encode(c)).Err == nil
}

// rows adds a line that prints the store's rows. Large values in the script must be incompressible or already
// compressed, because the store's own compression would make the rows unstable.
func (s *script) rows() { s.text.WriteString(rowsLine) }

// describeValue formats a command for human readers of the log, and omits zero fields.
func describeValue(v reflect.Value) string {
	var parts []string
	switch v.Kind() {
	case reflect.Pointer:
		return describeValue(v.Elem())
	case reflect.String:
		return quote([]byte(v.String()))
	case reflect.Struct:
		for field, value := range v.Fields() {
			if !value.IsZero() {
				parts = append(parts, field.Name+":"+describeValue(value))
			}
		}
		return "{" + strings.Join(parts, " ") + "}"
	case reflect.Slice:
		if v.Type() == reflect.TypeFor[[]byte]() {
			return quote(v.Bytes())
		}
		if v.Len() > 8 {
			return fmt.Sprintf("[%s and %d more]", describeValue(v.Index(0)), v.Len()-1)
		}
		for _, element := range v.Seq2() {
			parts = append(parts, describeValue(element))
		}
		return fmt.Sprint(parts)
	}
	return fmt.Sprint(v)
}

// noise returns a value that cannot be compressed.
func noise(size int) string {
	value := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // it never fails
	return string(value)
}

// filler returns a highly compressible value.
func filler(size int) string { return strings.Repeat("x", size) }

// versions returns a command that reports the versions that a member supports, and optionally raises the cluster
// version.
func versions(highest version.Version, raise bool) command.Command {
	member := command.MemberVersions{Member: 1, Supported: version.Range{Lowest: version.First, Highest: highest}}
	return command.Command{Versions: &command.VersionChange{Members: []command.MemberVersions{member}, Raise: raise}}
}

func txn(ops ...command.Op) command.Command { return command.Command{Txn: command.Txn{Success: ops}} }

// when returns a transaction that runs ops if compare holds.
func when(compare command.Compare, ops ...command.Op) command.Command {
	return command.Command{Txn: command.Txn{Compares: []command.Compare{compare}, Success: ops}}
}

func nested(c command.Command) command.Op { return command.Op{Txn: &c.Txn} }

func put(key, value string) command.Op { return putWith(key, command.PutRequest{Value: []byte(value)}) }

// attach returns a put that attaches the key to a lease.
func attach(key string, lease int64) command.Op {
	return putWith(key, command.PutRequest{Lease: lease})
}

// keep returns a put that keeps the key's current value.
func keep(key string) command.Op { return putWith(key, command.PutRequest{IgnoreValue: true}) }

func putWith(key string, p command.PutRequest) command.Op {
	p.Key = []byte(key)
	return command.Op{Put: &p}
}

func get(key, end string) command.Op { return getWith(key, end, command.RangeRequest{}) }

func getWith(key, end string, r command.RangeRequest) command.Op {
	r.Key = []byte(key)
	r.End = []byte(end)
	return command.Op{Range: &r}
}

func remove(key, end string) command.Op {
	return command.Op{Delete: &command.DeleteRequest{Key: []byte(key), End: []byte(end)}}
}

// removeWithPrev returns a delete that also returns the deleted keys.
func removeWithPrev(key, end string) command.Op {
	op := remove(key, end)
	op.Delete.PrevKV = true
	return op
}

func compact(revision command.Revision) command.Command {
	return command.Command{Compact: &command.Compaction{Revision: revision}}
}

func grant(lease, ttl int64) command.Command {
	return command.Command{Grant: &command.Lease{ID: lease, TTL: ttl}}
}

func revoke(leases ...int64) command.Command { return expire(0, 0, leases...) }

// expire returns a revocation that a leader decided in the given term and at the given applied index.
func expire(term, applied uint64, leases ...int64) command.Command {
	return command.Command{Revoke: &command.Revocation{Term: term, AppliedIndex: applied, Leases: leases}}
}

func checkpoint(term, applied uint64, lease int64) command.Command {
	leases := []command.Lease{{ID: lease, RemainingTTL: 7}}
	return command.Command{Checkpoint: &command.Checkpoint{Term: term, AppliedIndex: applied, Leases: leases}}
}

func alarm(member uint64, kind command.AlarmType, active bool) command.Command {
	change := command.AlarmChange{Alarm: command.Alarm{Member: member, Type: kind}, Active: active}
	return command.Command{Alarm: &change}
}
