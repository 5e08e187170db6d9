package format

import (
	"bytes"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"testing"

	"raftsman.dev/node/version"
)

// signedManifestText returns the manifest of a backup named "b", its signed encoding, and the keys that verify the
// signature.
func signedManifestText(t testing.TB) (Manifest, []byte, Keys) {
	public, private := newSigningKey(t)
	m := Manifest{
		Version:     version.First,
		ClusterID:   testCluster,
		Name:        "b",
		Position:    PositionAt(7, 1),
		AuthVersion: 2,
		Started:     Second(7),
		Branch:      1,
		Data:        "b-x.db.zst",
		Bytes:       8,
		SHA256:      hexSum([]byte("snapshot")),
	}

	text, err := Keys{SigningKey: private}.EncodeManifest(m)
	must(t, err)
	return m, text, Keys{PublicKeys: []ed25519.PublicKey{public}}
}

// After any single bit flip, a manifest is either rejected or decoded unchanged, with or without the public key.
func TestFlippedBitNeverChangesAManifest(t *testing.T) {
	t.Parallel()
	want, text, verifying := signedManifestText(t)
	if !json.Valid(text) {
		t.Errorf("the manifest is not valid JSON: %s", text)
	}
	wantText, _ := json.Marshal(want)

	for bit := range 8 * len(text) {
		flipped := bytes.Clone(text)
		flipped[bit/8] ^= 1 << (bit % 8)

		for _, keys := range []Keys{{}, verifying} {
			m, err := keys.DecodeManifest(flipped, testCluster, "b")
			if version.IsUnsupported(err) {
				t.Fatalf("bit %d flipped: error = %v, want damage instead of a later release", bit, err)
			}
			if got, _ := json.Marshal(m); err == nil && !bytes.Equal(got, wantText) {
				t.Fatalf("bit %d flipped: decoded %s, want an error or %s", bit, got, wantText)
			}
		}
	}
}

// A signed manifest cannot be moved to another path, replaced without the signing key, or extended.
func TestForgedManifestIsRejected(t *testing.T) {
	m, text, keys := signedManifestText(t)
	if _, err := keys.DecodeManifest(text, otherCluster, "b"); !errors.Is(err, ErrDamaged) {
		t.Errorf("DecodeManifest in another cluster's directory: error = %v, want ErrDamaged", err)
	}
	if _, err := keys.DecodeManifest(text, testCluster, "c"); !errors.Is(err, ErrDamaged) {
		t.Errorf("DecodeManifest under another name: error = %v, want ErrDamaged", err)
	}

	_, otherKey := newSigningKey(t)
	for _, forger := range []Keys{{}, {SigningKey: otherKey}} {
		forged, err := forger.EncodeManifest(m)
		must(t, err)
		if _, err := keys.DecodeManifest(forged, testCluster, "b"); !errors.Is(err, ErrUntrusted) {
			t.Errorf("decode %s: got %v, want ErrUntrusted", forged, err)
		}
	}

	// The seal, which holds the signature, covers only the preceding fields. A field after it must have no effect.
	appended := bytes.Replace(text, []byte(sealSuffix), []byte(`, "revision": 9`+sealSuffix), 1)
	if got, err := keys.DecodeManifest(appended, testCluster, "b"); err == nil && got.Revision != m.Revision {
		t.Errorf("with a field after the seal: Revision = %d, want %d", got.Revision, m.Revision)
	}
}

// A manifest from a later release is reported as unsupported and not as damaged, even if its other fields have changed
// their types.
func TestManifestFromALaterReleaseIsUnsupported(t *testing.T) {
	const fields = `{"revision": ["of another type"], "clusterVersion": "9.1"`
	text := fields + sealPrefix + `{"sha256": "` + hexSum([]byte(fields)) + `"}` + sealSuffix

	_, err := Keys{}.DecodeManifest([]byte(text), testCluster, "b")
	if errors.Is(err, ErrDamaged) || !version.IsUnsupported(err) {
		t.Errorf("DecodeManifest: error = %v, want an UnsupportedError that does not wrap ErrDamaged", err)
	}
}
