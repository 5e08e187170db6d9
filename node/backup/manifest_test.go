package backup

import (
	"bytes"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"
)

// signedManifestText returns a stored manifest of the backup "b", and the keys that verify it.
func signedManifestText(t testing.TB) (Manifest, []byte, Keys) {
	public, private := newSigningKey(t)
	f := newFixture(t)
	f.Keys.SigningKey = private
	m := f.add("b", "", 7, 0)

	text, err := os.ReadFile(f.file(manifestPath(testCluster, "b")))
	must(t, err)
	return m, text, Keys{PublicKeys: []ed25519.PublicKey{public}}
}

// TestEveryBitOfAManifest: no flipped bit changes what a reader gets, with or without the public key.
func TestEveryBitOfAManifest(t *testing.T) {
	t.Parallel()
	want, text, verifying := signedManifestText(t)
	if !json.Valid(text) {
		t.Errorf("other programs cannot read %s", text)
	}
	wantText, _ := json.Marshal(want)

	for bit := range 8 * len(text) {
		flipped := bytes.Clone(text)
		flipped[bit/8] ^= 1 << (bit % 8)

		for _, keys := range []Keys{{}, verifying} {
			m, err := keys.decodeManifest(flipped, testCluster, "b")
			if got, _ := json.Marshal(m); err == nil && !bytes.Equal(got, wantText) {
				t.Fatalf("accepted %s", flipped)
			}
		}
	}
}

func TestForgedManifest(t *testing.T) {
	m, text, keys := signedManifestText(t)
	if _, err := keys.decodeManifest(text, otherCluster, "b"); !errors.Is(err, errDamaged) {
		t.Errorf("in the directory of another cluster: %v", err)
	}
	if _, err := keys.decodeManifest(text, testCluster, "c"); !errors.Is(err, errDamaged) {
		t.Errorf("under another name: %v", err)
	}

	_, otherKey := newSigningKey(t)
	for _, forger := range []Keys{{}, {SigningKey: otherKey}} {
		forged, err := forger.encodeManifest(m)
		must(t, err)
		if _, err := keys.decodeManifest(forged, testCluster, "b"); !errors.Is(err, errUntrusted) {
			t.Errorf("%s: %v", forged, err)
		}
	}

	appended := bytes.Replace(text, []byte(sealSuffix), []byte(`, "revision": 9`+sealSuffix), 1)
	if got, err := keys.decodeManifest(appended, testCluster, "b"); err == nil && got.Revision != m.Revision {
		t.Errorf("a field after the seal has changed the revision to %d", got.Revision)
	}
}

func TestManifestOfAnotherVersion(t *testing.T) {
	_, err := Keys{}.decodeManifest([]byte(`{"version": 1}`), testCluster, "b")
	if !errors.Is(err, errDamaged) || !strings.Contains(err.Error(), "restore its snapshot") {
		t.Error(err)
	}
}
