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

// This file writes the audit log for key-value writes. By default it logs only requests that deleted multiple keys, or
// may have done so, which lets an administrator find out who deleted data by mistake, and at which revision. With
// Audit.AllWrites it logs every write.

const (
	// alwaysLoggedKeys is the number of deleted keys from which a deletion is logged without a rate limit. This cannot
	// be abused, because a client must first write that many keys, which costs the member far more than the log line.
	alwaysLoggedKeys = 1000
	// maxListedWrites limits the operations that are listed in one line. A transaction can have thousands.
	maxListedWrites = 5
)

// deletionClass selects the rate limit for logging a deletion.
//
// Some applications delete a few keys thousands of times per second. Without a limit, their lines would rotate an
// accidental deletion out of the log files. With a single limit, they would exhaust it. Each order of magnitude
// therefore has its own limit, so that deletions of 3 keys cannot hide a deletion of 30.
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

// write describes one operation in a request. It deliberately has no field for the value, so that values cannot be
// logged.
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

// RecordRevoke records the result of a LeaseRevoke. The handler must call it, because the response contains no count of
// deleted keys for an interceptor to read.
func (a *Audit) RecordRevoke(ctx context.Context, lease, deleted, revision int64, err error) {
	writes := []write{{verb: "revoke", lease: lease, deleted: deleted}}
	a.logWrites(ctx, pb.Lease_LeaseRevoke_FullMethodName, writes, revision, err)
}

// recordWrites records a finished Put, DeleteRange or Txn. It ignores other calls.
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

// appendWrites appends the deletes that the request executed, and also its puts if AllWrites is set. If there is no
// response, it appends all operations that the request may have executed.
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
		// Without a result, either branch may have been executed, so both are appended.
		if result == nil || result.GetSucceeded() {
			writes = a.appendBranch(writes, r.GetSuccess(), result.GetResponses())
		}
		if !result.GetSucceeded() {
			writes = a.appendBranch(writes, r.GetFailure(), result.GetResponses())
		}
	}
	return writes
}

// appendBranch calls appendWrites for the operations in a transaction's success or failure list. results is either
// empty, or has one element per operation.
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

// logWrites logs a request that deleted multiple keys or may have done so. If AllWrites is set, it logs any write.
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
	// Below alwaysLoggedKeys, log only deletions of several keys, with a rate limit. If the outcome is unknown, there
	// is no count, so judge by the request: several operations, a range or a lease may delete several keys.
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

// mayBeApplied reports whether a write may take effect despite its error. For example, a client that cancels a long
// deletion does not remove the entry from the log.
func mayBeApplied(err error) bool {
	_, applied := errors.AsType[*etcderr.AppliedError](err)
	abandoned := errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
	return applied || abandoned ||
		errors.Is(err, outcome.ErrUnknown) || errors.Is(err, outcome.ErrLeaderChanged) ||
		errors.Is(err, outcome.ErrStopped)
}

// magnitudeOf rounds n down to a power of ten, so 31 becomes 10. It returns 0 for 0.
func magnitudeOf(n int64) int64 {
	if n < 10 {
		return min(n, 1)
	}
	return 10 * magnitudeOf(n/10)
}

// describeWrites lists the operations that deleted the most keys. Ties go to ranges before single keys, which matters
// when the outcome is unknown and there are no counts.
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
