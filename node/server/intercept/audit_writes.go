package intercept

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/logging"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/etcderr"
)

const (
	// alwaysLoggedKeys is the smallest deletion whose line has no rate limit. A client must first write these keys,
	// which costs the member far more than the line.
	alwaysLoggedKeys = 1000
	// maxListedWrites bounds the operations in one line. A transaction can have thousands.
	maxListedWrites = 5
)

// deletionClass selects the rate limit of a deletion. Some applications delete a few keys thousands of times a second.
// Without a limit, their lines would push the mistake out of the log files. With a single limit, they would use it up.
// So each order of magnitude has its own limit: deletions of 3 keys cannot hide a deletion of 30.
type deletionClass struct {
	method    string
	magnitude int64 // 1, 10 or 100 keys; 0 if the outcome is unknown
}

func newDeletionLimits() map[deletionClass]*logging.Limit {
	limits := map[deletionClass]*logging.Limit{}
	methods := []string{pb.KV_DeleteRange_FullMethodName, pb.KV_Txn_FullMethodName, pb.Lease_LeaseRevoke_FullMethodName}
	for _, method := range methods {
		for _, magnitude := range []int64{0, 1, 10, 100} {
			limits[deletionClass{method, magnitude}] = logging.NewLimit()
		}
	}
	return limits
}

// write is one operation of a request. It has no field for a value, so that no value can reach the log.
type write struct {
	verb     string // put, delete or revoke
	key, end []byte
	lease    int64
	deleted  int64
}

func (w write) String() string {
	switch {
	case w.verb == "revoke":
		return fmt.Sprintf("revoke lease %016x", uint64(w.lease))
	case len(w.end) > 0:
		return fmt.Sprintf("%s %.200q to %.200q", w.verb, w.key, w.end)
	}
	return fmt.Sprintf("%s %.200q", w.verb, w.key)
}

// RecordRevoke handles the result of LeaseRevoke. Its response has no count of keys that an interceptor could read.
func (a *Audit) RecordRevoke(ctx context.Context, lease, deleted, revision int64, err error) {
	writes := []write{{verb: "revoke", lease: lease, deleted: deleted}}
	a.logWrites(ctx, pb.Lease_LeaseRevoke_FullMethodName, writes, revision, err)
}

// recordWrites handles a call whose handler has returned, if it is a Put, a DeleteRange or a Txn.
func (a *Audit) recordWrites(ctx context.Context, method string, request, response any, err error) {
	writes := a.appendWrites(nil, request, response)
	if len(writes) == 0 {
		return
	}

	var revision int64
	if r, ok := response.(interface{ GetHeader() *pb.ResponseHeader }); ok {
		revision = r.GetHeader().GetRevision()
	}
	a.logWrites(ctx, method, writes, revision, err)
}

// appendWrites appends the deletes that a request has executed, and with AllWrites also its puts. Without a response,
// it appends those that the request may have executed.
func (a *Audit) appendWrites(writes []write, request, response any) []write {
	switch r := request.(type) {
	case *pb.PutRequest:
		if a.AllWrites {
			writes = append(writes, write{verb: "put", key: r.GetKey()})
		}

	case *pb.DeleteRangeRequest:
		result, _ := response.(*pb.DeleteRangeResponse)
		w := write{verb: "delete", key: r.GetKey(), end: r.GetRangeEnd(), deleted: result.GetDeleted()}
		writes = append(writes, w)

	case *pb.TxnRequest:
		result, _ := response.(*pb.TxnResponse)
		if result == nil || result.GetSucceeded() {
			writes = a.appendBranch(writes, r.GetSuccess(), result.GetResponses())
		}
		if !result.GetSucceeded() {
			writes = a.appendBranch(writes, r.GetFailure(), result.GetResponses())
		}
	}
	return writes
}

// appendBranch is appendWrites for one branch of a transaction. results is empty, or has one element for each of ops.
func (a *Audit) appendBranch(writes []write, ops []*pb.RequestOp, results []*pb.ResponseOp) []write {
	for i, op := range ops {
		var result *pb.ResponseOp
		if i < len(results) {
			result = results[i]
		}

		switch r := op.GetRequest().(type) {
		case *pb.RequestOp_RequestPut:
			writes = a.appendWrites(writes, r.RequestPut, nil)
		case *pb.RequestOp_RequestDeleteRange:
			writes = a.appendWrites(writes, r.RequestDeleteRange, result.GetResponseDeleteRange())
		case *pb.RequestOp_RequestTxn:
			writes = a.appendWrites(writes, r.RequestTxn, result.GetResponseTxn())
		}
	}
	return writes
}

// logWrites logs a request that has deleted several keys or may have done so, and with AllWrites any other write.
func (a *Audit) logWrites(ctx context.Context, method string, writes []write, revision int64, err error) {
	unknown := err != nil
	if unknown && !mayBeApplied(err) {
		return
	}

	var deleted int64
	for _, w := range writes {
		deleted += w.deleted
	}

	log := a.log
	if !a.AllWrites && deleted < alwaysLoggedKeys {
		mayDeleteSeveral := len(writes) > 1 || len(writes[0].end) > 0 || writes[0].verb == "revoke"
		relevant := deleted > 1 || (unknown && mayDeleteSeveral)
		if !relevant {
			return
		}
		log = a.deletionLogs[deletionClass{method, magnitudeOf(deleted)}].Next(log)
	}
	if !log.Enabled() {
		return
	}

	line := append(auditLine(ctx, method, nil, err), "target", describeWrites(writes))
	switch {
	case unknown:
		line = append(line, "outcome", "unknown")
	case deleted > 0:
		line = append(line, "deleted", deleted, "revision", revision)
	default:
		line = append(line, "revision", revision)
	}
	log.Info("audit", line...)
}

// mayBeApplied reports whether a write can take effect despite its error. For example, a client that interrupts a long
// deletion does not take the entry out of the log.
func mayBeApplied(err error) bool {
	_, applied := errors.AsType[*etcderr.AppliedError](err)
	abandoned := errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
	return applied || abandoned ||
		errors.Is(err, outcome.ErrUnknown) || errors.Is(err, outcome.ErrLeaderChanged) ||
		errors.Is(err, outcome.ErrStopped)
}

// magnitudeOf rounds down to a power of ten: 31 becomes 10. It keeps 0.
func magnitudeOf(n int64) int64 {
	if n < 10 {
		return min(n, 1)
	}
	return 10 * magnitudeOf(n/10)
}

// describeWrites lists the operations that have deleted the most keys. Among equals, a range precedes a single key:
// with an unknown outcome there are no counts.
func describeWrites(writes []write) string {
	slices.SortStableFunc(writes, func(a, b write) int {
		return cmp.Or(cmp.Compare(b.deleted, a.deleted), cmp.Compare(min(len(b.end), 1), min(len(a.end), 1)))
	})

	var texts []string
	for _, w := range writes[:min(len(writes), maxListedWrites)] {
		texts = append(texts, w.String())
	}
	if more := len(writes) - maxListedWrites; more > 0 {
		texts = append(texts, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(texts, ", ")
}
