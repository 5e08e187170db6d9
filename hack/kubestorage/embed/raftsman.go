package embed

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/go-logr/logr"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/node"
	"raftsman.dev/node/config"
)

// segmentBytes is the size of the log's segments, as on the smallest volume. With the default, each cluster would
// create 384 MiB of files. The setting has no flag, which is why the members are not processes.
const segmentBytes = 1 << 20

// raftsman is a cluster whose members run in this process. Package nodetest cannot start it, because StartEtcd does
// not get the test.
type raftsman struct {
	ports   *members.Ports
	members []*node.Member
}

func startRaftsman(cfg *Config) (*raftsman, error) {
	ports, err := members.Reserve(0)
	if err != nil {
		return nil, err
	}

	r := &raftsman{ports: ports}
	for i, m := range ports.Members(cfg.Dir) {
		settings := node.Config{
			Name:                  m.Name,
			DataDir:               m.Dir,
			ListenClient:          m.Client,
			ListenPeer:            m.Peer,
			ListenMetrics:         m.Metrics,
			ListenAdmin:           m.Admin,
			SegmentBytes:          segmentBytes,
			WatchProgressInterval: cfg.WatchProgressNotifyInterval,
			Log:                   logr.FromSlogHandler(slog.Default().Handler()),
		}
		if i == 0 {
			settings.InitialCluster = config.Alone(m.Name)
		}

		if err := r.add(settings); err != nil {
			return nil, errors.Join(fmt.Errorf("start %s: %w", m.Name, err), r.Close())
		}
	}
	return r, nil
}

// add starts a member, and waits until it is a voter that serves reads.
func (r *raftsman) add(settings node.Config) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	m, err := node.Start(settings)
	if err != nil {
		return err
	}
	r.members = append(r.members, m)

	if first := r.members[0]; m != first {
		if err := join(ctx, first, m); err != nil {
			return err
		}
	}

	conn, err := dial(m)
	if err != nil {
		return err
	}
	defer conn.Close()

	return members.Wait{}.Until(ctx, func(ctx context.Context) error {
		_, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("ready")})
		return err
	})
}

// join adds a member as a learner, and promotes it when it has caught up.
func join(ctx context.Context, through, m *node.Member) error {
	conn, err := dial(through)
	if err != nil {
		return err
	}
	defer conn.Close()

	client := pb.NewClusterClient(conn)
	added, err := client.MemberAdd(ctx, &pb.MemberAddRequest{
		PeerURLs:  []string{"http://" + m.PeerAddress()},
		IsLearner: true,
	})
	if err != nil {
		return err
	}

	return members.Wait{}.Until(ctx, func(ctx context.Context) error {
		_, err := client.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: added.Member.ID})
		return err
	})
}

func dial(m *node.Member) (*grpc.ClientConn, error) {
	return grpc.NewClient(m.ClientAddress(), grpc.WithTransportCredentials(insecure.NewCredentials()))
}

func (r *raftsman) URLs() []string {
	var urls []string
	for _, m := range r.members {
		urls = append(urls, "http://"+m.ClientAddress())
	}
	return urls
}

// Close aborts the members. A graceful stop would wait for transfers of leadership.
func (r *raftsman) Close() error {
	var errs []error
	for _, m := range r.members {
		select {
		case err := <-m.Failed(): // the other two members may have hidden this from the test
			errs = append(errs, err)
		default:
		}
		errs = append(errs, m.Abort())
	}
	return errors.Join(append(errs, r.ports.Release())...)
}
