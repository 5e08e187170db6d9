package main

import (
	"context"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	api "raftsman.dev/api/usage"
	"raftsman.dev/cmd/internal/usage"
	"raftsman.dev/node/nodetest"
)

func usageRequest(prefix string) api.Request {
	return api.Request{Prefix: []byte(prefix), Separator: "/", Depth: 2, Top: 2}
}

// `raftsman usage` shows, for each prefix, the live keys (KEYS, SIZE) and the old versions that a compaction would
// remove (VERSIONS, HISTORY). Sizes include the key. A deletion adds two old versions: the value and the tombstone.
func TestUsageOfKeysAndHistory(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	ctx, kv := nodetest.Context(t), cluster.KV("a")
	ok := nodetest.Expect(t, nil)
	large := strings.Repeat("v", 4092) // large enough to be stored separately from its key

	// Write five keys at the revisions 2 to 7, and compact their history.
	nodetest.Put(t, kv, "a/1", "compacted")
	nodetest.Put(t, kv, "a/1", "1")
	nodetest.Put(t, kv, "a/2", "2")
	nodetest.Put(t, kv, "a/3", "3")
	nodetest.Put(t, kv, "b/11", large)
	nodetest.Put(t, kv, "b/22", "12")
	ok(kv.Compact(ctx, &pb.CompactionRequest{Revision: 7, Physical: true}))

	// Create new history: overwritten and deleted versions.
	nodetest.Put(t, kv, "a/1", "11")
	nodetest.Put(t, kv, "a/1", "111")
	ok(kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("b/11")}))
	nodetest.Put(t, kv, "c", large)
	nodetest.Put(t, kv, "c", large)

	result, err := usage.Ask(ctx, cluster.Dial("a"), usageRequest(""), func(int64) {})
	nodetest.NoError(t, err)
	if result.DiskBytes <= 0 {
		t.Errorf("DiskBytes = %d, want a positive size", result.DiskBytes)
	}

	// Use a fixed disk size, so that the output is deterministic.
	result.DiskBytes = 3 << 19
	var got strings.Builder
	usage.Write(&got, "a", result)

	// The request shows the two largest prefixes per level, so a/ appears as "(others)".
	const want = `a at revision 12, history since revision 7; the store takes 1.5 MiB on disk

PREFIX            KEYS        SIZE   VERSIONS     HISTORY  SHARE
(all keys)           5     4.0 KiB          5     8.0 KiB  100 %
├─ c                 1     4.0 KiB          1     4.0 KiB   66 %
├─ b/                1         6 B          2     4.0 KiB   33 %
│  ├─ 11             0         0 B          2     4.0 KiB   33 %
│  └─ 22             1         6 B          0         0 B    0 %
└─ (others)          3        14 B          2         9 B    0 %
`
	if got.String() != want {
		t.Errorf("usage output:\n%s\nwant:\n%s", &got, want)
	}

	// With the prefix a/, the total is that row: live keys of 6, 4 and 4 bytes, and old versions of 4 and 5 bytes.
	result, err = usage.Ask(ctx, cluster.Dial("a"), usageRequest("a/"), func(int64) {})
	nodetest.NoError(t, err)
	if want := (api.Size{Keys: 3, Bytes: 14, Versions: 2, HistoryBytes: 9}); result.Root.Size != want {
		t.Errorf("a/ has %+v, want %+v", result.Root.Size, want)
	}
}

func TestUsageRequiresRootRole(t *testing.T) {
	cluster := nodetest.StartAuthCluster(t, nil, "a")
	tooDeep := usageRequest("")
	tooDeep.Depth = api.MaxDepth + 1

	tests := []struct {
		name    string
		ctx     context.Context
		request api.Request
		want    codes.Code
	}{
		{"root", cluster.Root, usageRequest(""), codes.OK},
		{"a user who may read the prefix", cluster.User, usageRequest("a"), codes.PermissionDenied},
		{"no user", nodetest.Context(t), usageRequest(""), codes.InvalidArgument},
		{"root, beyond the bounds", cluster.Root, tooDeep, codes.InvalidArgument},
	}

	for _, test := range tests {
		_, err := usage.Ask(test.ctx, cluster.Dial("a"), test.request, func(int64) {})
		if status.Code(err) != test.want {
			t.Errorf("%s: error = %v, want code %v", test.name, err, test.want)
		}
	}
}
