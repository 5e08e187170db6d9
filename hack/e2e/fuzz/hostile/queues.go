package main

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/server/etcdapi/v3electionpb"
	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

// queueName returns the name of a lock or an election: usually one in the caller's prefix, else one that covers the
// stored keys or is very long.
func (d draw) queueName() []byte {
	own := d.folder() + "queue"
	stored := storedPrefix[:len(storedPrefix)-1]
	return []byte(pick(d, own, own, own, stored, string(d.key(own))))
}

// queueRequest returns a request of the Lock or Election service, or nil for another method.
func (d draw) queueRequest(m method) proto.Message {
	lease := func() int64 { return pick(d, 0, 0, d.lease()) }
	leader := func() *v3electionpb.LeaderKey {
		return &v3electionpb.LeaderKey{Key: d.key(d.folder()), Rev: d.someRevision(), Lease: lease()}
	}

	switch m.path {
	case v3lockpb.Lock_Lock_FullMethodName:
		return &v3lockpb.LockRequest{Name: d.queueName(), Lease: lease()}
	case v3lockpb.Lock_Unlock_FullMethodName:
		return &v3lockpb.UnlockRequest{Key: d.key(d.folder())}
	case v3electionpb.Election_Campaign_FullMethodName:
		return &v3electionpb.CampaignRequest{Name: d.queueName(), Lease: lease(), Value: d.bytes(d.size())}
	case v3electionpb.Election_Proclaim_FullMethodName:
		return &v3electionpb.ProclaimRequest{Leader: leader(), Value: d.bytes(d.size())}
	case v3electionpb.Election_Resign_FullMethodName:
		return &v3electionpb.ResignRequest{Leader: leader()}
	case v3electionpb.Election_Leader_FullMethodName, v3electionpb.Election_Observe_FullMethodName:
		return &v3electionpb.LeaderRequest{Name: d.queueName()}
	}
	return nil
}

// longQueue lets thousands of calls wait for one lock, each with a lease of its own. They all leave at the same time.
func (d draw) longQueue() attack {
	lock := &v3lockpb.LockRequest{Name: append([]byte(d.freshFolder()), d.bytes(pick(d, 1, 8000))...)}
	waiters := d.same(writer, v3lockpb.Lock_Lock_FullMethodName, lock).times(6000, 3000)
	waiters.connections = pick(d, 1, 20)
	return inOrder(during(attackFor, waiters))
}

// manyObservers changes the large value of a leader that thousands of calls observe.
func (d draw) manyObservers() attack {
	name := d.freshFolder() + "election"
	request := &v3electionpb.LeaderRequest{Name: []byte(name)}
	observers := d.same(reader, v3electionpb.Election_Observe_FullMethodName, request).times(2000, 2000)
	observers.manner = pick(d, patient, deaf, frozen)

	value := &pb.PutRequest{Key: []byte(name + "/1"), Value: d.bytes(pick(d, 10_000, hugeBytes))}
	puts := d.same(writer, pb.KV_Put_FullMethodName, value).times(10, 1)
	return inOrder(during(attackFor, observers, delayed{puts}))
}
