package command

import (
	"encoding/binary"
	"fmt"
	"math"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/version"
)

// MemberVersions is the range of cluster versions that a member's binary supports.
type MemberVersions struct {
	Member    uint64
	Supported version.Range
}

// VersionChange is a command that records which cluster versions each member supports. With Raise, it also raises the
// cluster version to the command's own Version, unless it is already that high. A raise fails with kv.ErrMemberTooOld
// if any of Members does not support the new version.
//
// Because the command is encoded with the new version, a member that runs an earlier release does not accept it into
// its log. The command can therefore be committed only by a quorum that supports the new version, even if members have
// been rolled back since it was proposed.
type VersionChange struct {
	Members []MemberVersions
	Raise   bool
}

// CheckVersion returns a version.UnsupportedError if the encoded command's version is not in supported. Call it before
// Decode, which may misread a later encoding. If b has no valid version, it returns nil and leaves the error to Decode.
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
