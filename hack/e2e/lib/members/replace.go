package members

import (
	"context"
	"fmt"
	"os"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// RemoveMember kills member i, removes its ID from the cluster, and deletes its data. client is connected to another
// member. RemoveMember repeats a rejected request until ctx ends, and then returns the last error.
func (l *Limited) RemoveMember(ctx context.Context, client pb.ClusterClient, i int, id uint64) error {
	if err := l.KillMember(i); err != nil {
		return err
	}

	err := Wait{}.Until(ctx, func(ctx context.Context) error {
		_, err := client.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: id})
		return err
	})
	if err != nil {
		return fmt.Errorf("remove a member: %w", err)
	}
	return os.RemoveAll(l.Members[i].Dir)
}

// AddLearner adds a learner in the place of the removed member i, and starts it without data. began is the start
// of its process. AddLearner repeats a rejected request until ctx ends, and then returns the last error.
func (l *Limited) AddLearner(
	ctx context.Context,
	client pb.ClusterClient,
	i int,
) (id uint64, began time.Time, err error) {
	request := &pb.MemberAddRequest{PeerURLs: []string{l.scheme() + l.Members[i].Peer}, IsLearner: true}
	add := func(ctx context.Context) error {
		added, err := client.MemberAdd(ctx, request)
		id = added.GetMember().GetID()
		return err
	}

	if err := (Wait{}).Until(ctx, add); err != nil {
		return 0, began, err
	}
	return id, time.Now(), l.StartMember(i, "--initial-cluster-state=existing")
}
