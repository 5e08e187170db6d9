package kubestore

import (
	"context"
	"fmt"
	"math"
	"os/exec"
	"path/filepath"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/e2e/lib/members"
)

// checkRestore restores the newest state into a new member, and compares its keys, values, revisions and lease IDs with
// every member of the store. All reads name a revision, because Events go on expiring on both sides.
func (c *largeCluster) checkRestore() {
	m := members.ReserveFor(c.t).Members(c.t.TempDir())[0]

	c.makeLeader(survivor)
	revision := c.status(survivor).Header.Revision
	c.say("restoring revision %d", revision)

	began := time.Now()
	restoredRevision := revision
	if c.archive == "" {
		c.restoreSnapshot(m)
	} else {
		restoredRevision = c.restoreArchive(m, revision)
	}

	restored := c.readAll(dial(c.t, m.Client, insecure.NewCredentials()), restoredRevision)
	if len(restored) < c.result.Nodes+c.result.Pods {
		c.t.Fatalf("the restore has only %d keys", len(restored))
	}

	for i, conn := range c.conns {
		stored := c.readAll(conn, revision)
		if len(stored) != len(restored) {
			c.t.Fatalf("m%d has %d keys, the restore has %d", i, len(stored), len(restored))
		}
		for n := range stored {
			if !proto.Equal(stored[n], restored[n]) {
				c.t.Fatalf("m%d has %v, the restore has %v", i, stored[n], restored[n])
			}
		}
	}

	c.result.RestoredKeys = len(restored)
	c.say("after %v: the restore equals all members in %d keys", time.Since(began).Round(time.Second), len(restored))
}

// restoreArchive starts a member from Raftsman's archive, and returns the raised revision at which it has the state.
// The test takes no backup, so the restore must replay what the successive leaders have archived.
func (c *largeCluster) restoreArchive(m launch.Member, revision int64) int64 {
	c.await("the archive has the revision", func(ctx context.Context) error {
		archived, err := members.Metrics(ctx, c.group.Members[survivor].Metrics, "raftsman_archive_revision")
		if err == nil && int64(archived[0]) < revision {
			err = fmt.Errorf("it ends at %.0f", archived[0])
		}
		return err
	})

	c.say("the archive:\n%s", c.execute(c.binary, "backup", "list", "--from="+c.archive))
	c.execute(c.binary, "restore", "--from="+c.archive, fmt.Sprint("--revision=", revision),
		"--data-dir="+m.Dir, "--name="+m.Name, "--initial-advertise-peer-urls=http://"+m.Peer)
	c.startRestored(m, m.Args(nil))

	raised, err := members.Metrics(c.t.Context(), m.Metrics, "raftsman_store_compacted_revision")
	must(c.t, err)
	return int64(raised[0])
}

// restoreSnapshot starts a member from a snapshot of etcd, which has no archive.
func (c *largeCluster) restoreSnapshot(m launch.Member) {
	snapshot := filepath.Join(c.t.TempDir(), "snapshot.db")
	files := c.group.RootFiles()
	c.execute(c.program("etcdctl"), "snapshot", "save", snapshot, "--endpoints="+c.group.URLs()[survivor],
		"--cacert="+files.CA, "--cert="+files.Cert, "--key="+files.Key)

	peer := "http://" + m.Peer
	c.execute(c.program("etcdutl"), "snapshot", "restore", snapshot, "--data-dir="+m.Dir, "--name="+m.Name,
		"--initial-cluster="+m.Name+"="+peer, "--initial-advertise-peer-urls="+peer)
	c.startRestored(m, members.EtcdArgs(m, []launch.Member{m}))
}

func (c *largeCluster) startRestored(m launch.Member, args []string) {
	process := members.NewProcess(c.t, m.Log, append([]string{c.binary}, args...)...)
	process.Start()

	c.await("the restored member is ready", func(ctx context.Context) error {
		if state, crashed := process.Crashed(); crashed {
			c.t.Fatalf("the restored member has exited (%s)", state)
		}

		_, err := members.Get(ctx, "http://"+m.Client+"/readyz")
		return err
	})
}

// execute runs a program, and returns its output.
func (c *largeCluster) execute(program string, args ...string) []byte {
	output, err := exec.CommandContext(c.t.Context(), program, args...).CombinedOutput()
	if err != nil {
		c.t.Fatalf("run %s %v: %v\n%s", program, args, err, output)
	}
	return output
}

// readAll returns all keys of a member at a revision.
func (c *largeCluster) readAll(conn *grpc.ClientConn, revision int64) (all []*mvccpb.KeyValue) {
	request := &pb.RangeRequest{
		Key:      []byte{0},
		RangeEnd: []byte{0},
		Revision: revision,
		Limit:    pageSize,
	}

	for {
		var page *pb.RangeResponse
		c.await("a member returns its keys", func(ctx context.Context) (err error) {
			page, err = pb.NewKVClient(conn).Range(ctx, request, grpc.MaxCallRecvMsgSize(math.MaxInt32))
			return err
		})

		all = append(all, page.Kvs...)
		if !page.More {
			return all
		}
		request.Key = fmt.Appendf(nil, "%s\x00", all[len(all)-1].Key)
	}
}
