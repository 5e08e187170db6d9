package command

import (
	"encoding/binary"
	"fmt"
	"math"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/version"
)

// MemberVersions is the cluster versions that the program of a member supports.
type MemberVersions struct {
	Member    uint64
	Supported version.Range
}

// VersionChange replaces the record of the versions that the members support. With Raise it also raises the cluster
// version to the command's own Version, unless it is that high already. It then fails with kv.ErrMemberTooOld if one of
// Members does not support that version.
//
// Because the command has the new version, a member of an earlier release does not accept it into its log. So it is
// committed only by a quorum that can go on, even if members have been rolled back since it was proposed.
type VersionChange struct {
	Members []MemberVersions
	Raise   bool
}

// CheckVersion returns a version.UnsupportedError unless an encoded command has one of the given versions. Call it
// before Decode, which may misread a later encoding. A command without a version is left to Decode.
func CheckVersion(b []byte, supported version.Range) error {
	d := codec.NewDecoder(b)
	v := DecodeVersion(&d)
	if d.Failed() {
		return nil
	}
	return supported.Check(v)
}

// AppendVersion appends a cluster version.
func AppendVersion(b []byte, v version.Version) []byte { return binary.AppendUvarint(b, uint64(v)) }

// DecodeVersion decodes the output of AppendVersion.
func DecodeVersion(d *codec.Decoder) version.Version {
	v := d.Uvarint()
	d.Require(uint64(version.First) <= v && v <= math.MaxUint16)
	return version.Version(v)
}

// AppendMemberVersions appends a list of members with their versions.
func AppendMemberVersions(b []byte, members []MemberVersions) []byte {
	b = binary.AppendUvarint(b, uint64(len(members)))
	for _, m := range members {
		b = binary.AppendUvarint(b, m.Member)
		b = AppendVersion(b, m.Supported.Lowest)
		b = AppendVersion(b, m.Supported.Highest)
	}
	return b
}

// DecodeMemberVersions decodes the output of AppendMemberVersions.
func DecodeMemberVersions(d *codec.Decoder) (members []MemberVersions) {
	for n := d.Count(maxListed); n > 0 && !d.Failed(); n-- {
		members = append(members, MemberVersions{
			Member:    d.Uvarint(),
			Supported: version.Range{Lowest: DecodeVersion(d), Highest: DecodeVersion(d)},
		})
	}
	return members
}

func (c *VersionChange) check() error {
	d := codec.NewDecoder(AppendMemberVersions(nil, c.Members))
	DecodeMemberVersions(&d)
	if !d.Done() {
		return fmt.Errorf("invalid versions of members %v: %w", c.Members, ErrMalformed)
	}
	return nil
}
