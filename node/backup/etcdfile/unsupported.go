package etcdfile

import (
	"fmt"

	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/store/kv"
)

// unsupportedEntries records the data in a snapshot that etcd accepts, but that a Raftsman store cannot hold unchanged.
// Such entries are adjusted or omitted while the file is read, so that the rest can still be imported. File embeds this
// type, and File.Notes reports the changes. Package auth handles the corresponding cases for users and roles.
type unsupportedEntries struct {
	// notes describes individual users, roles and leases that were changed.
	notes []string
	// repaired counts the key versions with impossible metadata, and emptyKeys counts the versions with an empty key.
	repaired, emptyKeys int
	// longKeys describes the keys that exceed limit.KeyBytes. skipsLongKeys is set if Contents omits them.
	longKeys      []string
	skipsLongKeys bool
}

// maxNotes limits the number of Notes, because they become part of a status.
const maxNotes = 20

// Notes returns a sentence for each part of the file that Contents omits or has changed.
func (f *File) Notes() []string {
	var notes []string
	if f.skipsLongKeys {
		for _, key := range f.longKeys {
			notes = append(notes, key+" is left out")
		}
	}
	if f.emptyKeys > 0 {
		notes = append(notes, fmt.Sprintf("%d values with an empty key are left out: no request can read them",
			f.emptyKeys))
	}
	if f.repaired > 0 {
		notes = append(notes, fmt.Sprintf("%d values have an impossible version or create revision: "+
			"their keys count as created when they were written", f.repaired))
	}

	notes = append(notes, f.notes...)
	if more := len(notes) - maxNotes; more > 0 {
		notes = append(notes[:maxNotes], fmt.Sprintf("%d further keys, leases, users or roles are affected", more))
	}
	return notes
}

// SkipLongKeys omits the keys that are too long for a store from Contents. Notes then lists them.
func (f *File) SkipLongKeys() {
	f.skipsLongKeys = true
	f.Keys -= len(f.longKeys)
	f.importCheck.ForgetLongKeys()
}

// countUnsupported counts v if it has an empty key, or if its create revision must be repaired.
func (o *unsupportedEntries) countUnsupported(v kv.KeyValue) {
	switch {
	case len(v.Key) == 0 && v.Version > 0:
		o.emptyKeys++
	case lacksCreateRevision(v):
		o.repaired++
	}
}

// lacksCreateRevision reports whether v has an impossible create revision. Such versions were written by tools, such as
// a transformer for `etcdctl migrate` from the v2 API.
func lacksCreateRevision(v kv.KeyValue) bool {
	return v.Version > 0 && (v.CreateRevision < 1 || v.CreateRevision > v.ModRevision)
}

// These are the limits of a lease TTL in seconds: etcd's minimum with default settings, and its maximum since etcd
// 3.3.2.
const (
	defaultMinTTL = 2
	maxTTL        = 9_000_000_000
)

// normalizeLease clamps the lease's TTLs to the valid range. etcd similarly raises a TTL at startup, and ignores a
// remaining TTL that is not positive.
func (o *unsupportedEntries) normalizeLease(l kv.Lease) kv.Lease {
	if l.TTL < 1 || l.TTL > maxTTL {
		ttl := min(max(l.TTL, defaultMinTTL), maxTTL)
		o.notes = append(o.notes, fmt.Sprintf("lease %016x gets a TTL of %d s instead of %d s",
			uint64(l.ID), ttl, l.TTL))
		l.TTL = ttl
	}

	if l.RemainingTTL < 0 || l.RemainingTTL > l.TTL {
		l.RemainingTTL = 0
	}
	return l
}

// WithMissingLeases appends a lease that never expires for each ID in attached that is not in leases. This preserves
// etcd's behavior of never deleting a key whose lease is missing, while the events in the history keep their lease IDs.
func WithMissingLeases(leases []kv.Lease, attached []int64) []kv.Lease {
	exists := make(map[int64]bool, len(leases))
	for _, l := range leases {
		exists[l.ID] = true
	}

	for _, id := range attached {
		if !exists[id] {
			leases = append(leases, kv.Lease{ID: id, TTL: maxTTL})
		}
	}
	return leases
}

// rolesField is the protobuf field number of authpb.User.Roles.
const rolesField = 3

// unmarshal is like proto.Unmarshal, but accepts a user whose role names are not valid UTF-8.
func unmarshal(encoded []byte, message proto.Message) error {
	user, isUser := message.(*authpb.User)
	if !isUser {
		return proto.Unmarshal(encoded, message)
	}

	// proto.Unmarshal rejects invalid UTF-8 in a string field, so take the roles out, and decode only the other fields.
	var roles []string
	var others []byte
	for len(encoded) > 0 {
		number, kind, n := protowire.ConsumeField(encoded)
		if n < 0 {
			return protowire.ParseError(n)
		}

		if number == rolesField && kind == protowire.BytesType {
			_, _, tagBytes := protowire.ConsumeTag(encoded)
			name, _ := protowire.ConsumeString(encoded[tagBytes:])
			roles = append(roles, name)
		} else {
			others = append(others, encoded[:n]...)
		}
		encoded = encoded[n:]
	}

	err := proto.Unmarshal(others, user)
	user.Roles = roles
	return err
}
