package migrate

import (
	"bytes"
	"context"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/progress"
	"raftsman.dev/node/store/kv"
)

// The comparison reads at most this many keys, or roughly this many bytes, per page.
const (
	pageKeys  = 2000
	pageBytes = 4 << 20
)

// comparison tracks the comparison of the local copy with the source cluster, which proceeds one page of keys at a time
// while the source keeps changing. Once a page is equal it stays equal, because both sides apply the same events.
//
// The code uses etcd's convention for open ranges: allKeys ("\x00") is the smallest key as a start key, and means "no
// upper bound" as an end key.
type comparison struct {
	next  []byte // the first key of the next page; nil for the first page
	done  bool
	meter *progress.Meter
}

// estimateKeys returns the number of keys to compare, for the progress meter. It returns 0 if progress is not shown, or
// if the request fails.
func (m *migration) estimateKeys(ctx context.Context) int64 {
	if m.Progress == nil {
		return 0
	}

	r, err := request(ctx, "count the keys of the source", func(ctx context.Context) (*clientv3.GetResponse, error) {
		return m.client.Get(ctx, allKeys, clientv3.WithRange(allKeys), clientv3.WithCountOnly())
	})
	if err != nil { // the comparison will report the error
		return 0
	}
	return r.Count
}

// comparePage compares the next page of keys, with their values and metadata, at the copy's current revision. The
// page's end key is taken from the copy, because without an end key, etcd would count all remaining keys for every
// page.
func (m *migration) comparePage(ctx context.Context, c *comparison) error {
	view := m.in.view()
	defer view.Close()

	if c.next == nil {
		c.next = []byte(allKeys)
	}
	own, end, err := readPage(view, c.next)
	if err != nil {
		return err
	}

	r, err := request(ctx, "read keys of the source", func(ctx context.Context) (*clientv3.GetResponse, error) {
		return m.client.Get(ctx, string(c.next),
			clientv3.WithRange(string(end)),
			clientv3.WithRev(int64(view.Revision())),
			clientv3.WithLimit(int64(len(own)+1)), // one extra, to detect a key that the copy lacks
		)
	})
	if err != nil {
		return err
	}
	if key, differs := firstDifference(own, r.Kvs); differs {
		return fmt.Errorf("the copy differs from the source at revision %d, at or before key %.200q: "+
			"check the source with etcdctl endpoint hashkv", view.Revision(), key)
	}

	c.next = end
	c.done = string(end) == allKeys
	m.status.ComparedKeys += int64(len(own))

	c.meter.Add(int64(len(own)))
	if c.done {
		c.meter.Done()
	}
	return nil
}

// readPage returns a page of the copy's keys starting at from, and the exclusive end of the page's range. For the last
// page, end is allKeys.
func readPage(view *kv.View, from []byte) (page []*mvccpb.KeyValue, end []byte, err error) {
	end = []byte(allKeys)
	size := 0

	err = view.CurrentFrom(from, func(v kv.KeyValue) bool {
		if len(page) == pageKeys || size > pageBytes {
			end = bytes.Clone(v.Key)
			return false
		}
		page = append(page, proto.CloneOf(etcdfile.ToMessage(v)))
		size += len(v.Key) + len(v.Value)
		return true
	})

	return page, end, err
}

// firstDifference finds the first position at which the pages differ. It returns the copy's key at that position, or
// the source's key if the copy has none.
func firstDifference(own, source []*mvccpb.KeyValue) (key []byte, differs bool) {
	for i, v := range own {
		if i == len(source) || !proto.Equal(v, source[i]) {
			return v.GetKey(), true
		}
	}
	if len(source) > len(own) {
		return source[len(own)].GetKey(), true
	}
	return nil, false
}
