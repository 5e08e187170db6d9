package etcdfile

import (
	"encoding/binary"

	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/encoding/protowire"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// StorageVersion is the etcd storage version of the files that this package writes. etcd 3.6 would reject a later
// version.
const StorageVersion = "3.6.0"

// Names of the bbolt buckets, and of the keys in the auth and meta buckets.
const (
	bucketAuth   = "auth"
	bucketRoles  = "authRoles"
	bucketUsers  = "authUsers"
	bucketKeys   = "key"
	bucketLeases = "lease"
	bucketMeta   = "meta"

	keyAuthEnabled      = "authEnabled"
	keyAuthRevision     = "authRevision"
	keyCompacted        = "finishedCompactRev"
	keyCompactScheduled = "scheduledCompactRev"
	keyStorageVersion   = "storageVersion"
)

// revisionBytes is the size of an encoded revision. For a deletion, the revision is followed by tombstoneSuffix.
const (
	revisionBytes   = 17
	tombstoneSuffix = 't'
)

// encodeRevision returns the bbolt key for change number sub within the revision main.
func encodeRevision(main kv.Revision, sub uint64) []byte { return appendRevision(nil, main, sub) }

func appendRevision(b []byte, main kv.Revision, sub uint64) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(main))
	b = append(b, '_')
	return binary.BigEndian.AppendUint64(b, sub)
}

func decodeRevision(b []byte) (main kv.Revision, deletion, ok bool) {
	deletion = len(b) == revisionBytes+1 && b[revisionBytes] == tombstoneSuffix
	validLength := len(b) == revisionBytes || deletion
	if !validLength || b[8] != '_' {
		return 0, false, false
	}

	main = kv.Revision(binary.BigEndian.Uint64(b))
	return main, deletion, main >= 0
}

// leaseFields returns the fields of etcd's lease message, ordered by field number. Leases are encoded by hand, because
// that message is not part of etcd's API module.
func leaseFields(l *kv.Lease) []*int64 { return []*int64{&l.ID, &l.TTL, &l.RemainingTTL} }

// nonRenewableField is the number of the protobuf field that Raftsman adds for a non-renewable lease. etcd skips
// unknown fields, and this number is far above any that etcd is likely to add.
const nonRenewableField = 1000

func encodeLease(l kv.Lease) record {
	var value []byte
	for i, field := range leaseFields(&l) {
		value = protowire.AppendTag(value, protowire.Number(i+1), protowire.VarintType)
		value = protowire.AppendVarint(value, uint64(*field))
	}
	if l.NonRenewable {
		value = protowire.AppendTag(value, nonRenewableField, protowire.VarintType)
		value = protowire.AppendVarint(value, 1)
	}
	return record{key: binary.BigEndian.AppendUint64(nil, uint64(l.ID)), value: value}
}

// decodeLease decodes the value of a lease record. It skips unknown fields.
func decodeLease(b []byte) (l kv.Lease, ok bool) {
	fields := leaseFields(&l)
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeField(b)
		if n < 0 {
			return l, false
		}

		if kind == protowire.VarintType {
			value, _ := protowire.ConsumeVarint(b[protowire.SizeTag(number):])
			switch {
			case int(number) <= len(fields):
				*fields[number-1] = int64(value)
			case number == nonRenewableField:
				l.NonRenewable = value != 0
			}
		}
		b = b[n:]
	}
	return l, l.ID != 0
}

func toUser(u auth.User) *authpb.User {
	return &authpb.User{
		Name:     []byte(u.Name),
		Password: []byte(u.Hash),
		Roles:    u.Roles,
		Options:  &authpb.UserAddOptions{NoPassword: u.NoPassword},
	}
}

func fromUser(u *authpb.User) auth.User {
	return auth.User{
		Name:       string(u.GetName()),
		Hash:       string(u.GetPassword()),
		Roles:      u.GetRoles(),
		NoPassword: u.GetOptions().GetNoPassword(),
	}
}

// etcd numbers READ, WRITE and READWRITE from 0, whereas auth.Access numbers them from 1.

func toRole(r auth.Role) *authpb.Role {
	out := &authpb.Role{Name: []byte(r.Name)}
	for _, p := range r.Permissions {
		out.KeyPermission = append(out.KeyPermission, &authpb.Permission{
			PermType: authpb.Permission_Type(p.Access - 1),
			Key:      []byte(p.Key),
			RangeEnd: []byte(p.End),
		})
	}
	return out
}

func fromRole(r *authpb.Role) auth.Role {
	out := auth.Role{Name: string(r.GetName())}
	for _, p := range r.GetKeyPermission() {
		out.Permissions = append(out.Permissions, auth.Permission{
			Access: auth.Access(p.GetPermType() + 1),
			Key:    string(p.GetKey()),
			End:    string(p.GetRangeEnd()),
		})
	}
	return out
}
