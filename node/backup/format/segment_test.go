package format

import (
	"crypto/ed25519"
	"encoding/base64"
	"path"
	"slices"
	"strings"
	"testing"
)

// segmentName returns the name that early builds gave to the delta. extension is ".seg" or ".seg.age".
func segmentName(t *testing.T, d Delta, extension string, key ed25519.PrivateKey) string {
	parts, err := splitName(path.Base(d.Path))
	must(t, err)

	suffix := ".v0.2" + extension
	message := "raftsman segment\n" + testCluster + "/" + parts.prefix + string(parts.fields) + suffix
	signed := slices.Concat(parts.fields, ed25519.Sign(key, []byte(message)))
	return parts.prefix + base64.RawURLEncoding.EncodeToString(signed) + suffix
}

func TestSegmentIsReadLikeADelta(t *testing.T) {
	public, private := newSigningKey(t)
	reader := Keys{PublicKeys: []ed25519.PublicKey{public}}
	want := fixture{t: t}.delta(2, 5, markAt(100, 3))

	for _, extension := range []string{".seg", ".seg.age"} {
		name := segmentName(t, want, extension, private)
		got, err := ParseDeltaName(testCluster, name)
		must(t, err)
		if !reader.TrustsDelta(got) {
			t.Errorf("%s: the signed segment is rejected, want it to be trusted", extension)
		}
		got.Path = want.Path
		if got != want {
			t.Errorf("%s: ParseDeltaName = %+v, want %+v", extension, got, want)
		}

		renamed, err := ParseDeltaName(testCluster, strings.Replace(name, ".seg", ".delta", 1))
		must(t, err)
		if reader.TrustsDelta(renamed) {
			t.Errorf("%s: the signature is valid for another extension, want it to be rejected", extension)
		}
	}
}
