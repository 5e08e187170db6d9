package backup

import (
	"bytes"
	"encoding/json"
	"errors"
	"iter"
	"path"
	"strings"
	"testing"

	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// FuzzManifest: a manifest is rejected as damaged, or it describes a backup of its own cluster.
func FuzzManifest(f *testing.F) {
	good, err := json.Marshal(Manifest{
		Version:   layoutVersion,
		ClusterID: testCluster,
		Name:      "b",
		Revision:  7,
		Data:      "b-x.db.zst",
		SHA256:    "0",
	})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good)
	f.Add(good[:len(good)/2])
	f.Add(bytes.Replace(good, []byte("b-x"), []byte("../../other/data/b-x"), 1))
	f.Add(bytes.Replace(good, []byte(testCluster), []byte("00000000000000c2"), 1))

	f.Fuzz(func(t *testing.T, text []byte) {
		m, err := decodeManifest(bytes.NewReader(text), testCluster, "b")
		if errors.Is(err, errDamagedManifest) {
			return
		}
		must(t, err)

		if cluster, _, _ := strings.Cut(m.dataPath(), "/"); cluster != testCluster {
			t.Errorf("the data is outside the cluster's directory: %s", m.dataPath())
		}
		way, err := Catalog{Backups: []Manifest{m}}.routeTo("b", m.Revision)
		if err != nil || way.revision < 1 {
			t.Errorf("the backup has revision %d: %v", way.revision, err)
		}
	})
}

// FuzzSegment gives any content the right checksum, and uses all parts of it as a restore does. Nothing may panic.
func FuzzSegment(f *testing.F) {
	root := []auth.User{{Name: "root", Hash: "hash", Roles: []string{"root"}}}
	state, err := auth.Restore(3, "key", root, nil)
	if err != nil {
		f.Fatal(err)
	}
	users, authErr := EncodeAuth(state)

	var events bytes.Buffer
	put := kv.KeyValue{Key: []byte("k"), CreateRevision: 2, ModRevision: 2, Version: 1}
	if err := errors.Join(authErr, etcdfile.WriteEvent(&events, put)); err != nil {
		f.Fatal(err)
	}

	for _, h := range []SegmentHeader{
		{Marks: []Mark{{Time: 100, Revision: 2}}, Auth: [][]byte{users}, LeaseTTLs: map[int64]int64{7: 60}},
		{Marks: []Mark{{Time: 100, Revision: 2, Auth: 1}}, Auth: [][]byte{users}},
		{Marks: []Mark{{Time: 100, Revision: 2, Auth: -1}}, Auth: [][]byte{users}},
		{},
	} {
		var content bytes.Buffer
		if err := writeSegment(&content, h, events.Bytes()); err != nil {
			f.Fatal(err)
		}
		f.Add(content.Bytes())
	}

	f.Fuzz(func(t *testing.T, content []byte) {
		// Without a suffix the object is not compressed, so the fuzzer changes the content itself.
		s := Segment{path: path.Join(testCluster, archiveDir, "plain"), sum: shortSum(content)}
		_ = Repository{}.decodeSegment(s, bytes.NewReader(content), useSegment) // most inputs are rejected

		s.sum++
		err := Repository{}.decodeSegment(s, bytes.NewReader(content), useSegment)
		if err == nil || !strings.Contains(err.Error(), "the object is damaged") {
			t.Errorf("with a wrong checksum: %v", err)
		}
	})
}

// useSegment decodes the users and roles at each mark and at the end of a segment, and all its events.
func useSegment(h SegmentHeader, events iter.Seq2[kv.KeyValue, error]) error {
	_, all := decodeAuth(h.lastAuth())
	for _, m := range h.Marks {
		_, err := decodeAuth(h.Auth[m.Auth])
		all = errors.Join(all, err)
	}
	for _, err := range events {
		all = errors.Join(all, err)
	}
	return all
}
