package version

import (
	"errors"
	"fmt"
)

// Version is a cluster version. The high byte is a release's major number, and the low byte its minor number. This lets
// a program tell the user which release to run even for a version that it does not know. Zero means no version.
type Version uint16

const (
	// First is the version of the first release.
	First Version = 0x00_02
	// Highest is the version of this release.
	Highest Version = 0x00_04

	// RevisionTimes is the version from which commands carry a time, and the store records the time of each revision.
	RevisionTimes Version = 0x00_03
	// ConfirmedTimes is the version from which a command carries a time only if a majority of the clocks confirms it,
	// and the store records the time of any other command as unknown.
	ConfirmedTimes Version = 0x00_04
	// Standbys is the version from which a cluster can be a standby, and its archive has what a standby needs.
	Standbys Version = 0x00_04
	// ValueFiles is the version from which a store keeps large values in files of their own.
	ValueFiles Version = 0x00_04
)

// String formats the version, for example as "0.2".
func (v Version) String() string { return fmt.Sprintf("%d.%d", v>>8, v&0xff) }

// Parse is the inverse of String. It returns an error for any other text.
func Parse(text string) (Version, error) {
	var major, minor uint8
	_, err := fmt.Sscanf(text, "%d.%d", &major, &minor)

	v := Version(major)<<8 | Version(minor)
	if err != nil || v < First || v.String() != text {
		return 0, fmt.Errorf("%q is not a cluster version: specify the major and minor version of a "+
			"release, such as %v",
			text, Highest)
	}
	return v, nil
}

// MarshalText implements encoding.TextMarshaler with String.
func (v Version) MarshalText() ([]byte, error) { return []byte(v.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler with Parse.
func (v *Version) UnmarshalText(text []byte) (err error) {
	*v, err = Parse(string(text))
	return err
}

// Range is an inclusive range of versions. The zero Range means that the versions are unknown.
type Range struct {
	Lowest  Version
	Highest Version
}

// Supported returns the versions that this program supports.
func Supported() Range { return Range{Lowest: First, Highest: Highest} }

// Contains reports whether v is in the range.
func (r Range) Contains(v Version) bool { return r.Lowest <= v && v <= r.Highest }

// Overlaps reports whether two ranges have a version in common.
func (r Range) Overlaps(other Range) bool {
	return max(r.Lowest, other.Lowest) <= min(r.Highest, other.Highest)
}

// Check returns an UnsupportedError unless v is in the range.
func (r Range) Check(v Version) error {
	if r.Contains(v) {
		return nil
	}
	return UnsupportedError{Found: v, Supported: r}
}

// String formats the range, for example as "0.2" or "0.2 to 0.3".
func (r Range) String() string {
	if r.Lowest == r.Highest {
		return r.Lowest.String()
	}
	return fmt.Sprintf("%v to %v", r.Lowest, r.Highest)
}

// UnsupportedError reports that some data or a cluster has a version that this program does not support.
type UnsupportedError struct {
	Found     Version
	Supported Range
}

// Error tells the user which release to run.
func (e UnsupportedError) Error() string {
	return fmt.Sprintf("cluster version %v is needed, but this program supports only %v: run Raftsman %[1]v",
		e.Found, e.Supported)
}

// IsUnsupported reports whether err is or wraps an UnsupportedError.
func IsUnsupported(err error) bool {
	_, is := errors.AsType[UnsupportedError](err)
	return is
}
