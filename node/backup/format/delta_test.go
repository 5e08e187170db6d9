package format

import (
	"bufio"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"iter"
	"path"
	"strings"
	"testing"
	"time"

	"raftsman.dev/node/store/kv"
)

// readEvents encodes the draft, and then reads all of its events as a restore would.
func (f fixture) readEvents(draft *Draft) error {
	fetched, err := SplitDelta(f.encode(draft))
	if err != nil {
		return err
	}
	return f.keys.OpenDelta(fetched, func(_ DeltaHeader, events iter.Seq2[kv.KeyValue, error]) error {
		for _, err := range events {
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// The name and the unencrypted part of a delta, including the digests, are a stored format that must not change.
func TestGoldenDelta(t *testing.T) {
	f := fixture{t: t}
	f.now = time.Unix(100, 0)
	// The delta has the revisions 2 and 3, and marks that map the seconds 100 and 101 to them.
	delta, object := f.encode(f.draft(2, 3, markAt(100, 2), markAt(101, 3)))

	// The rest of the name is not compared, because the size and the checksum depend on the compressor.
	// The name begins with the branch, the first and last revision, and the first and last marked second. The object
	// begins with the magic string, and one digest for each revision.
	const wantName = "1-0000000000000002-0000000000000003-100-101-eDglgipvnmKROeYFSYF4oAAAAAAAAAACAAAA"
	const wantStart = "72616674736d616e2d6172636869766520320a3f7ddcaaa2649b4f9139e605498178a0"
	if name := path.Base(delta.Path); !strings.HasPrefix(name, wantName) {
		t.Errorf("name = %s, want the prefix %s (the format is frozen)", name, wantName)
	}
	if start := hex.EncodeToString(object[:len(deltaMagic)+2*digestBytes]); start != wantStart {
		t.Errorf("start of the object = %s, want %s (the format is frozen)", start, wantStart)
	}
}

// The longest possible delta name must fit into the 255 bytes that file systems allow.
func TestLongestDeltaNameFitsInAFileName(t *testing.T) {
	_, key := newSigningKey(t)
	keys := Keys{Recipients: []string{"any"}, SigningKey: key}
	last := Position{Revision: 1 << 53}
	delta := Delta{
		Version: 0xff_ff,
		Branch:  1 << 30,
		Start:   last,
		End:     last,
		From:    1 << 36,
		Until:   1 << 36,
	}

	stored, err := keys.deltaPath(testCluster, delta)
	must(t, err)
	if n := len(path.Base(stored)); n > 255 {
		t.Errorf("name length = %d bytes, want at most 255", n)
	}
}

// Even with a correct checksum, a delta is rejected if its events do not match the positions in its name.
func TestIncompleteDeltaIsRejected(t *testing.T) {
	f := fixture{t: t}
	must(t, f.readEvents(f.draft(2, 5)))

	// Each case puts other events into a delta that claims to hold the revisions 2 to 5.
	for name, events := range map[string]*Draft{
		"short":         f.draft(2, 4),
		"long":          f.draft(2, 6),
		"late":          f.draft(3, 5),
		"other history": fixture{t: t, divergedAt: 3}.draft(2, 5),
	} {
		draft := f.draft(2, 5)
		draft.events = events.events

		if err := f.readEvents(draft); !errors.Is(err, kv.ErrMalformed) {
			t.Errorf("reading %s events: error = %v, want ErrMalformed", name, err)
		}
	}
}

// A small object can decompress to any size, so the reader must give up on a header that never ends.
func TestEndlessHeaderIsRejected(t *testing.T) {
	t.Parallel()
	if _, err := readDeltaHeader(bufio.NewReader(endlessZeros{})); !errors.Is(err, ErrDamaged) {
		t.Errorf("readDeltaHeader: error = %v, want ErrDamaged", err)
	}
}

// endlessZeros is a reader that returns zero bytes forever.
type endlessZeros struct{}

func (endlessZeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// A signature is only valid for the name and the cluster that it was made for.
func TestSignatureCoversTheWholeName(t *testing.T) {
	public, private := newSigningKey(t)
	otherPublic, _ := newSigningKey(t)
	f := fixture{t: t}
	unsigned := path.Base(f.delta(2, 5).Path)
	f.keys.SigningKey = private
	signed := path.Base(f.delta(2, 5).Path)

	reader := Keys{PublicKeys: []ed25519.PublicKey{otherPublic, public}}
	trusts := func(cluster, name string) bool {
		delta, err := ParseDeltaName(cluster, name)
		must(t, err)
		return reader.TrustsDelta(delta)
	}
	if !trusts(testCluster, signed) {
		t.Fatal("the correctly signed name is rejected, want it to be trusted")
	}

	for what, trusted := range map[string]bool{
		"no signature":          trusts(testCluster, unsigned),
		"another cluster":       trusts(otherCluster, signed),
		"another branch":        trusts(testCluster, "2"+signed[1:]),
		"another encoding":      trusts(testCluster, signed+encryptedSuffix),
		"another last revision": trusts(testCluster, strings.Replace(signed, "0005-", "0006-", 1)),
	} {
		if trusted {
			t.Errorf("a name with %s is trusted, want it to be rejected", what)
		}
	}

	reader.PublicKeys = reader.PublicKeys[:1]
	if trusts(testCluster, signed) {
		t.Error("a name that an unknown key signed is trusted, want it to be rejected")
	}
}
