package etcdfile

import (
	"fmt"

	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/store/kv"
)

// oddities are what etcd serves, but a store of Raftsman cannot hold as it is. None of them prevents the import of the
// rest. Package auth deals with those of users and roles.
type oddities struct {
	// notes describe single users, roles and leases.
	notes []string
	// repaired is the number of versions with impossible metadata, and nameless that of versions without a key.
	repaired, nameless int
	// longKeys describe the keys beyond limit.KeyBytes. skipsLongKeys says that Contents lacks them.
	longKeys      []string
	skipsLongKeys bool
}

// maxNotes bounds the result of Notes, which becomes part of a status.
const maxNotes = 20

// Notes says what Contents lacks of the file, or has in another form. Each is a sentence.
func (f *File) Notes() []string {
	var notes []string
	if f.skipsLongKeys {
		for _, key := range f.longKeys {
			notes = append(notes, key+" is left out")
		}
	}
	if f.nameless > 0 {
		notes = append(notes, fmt.Sprintf("%d values with an empty key are left out: no request can read them",
			f.nameless))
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

// SkipLongKeys leaves the keys that are too long for a store out of Contents. Notes names them.
func (f *File) SkipLongKeys() {
	f.skipsLongKeys = true
	f.Keys -= len(f.longKeys)
	f.importCheck.ForgetLongKeys()
}

func (o *oddities) countOddities(v kv.KeyValue) {
	switch {
	case len(v.Key) == 0 && v.Version > 0:
		o.nameless++
	case lacksCreateRevision(v):
		o.repaired++
	}
}

// lacksCreateRevision finds versions that a tool has written, such as a transformer of etcdctl migrate from the v2 API.
func lacksCreateRevision(v kv.KeyValue) bool {
	return v.Version > 0 && (v.CreateRevision < 1 || v.CreateRevision > v.ModRevision)
}

// The bounds of a TTL, in seconds: the least one with etcd's default settings, and the greatest one since etcd 3.3.2.
const (
	defaultMinTTL = 2
	maxTTL        = 9_000_000_000
)

// adoptLease brings the TTLs of a lease into range. etcd, too, raises a TTL when it starts, and ignores a remaining one
// that is not positive.
func (o *oddities) adoptLease(l kv.Lease) kv.Lease {
	if l.TTL < 1 || l.TTL > maxTTL {
		adopted := min(max(l.TTL, defaultMinTTL), maxTTL)
		o.notes = append(o.notes, fmt.Sprintf("lease %016x gets a TTL of %d s instead of %d s",
			uint64(l.ID), adopted, l.TTL))
		l.TTL = adopted
	}

	if l.RemainingTTL < 0 || l.RemainingTTL > l.TTL {
		l.RemainingTTL = 0
	}
	return l
}

// WithMissingLeases adds a lease that never expires for each attached ID that leases lacks. etcd never deletes a key
// whose lease is missing, and a history must keep the lease IDs of its events.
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

// rolesField is the number of the field Roles in authpb.User.
const rolesField = 3

// unmarshal is proto.Unmarshal, but accepts a user whose roles have names that are not UTF-8.
func unmarshal(encoded []byte, message proto.Message) error {
	user, isUser := message.(*authpb.User)
	if !isUser {
		return proto.Unmarshal(encoded, message)
	}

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
