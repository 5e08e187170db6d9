package etcdfile

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"go.etcd.io/bbolt"

	"raftsman.dev/node/store/kv"
)

func putAt(revision kv.Revision, key, value string) kv.KeyValue {
	return kv.KeyValue{Key: []byte(key), Value: []byte(value), ModRevision: revision, Version: 1}
}

// databaseOf returns the path of a database that is compacted at revision 6, and has only the given versions.
func databaseOf(t *testing.T, versions ...kv.KeyValue) string {
	return save(t, edit(t, export(t, sample(t, 1, 1)), func(tx *bbolt.Tx) error {
		must(t, tx.DeleteBucket([]byte(bucketKeys)))
		keys, err := tx.CreateBucket([]byte(bucketKeys))
		must(t, err)

		for _, v := range versions {
			r := encodeVersion(new([]byte), v, 0)
			must(t, keys.Put(r.key, r.value))
		}
		return nil
	}))
}

// Two digests differ from the first revision on at which a client could tell the databases apart.
func TestDigestsDifferOnlyInWhatClientsSee(t *testing.T) {
	digestOf := func(versions ...kv.KeyValue) Digest {
		d, err := ReadDigest(t.Context(), databaseOf(t, versions...), t.TempDir())
		must(t, err)
		return d
	}
	old := putAt(3, "a", "old")
	replaced := putAt(7, "b", "replaced")
	newest := putAt(8, "b", "newest")
	leased := newest
	leased.Lease = 1
	original := digestOf(old, replaced, newest)

	deletion := kv.KeyValue{Key: []byte("c"), ModRevision: 6}
	for name, test := range map[string]struct {
		other                 Digest
		wantSame, wantDiffers []int64
	}{
		"an unfinished compaction": {
			other:    digestOf(putAt(2, "a", "compacted"), old, putAt(4, "c", "deleted"), deletion, replaced, newest),
			wantSame: []int64{6, 7, 8},
		},
		"a member that is behind":  {digestOf(old, replaced), []int64{6, 7}, nil},
		"a member that is ahead":   {digestOf(old, replaced, newest, putAt(11, "c", "")), []int64{6, 8}, nil},
		"a damaged old value":      {digestOf(putAt(3, "a", "olx"), replaced, newest), nil, []int64{6, 7, 8}},
		"a damaged key":            {digestOf(putAt(3, "x", "old"), replaced, newest), nil, []int64{6, 7, 8}},
		"a missing key":            {digestOf(replaced, newest), nil, []int64{6, 7, 8}},
		"damage in the history":    {digestOf(old, putAt(7, "b", "replacex"), newest), []int64{6}, []int64{7, 8}},
		"a key with another lease": {digestOf(old, replaced, leased), []int64{6, 7}, []int64{8}},
	} {
		var same, differs []int64
		for _, revision := range slices.Sorted(maps.Keys(original.Sums)) {
			if sum, found := test.other.Sums[revision]; found && sum == original.Sums[revision] {
				same = append(same, revision)
			} else if found {
				differs = append(differs, revision)
			}
		}

		if !slices.Equal(same, test.wantSame) || !slices.Equal(differs, test.wantDiffers) {
			t.Errorf("%s: the digests agree at %v and differ at %v, want %v and %v",
				name, same, differs, test.wantSame, test.wantDiffers)
		}
	}
}

func TestDigestReportsVisibleDamage(t *testing.T) {
	file := edit(t, export(t, sample(t, 1, 1)), func(tx *bbolt.Tx) error {
		keys := tx.Bucket([]byte(bucketKeys))
		first, _ := keys.Cursor().First()
		return keys.Put(first, []byte{0xff})
	})

	if _, err := ReadDigest(t.Context(), save(t, file), t.TempDir()); !errors.Is(err, ErrInvalid) {
		t.Errorf("ReadDigest: error = %v, want ErrInvalid", err)
	}
}

// The part of a member's history that another member cannot confirm is at most a few times their distance.
func TestDigestsShareARecentRevision(t *testing.T) {
	const compacted = 1
	for behind := int64(compacted); behind < 300; behind++ {
		for ahead := behind; ahead < 300; ahead++ {
			theirs := digestRevisions(compacted, ahead)
			isShared := func(r int64) bool { return slices.Contains(theirs, r) && behind-r <= 2*(ahead-behind) }
			if !slices.ContainsFunc(digestRevisions(compacted, behind), isShared) {
				t.Fatalf("the digests at %d and %d share no recent revision", behind, ahead)
			}
		}
	}
}
