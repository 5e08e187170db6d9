package migrate

import (
	"bytes"
	"context"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/progress"
	"raftsman.dev/node/store/kv"
)

// A page of the comparison ends after this many keys or bytes.
const (
	pageKeys  = 2000
	pageBytes = 4 << 20
)

// comparison is the progress of the comparison. A page that was equal stays so, because both sides apply the same
// events.
type comparison struct {
	next  []byte // the first key of the next page; nil for the first page
	done  bool
	meter *progress.Meter
}

// estimateKeys returns the number of keys to compare, for the meter. It is 0 if there is no meter or no answer.
func (m *migration) estimateKeys(ctx context.Context) int64 {
	if m.Progress == nil {
		return 0
	}

	r, err := request(ctx, "count the keys of the source", func(ctx context.Context) (*clientv3.GetResponse, error) {
		return m.client.Get(ctx, everything, clientv3.WithRange(everything), clientv3.WithCountOnly())
	})
	if err != nil { // the comparison reports it
		return 0
	}
	return r.Count
}

// comparePage compares the next keys with their values and metadata. The copy decides where the page ends: without an
// end, etcd would count all remaining keys for every page.
func (m *migration) comparePage(ctx context.Context, c *comparison) error {
	view := m.in.Store.View()
	defer view.Close()

	if c.next == nil {
		c.next = []byte(everything)
	}
	own, end, err := readPage(view, c.next)
	if err != nil {
		return err
	}

	r, err := request(ctx, "read keys of the source", func(ctx context.Context) (*clientv3.GetResponse, error) {
		return m.client.Get(ctx, string(c.next),
			clientv3.WithRange(string(end)),
			clientv3.WithRev(int64(view.Revision())),
			clientv3.WithLimit(int64(len(own)+1)), // one more shows a key that the copy lacks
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
	c.done = string(end) == everything
	m.status.ComparedKeys += int64(len(own))

	c.meter.Add(int64(len(own)))
	if c.done {
		c.meter.Done()
	}
	return nil
}

// readPage returns the keys of the copy from a key on, and the end of their range; everything for the last page.
func readPage(view *kv.View, from []byte) (page []*mvccpb.KeyValue, end []byte, err error) {
	end = []byte(everything)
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

// firstDifference returns the key at the first position at which two pages differ: the copy's key, if it has one.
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
