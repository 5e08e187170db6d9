package intercept

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/node/metrics"
	"raftsman.dev/node/server/admission/grpclimit"
)

// requestTypes lists the methods whose duration etcd reports, with etcd's value for the label "type".
var requestTypes = map[string]string{
	pb.KV_Range_FullMethodName:                  "Range",
	pb.KV_Put_FullMethodName:                    "Put",
	pb.KV_DeleteRange_FullMethodName:            "DeleteRange",
	pb.KV_Txn_FullMethodName:                    "Txn",
	pb.KV_Compact_FullMethodName:                "Compaction",
	pb.Lease_LeaseGrant_FullMethodName:          "LeaseGrant",
	pb.Lease_LeaseRevoke_FullMethodName:         "LeaseRevoke",
	pb.Maintenance_Alarm_FullMethodName:         "Alarm",
	pb.Auth_Authenticate_FullMethodName:         "Authenticate",
	pb.Auth_AuthEnable_FullMethodName:           "AuthEnable",
	pb.Auth_AuthDisable_FullMethodName:          "AuthDisable",
	pb.Auth_AuthStatus_FullMethodName:           "AuthStatus",
	pb.Auth_UserAdd_FullMethodName:              "AuthUserAdd",
	pb.Auth_UserGet_FullMethodName:              "AuthUserGet",
	pb.Auth_UserList_FullMethodName:             "AuthUserList",
	pb.Auth_UserDelete_FullMethodName:           "AuthUserDelete",
	pb.Auth_UserChangePassword_FullMethodName:   "AuthUserChangePassword",
	pb.Auth_UserGrantRole_FullMethodName:        "AuthUserGrantRole",
	pb.Auth_UserRevokeRole_FullMethodName:       "AuthUserRevokeRole",
	pb.Auth_RoleAdd_FullMethodName:              "AuthRoleAdd",
	pb.Auth_RoleGet_FullMethodName:              "AuthRoleGet",
	pb.Auth_RoleList_FullMethodName:             "AuthRoleList",
	pb.Auth_RoleDelete_FullMethodName:           "AuthRoleDelete",
	pb.Auth_RoleGrantPermission_FullMethodName:  "AuthRoleGrantPermission",
	pb.Auth_RoleRevokePermission_FullMethodName: "AuthRoleRevokePermission",
}

// requestMetrics holds etcd's own request metrics; the help texts in register describe them. The metrics for unary
// calls reuse the durations that the Observer measures for the slow request log, so they need no additional clock
// reads.
type requestMetrics struct {
	unary   clientVersions
	streams clientVersions

	byMethod     map[string]metrics.Outcomes // has the same keys as requestTypes; never modified
	readOnlyTxns metrics.Outcomes
	ranges       metrics.Outcomes

	hashes         *metrics.Histogram
	revisionHashes *metrics.Histogram
	snapshots      *metrics.Histogram
}

// newRequestMetrics returns histograms with etcd's buckets.
func newRequestMetrics() *requestMetrics {
	bounds := metrics.Doubling(time.Millisecond, 14)
	m := &requestMetrics{
		byMethod:       map[string]metrics.Outcomes{},
		readOnlyTxns:   metrics.NewOutcomes(bounds),
		ranges:         metrics.NewOutcomes(metrics.Doubling(100*time.Microsecond, 20)),
		hashes:         metrics.NewHistogram(metrics.Doubling(10*time.Millisecond, 15)),
		revisionHashes: metrics.NewHistogram(metrics.Doubling(10*time.Millisecond, 15)),
		snapshots:      metrics.NewHistogram(metrics.Doubling(10*time.Millisecond, 17)),
	}

	for method := range requestTypes {
		m.byMethod[method] = metrics.NewOutcomes(bounds)
	}
	return m
}

// observe records a finished unary call.
func (m *requestMetrics) observe(t *timeline, method string, request any, took time.Duration, err error) {
	success := err == nil
	if isReadOnlyTxn(request) {
		m.readOnlyTxns.Observe(took, success)
	} else if durations, timed := m.byMethod[method]; timed {
		durations.Observe(took, success)
	}

	switch {
	case method == pb.KV_Range_FullMethodName && t.hasRead:
		m.ranges.Observe(t.spent[StageRead], success)
	case method == pb.Maintenance_Hash_FullMethodName && success:
		m.hashes.Observe(took)
	case method == pb.Maintenance_HashKV_FullMethodName && success:
		m.revisionHashes.Observe(took)
	}
}

// isReadOnlyTxn reports whether the request is a transaction that contains only ranges. As in etcd, a transaction that
// contains a nested transaction does not count as read-only.
func isReadOnlyTxn(request any) bool {
	txn, ok := request.(*pb.TxnRequest)
	mayWrite := func(op *pb.RequestOp) bool { return op.GetRequestRange() == nil }
	return ok && !slices.ContainsFunc(txn.GetSuccess(), mayWrite) && !slices.ContainsFunc(txn.GetFailure(), mayWrite)
}

func (m *requestMetrics) register(r *metrics.Registry) {
	r.Register(metrics.Metric{
		Name:   "etcd_server_client_requests_total",
		Type:   metrics.TypeCounter,
		Labels: []string{"type", "client_api_version"},
		Help: "Calls of clients that have begun (type: unary, stream). The version is unknown unless the client " +
			"reports one of the form 3.N.",
	}, func(s metrics.Series) {
		m.unary.collect(s, "unary")
		m.streams.collect(s, "stream")
	})

	r.Register(metrics.Metric{
		Name:   "etcd_server_request_duration_seconds",
		Type:   metrics.TypeHistogram,
		Labels: []string{"type", "success"},
		Help: "Duration of a client's request, by a type such as Range, Put, Txn, ReadonlyTxn or LeaseGrant. A " +
			"request has succeeded if the client receives no error.",
	}, func(s metrics.Series) {
		s.Outcomes(m.readOnlyTxns, "ReadonlyTxn")
		for method, name := range requestTypes {
			s.Outcomes(m.byMethod[method], name)
		}
	})

	r.Register(metrics.Metric{
		Name:   "etcd_server_range_duration_seconds",
		Type:   metrics.TypeHistogram,
		Labels: []string{"success"},
		Help:   "Time that a Range request spends reading the store, without its waits in queues and for the leader.",
	}, func(s metrics.Series) { s.Outcomes(m.ranges) })

	r.Histogram("etcd_mvcc_hash_duration_seconds",
		"Duration of a successful Hash request.",
		m.hashes)
	r.Histogram("etcd_mvcc_hash_rev_duration_seconds",
		"Duration of a successful HashKV request.",
		m.revisionHashes)
	r.Histogram("etcd_disk_backend_snapshot_duration_seconds",
		"Duration of sending a complete snapshot to a client, such as etcdctl or a backup.",
		m.snapshots)
}

// minorVersions is how many API versions, starting at 3.0, get their own series.
const minorVersions = 32

// clientVersions counts calls by the API version that the client reports, such as 3.7. The set of versions is fixed,
// because otherwise even an unauthenticated client could fill the member's memory with series.
type clientVersions struct {
	byMinor [minorVersions]atomic.Uint64
	unknown atomic.Uint64
}

func (c *clientVersions) count(ctx context.Context) {
	if minor, known := clientMinorVersion(ctx); known {
		c.byMinor[minor].Add(1)
	} else {
		c.unknown.Add(1)
	}
}

func clientMinorVersion(ctx context.Context) (minor uint64, known bool) {
	values := grpclimit.Header(ctx, rpctypes.MetadataClientAPIVersionKey)
	if len(values) == 0 {
		return 0, false
	}

	text, isV3 := strings.CutPrefix(values[0], "3.")
	minor, err := strconv.ParseUint(text, 10, 64)
	return minor, isV3 && err == nil && minor < minorVersions
}

func (c *clientVersions) collect(s metrics.Series, callType string) {
	s.Value(float64(c.unknown.Load()), callType, "unknown")
	for minor := range c.byMinor {
		if calls := c.byMinor[minor].Load(); calls > 0 {
			s.Value(float64(calls), callType, "3."+strconv.Itoa(minor))
		}
	}
}
