package format

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"path"
	"strings"
	"testing"

	"raftsman.dev/node/store/kv"
)

// FuzzManifest adds a valid seal to arbitrary fields. The resulting manifest must either be rejected as damaged, or
// describe a backup within its own cluster's directory.
func FuzzManifest(f *testing.F) {
	_, text, _ := signedManifestText(f)
	good, _, _ := bytes.Cut(text, []byte(sealPrefix))
	f.Add(good)
	f.Add(good[:len(good)/2])
	f.Add(bytes.Replace(good, []byte("b-x"), []byte("b-/../../../other/data/b-x"), 1))
	f.Add(bytes.Replace(good, []byte(testCluster), []byte(otherCluster), 1))

	f.Fuzz(func(t *testing.T, fields []byte) {
		_, _ = Keys{}.DecodeManifest(fields, testCluster, "b") // must not panic

		sealed := fmt.Appendf(nil, `%s%s{"sha256": %q}%s`, fields, sealPrefix, hexSum(fields), sealSuffix)
		m, err := Keys{}.DecodeManifest(sealed, testCluster, "b")
		if errors.Is(err, ErrDamaged) || IsOtherFormat(err) {
			return
		}
		must(t, err)

		if cluster, _, _ := strings.Cut(m.DataPath(), "/"); cluster != testCluster {
			t.Errorf("DataPath = %s, want a path below %s", m.DataPath(), testCluster)
		}
		if m.Branch < 1 {
			t.Errorf("Branch = %d, want at least 1", m.Branch)
		}
		if revision := m.BranchEnd().Revision; revision < 1 {
			t.Errorf("Revision = %d, want at least 1", revision)
		}
	})
}

// FuzzDeltaName checks that any accepted name describes a delta whose digests can be looked up without a panic.
func FuzzDeltaName(f *testing.F) {
	name := path.Base(fixture{t: f}.delta(2, 3, markAt(100, 2)).Path)
	f.Add(name)
	f.Add(name + ".tmp1")
	f.Add(strings.Replace(name, "0002-", "0009-", 1))

	f.Fuzz(func(t *testing.T, name string) {
		delta, err := ParseDeltaName(testCluster, name)
		if err != nil {
			return
		}

		object := append([]byte(deltaMagic), make([]byte, 4*digestBytes)...)
		delta.sum = deltaSum(object)
		if fetched, err := SplitDelta(delta, object); err == nil {
			fetched.PositionAt(delta.Start.Revision)
			fetched.PositionAt(delta.End.Revision)
		}
	})
}

// FuzzDelta stores arbitrary content with a correct checksum, and then reads all of it as a restore would. This must
// not panic.
func FuzzDelta(f *testing.F) {
	fixture := fixture{t: f}
	draft := fixture.draft(2, 3, markAt(100, 2))
	template := fixture.delta(2, 3, markAt(100, 2))

	for _, h := range []DeltaHeader{
		draft.header,
		{Marks: []Mark{{Time: 100, Revision: 2, Auth: 1}}, Auth: draft.header.Auth},
		{Marks: []Mark{{Time: 100, Revision: 2, Auth: -1}}, Auth: draft.header.Auth},
		{},
	} {
		line, err := json.Marshal(h)
		must(f, err)
		f.Add(fmt.Appendf(nil, "%s\n%s", line, draft.events.Bytes()))
	}

	f.Fuzz(func(t *testing.T, content []byte) {
		object := bytes.NewBufferString(deltaMagic)
		object.Write(draft.chain.digests())
		must(t, compress(object, func(out io.Writer) error {
			_, err := out.Write(content)
			return err
		}))

		if _, err := SplitDelta(template, append(object.Bytes(), 0)); !errors.Is(err, ErrDamaged) {
			t.Errorf("SplitDelta with a wrong checksum: error = %v, want ErrDamaged", err)
		}

		delta := template
		delta.sum = deltaSum(object.Bytes())
		fetched, err := SplitDelta(delta, object.Bytes())
		must(t, err)
		_ = Keys{}.OpenDelta(fetched, decodeEverything) // most inputs are rejected
	})
}

// decodeEverything decodes all events of a delta, and the users and roles at each mark and at the end.
func decodeEverything(h DeltaHeader, events iter.Seq2[kv.KeyValue, error]) error {
	_, all := DecodeAuth(h.LastAuth())
	for _, m := range h.Marks {
		_, err := DecodeAuth(h.Auth[m.Auth])
		all = errors.Join(all, err)
	}
	for _, err := range events {
		all = errors.Join(all, err)
	}
	return all
}
