package migrate

import (
	"bytes"
	"context"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/store/kv"
)

// A page of the comparison ends after this many keys or bytes.
const (
	pageKeys  = 2000
	pageBytes = 4 << 20
)

// comparison is the progress of the comparison. A page that was equal stays so, because both sides apply the same events.
type comparison struct {
	next []byte // the first key of the next page; nil for the first page
	done bool
}

// comparePage compares the next keys with their values and metadata. The copy decides where the page ends: without an end, etcd
// would count all remaining keys for every page.
func (m *migration) comparePage(ctx context.Context, c *comparison) error {
	view := m.in.Store.View()
	defer view.Close()
	if c.next == nil {
		c.next = []byte(everything)
	}
	var own []*mvccpb.KeyValue
	end, size := []byte(everything), 0
	err := view.CurrentFrom(c.next, func(v kv.KeyValue) bool {
		if len(own) == pageKeys || size > pageBytes {
			end = bytes.Clone(v.Key)
			return false
		}
		own, size = append(own, proto.CloneOf(etcdfile.ToMessage(v))), size+len(v.Key)+len(v.Value)
		return true
	})
	if err != nil {
		return err
	}
	r, err := request(ctx, "read keys of the source", func(ctx context.Context) (*clientv3.GetResponse, error) {
		return m.client.Get(ctx, string(c.next), clientv3.WithRange(string(end)), clientv3.WithRev(int64(view.Revision())), clientv3.WithLimit(int64(len(own)+1)))
	})
	if err != nil {
		return err
	}
	for i := range max(len(own), len(r.Kvs)) {
		if i >= len(own) || i >= len(r.Kvs) || !proto.Equal(own[i], r.Kvs[i]) {
			key := append(own[min(i, len(own)):], r.Kvs[min(i, len(r.Kvs)):]...)[0].GetKey()
			return fmt.Errorf("the copy differs from the source at revision %d, at or before key %.200q: check the source with etcdctl endpoint hashkv", view.Revision(), key)
		}
	}
	c.next, c.done = end, string(end) == everything
	m.status.ComparedKeys += int64(len(own))
	return nil
}
