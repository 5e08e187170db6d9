package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/hack/e2e/lib/members"
)

// errVoid ends a sequence without a result, because a request failed for a temporary reason such as an election.
var errVoid = errors.New("sequence given up")

// session runs one sequence on a pair of stores.
type session struct {
	etcd, raftsman *side
	done           []op
	met            *matrix
}

func newSession(ctx context.Context, p *pair, met *matrix) *session {
	return &session{etcd: newSide(ctx, p.etcd, true), raftsman: newSide(ctx, p.raftsman, false), met: met}
}

// play runs operations up to the first difference, and then compares the final state. It returns the difference that
// the last of s.done has shown, or "" if there is none.
func (s *session) play(ops iter.Seq[op]) (string, error) {
	for o := range ops {
		if diff, err := s.step(o); diff != "" || err != nil {
			return diff, err
		}
	}
	return s.finish()
}

// both calls f for the two sides concurrently.
func both[T any](s *session, f func(*side) T) (etcd, raftsman T) {
	var wait sync.WaitGroup
	wait.Go(func() { etcd = f(s.etcd) })
	raftsman = f(s.raftsman)
	wait.Wait()
	return etcd, raftsman
}

// step runs one request on both sides. Before a compaction it waits until all events have arrived, because etcd reads
// previous values and past events only when it sends them.
func (s *session) step(o op) (diff string, err error) {
	o.revisionBefore = s.etcd.head
	s.done = append(s.done, o)
	if o.Kind == "Compact" {
		if diff, err := s.compareStreams(); diff != "" || err != nil {
			return diff, err
		}
	}
	if diff, err := s.closeAffectedStreams(o); diff != "" || err != nil {
		return diff, err
	}

	got, diff, err := s.compare(o)
	if err != nil {
		return "", err
	}

	s.met.count(o, got)
	if diff == "" && o.Kind == "CloseWatch" {
		diff = s.removeStream(o.Stream)
	}
	return diff, nil
}

// closeAffectedStreams closes and compares the streams whose watchers Raftsman may cancel because of a request.
func (s *session) closeAffectedStreams(o op) (diff string, err error) {
	for _, n := range slices.Sorted(maps.Keys(s.etcd.streams)) {
		if !s.etcd.auth.mayCancelWatchers(o.Req, s.etcd.streams[n].user) {
			continue
		}
		_, diff, err = s.compare(op{Kind: "CloseWatch", Stream: n, Req: &pb.WatchRequest{}})
		diff += s.removeStream(n)
		if diff != "" || err != nil {
			return diff, err
		}
	}
	return "", nil
}

// removeStream compares a closed stream for the last time.
func (s *session) removeStream(n int) (diff string) {
	diff = s.compareStream(n)
	delete(s.etcd.streams, n)
	delete(s.raftsman.streams, n)
	return diff
}

// compare runs one request on both sides. It returns etcd's outcome and the difference. It returns an error if a
// program has exited or a request failed for a temporary reason.
func (s *session) compare(o op) (got outcome, diff string, err error) {
	a, b := both(s, func(x *side) outcome { return x.run(o) })
	for _, x := range []*side{s.etcd, s.raftsman} {
		if err := x.Ended(); err != nil {
			return a, "", errors.Join(fmt.Errorf("during %s: %w", o, err), x.Tails())
		}
	}

	if err := s.etcd.ctx.Err(); err != nil {
		return a, "", err
	}
	if a.unknown || b.unknown {
		return a, "", fmt.Errorf("%w: %s: etcd %s, raftsman %s", errVoid, o, a, b)
	}
	if s.etcd.auth.checkedInAnotherOrder(o, a, b) {
		s.met.remark("only one side refuses the caller of a malformed or empty request")
		return a, "", nil
	}

	return a, differ(a, b), nil
}

// compareStreams waits for all pending events of all streams and compares them.
func (s *session) compareStreams() (diff string, err error) {
	for _, n := range slices.Sorted(maps.Keys(s.etcd.streams)) {
		a, b := both(s, func(x *side) error {
			ctx, cancel := context.WithTimeout(x.ctx, opTimeout)
			defer cancel()
			w, ok := x.streams[n]
			if !ok {
				return fmt.Errorf("no stream %d", n)
			}
			return x.quiesce(ctx, w)
		})
		if s.etcd.ctx.Err() != nil {
			return "", s.etcd.ctx.Err()
		}

		if a != nil || b != nil {
			diff = fmt.Sprintf("stream %d has pending events: etcd: %v; raftsman: %v\n", n, a, b)
		}

		diff += s.compareStream(n)
		if diff != "" {
			return diff, nil
		}
	}
	return "", nil
}

// compareStream compares the responses and events of a stream.
func (s *session) compareStream(n int) (diff string) {
	x, y := s.etcd.streams[n], s.raftsman.streams[n]
	if x == nil || y == nil {
		return ""
	}

	a, wrongA := x.received()
	b, wrongB := y.received()
	equal := func(x, y []proto.Message) bool { return slices.EqualFunc(x, y, proto.Equal) }
	if !maps.EqualFunc(a, b, equal) {
		diff = fmt.Sprintf("stream %d:\n%s", n, differMessages(a, b))
	}

	for _, w := range wrongA {
		s.met.remark("etcd, stream: " + w)
	}

	for _, w := range wrongB {
		diff += fmt.Sprintf("+ stream %d: %s\n", n, w)
	}
	return diff
}

// maxPast is the number of past revisions that the final comparison reads.
const maxPast = 10

// finish compares the pending events of all streams and the final state on each member.
func (s *session) finish() (diff string, err error) {
	if diff, err := s.compareStreams(); diff != "" || err != nil {
		return diff, err
	}
	for _, o := range slices.Concat(s.finalAuthOps(), s.finalOps()) {
		o.User = root
		_, diff, err := s.compare(o)
		if err != nil {
			return "", err
		}
		if diff != "" {
			return fmt.Sprintf("final state, %s:\n%s", o, diff), nil
		}
	}
	return s.compareHashes()
}

// finalAuthOps logs in as root and reads the users and roles.
func (s *session) finalAuthOps() []op {
	auth := s.etcd.auth
	all := []op{auth.login(root)}
	for m := range members.Size {
		add := func(kind string, q proto.Message) { all = append(all, op{Member: m, Kind: kind, Req: q}) }
		add("AuthStatus", &pb.AuthStatusRequest{})
		add("UserList", &pb.AuthUserListRequest{})
		add("RoleList", &pb.AuthRoleListRequest{})
		for _, name := range slices.Sorted(maps.Keys(auth.users)) {
			add("UserGet", &pb.AuthUserGetRequest{Name: name})
		}
		for _, name := range slices.Sorted(maps.Keys(auth.permissions)) {
			add("RoleGet", &pb.AuthRoleGetRequest{Role: name})
		}
	}

	return all
}

func (s *session) finalOps() []op {
	var all []op
	everything := func(m int, at int64) op {
		return op{Member: m, Kind: "Range", Req: &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: at}}
	}
	for m := range members.Size {
		all = append(all, everything(m, 0), op{Member: m, Kind: "LeaseLeases", Req: &pb.LeaseLeasesRequest{}})
	}

	first := max(s.etcd.compacted, 1)
	step := max((s.etcd.head-first)/maxPast, 1)
	for at := first; at <= s.etcd.head; at += step {
		all = append(all, everything(int(at)%members.Size, at))
	}

	for _, id := range leaseIDs() {
		all = append(all, op{
			Member: int(id) & 1,
			Kind:   "LeaseTimeToLive",
			Req:    &pb.LeaseTimeToLiveRequest{ID: id, Keys: true},
		})
	}

	return all
}

// compareHashes compares the checksums of Raftsman's members with each other. etcd computes them differently.
func (s *session) compareHashes() (diff string, err error) {
	var first uint32
	for m := range members.Size {
		ctx, cancel := context.WithTimeout(s.raftsman.ctx, opTimeout)
		err := s.raftsman.catchUp(ctx, m)
		var r *pb.HashKVResponse
		if err == nil {
			r, err = pb.NewMaintenanceClient(s.raftsman.conn(m)).HashKV(s.raftsman.auth.as(ctx, root),
				&pb.HashKVRequest{Revision: s.raftsman.head})
		}

		cancel()
		if err != nil {
			return "", fmt.Errorf("%w: hash of member %d: %w", errVoid, m, err)
		}
		if m == 0 {
			first = r.GetHash()
		}
		if r.GetHash() != first {
			return fmt.Sprintf("the hash of member %d is %d, the hash of member 0 is %d\n", m, r.GetHash(), first), nil
		}
	}
	return "", nil
}
