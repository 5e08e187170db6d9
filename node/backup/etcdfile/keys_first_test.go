package etcdfile

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"slices"
	"strings"
	"testing"
)

// putKeysFirst gives an export the layout of early builds, which sorted the buckets by name.
func putKeysFirst(e *Export) {
	slices.SortFunc(e.buckets, func(a, b bucket) int { return strings.Compare(a.name, b.name) })
}

func TestFirstPassReportsDamage(t *testing.T) {
	good := export(t, sample(t, 5000, 100), putKeysFirst)
	flipped := slices.Clone(good)
	flipped[len(good)/2] ^= 1

	for name, c := range map[string]struct {
		file []byte
		want error
	}{
		"intact":            {good, nil},
		"cut in the keys":   {good[:len(good)/2], ErrInvalid},
		"bit flip in a key": {flipped, ErrInvalid},
		"no checksum":       {good[:len(good)-sha256.Size], ErrNoChecksum},
	} {
		if _, err := Scan(bytes.NewReader(c.file), Bounds{}); !errors.Is(err, c.want) {
			t.Errorf("%s: Scan error = %v, want %v", name, err, c.want)
		}
	}
}

// The keys of one file must never be combined with the revision, the leases and the users of another file.
func TestRescanRejectsAnotherFile(t *testing.T) {
	first, err := Scan(bytes.NewReader(export(t, sample(t, 10, 10), putKeysFirst)), Bounds{})
	must(t, err)
	second, err := first.Rescan(bytes.NewReader(export(t, sample(t, 9, 10), putKeysFirst)))
	must(t, err)

	const want = "was replaced"
	if _, err := collect(second.Contents.Versions); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("reading the versions: error = %v, want an error with %q", err, want)
	}
}
